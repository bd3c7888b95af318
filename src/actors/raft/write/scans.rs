//! Scans the long ranges of a write on the leader before it enters the log, so that they do not hold
//! up apply ([`machine::prepare`]).
//!
//! One long scan runs at a time. It continues when its caller gives up, and a retry picks up its
//! result.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Writes;
use crate::failpoint::crash_point;
use crate::machine::{self, ApplyLimits, Effort};
use crate::rpc::peer::ForwardedWrite;
use crate::runtime::blocking;
use crate::storage::{StateStore, StorageError};
use crate::sync::Mutex;
use crate::types::{LogOperation, Operation, RequestError, RequestName};

/// How many results are kept for a retry, and for how long.
const WAITING_MAX: usize = 8;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Why a write is prepared again.
pub(super) const CONTENDED: &str =
    "the write is waiting for other writes to its ranges, or for large deletes";

/// The operation to propose, or `None` if it must be prepared again.
type Prepared = Result<Option<LogOperation>, StorageError>;

/// The long scans of this leader.
#[derive(Clone, Debug, Default)]
pub(super) struct LongScans {
    running: Arc<tokio::sync::Mutex<()>>,
    finished: Arc<Mutex<VecDeque<(Operation, LogOperation, Instant)>>>,
}

impl LongScans {
    async fn prepare(
        &self,
        state: &StateStore,
        operation: &Operation,
        request_id: Option<RequestName>,
        format: u8,
    ) -> Prepared {
        let limits = ApplyLimits::default();
        let prepare = |effort| {
            let (state, operation) = (state.clone(), operation.clone());
            move || {
                let view = state.view()?;
                // A client polls a staged delete by retrying it, and must not wait for a scan each time.
                if request_id.is_some_and(|request| view.has_response(&request)) {
                    return Ok(Some(operation.into()));
                }
                machine::prepare(format, &view, &operation, &limits, effort)
            }
        };
        if let Some(prepared) = blocking(prepare(Effort::Quick)).await? {
            return Ok(Some(prepared));
        }
        let Some(scanned) = self.scan(operation, prepare(Effort::Full)).await? else {
            return Ok(None);
        };
        let state = state.clone();
        let refreshed = blocking(move || machine::refresh(&state.view()?, scanned, &limits)).await;
        self.finished.lock().retain(|(scanned, ..)| scanned != operation);
        refreshed
    }

    async fn scan(
        &self,
        operation: &Operation,
        scan: impl FnOnce() -> Prepared + Send + 'static,
    ) -> Prepared {
        if let Some(scanned) = self.result_for(operation) {
            return Ok(Some(scanned));
        }
        let running = Arc::clone(&self.running).lock_owned().await;
        if let Some(scanned) = self.result_for(operation) {
            return Ok(Some(scanned));
        }
        let (finished, kept, now) = (Arc::clone(&self.finished), operation.clone(), Instant::now());
        blocking(move || {
            crash_point("txn.scan");
            let started = crate::clock::monotonic();
            let scanned = scan()?;
            let mut finished = finished.lock();
            finished.truncate(WAITING_MAX - 1);
            if let Some(scanned) = &scanned {
                finished.push_front((kept, scanned.clone(), now + started.elapsed()));
            }
            drop((finished, running));
            Ok(scanned)
        })
        .await
    }

    fn result_for(&self, operation: &Operation) -> Option<LogOperation> {
        let mut finished = self.finished.lock();
        finished.retain(|(_, _, at)| at.elapsed() < WAIT_MAX);
        finished.iter().find(|(scanned, ..)| scanned == operation).map(|it| it.1.clone())
    }
}

impl Writes {
    /// Returns the operation to propose in `format`. One with long ranges carries the results of their
    /// scans.
    pub(super) async fn scanned(
        &self,
        write: &ForwardedWrite,
        format: u8,
        deadline: Instant,
    ) -> Result<LogOperation, RequestError> {
        let ForwardedWrite { operation, request_id, .. } = write;
        let Some(operation) = operation.base().filter(|it| machine::needs_preparing(it, format))
        else {
            return Ok(operation.clone());
        };
        let unavailable = |reason: &str| RequestError::Unavailable { reason: reason.to_owned() };
        let prepare =
            Box::pin(self.scans.prepare(self.engine.state(), operation, *request_id, format));
        let prepared = timeout_at(self.engine.leader_wait_deadline(deadline), prepare).await;
        prepared
            .map_err(|_| unavailable("the ranges of the write are still being read"))?
            .map_err(|error| self.engine.unreadable(&error))?
            .ok_or_else(|| unavailable(CONTENDED))
    }
}
