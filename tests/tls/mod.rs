//! Nodes whose listeners speak TLS, in this process, and what comes to them with TLS and without.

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
