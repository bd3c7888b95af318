//! How clients reach a cluster, whether its nodes are processes or simulated.

use std::time::Duration;

use chainfire::Client;
use chainfire::auth::Credentials;

use crate::world::SharedWorld;

#[derive(Clone)]
pub struct Endpoints {
    pub world: SharedWorld,
    /// The client address of each slot.
    pub addresses: Vec<String>,
    pub credentials: Credentials,
}

impl Endpoints {
    pub fn client(
        &self,
        slots: &[usize],
        timeout_ms: u64,
        attempt_ms: u64,
        follow: bool,
    ) -> Client {
        Client::builder()
            .endpoints(slots.iter().map(|slot| self.addresses[*slot].clone()))
            .credentials(&self.credentials)
            .timeout(Duration::from_millis(timeout_ms))
            .attempt_timeout(Duration::from_millis(attempt_ms))
            .connect_timeout(Duration::from_millis(1_000))
            .follow_leader(follow)
            .build()
            .expect("a client")
    }

    /// Returns a client of every slot.
    pub fn client_of_all(&self, timeout_ms: u64, attempt_ms: u64, follow: bool) -> Client {
        let all: Vec<usize> = (0..self.addresses.len()).collect();
        self.client(&all, timeout_ms, attempt_ms, follow)
    }
}
