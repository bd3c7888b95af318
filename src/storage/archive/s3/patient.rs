//! Retries the requests of a restore for minutes, because a failure would discard its progress.
//!
//! A server that has never responded is not waited for. Its address is probably wrong, and there is
//! no progress to lose yet.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use tokio::time::{Instant, sleep};

use crate::sync::Mutex;

/// How long one request is retried. S3 accepts its signature for 15 minutes.
const RETRY_MAX: Duration = Duration::from_secs(600);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The shortest interval between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Patient {
    client: HttpClient,
    report: fn(&str),
    reported: Mutex<Option<Instant>>,
    has_responded: AtomicBool,
}

impl Patient {
    pub(super) fn new(client: HttpClient, report: fn(&str)) -> Self {
        Self { client, report, reported: Mutex::default(), has_responded: false.into() }
    }

    /// Returns the cause of a failure that may pass.
    fn transient(&self, outcome: &Result<HttpResponse, HttpError>) -> Option<String> {
        let has_responded = self.has_responded.fetch_or(outcome.is_ok(), Ordering::Relaxed);
        match outcome.as_ref().map(HttpResponse::status) {
            Ok(status) => {
                matches!(status.as_u16(), 408 | 429 | 500 | 502..).then(|| status.to_string())
            }
            Err(error) => has_responded.then(|| error.to_string()),
        }
    }

    fn report_retry(&self, cause: &str, left: Duration) {
        let mut reported = self.reported.lock();
        if reported.is_none_or(|it| it.elapsed() >= REPORT_INTERVAL) {
            *reported = Some(Instant::now());
            let seconds = left.as_secs();
            (self.report)(&format!("the bucket failed ({cause}); retrying for up to {seconds} s"));
        }
    }
}

#[async_trait::async_trait]
impl HttpService for Patient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (started, mut pause) = (Instant::now(), PAUSE_MIN);
        loop {
            let outcome = self.client.execute(request.clone()).await;
            match (self.transient(&outcome), RETRY_MAX.checked_sub(started.elapsed())) {
                (Some(cause), Some(left)) => self.report_retry(&cause, left),
                _ => return outcome,
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}
