//! Watches over HTTP, as JSON lines and as Server-Sent Events, and the lease routes.

use chainfire::wait::WAIT_MAX;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::gateway::support::{Request, Server};

/// A streaming response.
pub struct WatchStream {
    stream: TcpStream,
    read: String,
}

impl WatchStream {
    pub async fn open(server: &Server, request: &Request) -> Self {
        let mut stream = TcpStream::connect(&server.host).await.expect("the node is listening");
        stream.write_all(&request.to_bytes()).await.expect("sent");
        Self { stream, read: String::new() }
    }

    /// Reads until `text` arrives, and returns everything up to and including it.
    pub async fn until(&mut self, text: &str) -> String {
        let mut piece = [0; 4_096];
        loop {
            if let Some(at) = self.read.find(text) {
                let rest = self.read.split_off(at + text.len());
                return std::mem::replace(&mut self.read, rest);
            }
            let read = timeout(WAIT_MAX, self.stream.read(&mut piece)).await;
            let read = read.unwrap_or_else(|_| panic!("no {text:?} in {:?}", self.read)).unwrap();
            assert!(read > 0, "it ended without {text:?}: {:?}", self.read);
            self.read += std::str::from_utf8(&piece[..read]).expect("text");
        }
    }

    /// Reads the next line that is a JSON object.
    async fn line(&mut self) -> Value {
        self.until("{").await;
        let rest = self.until("\n").await;
        serde_json::from_str(&format!("{{{rest}")).expect("a line of JSON")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_watch_streams_events_and_resumes_from_the_last_event_id() {
    let server = Server::start().await;
    let request = server.signed("GET", "/v1/watch?prefix=w%2F&prev", "");
    let mut lines = WatchStream::open(&server, &request).await;
    let head = lines.until("\r\n\r\n").await;
    assert!(head.starts_with("HTTP/1.1 200") && head.contains("application/x-ndjson"), "{head}");
    for value in ["one", "two"] {
        server.call("PUT", "/v1/keys/w/a", value).await.expect_ok();
    }
    server.call("DELETE", "/v1/keys/w/a", "").await.expect_ok();
    let mut events = Vec::new();
    let mut last = 0;
    while events.len() < 3 {
        let update = lines.line().await;
        last = update["revision"].as_str().unwrap().parse::<u64>().unwrap();
        events.extend(update["events"].as_array().cloned().unwrap_or_default());
    }
    assert_eq!(events[1]["prev_kv"]["value"], "b25l", "one");
    assert_eq!((&events[2]["type"], &events[2]["kv"]["key"]), (&json!("DELETE"), &json!("dy9h")));

    // A browser that was disconnected after the first event sends that event's revision.
    let request = server.draft("GET", "/v1/watch?prefix=w%2F", "");
    let request = request.header("accept", "text/event-stream");
    let request = server.sign(request).header("last-event-id", &(last - 2).to_string());
    let mut events = WatchStream::open(&server, &request).await;
    let received = events.until(&format!("id: {last}\n\n")).await;
    assert!(received.contains("text/event-stream"), "{received}");
    assert_eq!(received.matches("data: ").count(), 2, "{received}");
    assert!(received.contains(&format!("id: {}\n\n", last - 1)), "{received}");
    // Shutdown does not wait for open watches.
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_watch_that_starts_in_the_past_reports_when_it_has_caught_up() {
    let server = Server::start().await;
    server.call("PUT", "/v1/keys/k", "v").await.expect_ok();
    let request = server.signed("GET", "/v1/watch?key=k&from=1", "");
    let mut lines = WatchStream::open(&server, &request).await;
    lines.until("\"events\"").await;
    lines.until("\n").await;
    // The puts keep the watch from becoming idle, which would cause a progress notification too.
    let mut puts = 0;
    loop {
        server.call("PUT", "/v1/keys/k", "v").await.expect_ok();
        puts += 1;
        if lines.line().await.get("events").is_none() {
            break;
        }
        assert!(puts < 100, "the watch sent no progress notification");
    }
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_invalid_or_excess_watch_is_rejected_immediately() {
    let server = Server::start_with(|config| config.http.connections_max = 8).await;
    for _ in 0..3 {
        server.call("PUT", "/v1/keys/k", "v").await.expect_ok();
    }
    server.post("/v1/kv/compaction", r#"{"revision": "3"}"#).await.expect_ok();
    for (target, status, code) in [
        ("/v1/watch", 400, "InvalidRequest"),
        ("/v1/watch?prefix=a&key=b", 400, "InvalidRequest"),
        ("/v1/watch?prefix=a&from=x", 400, "InvalidRequest"),
        ("/v1/watch?prefix=a&prev=nonsense", 400, "InvalidRequest"),
        ("/v1/watch?prefix=a&since=1", 400, "InvalidRequest"),
        ("/v1/watch?key=k&from=2", 410, "Compacted"),
    ] {
        let expected = (status, code.to_owned());
        assert_eq!(server.call("GET", target, "").await.refusal(), expected, "{target}");
    }
    // Half of the connections are reserved for other requests. Of the rest, one access key may use
    // no more than it leaves free.
    let mut watches = Vec::new();
    for _ in 0..2 {
        let request = server.signed("GET", "/v1/watch?key=k", "");
        let mut one = WatchStream::open(&server, &request).await;
        one.until("200").await;
        watches.push(one);
    }
    let one_more = server.call("GET", "/v1/watch?key=k", "").await;
    assert_eq!(one_more.refusal(), (503, "Overloaded".to_owned()));
    server.call("GET", "/v1/keys/k", "").await.expect_ok();
    drop(watches);
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lease_responses_match_etcds_gateway() {
    let server = Server::start().await;
    let granted = server.post("/v1/lease/grant", r#"{"TTL": 60}"#).await.json();
    let id = granted["ID"].as_str().expect("a lease ID").to_owned();
    assert_eq!(granted["TTL"], "60");
    let put = format!(r#"{{"key": "aw==", "value": "dg==", "lease": "{id}"}}"#);
    server.post("/v1/kv/put", &put).await.expect_ok();
    let one = format!(r#"{{"ID": "{id}", "keys": true}}"#);
    let status = server.post("/v1/lease/timetolive", &one).await.json();
    assert_eq!((&status["grantedTTL"], &status["keys"]), (&json!("60"), &json!(["aw=="])));
    let one = format!(r#"{{"ID": "{id}"}}"#);
    assert_eq!(server.post("/v1/lease/keepalive", &one).await.json()["result"]["TTL"], "60");
    let all = server.post("/v1/lease/leases", "{}").await.json();
    assert_eq!(all["leases"], json!([{ "ID": id }]));
    server.post("/v1/lease/revoke", &one).await.expect_ok();
    assert_eq!(server.call("GET", "/v1/keys/k", "").await.refusal().0, 404);
    let again = server.post("/v1/lease/revoke", &one).await;
    assert_eq!(again.refusal(), (404, "NoSuchLease".to_owned()));
    assert_eq!(server.post("/v1/lease/timetolive", &one).await.json()["TTL"], "-1");
    server.node.shutdown().await;
}
