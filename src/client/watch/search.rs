//! When watches stop looking for a node. Pure.
//!
//! Nodes that are down come back, so watches wait for them without limit. A cluster that was replaced
//! does not, and neither does a deleted access key. One endpoint proves neither: it may be a wrong
//! address, or a member that lags. So nothing is decided before every endpoint has failed.

use std::collections::HashMap;

use crate::client::error::Failure;
use crate::rpc::transport::Refusal;
use crate::types::WatchEnd;

/// The attempts to connect since the last one that succeeded.
pub(super) struct Search {
    endpoints: usize,
    /// What each endpoint said last; none = nothing.
    refusals: HashMap<usize, Option<Refusal>>,
}

impl Search {
    pub(super) fn new(endpoints: usize) -> Self {
        Self { endpoints, refusals: HashMap::new() }
    }

    /// An endpoint accepted the connection.
    pub(super) fn found(&mut self) {
        self.refusals.clear();
    }

    /// An endpoint did not. Returns the error with which the watches end, if they do.
    pub(super) fn failed(&mut self, endpoint: usize, refusal: Option<Refusal>) -> Option<Failure> {
        self.refusals.insert(endpoint, refusal);
        if self.refusals.len() < self.endpoints {
            return None;
        }
        let is_denied = |it: &Option<Refusal>| matches!(it, Some(Refusal::SignatureDoesNotMatch));
        if self.refusals.values().all(is_denied) {
            let reason = Refusal::SignatureDoesNotMatch.to_string();
            return Some(Failure::WatchEnded(WatchEnd::PermissionDenied { reason }));
        }
        self.refusals.values().flatten().find_map(|refusal| {
            let Refusal::WrongCluster { asked, actual } = refusal else { return None };
            let reason = format!(
                "the watch began in cluster {asked}, which was replaced by cluster {actual}; \
                 connect with a new client, list the keys again and watch from there"
            );
            Some(Failure::Refused { reason })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    const OTHER: Refusal = Refusal::WrongCluster { asked: ClusterId(1), actual: ClusterId(2) };

    #[test]
    fn one_wrong_endpoint_ends_nothing_while_another_serves() {
        let mut search = Search::new(2);
        assert_eq!(search.failed(0, Some(OTHER)), None);
        search.found();
        assert_eq!(search.failed(1, None), None);
        assert!(matches!(search.failed(0, Some(OTHER)), Some(Failure::Refused { .. })));
    }

    #[test]
    fn a_key_counts_as_gone_when_every_endpoint_refuses_it() {
        let mut search = Search::new(2);
        assert_eq!(search.failed(0, Some(Refusal::SignatureDoesNotMatch)), None);
        assert_eq!(search.failed(1, None), None);
        assert!(search.failed(1, Some(Refusal::SignatureDoesNotMatch)).is_some());
    }
}
