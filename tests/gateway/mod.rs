//! The HTTP gateway of a real node, asked over sockets with raw requests.

mod audit;
mod conditions;
mod etcd;
mod etcd_clients;
mod keys;
mod limits;
mod manage;
mod open;
mod openapi;
mod refused;
mod replay;
mod streaming;
mod support;
mod users;
mod watch;
