//! `GET /v1/watch`: the changes of some keys in a response that does not end.
//!
//! ```text
//! {"revision":"7","events":[{"kv":{...}}]}        a line for each update, or, when asked for,
//!
//! data: {"kv":{...}}                              Server-Sent Events, one for each change;
//! id: 7                                           the last one of a revision has its number
//! ```
//!
//! `Last-Event-ID` names the last revision that the client has. A browser sends it by itself when it
//! connects again, so nothing is missed. It need not be signed: it decides only from where to read.

use std::convert::Infallible;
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
use super::shared::Shared;
use super::streams::StreamPlace;
use super::values::{flag, number};
use crate::auth::Target;
use crate::budget::Budget;
use crate::rpc::api::WatchResponse;
use crate::service::Watcher;
use crate::types::{CreateWatch, KeyRange, WatchEvent, WatchUpdate};

/// How long the client hears nothing when nothing happens. Then it is told how far the store is.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Bytes of changes in one piece of the response, about.
const PIECE_BYTES: usize = 256 * 1_024;

/// Names the one watch of a request.
const WATCH: u64 = 0;

const LAST_EVENT_ID: &str = "last-event-id";
const EVENT_STREAM: &str = "text/event-stream";
const LINES: &str = "application/x-ndjson";

/// How changes are written.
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

/// What is asked for, in the query and the headers.
fn read(target: &Target, headers: &HeaderMap) -> Result<(CreateWatch, Format), Problem> {
    let mut range = None;
    let (mut start_revision, mut prev_kv) = (0, false);
    for (name, value) in target.query() {
        let key = Bytes::copy_from_slice(value);
        match &name[..] {
            b"prefix" | b"key" if range.is_some() => {
                return Err(Problem::invalid("give one key or one prefix"));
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
        return Err(Problem::invalid("give a key, or a prefix; ?prefix= follows every key"));
    };
    if let Some(last) = headers.get(LAST_EVENT_ID) {
        start_revision = number("Last-Event-ID", last.as_bytes())?.saturating_add(1);
    }
    let accepted = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let format = match accepted.is_some_and(|accept| accept.contains(EVENT_STREAM)) {
        true => Format::EventStream,
        false => Format::Lines,
    };
    Ok((CreateWatch { start_revision, prev_kv, ..CreateWatch::new(WATCH, range) }, format))
}

/// See the module.
pub(super) async fn follow(
    gateway: &Shared,
    request: &Request,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let (create, format) = read(request.target(), headers)?;
    let place = gateway.streams.enter(request.caller().credential().into_owned());
    let place = place.ok_or_else(Problem::no_memory)?;
    let starts_in_past = create.start_revision > 0;
    // What lies before the start is not wanted after a reconnection either.
    let told = create.start_revision.saturating_sub(1);
    let watching = gateway.service.watch(request.caller(), create, gateway.timeout).await?;
    let (watcher, mut first) = watching;
    if starts_in_past && !first.updates.iter().any(|it| matches!(it, WatchUpdate::Ended { .. })) {
        // What cannot be told is refused with a status, while there is one to give.
        first = watcher.next(Duration::ZERO, PIECE_BYTES).await?;
    }
    if let Some(WatchUpdate::Ended { reason, .. }) = first.updates.first() {
        return Err(reason.clone().into());
    }
    let memory = gateway.memory.clone();
    let stream = Stream { watcher, format, memory, told, _place: place };
    let stream = unfold(Some((stream, Some(first))), |state| async {
        let (mut stream, first) = state?;
        let (piece, goes_on) = stream.piece(first).await;
        let piece = stream.memory.hold(piece.into());
        Some((Ok::<_, Infallible>(piece), goes_on.then_some((stream, None))))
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

/// The response on its way.
struct Stream {
    watcher: Watcher,
    format: Format,
    memory: Budget,
    /// The revision up to which everything was told.
    told: u64,
    _place: StreamPlace,
}

impl Stream {
    /// The next piece of the response, and whether there will be more.
    async fn piece(&mut self, first: Option<WatchResponse>) -> (String, bool) {
        let response = match first {
            Some(first) => Ok(first),
            None => self.watcher.next(SILENCE_MAX, PIECE_BYTES).await,
        };
        let response = match response {
            Ok(response) => response,
            Err(error) => return (self.format.problem(&error.into()), false),
        };
        let mut piece = String::new();
        for update in response.updates {
            match update {
                WatchUpdate::Created { revision, .. } => self.told = self.told.max(revision),
                WatchUpdate::Events { events, is_part, .. } => {
                    let last = events.last().map_or(0, |event| event.kv.mod_revision);
                    self.told = self.told.max(last - u64::from(is_part && last > 0));
                    piece += &self.format.events(&events, self.told);
                }
                WatchUpdate::Ended { reason, .. } => {
                    piece += &self.format.problem(&reason.into());
                    return (piece, false);
                }
            }
        }
        if piece.is_empty() {
            self.told = response.progress_revision.unwrap_or(0).max(self.told);
            piece = self.format.progress(self.told);
        }
        (piece, true)
    }
}

impl Format {
    /// `told`: the last revision that is whole.
    fn events(self, events: &[WatchEvent], told: u64) -> String {
        if self == Self::Lines {
            let events = events.iter().map(EventJson::from).collect();
            return line(&UpdateJson { revision: Number(told), events });
        }
        let mut text = String::new();
        for (at, event) in events.iter().enumerate() {
            let revision = event.kv.mod_revision;
            text += &format!("data: {}", line(&EventJson::from(event)));
            let is_last = events.get(at + 1).is_none_or(|next| next.kv.mod_revision > revision);
            if is_last && revision <= told {
                text += &format!("id: {revision}\n");
            }
            text.push('\n');
        }
        text
    }

    /// Nothing has happened. For an event stream this is no event: it moves the id alone.
    fn progress(self, told: u64) -> String {
        match self {
            Self::Lines => line(&UpdateJson { revision: Number(told), events: Vec::new() }),
            Self::EventStream => format!("id: {told}\n\n"),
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
    // These structures of texts can be written.
    let mut line = serde_json::to_string(value).unwrap_or_default();
    line.push('\n');
    line
}
