//! The client's current endpoint, and the connections to it.

use tokio::time::{Instant, timeout_at};

use super::error::{Error, Failure};
use super::handle::Client;

impl Client {
    /// Returns the current endpoint, to which requests are sent.
    pub fn endpoint(&self) -> &str {
        self.inner.pool.address(self.inner.pool.preferred())
    }

    /// Opens all connections to the current endpoint in advance, so that the first requests do not
    /// wait for them.
    pub async fn connect_all(&self) -> Result<(), Error> {
        let connected = self.inner.pool.connect_all(self.inner.pool.preferred()).await;
        connected.map_err(|reason| Failure::Unavailable { reason }.into())
    }

    /// Connects to the first endpoint that can be reached within the client's timeout.
    pub(super) async fn reach_any(&self) -> Result<(), Error> {
        let pool = &self.inner.pool;
        let mut reasons = Vec::new();
        let deadline = Instant::now() + self.inner.timeout;
        for endpoint in 0..pool.len() {
            let connected = timeout_at(deadline, pool.connection(endpoint)).await;
            let out_of_time = |_| Err(format!("{}: timed out", pool.address(endpoint)));
            match connected.unwrap_or_else(out_of_time) {
                Ok(_) => {
                    pool.prefer(endpoint);
                    return Ok(());
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(Failure::Unavailable { reason: reasons.join("; ") }.into())
    }
}
