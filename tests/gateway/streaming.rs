//! Chunk-signed and unsigned payloads are rejected on every route, with every form of
//! authentication.

use chainfire::auth::Presign;
use chainfire::http::gateway::ROUTES;

use crate::gateway::support::{Request, Server, seconds_from_now};

const PAYLOADS: [&str; 7] = [
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
    "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD",
    "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER",
    "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    "STREAMING-",
    "UNSIGNED-PAYLOAD",
];

/// Returns the request with credentials in the header, in the query, and without any. Each comes
/// with its expected error code.
fn variants(
    server: &Server,
    method: &str,
    path: &str,
    payload: &str,
) -> [(Request, &'static str); 3] {
    let body = "5;chunk-signature=0\r\nvalue\r\n0;chunk-signature=0\r\n\r\n";
    let draft = server.draft(method, path, body).header("x-amz-content-sha256", payload);
    let url = Presign {
        authority: &server.host,
        path: path.as_bytes(),
        query: &[(b"X-Amz-Content-Sha256", payload.as_bytes())],
        expires_seconds: 60,
    };
    let target = server.signer.presign(&url, seconds_from_now(0));
    let presigned = server.bare(method, &target, body).without("x-amz-date");
    let in_query = if method == "GET" { "XAmzContentSHA256Mismatch" } else { "AccessDenied" };
    [
        (server.sign(draft.clone()), "XAmzContentSHA256Mismatch"),
        (presigned, in_query),
        (draft, "MissingAuthenticationToken"),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn streaming_and_unsigned_payloads_are_rejected_on_every_route() {
    let server = Server::start().await;
    for (method, path) in ROUTES {
        let path = path.replace("{key}", "k");
        for payload in PAYLOADS {
            for (request, code) in variants(&server, method, &path, payload) {
                let response = server.send(&request).await;
                assert_eq!(response.refusal().1, code, "{method} {path} {payload}");
            }
        }
    }
    let response = server.call("GET", "/v1/keys?prefix=", "").await.expect_ok();
    assert_eq!(response.json().get("count"), None, "nothing was written");
    server.node.shutdown().await;
}
