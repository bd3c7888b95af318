//! Service discovery: services register their addresses, and clients see which are alive.
//!
//! ```text
//! chainfire serve &
//! cargo run --example discovery --no-default-features
//! ```
//!
//! A service registers under a lease that is kept alive in the background. If its process dies, the
//! lease expires and the key is deleted. A client that looks up services uses a *mirror*: an
//! in-memory copy of the keys, which a watch keeps current.

use std::time::Duration;

use chainfire::auth::Credentials;
use chainfire::client::{Client, DEFAULT_ENDPOINT, Error, HeldLease, Mirrored};

const SERVICES: &str = "discovery/web/";

/// How long a service stays registered after its process dies.
const TTL: Duration = Duration::from_secs(5);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("CHAINFIRE_ENDPOINTS");
    let endpoints = endpoints.as_deref().unwrap_or(DEFAULT_ENDPOINT);
    let client = Client::builder()
        .endpoints(endpoints.split(','))
        .credentials(&Credentials::from_environment()?)
        .connect()
        .await?;
    let mut services = client.mirror(SERVICES).await?;

    let (first, _) = register(&client, "a", "10.0.0.1:80").await?;
    let (second, revision) = register(&client, "b", "10.0.0.2:80").await?;
    // A mirror may lag behind the store, so wait until it includes this program's writes.
    let present = services.reach(revision).await?;
    print(&present);

    println!("service a goes away");
    drop(first);
    let left = loop {
        let present = services.changed().await?;
        if present.pairs.len() == 1 {
            break present;
        }
    };
    print(&left);
    second.release().await?;
    Ok(())
}

/// Registers a service for as long as the lease is held. Returns the lease and the revision of the
/// registration.
async fn register(
    client: &Client,
    name: &str,
    address: &'static str,
) -> Result<(HeldLease, u64), Error> {
    let lease = client.leases().hold(TTL).await?;
    let put = client.put(format!("{SERVICES}{name}"), address).lease(lease.id()).await?;
    Ok((lease, put.revision))
}

fn print(services: &Mirrored) {
    println!("at revision {}:", services.revision);
    for pair in services.pairs.values() {
        let text = |bytes| String::from_utf8_lossy(bytes);
        println!("  {} is at {}", text(&pair.key), text(&pair.value));
    }
}
