//! Which clients are waiting, and since when. A cluster that commits may still starve one of them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use chainfire::client::Error;

use crate::system::{Nanos, scheduler};
use crate::timeline::abort;

static WAITING: Mutex<BTreeMap<(Nanos, u64), String>> = Mutex::new(BTreeMap::new());

/// A client's wait for its next success. Dropping it ends the wait.
pub struct Waiting((Nanos, u64));

impl Waiting {
    pub fn begin(client: &str) -> Self {
        let now = scheduler::now();
        let mut waiting = WAITING.lock().expect("not poisoned");
        let key = (now, waiting.last_key_value().map_or(0, |((_, number), _)| number + 1));
        waiting.insert(key, client.to_owned());
        Self(key)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        WAITING.lock().expect("not poisoned").remove(&self.0);
    }
}

/// Returns the client that has waited longest, if `is_late` holds for the start of its wait.
pub fn starved(is_late: impl Fn(Nanos) -> bool) -> Option<String> {
    let waiting = WAITING.lock().expect("not poisoned");
    let ((since, _), client) = waiting.first_key_value()?;
    is_late(*since).then(|| client.clone())
}

/// Sends a request that must succeed in time. Its timeout must outlast the faults.
pub async fn demand<T>(what: &str, request: impl IntoFuture<Output = Result<T, Error>>) -> T {
    let _waiting = Waiting::begin(what);
    request.await.unwrap_or_else(|error| abort("refused", &format!("{what}: {error}")))
}
