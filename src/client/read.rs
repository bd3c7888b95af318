//! Reads of a key, of a range, and of a range in pages.

use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::try_unfold;

use super::call::{Call, Request};
use super::connection::Store;
use super::error::{Error, Failure};
use super::handle::{Client, request_timeout};
use crate::types::{
    KeyRange, KeyValue, OperationError, RangeRequest, RangeResponse, Sort, SortOrder, SortTarget,
};

/// The default page size, in key-value pairs. The maximum response size also limits a page.
const PAGE_PAIRS: u64 = 1_000;

/// Reads one key. Returned by [`Client::get`].
pub type Get = Call<ReadKey>;

/// Reads a range. Returned by [`Client::range`]. Await it for a single response, which is truncated
/// at 2 MiB (`more` is then set), or paginate with [`pages`](Self::pages).
pub type Range = Call<ReadRange>;

/// The request type of [`Get`].
#[derive(Clone, Debug)]
pub struct ReadKey {
    request: RangeRequest,
}

/// The request type of [`Range`].
#[derive(Clone, Debug)]
pub struct ReadRange {
    request: RangeRequest,
    page_pairs: u64,
}

impl ReadKey {
    pub(super) fn new(key: Bytes) -> Self {
        let request = RangeRequest { skip_count: true, ..RangeRequest::new(KeyRange::single(key)) };
        Self { request }
    }
}

impl ReadRange {
    pub(super) fn new(range: KeyRange) -> Self {
        Self { request: RangeRequest::new(range), page_pairs: PAGE_PAIRS }
    }
}

impl Get {
    /// Reads at a past revision. Default: 0, the current revision.
    pub fn revision(mut self, revision: u64) -> Self {
        self.request.request.revision = revision;
        self
    }

    /// Omits the value.
    pub fn keys_only(mut self) -> Self {
        self.request.request.keys_only = true;
        self
    }

    /// Reads the node's local state without contacting the leader: faster, but possibly stale.
    pub fn serializable(mut self) -> Self {
        self.request.request.serializable = true;
        self
    }
}

impl Range {
    /// Limits the number of key-value pairs returned, across all pages. Default: 0, no limit.
    pub fn limit(mut self, pairs: u64) -> Self {
        self.request.request.limit = pairs;
        self
    }

    /// Reads at a past revision. Default: 0, the current revision.
    pub fn revision(mut self, revision: u64) -> Self {
        self.request.request.revision = revision;
        self
    }

