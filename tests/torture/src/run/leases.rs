//! The leases that clients left behind: a cluster that has some changes by itself.

use std::time::{Duration, Instant};

use crate::endpoints::Endpoints;

const END_MAX: Duration = Duration::from_secs(45);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Ends every lease.
pub async fn end_all(c: &Endpoints) -> Result<(), String> {
    let client = c.client_of_all(5_000, 700, false);
    let begun = Instant::now();
    while begun.elapsed() < END_MAX {
        match client.leases().list().await {
            Ok(left) if left.is_empty() => return Ok(()),
            Ok(left) => {
                for id in left {
                    // It may end by itself just now; the next look tells.
                    let _ = client.leases().revoke(id).await;
                }
            }
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
        }
    }
    Err(format!("there are leases still, {END_MAX:?} after their clients ended"))
}
