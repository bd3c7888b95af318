//! Items of release 8844516 that the node no longer uses.

#![doc(hidden)]
#![allow(deprecated)]

#[deprecated = "use `ResponseMac`"]
pub type AnswerMac = super::session::ResponseMac;

#[cfg(feature = "server")]
#[deprecated = "a node deduplicates signed requests itself"]
pub mod replay {
    use std::collections::BTreeSet;
    use std::sync::{Mutex, PoisonError};

    use crate::auth::verify::SKEW_SECONDS_MAX;
    use crate::auth::{AmzDate, AuthError, Verified};

    pub const REMEMBERED_MAX: usize = 2 * 1_024 * 1_024;

    /// Accepts each signed request once. Rejects a request that it cannot prove to be new.
    #[derive(Debug)]
    pub struct ReplayGuard {
        max: usize,
        seen: Mutex<Seen>,
    }

    #[derive(Debug)]
    struct Seen {
        /// Date in Unix seconds, and signature prefix.
        requests: BTreeSet<(u64, [u8; 8])>,
        /// The earliest date that is accepted. Never decreases, even if the clock does.
        from_seconds: u64,
    }

    impl ReplayGuard {
        /// Tracks up to `max` requests that are dated after `started`.
        pub fn new(started: AmzDate, max: usize) -> Self {
            let seen = Seen { requests: BTreeSet::new(), from_seconds: started.unix_seconds() + 1 };
            Self { max, seen: Mutex::new(seen) }
        }

        pub fn admit(&self, mutation: &Verified, now: AmzDate) -> Result<(), AuthError> {
            let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
            let Seen { requests, from_seconds } = &mut *seen;
            *from_seconds = now.unix_seconds().saturating_sub(SKEW_SECONDS_MAX).max(*from_seconds);
            while requests.first().is_some_and(|(date, _)| date < from_seconds) {
                requests.pop_first();
            }
            let date = mutation.date().unix_seconds();
            let prefix = *mutation.signature().0.first_chunk().expect("a signature has 32 bytes");
            let reason = if date < *from_seconds {
                "the request is too old to rule out a replay; sign it again"
            } else if requests.contains(&(date, prefix)) {
                "the request was replayed; sign it again with an x-chainfire-nonce header"
            } else if requests.len() >= self.max {
                "too many recent requests; retry in a minute"
            } else {
                requests.insert((date, prefix));
                return Ok(());
            };
            Err(AuthError::AccessDenied { reason })
        }

        pub fn len(&self) -> usize {
            self.seen.lock().unwrap_or_else(PoisonError::into_inner).requests.len()
        }

        pub fn is_empty(&self) -> bool {
            self.len() == 0
        }
    }
}
