//! Runs one call of a front end, with admission, a deadline and metrics.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::admission::{Cost, Permit, Share};
use super::front_end::FrontEnd;
use super::observer::RequestObserver as _;
use super::rate_limit::NotAdmitted;
use super::session::Session;
use crate::rpc::message::Method;
use crate::rpc::sizes::{MESSAGE_BYTES, WireSize};
use crate::runtime::with_deadline;
use crate::types::RequestError;

/// How often the first of a user's waiting calls retries admission.
const ADMISSION_POLL: Duration = Duration::from_millis(2);

impl FrontEnd {
    /// Runs a call of `bytes`, as a connection does for its calls.
    pub(super) async fn run<T, F>(
        &self,
        session: &Session,
        method: Method,
        bytes: usize,
        within: Duration,
        work: impl FnOnce(Instant) -> F,
    ) -> Result<T, RequestError>
    where
        T: WireSize,
        F: Future<Output = Result<T, RequestError>>,
    {
        let started = Instant::now();
        let (deadline, cost) = (started + within, Cost::of_bytes(MESSAGE_BYTES + bytes));
        let user = session.access_key_id().map(|_| self.node.share_of(&session.principal().0));
        let mut permit = self.admission.admit(user.as_ref(), cost);
        if permit.is_err() && self.calls.waits {
            let queue = self.node.share_of(&session.principal().0);
            let admitted = timeout_at(deadline, self.wait(&queue, user.as_ref(), cost));
            permit = Box::pin(admitted).await.map_err(|_| NotAdmitted::FULL);
        }
        let outcome = match &permit {
            Err(refused) => Err((*refused).into()),
            Ok(_) => {
                let ended = with_deadline(deadline, pin!(work(deadline))).await;
                ended.unwrap_or_else(|| Err(method.overdue()))
            }
        };
        if let (Ok(mut permit), Ok(response)) = (permit, &outcome) {
            permit.correct(MESSAGE_BYTES + response.wire_bytes());
        }
        let result = outcome.as_ref().err().map_or("ok", RequestError::name);
        self.log.completed(method.name, result, 1, started.elapsed());
        outcome
    }

    /// Waits for admission behind the earlier calls of the same user.
    async fn wait(&self, queue: &Share, user: Option<&Arc<Share>>, cost: Cost) -> Permit {
        let _turn = queue.waiting.lock().await;
        loop {
            match self.admission.admit(user, cost) {
                Ok(permit) => return permit,
                Err(_) => sleep(ADMISSION_POLL).await,
            }
        }
    }
}
