//! Records the day on which each access key was last used, so that unused ones can be found.
//!
//! # Invariants
//! - A request never waits for the record. It costs one lookup in the view, because only the first
//!   uses of a day are collected.
//! - If a use could not be recorded, the next request collects it again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::view::AuthView;
use crate::actors::raft::RaftHandle;
use crate::clock;
use crate::sync::Mutex;
use crate::types::{AccessOperation, Operation};

/// How long uses are collected, so that many access keys share one command.
const COLLECT_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout of one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of access keys in one command.
const KEYS_MAX: usize = 1_000;

/// The access keys whose use today has not been replicated yet.
#[derive(Default)]
pub(super) struct KeyUsage {
    keys: Mutex<BTreeSet<String>>,
    collected: Notify,
}

impl KeyUsage {
    /// Collects the credential of an authorized request, if it is an access key.
    pub(super) fn note(&self, view: &AuthView, id: &str) {
        if view.tables().keys.get(id).is_none_or(|key| key.used_day >= today()) {
            return;
        }
        let mut keys = self.keys.lock();
        if keys.len() < KEYS_MAX && keys.insert(id.to_owned()) {
            self.collected.notify_one();
        }
    }

    fn take(&self) -> Option<AccessOperation> {
        let mut keys = self.keys.lock();
        let keys: Vec<_> = std::mem::take(&mut *keys).into_iter().collect();
        (!keys.is_empty()).then(|| AccessOperation::NoteUse { day: today(), keys })
    }
}

/// Returns the number of days since 1970-01-01.
pub(super) fn today() -> u32 {
    u32::try_from(clock::wall().as_secs() / 86_400).unwrap_or(u32::MAX)
}

/// Proposes the collected uses for as long as the node runs.
pub(super) async fn run(uses: Arc<KeyUsage>, raft: RaftHandle) {
    loop {
        uses.collected.notified().await;
        sleep(COLLECT_INTERVAL).await;
        let Some(operation) = uses.take() else { continue };
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        if let Err(error) = raft.propose_internal(Operation::Access(operation), deadline).await {
            tracing::debug!(%error, "cannot record the use of access keys yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{AccessEdit, AccessKey, AccessTables};

    #[test]
    fn the_first_use_of_a_day_is_recorded_once() {
        let key = |id: &str, used_day| AccessKey {
            id: id.to_owned(),
            user: "ann".to_owned(),
            version: 1,
            active: true,
            sealed_secret: "sealed".into(),
            limits: Default::default(),
            used_day,
        };
        let edits =
            [("OLD", today() - 1), ("NEW", today())].map(|it| AccessEdit::SetKey(key(it.0, it.1)));
        let view = AuthView::new(Arc::new(AccessTables::default().edited(1, &edits)));
        let uses = KeyUsage::default();
        for id in ["OLD", "OLD", "NEW", "@peer"] {
            uses.note(&view, id);
        }
        let collected = AccessOperation::NoteUse { day: today(), keys: vec!["OLD".to_owned()] };
        assert_eq!((uses.take(), uses.take()), (Some(collected), None));
    }
}
