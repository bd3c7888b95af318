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
pub(super) async fn get(api: &Api, path: &str, query: Option<&str>) -> Response<Body> {
    match path {
        "/version" => {
            let cluster = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(series, _)| series);
            let version =
                format!("{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{cluster}.0\"}}");
            respond(StatusCode::OK, JSON, version)
        }
        "/health" => {
            let can_read = api.service.catch_up(READ_MAX);
            let (is_healthy, body) = api.service.condition().health(query, can_read).await;
            let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            respond(status, TEXT, body)
        }
        "/livez" => respond(StatusCode::OK, TEXT, "ok\n"),
        "/readyz" if api.service.catch_up(READ_MAX).await => respond(StatusCode::OK, TEXT, "ok\n"),
        "/readyz" => respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, "linearizable_read failed\n"),
        "/metrics" => match api.metrics.scrape().await {
            Some(text) => respond(StatusCode::OK, METRICS, text),
            None => respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT, "no metrics\n"),
        },
        _ => respond(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
    }
}
