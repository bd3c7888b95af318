//! The pages of a range. The store gives responses of a bounded size, and whoever asks a front end for a
//! range without a limit expects all of it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::reads::NextPage;
use super::{Caller, FrontEnd};
use crate::storage::state::HistoryPin;
use crate::types::{RangeRequest, RangeResponse, RequestError};

/// The pages of a range, all of one revision.
pub struct Pages {
    service: Arc<FrontEnd>,
    caller: Caller,
    /// How long reading a page may take.
    within: Duration,
    /// What was not read yet; none after the last page.
    rest: Option<RangeRequest>,
    /// Present once the range has begun: compaction does not end it then.
    pin: Option<HistoryPin>,
}

impl Pages {
    /// Prepares to read a range in the order of its keys.
    pub fn new(
        service: &Arc<FrontEnd>,
        caller: Caller,
        within: Duration,
        range: RangeRequest,
    ) -> Self {
        Self { service: Arc::clone(service), caller, within, rest: Some(range), pin: None }
    }

    /// Begins again at the first page of `range`, in the revision that the first page has decided.
    #[must_use]
    pub fn again(self, range: RangeRequest) -> Self {
        Self { rest: Some(range), ..self }
    }

    /// Returns whether everything was read.
    pub fn is_read(&self) -> bool {
        self.rest.is_none()
    }

    /// Reads the next page; none after the last. The first page decides the revision, and is the only
    /// one that counts the keys. Only the last one says whether the limit leaves pairs out.
    ///
    /// # Errors
    /// As for [`FrontEnd::range`].
    pub async fn next(&mut self) -> Result<Option<RangeResponse>, RequestError> {
        let Some(request) = self.rest.take() else { return Ok(None) };
        let mut page = self.read(&request).await?;
        let pairs = page.kvs.len() as u64;
        let is_full = request.limit != 0 && pairs >= request.limit;
        if let Some(last) = page.kvs.last().filter(|_| page.more && !is_full) {
            page.more = false;
            let rest = RangeRequest {
                range: request.range.after(&last.key),
                limit: request.limit.saturating_sub(pairs),
                ..request
            };
            let rest = at(rest, page.revision);
            self.pin.get_or_insert_with(|| self.service.pin_history(rest.revision)).renew();
            self.rest = Some(rest);
        }
        Ok(Some(page))
    }

    /// Reads a page. The first one is refused when the node has too much to do, as any other request.
    /// A range that has begun waits.
    async fn read(&self, request: &RangeRequest) -> Result<RangeResponse, RequestError> {
        if self.pin.is_none() {
            return self.service.range(self.caller.clone(), request.clone(), self.within).await;
        }
        let begun = Instant::now();
        loop {
            let page = NextPage(request.clone());
            match Box::pin(self.service.range(self.caller.clone(), page, self.within)).await {
                Err(RequestError::Overloaded { retry_after_ms })
                    if begun.elapsed() < self.within =>
                {
                    sleep(Duration::from_millis(retry_after_ms)).await;
                }
                page => return page,
            }
        }
    }
}

/// Asks for more of a range that was read at `revision` before, unless it named another one itself.
pub fn at(request: RangeRequest, revision: u64) -> RangeRequest {
    let revision = if request.revision == 0 { revision } else { request.revision };
    RangeRequest { revision, skip_count: true, serializable: true, ..request }
}