    /// Sets the sort order. Default: by key, ascending.
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Self {
        self.request.request.sort = Some(Sort { target, order });
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> Self {
        self.request.request.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    pub fn count_only(mut self) -> Self {
        self.request.request.count_only = true;
        self
    }

    /// Skips counting the keys, which is costly for a large range. The returned count is 0.
    pub fn skip_count(mut self) -> Self {
        self.request.request.skip_count = true;
        self
    }

    /// Reads the node's local state without contacting the leader: faster, but possibly stale.
    pub fn serializable(mut self) -> Self {
        self.request.request.serializable = true;
        self
    }

    /// Returns only keys last modified at or after this revision. 0 means no bound.
    pub fn min_mod_revision(mut self, revision: u64) -> Self {
        self.request.request.min_mod_revision = revision;
        self
    }

    /// Returns only keys last modified at or before this revision. 0 means no bound.
    pub fn max_mod_revision(mut self, revision: u64) -> Self {
        self.request.request.max_mod_revision = revision;
        self
    }

    /// Returns only keys created at or after this revision. 0 means no bound.
    pub fn min_create_revision(mut self, revision: u64) -> Self {
        self.request.request.min_create_revision = revision;
        self
    }

    /// Returns only keys created at or before this revision. 0 means no bound.
    pub fn max_create_revision(mut self, revision: u64) -> Self {
        self.request.request.max_create_revision = revision;
        self
    }

    /// Sets the page size of [`pages`](Self::pages), in key-value pairs; at least 1. Default:
    /// 1,000.
    pub fn page_pairs(mut self, pairs: u64) -> Self {
        self.request.page_pairs = pairs.max(1);
        self
    }

    /// Reads the range in pages, all at the revision of the first. Only key order is supported.
    pub fn pages(self) -> Pages {
        let left = (self.request.request.limit > 0).then_some(self.request.request.limit);
        Pages { range: self, left, next: Position::First }
    }
}

impl Request for ReadKey {
    type Response = Option<KeyValue>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Option<KeyValue>, Error> {
        Ok(client.read_range(self.request, timeout).await?.kvs.pop())
    }
}

impl Request for ReadRange {
    type Response = RangeResponse;

    async fn send(self, client: &Client, timeout: Duration) -> Result<RangeResponse, Error> {
        client.read_range(self.request, timeout).await
    }
}

impl Client {
    async fn read_range(
        &self,
        mut request: RangeRequest,
        timeout: Duration,
    ) -> Result<RangeResponse, Error> {
        self.scope.prefix_range(&mut request.range);
        let send = |store: Store, context| store.send_batched(context, request.clone());
        let mut response: RangeResponse = self.inner.read(timeout, send).await?;
        self.scope.strip_pairs(&mut response.kvs);
        Ok(response)
    }
}

/// A paginated range read. Returned by [`Range::pages`].
///
/// Only the first page includes the count. Every page reports the revision of the first, so a watch
/// can continue from any of them. If the revision being read is compacted in the meantime, the next
/// page fails with `Compacted`.
#[derive(Debug)]
pub struct Pages {
    range: Range,
    /// The number of pairs left until the limit, or `None` without a limit.
    left: Option<u64>,
    next: Position,
}

#[derive(Clone, Debug)]
enum Position {
    First,
    /// `revision` is the one that the first page reported.
    After {
        range: KeyRange,
        revision: u64,
    },
    End,
}

impl Pages {
    /// Returns the next page, or `None` after the last. After an error, the next call retries the
    /// same page.
    pub async fn next(&mut self) -> Result<Option<RangeResponse>, Error> {
        let mut request = self.range.request.request.clone();
        match &self.next {
            Position::First => in_key_order(&request)?,
            Position::After { range, revision } => {
                request.range = range.clone();
                if request.revision == 0 {
                    request.revision = *revision;
                }
                request.skip_count = true;
            }
            Position::End => return Ok(None),
        }
        if !request.count_only {
            request.limit = self.left.map_or(self.range.request.page_pairs, |left| {
                left.min(self.range.request.page_pairs)
            });
        }
        let mut page = self.fetch(&request).await?;
        if let Position::After { revision, .. } = self.next {
            page.revision = revision;
        }
        self.advance(&request, &mut page)?;
        Ok(Some(page))
    }

    /// Returns the pages as a stream, which ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<RangeResponse, Error>> + Send {
        try_unfold(
            self,
            |mut pages| async move { Ok(pages.next().await?.map(|page| (page, pages))) },
        )
    }

    async fn fetch(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        let Call { client, timeout, .. } = &self.range;
        let timeout = request_timeout(client.inner.timeout, *timeout);
        let response = client.read_range(request.clone(), timeout).await;
        let behind = matches!(
            response.as_ref().err().and_then(Error::operation),
            Some(OperationError::FutureRevision { .. })
        );
        if behind && request.serializable && matches!(self.next, Position::After { .. }) {
            // This node is not the one that served the first page, and has not reached its revision
            // yet. A linearizable read waits until it has.
            let request = RangeRequest { serializable: false, ..request.clone() };
            return client.read_range(request, timeout).await;
        }
        response
    }

    fn advance(&mut self, request: &RangeRequest, page: &mut RangeResponse) -> Result<(), Error> {
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(page.kvs.len() as u64);
        }
        let last = match page.kvs.last() {
            Some(last) if page.more && self.left != Some(0) => &last.key,
            None if page.more && !request.count_only => {
                let reason = "a node returned an empty page with `more` set".into();
                return Err(Failure::Invalid { reason }.into());
            }
            _ => {
                self.next = Position::End;
                return Ok(());
            }
        };
        self.next = Position::After { range: request.range.after(last), revision: page.revision };
        Ok(())
    }
}

/// Checks the sort order. Only a range in key order can be continued from its last key.
fn in_key_order(request: &RangeRequest) -> Result<(), Error> {
    match request.sort {
        None | Some(Sort { target: SortTarget::Key, order: SortOrder::Ascending }) => Ok(()),
        Some(_) => {
            let reason = "pagination requires key order; remove the sort option".into();
            Err(Failure::Invalid { reason }.into())
        }
    }
}
