//! What probes and clients ask before anything else, without a token.

use http::header::HeaderValue;
use http::{Response, StatusCode};
use tonic::body::Body;

use super::Api;
use super::api::ETCD_VERSION;
use super::gateway::respond;
use super::health::READ_MAX;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// Prometheus' text format, as its exporter names it.
const METRICS: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// Responds to a `GET`.
pub(super) async fn get(api: &Api, path: &str) -> Response<Body> {
    match path {
        "/version" => {
            let cluster = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(series, _)| series);
            let version =
                format!("{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{cluster}.0\"}}");
            respond(StatusCode::OK, JSON, version)
        }
        "/health" if !api.service.has_leader() => unhealthy("RAFT NO LEADER"),
        "/health" if !api.service.catch_up(READ_MAX).await => {
            unhealthy("RANGE ERROR:etcdserver: request timed out")
        }
        "/health" => respond(StatusCode::OK, TEXT, "{\"health\":\"true\",\"reason\":\"\"}"),
        "/metrics" => match api.metrics.scrape().await {
            Some(text) => respond(StatusCode::OK, METRICS, text),
            None => respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT, "no metrics\n"),
        },
        _ => respond(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
    }
}

fn unhealthy(reason: &str) -> Response<Body> {
    let body = format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}");
    respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, body)
}
