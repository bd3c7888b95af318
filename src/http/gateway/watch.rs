//! `GET /v1/watch`: streams the changes to a key or a prefix.
//!
//! ```text
//! {"revision":"7","events":[{"kv":{...}}]}        a line for each update, or, on request,
//!
//! data: {"kv":{...}}                              Server-Sent Events, one for each change;
//! id: 7                                           the last event of a revision has it as ID
//! ```
//!
//! `Last-Event-ID` is the last revision that the client has received. A browser sends it
//! automatically when it reconnects, so no event is missed. It need not be signed, because it only
//! sets the start revision.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream::unfold;
use serde::Serialize;

use super::etcd::{EventJson, Number};
use super::problem::Problem;
use super::request::Request;
use super::sessions::SessionGuard;
use super::state::GatewayState;
use super::streams::StreamSlot;
use super::values::{flag, number};
use crate::auth::Target;
use crate::budget::Budget;
use crate::rpc::api::WatchResponse;
use crate::service::Watcher;
use crate::types::{CreateWatch, KeyRange, WatchEvent, WatchUpdate};

/// How long a stream may be idle before it sends a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// The approximate size of the changes in one chunk of the response.
const CHUNK_BYTES: usize = 256 * 1_024;

/// The ID of a request's only watch.
const WATCH: u64 = 0;

const LAST_EVENT_ID: &str = "last-event-id";
const EVENT_STREAM: &str = "text/event-stream";
const LINES: &str = "application/x-ndjson";

/// The encoding of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Lines,
    EventStream,
}

#[derive(Serialize)]
struct UpdateJson {
    revision: Number<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    events: Vec<EventJson>,
}

/// Parses the watch and its format from the query and the headers.
fn read(target: &Target, headers: &HeaderMap) -> Result<(CreateWatch, Format), Problem> {
    let mut range = None;
    let mut start_revision = 0;
    let mut prev_kv = false;
    for (name, value) in target.query() {
        let key = Bytes::copy_from_slice(value);
        match &name[..] {
            b"prefix" | b"key" if range.is_some() => {
                return Err(Problem::invalid("specify only one key or one prefix"));
            }
            b"prefix" => range = Some(KeyRange::prefix(key)),
            b"key" => range = Some(KeyRange::single(key)),
            b"from" => start_revision = number("from", value)?,
            b"prev" => prev_kv = flag("prev", value)?,
            // Parameters of a presigned URL; the verifier has checked them.
            name if name.starts_with(b"X-Amz-") => {}
            _ => return Err(Problem::invalid("the parameters are prefix, key, from and prev")),
        }
    }
    let Some(range) = range else {
        return Err(Problem::invalid("key or prefix is required; ?prefix= watches every key"));
    };
    if let Some(last) = headers.get(LAST_EVENT_ID) {
        start_revision = number("Last-Event-ID", last.as_bytes())?.saturating_add(1);
    }
    let accepted = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let format = if accepted.is_some_and(|accept| accept.contains(EVENT_STREAM)) {
        Format::EventStream
    } else {
        Format::Lines
    };
    Ok((CreateWatch { start_revision, prev_kv, ..CreateWatch::new(WATCH, range) }, format))
}

