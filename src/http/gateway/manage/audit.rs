//! The audit log of the node that receives the request, and the search of all members' logs.

use serde::Serialize;
use serde_json::value::RawValue;

use super::Outcome;
use super::parameters::Parameters;
use crate::http::gateway::problem::Problem;
use crate::http::gateway::request::Request;
use crate::http::gateway::response::ApiResponse;
use crate::http::gateway::state::GatewayState;
use crate::service::SearchedMember;
use crate::service::audit::{AuditCursor, AuditQuery};
use crate::types::NodeId;
use crate::types::audit::{AuditFilter, AuditKind, AuditPosition, AuditSearch};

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
    let kind = kind_in(&parameters)?;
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

#[derive(Debug, Serialize)]
struct SearchJson {
    /// The matching lines, the newest first.
    lines: Vec<FoundJson>,
    members: Vec<MemberJson>,
    /// The time back to which the logs have been searched, or null after the last page.
    reached_ms: Option<u64>,
    /// Where the search continues, or null after the last page.
    before: Option<String>,
}

#[derive(Debug, Serialize)]
struct FoundJson {
    member: NodeId,
    /// Exactly as in that member's file.
    line: Box<RawValue>,
}

#[derive(Debug, Serialize)]
struct MemberJson {
    id: NodeId,
    name: String,
    /// The time of the first line of its log.
    oldest_ms: Option<u64>,
    /// Why its log was not searched.
    error: Option<String>,
}

impl From<SearchedMember> for MemberJson {
    fn from(SearchedMember { member, oldest_ms }: SearchedMember) -> Self {
        let error = oldest_ms.as_ref().err().map(ToString::to_string);
        Self { id: member.id, name: member.name, oldest_ms: oldest_ms.ok().flatten(), error }
    }
}

/// `GET /v1/audit/search`
pub(in crate::http::gateway) async fn search_audit(
    gateway: &GatewayState,
    request: &Request,
) -> Outcome {
    let parameters = Parameters::read(request, &["kind", "text", "revision", "before", "limit"])?;
    let cursor = parameters.text("before")?.map(|text| parse_cursor(&text)).transpose()?;
    let filter = match (parameters.number("revision")?, parameters.text("text")?) {
        (Some(revision), None) if cursor.is_none() => AuditFilter::Revision(revision),
        (Some(_), _) => return Err(Problem::invalid("revision excludes text and before")),
        (None, text) => AuditFilter::Text(text.unwrap_or_default()),
    };
    let kind = kind_in(&parameters)?;
    let lines_max = parameters.limit(LINES, LINES_MAX)?;
    let is_paged = matches!(filter, AuditFilter::Text(_));
    let search = AuditSearch { kind, filter, before: None, lines_max };
    let service = &gateway.service;
    let page = service.search_audit(request.caller(), search, cursor, gateway.timeout).await?;
    let mut lines = Vec::new();
    for (member, line) in page.merged.lines {
        let line = RawValue::from_string(line).map_err(|_| Problem::unexpected_response())?;
        lines.push(FoundJson { member, line });
    }
    let has_more = is_paged && !page.merged.cursor.is_empty();
    ApiResponse::json(&SearchJson {
        lines,
        members: page.members.into_iter().map(MemberJson::from).collect(),
        reached_ms: page.merged.reached_ms.filter(|_| has_more),
        before: has_more.then(|| format_cursor(&page.merged.cursor)),
    })
}

fn kind_in(parameters: &Parameters<'_>) -> Result<AuditKind, Problem> {
    match parameters.bytes("kind") {
        None | Some(b"changes") => Ok(AuditKind::Changes),
        Some(b"administration") => Ok(AuditKind::Administration),
        Some(b"refusals") => Ok(AuditKind::Refusals),
        Some(_) => Err(Problem::invalid("kind must be changes, administration or refusals")),
    }
}

/// `MEMBER.FILE.OFFSET` for each member, separated by hyphens.
fn format_cursor(cursor: &AuditCursor) -> String {
    let parts = cursor.iter().map(|(member, at)| format!("{member}.{}.{}", at.file, at.offset));
    parts.collect::<Vec<_>>().join("-")
}

fn parse_cursor(text: &str) -> Result<AuditCursor, Problem> {
    let parse = |part: &str| {
        let (member, position) = part.split_once('.')?;
        let (file, offset) = position.split_once('.')?;
        let position = AuditPosition { file: file.parse().ok()?, offset: offset.parse().ok()? };
        Some((member.parse().ok()?, position))
    };
    let cursor: Option<AuditCursor> = text.split('-').map(parse).collect();
    cursor.ok_or_else(|| Problem::invalid("before must be the value that the previous page had"))
}
