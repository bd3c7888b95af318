//! Revokes the leases that clients left behind, whose expiry would change the store during the
//! checks.

use std::time::{Duration, Instant};

use crate::endpoints::Endpoints;

const END_MAX: Duration = Duration::from_secs(45);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Revokes every lease.
pub async fn end_all(c: &Endpoints) -> Result<(), String> {
    let client = c.client_of_all(5_000, 700, false);
    let begun = Instant::now();
    while begun.elapsed() < END_MAX {
        match client.leases().list().await {
            Ok(left) if left.is_empty() => return Ok(()),
            Ok(left) => {
                for id in left {
                    // It may have just expired. The next listing shows whether it is gone.
                    let _ = client.leases().revoke(id).await;
                }
            }
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
    Err(format!("leases still exist {END_MAX:?} after their clients stopped"))
}
