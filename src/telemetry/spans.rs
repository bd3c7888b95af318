//! Slow requests as OpenTelemetry's spans, for a collector that the configuration names.
//!
//! They are sent as OTLP over HTTP, in JSON. That is one message with a few fields, so it is written here
//! without OpenTelemetry's own libraries. The spans of one write have the same trace on every node, because
//! its id comes from the name that the replicated log has for the write.
//!
//! # What must stay true
//! Whoever serves a request never waits for the collector: spans that it does not take are lost.

use std::time::Duration;

use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::entropy;
use crate::runtime::Tasks;
use crate::types::RequestName;

/// Most spans that wait for the collector, and most in one message.
const SPANS_MAX: usize = 1_024;

/// The pause between two messages.
const SEND_EVERY: Duration = Duration::from_secs(1);

/// How long the collector may take for one.
const SEND_MAX: Duration = Duration::from_secs(5);

/// Where spans wait for the collector.
pub(super) type Spans = mpsc::Sender<Span>;

/// A part of a request, which has ended.
#[derive(Debug)]
pub(super) struct Span {
    trace: u128,
    /// The span that it is a part of; none for the whole request.
    parent: Option<u64>,
    id: u64,
    name: String,
    details: String,
    /// Since 1970.
    ended: Duration,
    took: Duration,
}

impl Span {
    /// Describes what has just ended. `is_whole`: the request as the node that took it saw it.
    pub(super) fn new(
        name: &str,
        details: String,
        trace: Option<RequestName>,
        is_whole: bool,
        took: Duration,
    ) -> Self {
        let trace = trace.map_or_else(entropy::draw, trace_of);
        // Every node knows the id of the whole without asking.
        let whole = (trace as u64).max(1);
        let (parent, id) =
            if is_whole { (None, whole) } else { (Some(whole), entropy::draw::<u64>().max(1)) };
        Self { trace, parent, id, name: name.to_owned(), details, ended: clock::wall(), took }
    }

    fn json(&self) -> Value {
        let mut span = json!({
            "traceId": format!("{:032x}", self.trace),
            "spanId": format!("{:016x}", self.id),
            "name": self.name,
            // Of a server, and of its inside.
            "kind": if self.parent.is_none() { 2 } else { 1 },
            "startTimeUnixNano": self.ended.saturating_sub(self.took).as_nanos().to_string(),
            "endTimeUnixNano": self.ended.as_nanos().to_string(),
            "attributes": [attribute("chainfire.details", &self.details)],
        });
        if let Some(parent) = self.parent {
            span["parentSpanId"] = format!("{parent:016x}").into();
        }
        span
    }
}

/// The same on every node for the same write.
fn trace_of(name: RequestName) -> u128 {
    match name {
        RequestName::Session(id) => id.client.0.wrapping_add(id.sequence.into()),
        RequestName::Signature(request) => {
            request.signature.iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte))
        }
    }
}

fn attribute(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

/// Sends spans to the collector at `address` (`HOST:PORT`) until nobody has any more to send. `node`: the name
/// of the node that they are from.
pub(super) fn export(address: String, node: String, tasks: &Tasks) -> Spans {
    let (spans, mut ended) = mpsc::channel(SPANS_MAX);
    tasks.run_job("traces", async move {
        let (mut batch, mut is_lost) = (Vec::new(), false);
        while ended.recv_many(&mut batch, SPANS_MAX).await > 0 {
            let message = message(&node, &batch);
            let sent = timeout(SEND_MAX, send(&address, message)).await;
            let sent = sent.unwrap_or_else(|_| Err("it does not answer".into()));
            match &sent {
                Err(error) if !is_lost => {
                    tracing::warn!(address, %error, "the collector does not take traces; see otlp_endpoint");
                }
                Ok(()) if is_lost => tracing::info!(address, "trace export has resumed"),
                _ => {}
            }
            is_lost = sent.is_err();
            batch.clear();
            sleep(SEND_EVERY).await;
        }
    });
    spans
}

fn message(node: &str, spans: &[Span]) -> String {
    let resource = [attribute("service.name", "chainfire"), attribute("service.instance.id", node)];
    let spans: Vec<Value> = spans.iter().map(Span::json).collect();
    let scope = json!({ "scope": { "name": "chainfire" }, "spans": spans });
    json!({
        "resourceSpans": [{ "resource": { "attributes": resource }, "scopeSpans": [scope] }]
    })
    .to_string()
}

async fn send(
    address: &str,
    message: String,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let socket = TokioIo::new(TcpStream::connect(address).await?);
    let (mut requests, connection) = http1::handshake(socket).await?;
    let request = Request::post("/v1/traces")
        .header(HOST, address)
        .header(CONTENT_TYPE, "application/json")
        .body(message)?;
    let response = async {
        // Whatever else it says stays unread: the connection ends with `requests`.
        let status = requests.send_request(request).await.map(|response| response.status());
        drop(requests);
        status
    };
    let (status, _) = tokio::join!(response, connection);
    match status? {
        status if status.is_success() => Ok(()),
        status => Err(format!("it answers {status}").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClientId, RequestId};

    #[tokio::test]
    async fn spans_that_the_collector_does_not_take_are_lost_and_hold_up_nobody() {
        let spans = export("127.0.0.1:1".to_owned(), "n".to_owned(), &Tasks::default());
        let span = || Span::new("put", String::new(), None, true, Duration::ZERO);
        // The task that sends them does not run before this one waits.
        let taken = (0..2 * SPANS_MAX).filter(|_| spans.try_send(span()).is_ok()).count();
        assert_eq!(taken, SPANS_MAX);
    }

    #[test]
    fn the_parts_of_a_write_have_one_trace_and_the_whole_is_their_parent() {
        let client = ClientId(0xabc);
        let id = RequestId { client, sequence: 1, begun_ms: 0, lowest_unanswered: 1, window_ms: 0 };
        let name = RequestName::from(id);
        let took = Duration::from_millis(1_500);
        let whole = Span::new("put", "user=\"a\"".into(), Some(name), true, took).json();
        let part = Span::new("commit and apply", String::new(), Some(name), false, took).json();
        assert_eq!(whole["traceId"], "00000000000000000000000000000abd");
        assert_eq!(part["traceId"], whole["traceId"]);
        assert_eq!(
            (&part["parentSpanId"], &whole["parentSpanId"]),
            (&whole["spanId"], &Value::Null)
        );
        let time = |name: &str| whole[name].as_str().unwrap().parse::<u128>().unwrap();
        assert_eq!(time("endTimeUnixNano") - time("startTimeUnixNano"), took.as_nanos());
    }
}
