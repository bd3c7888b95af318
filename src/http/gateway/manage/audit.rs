//! The audit log of the node that receives the request.

use serde::Serialize;
use serde_json::value::RawValue;

use super::Outcome;
use super::parameters::Parameters;
use crate::http::gateway::problem::Problem;
use crate::http::gateway::request::Request;
use crate::http::gateway::response::ApiResponse;
use crate::http::gateway::state::GatewayState;
use crate::service::audit::{AuditKind, AuditQuery};

/// The default and the maximum number of lines in a page.
const LINES: usize = 100;
const LINES_MAX: usize = 1_000;

#[derive(Debug, Serialize)]
struct AuditJson {
    /// The lines exactly as in the file, the newest first.
    lines: Vec<Box<RawValue>>,
    /// The position from which to read the next older page, or null if there is none.
    before: Option<u64>,
}

/// `GET /v1/audit`
pub(in crate::http::gateway) async fn audit(gateway: &GatewayState, request: &Request) -> Outcome {
    let parameters = Parameters::read(request, &["kind", "before", "revision", "limit"])?;
    let kind = match parameters.bytes("kind") {
        None | Some(b"changes") => AuditKind::Changes,
        Some(b"administration") => AuditKind::Administration,
        Some(b"refusals") => AuditKind::Refusals,
        Some(_) => {
            return Err(Problem::invalid("kind must be changes, administration or refusals"));
        }
    };
    let query = match (parameters.number("revision")?, parameters.number("before")?) {
        (Some(_), Some(_)) => {
            return Err(Problem::invalid("specify revision or before, not both"));
        }
        (Some(revision), None) => AuditQuery::Revision(revision),
        (None, before) => AuditQuery::Before(before),
    };
    let limit = parameters.limit(LINES, LINES_MAX)?;
    let service = &gateway.service;
    let read = service.audit(request.caller(), query, kind, limit, gateway.timeout).await?;
    let lines = read.lines.into_iter().map(RawValue::from_string).collect::<Result<_, _>>();
    let lines = lines.map_err(|_| Problem::unexpected_response())?;
    ApiResponse::json(&AuditJson { lines, before: read.before })
}
