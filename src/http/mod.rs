//! The HTTP listener: the store, metrics and health checks.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | everything [`telemetry`](crate::telemetry) counts, in Prometheus' text format |
//! | `/livez` | 200 while the process responds at all |
//! | `/readyz` | 200 when a linearizable read succeeded recently, else 503 and the reason |
//! | `/version` | the release, as JSON |
//! | `/openapi.json` | the description of this API |
//! | `/v1/...` | the store: see [`gateway`] |
//! | `/ui` | the web console, if built with the Cargo feature `console` |
//!
//! HTTP clients must not be able to disturb the node. The number of connections is limited, and a
//! connection beyond the limit is closed at once. Timeouts apply to reading a request's headers,
//! reading its body, processing it and sending the response. The sizes of the headers and the body
//! are limited, and so are the bytes held in memory. During a shutdown `/readyz` fails first, then
//! the listener stops accepting, and requests in flight are completed.

#[cfg(feature = "console")]
mod console;
pub mod gateway;
mod https_required;
mod readiness;
mod routes;
mod server;
#[cfg(test)]
mod server_tests;
mod timed_writes;

pub use readiness::Readiness;
pub use routes::all as routes;
pub use server::{HttpServer, REFUSAL_REASONS};
