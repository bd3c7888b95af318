//! Nodes with TLS listeners, and clients that connect with and without TLS.

mod certificates;
mod clients;
mod command_line;
mod etcd;
mod files;
mod http;
mod limits;
mod nodes;
mod peers;
mod pods;
mod process;
mod protocols;
mod reload;
