//! The HTTP gateway of a real node, tested with raw requests over sockets.

mod audit;
mod conditions;
mod etcd;
mod etcd_clients;
mod keys;
mod limits;
mod manage;
mod no_auth;
mod openapi;
mod refused;
mod replay;
mod sessions;
mod streaming;
mod support;
mod users;
mod watch;