/// Starts a watch and returns its streaming response.
pub(super) async fn follow(
    gateway: &GatewayState,
    request: &Request,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let (create, format) = read(request.target(), headers)?;
    let slot = gateway.streams.acquire(request.caller().credential().into_owned());
    let slot = slot.ok_or_else(Problem::no_memory)?;
    let starts_in_past = create.start_revision > 0;
    // A client that reconnects must not receive revisions before its start either.
    let sent_revision = create.start_revision.saturating_sub(1);
    let watching = gateway.service.watch(request.caller(), create, gateway.timeout).await?;
    let (watcher, mut first) = watching;
    if starts_in_past && !first.updates.iter().any(|it| matches!(it, WatchUpdate::Ended { .. })) {
        // A progress notification tells the client that the history has ended. Silence does not,
        // because the search for its next event may take long.
        watcher.report();
        // Read the first update now, so that an error such as a compacted revision still gets an
        // HTTP status.
        first = watcher.next(Duration::ZERO, CHUNK_BYTES).await?;
    }
    if let Some(WatchUpdate::Ended { reason, .. }) = first.updates.first() {
        return Err(reason.clone().into());
    }
    let memory = gateway.memory.clone();
    let session = SessionGuard::of(gateway, request);
    let stream = Stream { watcher, session, format, memory, sent_revision, _slot: slot };
    let stream = unfold(Some((stream, Some(first))), |state| async {
        let (mut stream, first) = state?;
        let (chunk, has_more) = stream.chunk(first).await;
        let chunk = stream.memory.hold(chunk.into());
        Some((Ok::<_, !>(chunk), has_more.then_some((stream, None))))
    });
    let mut response = Response::new(Body::from_stream(stream));
    let kind = match format {
        Format::Lines => LINES,
        Format::EventStream => EVENT_STREAM,
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// The state of a streaming response.
struct Stream {
    watcher: Watcher,
    session: SessionGuard,
    format: Format,
    memory: Budget,
    /// The revision up to which every event was sent.
    sent_revision: u64,
    _slot: StreamSlot,
}

impl Stream {
    /// Waits for updates. None is sent once the session has ended.
    async fn next(&self) -> Result<WatchResponse, Problem> {
        let response = tokio::select! {
            response = self.watcher.next(PROGRESS_INTERVAL, CHUNK_BYTES) => response?,
            problem = self.session.ended() => return Err(problem),
        };
        self.session.check()?;
        Ok(response)
    }

    /// Returns the next chunk of the response, and whether more will follow.
    async fn chunk(&mut self, first: Option<WatchResponse>) -> (String, bool) {
        let response = match first {
            Some(first) => Ok(first),
            None => self.next().await,
        };
        let response = match response {
            Ok(response) => response,
            Err(problem) => return (self.format.problem(&problem), false),
        };
        let mut chunk = String::new();
        for update in response.updates {
            match update {
                WatchUpdate::Created { revision, .. } => {
                    self.sent_revision = self.sent_revision.max(revision)
                }
                WatchUpdate::Events { events, is_part, .. } => {
                    let last = events.last().map_or(0, |event| event.kv.mod_revision);
                    self.sent_revision =
                        self.sent_revision.max(last - u64::from(is_part && last > 0));
                    chunk += &self.format.events(&events, self.sent_revision);
                }
                WatchUpdate::Ended { reason, .. } => {
                    chunk += &self.format.problem(&reason.into());
                    return (chunk, false);
                }
            }
        }
        if chunk.is_empty() {
            self.sent_revision = response.progress_revision.unwrap_or(0).max(self.sent_revision);
            chunk = self.format.progress(self.sent_revision);
        }
        (chunk, true)
    }
}

impl Format {
    /// Encodes events. `sent_revision` is the last complete revision.
    fn events(self, events: &[WatchEvent], sent_revision: u64) -> String {
        if self == Self::Lines {
            let events = events.iter().map(EventJson::from).collect();
            return line(&UpdateJson { revision: Number(sent_revision), events });
        }
        let mut text = String::new();
        for (at, event) in events.iter().enumerate() {
            let revision = event.kv.mod_revision;
            text += &format!("data: {}", line(&EventJson::from(event)));
            let is_last = events.get(at + 1).is_none_or(|next| next.kv.mod_revision > revision);
            if is_last && revision <= sent_revision {
                text += &format!("id: {revision}\n");
            }
            text.push('\n');
        }
        text
    }

    /// Encodes a progress notification. In an event stream, it only advances the ID and dispatches
    /// no event.
    fn progress(self, sent_revision: u64) -> String {
        match self {
            Self::Lines => {
                line(&UpdateJson { revision: Number(sent_revision), events: Vec::new() })
            }
            Self::EventStream => format!("id: {sent_revision}\n\n"),
        }
    }

    fn problem(self, problem: &Problem) -> String {
        match self {
            Self::Lines => format!("{{\"error\":{}}}\n", problem.in_stream()),
            Self::EventStream => format!("event: error\ndata: {}\n\n", problem.in_stream()),
        }
    }
}

fn line(value: &impl Serialize) -> String {
    // Serializing these structures of strings cannot fail.
    let mut line = serde_json::to_string(value).unwrap_or_default();
    line.push('\n');
    line
}
