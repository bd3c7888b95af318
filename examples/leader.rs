//! Leader election: one worker is active, and a standby continues where it stopped.
//!
//! ```text
//! chainfire serve &
//! cargo run --example leader --no-default-features
//! ```
//!
//! The leader records its jobs under the election's *guard*, a transaction condition that fails
//! once another worker may be the leader. A leader that was paused or partitioned therefore cannot
//! write when it resumes.

use std::time::Duration;

use chainfire::auth::Credentials;
use chainfire::client::{Client, DEFAULT_ENDPOINT, Error, Step, Txn};
use tokio::time::{sleep, timeout};

const ELECTION: &str = "leader/election";

/// The version of this key counts the completed jobs.
const DONE: &str = "leader/done";
const JOBS: u64 = 6;

/// How long the standby waits after the leader's process dies.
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

    let first = async {
        // The first worker is cancelled in the middle of a job.
        let ended = timeout(Duration::from_millis(350), work(&client, "worker 1")).await;
        println!("worker 1 is {}", if ended.is_ok() { "done" } else { "gone" });
        ended.unwrap_or(Ok(()))
    };
    let second = async {
        let leader = client.election(ELECTION).observe().next().await?;
        println!("worker 2 stands by for {}", String::from_utf8_lossy(&leader.value));
        work(&client, "worker 2").await
    };
    tokio::try_join!(first, second)?;
    client.delete(DONE).await?;
    Ok(())
}

/// Waits to be elected, and then runs the remaining jobs.
async fn work(client: &Client, name: &'static str) -> Result<(), Error> {
    let leadership = client.election(ELECTION).campaign(name).ttl(TTL).await?;
    println!("{name} leads, with token {}", leadership.token());
    let mut done = client.get(DONE).await?.map_or(0, |pair| pair.version);
    while done < JOBS {
        sleep(Duration::from_millis(100)).await;
        let count = Txn::new().when([leadership.guard()]).then([Step::put(DONE, name)]);
        if !client.txn(count).await?.succeeded {
            println!("{name} leads no more");
            return Ok(());
        }
        done += 1;
        println!("{name} has done job {done}");
    }
    leadership.release().await
}
