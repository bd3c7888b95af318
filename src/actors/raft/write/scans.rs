//! Evaluates long transactions on the leader before they enter the log, so that their scans do not
//! hold up apply (`machine::scans`).
//!
//! One long scan runs at a time. It continues when its caller gives up, and a retry picks up its
//! result.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::Writes;
use crate::failpoint::crash_point;
use crate::machine::{self, ApplyLimits, RequestRules, StateView as _};
use crate::runtime::blocking;
use crate::storage::{StateStore, StorageError};
use crate::types::command_format::COMMAND_FORMAT_4;
use crate::types::limits::KEYS_VISITED_FACTOR;
use crate::types::scanned::Scanned;
use crate::types::{LogOperation, Operation, RequestError, TxnRequest};

/// A transaction that visits at most this many keys is evaluated when it is applied.
const SHORT_VISITS_MAX: u64 = 4_096;
/// How many results are kept for a retry, and for how long.
const WAITING_MAX: usize = 8;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The long scans of this leader.
#[derive(Clone, Debug, Default)]
pub(super) struct LongScans {
    running: Arc<tokio::sync::Mutex<()>>,
    finished: Arc<Mutex<VecDeque<(TxnRequest, Scanned, Instant)>>>,
}

impl LongScans {
    fn take(&self, request: &TxnRequest) -> Option<Scanned> {
        let mut finished = self.finished.lock();
        finished.retain(|(_, _, at)| at.elapsed() < WAIT_MAX);
        let position = finished.iter().position(|(scanned, ..)| scanned == request)?;
        finished.remove(position).map(|(_, scanned, _)| scanned)
    }

    /// Returns `None` for a transaction that is short, or that the state machine rejects without a
    /// scan.
    async fn scan(
        &self,
        state: &StateStore,
        request: &TxnRequest,
        rules: RequestRules,
    ) -> Result<Option<Scanned>, StorageError> {
        let scan = |limits: ApplyLimits| {
            let (state, request) = (state.clone(), request.clone());
            move || -> Result<Option<Scanned>, StorageError> {
                let view = state.view()?;
                if view.access().is_importing() || rules.validate_txn(&request).is_err() {
                    return Ok(None);
                }
                machine::scan_txn(&view, &request, &limits, rules).map(Some)
            }
        };
        let keys_visited_max = SHORT_VISITS_MAX / KEYS_VISITED_FACTOR;
        let short = blocking(scan(ApplyLimits { keys_visited_max, ..ApplyLimits::default() }));
        if !short.await?.is_some_and(|scanned| scanned.is_too_long) {
            return Ok(None);
        }
        if let Some(scanned) = self.take(request) {
            return Ok(Some(scanned));
        }
        let running = Arc::clone(&self.running).lock_owned().await;
        if let Some(scanned) = self.take(request) {
            return Ok(Some(scanned));
        }
        let (long, finished) = (scan(ApplyLimits::default()), Arc::clone(&self.finished));
        let (kept, now) = (request.clone(), Instant::now());
        let scanned = blocking(move || {
            crash_point("txn.scan");
            let started = crate::clock::monotonic();
            let scanned = long()?;
            let mut finished = finished.lock();
            finished.truncate(WAITING_MAX - 1);
            if let Some(scanned) = &scanned {
                finished.push_front((kept, scanned.clone(), now + started.elapsed()));
            }
            drop((finished, running));
            Ok(scanned)
        });
        let scanned = scanned.await;
        self.take(request);
        scanned
    }
}

impl Writes {
    /// Returns the operation to propose in `format`. A long transaction carries the results of its
    /// scans.
    pub(super) async fn scanned(
        &self,
        operation: &LogOperation,
        format: u8,
        deadline: Instant,
    ) -> Result<LogOperation, RequestError> {
        let (Some(Operation::Txn(request)), true) =
            (operation.base(), format >= COMMAND_FORMAT_4 && operation.may_take_long())
        else {
            return Ok(operation.clone());
        };
        let scan = Box::pin(self.scans.scan(
            self.engine.state(),
            request,
            RequestRules::of_format(format),
        ));
        let Ok(scanned) = timeout_at(self.engine.leader_wait_deadline(deadline), scan).await else {
            let reason = "the ranges of the transaction are still being read".to_owned();
            return Err(RequestError::Unavailable { reason });
        };
        Ok(match scanned.map_err(|error| self.engine.unreadable(&error))? {
            Some(scanned) => LogOperation::ScannedTxn(Box::new((request.clone(), scanned))),
            None => operation.clone(),
        })
    }
}
