//! The console: a page in the browser that signs every request itself.
//!
//! Its files are built from `console/` and are part of the program. They know nothing of the cluster, so they
//! are open to everybody; what the page shows it asks of `/v1`, with the access key of whoever signs in.
//!
//! # What must stay true
//! - The page loads nothing from elsewhere, runs no script that is not one of these files, and cannot be put
//!   into another page.

use std::sync::LazyLock;

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Serialize;

use crate::auth::hex;
use crate::sha256::sha256;

/// Everything that the page may do.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; font-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// Says with what requests are signed.
const CLUSTER: &str = "/ui/cluster.json";

/// A file of the page.
struct Page {
    path: &'static str,
    kind: &'static str,
    bytes: &'static [u8],
    /// Changes with its content.
    tag: String,
}

macro_rules! page {
    ($path:literal, $file:literal, $kind:literal) => {{
        let bytes = include_bytes!(concat!("../../console/dist/", $file));
        let tag = format!("\"{}\"", hex::encode(&sha256(bytes)[..16]));
        Page { path: $path, kind: $kind, bytes, tag }
    }};
}

static PAGES: LazyLock<[Page; 4]> = LazyLock::new(|| {
    [
        page!("/ui/", "index.html", "text/html; charset=utf-8"),
        page!("/ui/console.js", "console.js", "text/javascript; charset=utf-8"),
        page!("/ui/console.css", "console.css", "text/css; charset=utf-8"),
        page!("/ui/editor.js", "editor.js", "text/javascript; charset=utf-8"),
    ]
});

/// With what requests are signed.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ClusterJson {
    pub(super) cluster_name: String,
    pub(super) authentication: bool,
    /// The host to sign, when the page came through a forwarded port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) authority: Option<String>,
}

/// Returns whether a path belongs to the console.
pub(super) fn is_at(path: &str) -> bool {
    path == "/ui" || path.starts_with("/ui/")
}

/// Answers a request for the page or one of its files; none when nothing is there.
pub(super) fn serve(
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    cluster: ClusterJson,
) -> Option<Response> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return Some(StatusCode::METHOD_NOT_ALLOWED.into_response());
    }
    if path == "/ui" {
        return Some(Redirect::permanent("/ui/").into_response());
    }
    let mut response = if path == CLUSTER {
        // A structure of texts and a flag can be written.
        let text = serde_json::to_vec(&cluster).unwrap_or_default();
        ([(header::CONTENT_TYPE, "application/json")], text).into_response()
    } else {
        let page = PAGES.iter().find(|page| page.path == path)?;
        let has_it = headers.get(header::IF_NONE_MATCH).is_some_and(|tag| *tag == page.tag[..]);
        let mut response = match has_it {
            true => StatusCode::NOT_MODIFIED.into_response(),
            false => ([(header::CONTENT_TYPE, page.kind)], page.bytes).into_response(),
        };
        if let Ok(tag) = HeaderValue::from_str(&page.tag) {
            response.headers_mut().insert(header::ETAG, tag);
        }
        response
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // Ask each time whether it changed: an upgrade of the node is one of the page.
        (header::CACHE_CONTROL, "no-cache"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Some(response)
}
