//! The console: a web page that signs every request in the browser.
//!
//! Its files are built from `console/` and embedded in the binary. They contain no cluster data, so
//! they are served without authentication. The page gets its data from `/v1`, with the access key
//! of the signed-in user.
//!
//! # Invariants
//! - The page loads nothing from other origins, runs only these scripts, and cannot be embedded in
//!   another page.

use std::sync::LazyLock;

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Serialize;

use crate::auth::hex;
use crate::service::Deployment;
use crate::sha256::sha256;

/// The page's content security policy.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; font-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// The path of the signing parameters.
const CLUSTER: &str = "/ui/cluster.json";

/// A static file of the console.
struct Asset {
    path: &'static str,
    kind: &'static str,
    bytes: &'static [u8],
    /// The entity tag, which is a hash of the content.
    tag: String,
}

macro_rules! asset {
    ($path:literal, $file:literal, $kind:literal) => {{
        let bytes = include_bytes!(concat!("../../console/dist/", $file));
        let tag = format!("\"{}\"", hex::encode(&sha256(bytes)[..16]));
        Asset { path: $path, kind: $kind, bytes, tag }
    }};
}

static ASSETS: LazyLock<[Asset; 4]> = LazyLock::new(|| {
    [
        asset!("/ui/", "index.html", "text/html; charset=utf-8"),
        asset!("/ui/console.js", "console.js", "text/javascript; charset=utf-8"),
        asset!("/ui/console.css", "console.css", "text/css; charset=utf-8"),
        asset!("/ui/editor.js", "editor.js", "text/javascript; charset=utf-8"),
    ]
});

/// The parameters that the console needs to sign requests, and to size them.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ClusterJson {
    pub(super) cluster_name: String,
    pub(super) authentication: bool,
    /// The host to sign, when the page came through a forwarded port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) authority: Option<String>,
    pub(super) deployment: Deployment,
    pub(super) limits: LimitsJson,
}

/// What one request may contain.
#[derive(Clone, Debug, Serialize)]
pub(super) struct LimitsJson {
    pub(super) key_bytes: usize,
    pub(super) request_bytes: usize,
    pub(super) txn_operations: usize,
}

/// Returns whether a path belongs to the console.
pub(super) fn is_console_path(path: &str) -> bool {
    path == "/ui" || path.starts_with("/ui/")
}

/// Serves the page or one of its files. Returns `None` for an unknown path.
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
        // Serializing strings, numbers and flags cannot fail.
        let text = serde_json::to_vec(&cluster).unwrap_or_default();
        ([(header::CONTENT_TYPE, "application/json")], text).into_response()
    } else {
        let asset = ASSETS.iter().find(|asset| asset.path == path)?;
        let is_cached = headers.get(header::IF_NONE_MATCH).is_some_and(|tag| *tag == asset.tag[..]);
        let mut response = if is_cached {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            ([(header::CONTENT_TYPE, asset.kind)], asset.bytes).into_response()
        };
        if let Ok(tag) = HeaderValue::from_str(&asset.tag) {
            response.headers_mut().insert(header::ETAG, tag);
        }
        response
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // Revalidate every time, because upgrading the node also upgrades the page.
        (header::CACHE_CONTROL, "no-cache"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Some(response)
}
