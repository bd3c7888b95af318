//! A program with an embedded node. It counts its own runs in the data directory given as its
//! argument, or in a temporary directory.
//!
//! ```sh
//! cargo run --example embedded -- ./embedded-data
//! ```

use std::net::SocketAddr;

use chainfire::config::OptionalListener;
use chainfire::{Node, NodeConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let temporary = tempfile::tempdir()?;
    let data_dir =
        std::env::args_os().nth(1).map_or_else(|| temporary.path().to_owned(), Into::into);
    let any_port: SocketAddr = "127.0.0.1:0".parse()?;
    let config = NodeConfig {
        data_dir,
        listen_client: any_port,
        listen_peer: any_port,
        listen_http: any_port,
        listen_etcd: OptionalListener::Off,
        listen_metrics: OptionalListener::Off,
        ..NodeConfig::default()
    };
    let node = Node::start(config).await?;
    node.ready().await?;

    let client = node.client().await?;
    client.put("runs", "").await?;
    let runs = client.get("runs").await?.map_or(0, |pair| pair.version);
    println!("run {runs}");

    node.shutdown().await;
    Ok(())
}
