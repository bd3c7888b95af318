//! Locks and elections, page by page.

use bytes::Bytes;
use serde::Serialize;

use super::Outcome;
use super::parameters::Parameters;
use crate::http::gateway::request::Request;
use crate::http::gateway::response::ApiResponse;
use crate::http::gateway::state::GatewayState;
use crate::json::Base64;
use crate::service::{Candidate, Lock};

/// The default and the maximum number of locks in a page.
const LOCKS: usize = 50;
const LOCKS_MAX: usize = 200;

#[derive(Debug, Serialize)]
struct LocksJson {
    locks: Vec<LockJson>,
    /// The name after which the next page begins, or null on the last page.
    next: Option<Base64>,
}

#[derive(Debug, Serialize)]
struct LockJson {
    name: Base64,
    /// An older key under the lock's prefix, for which every candidate waits.
    blocked_by: Option<Base64>,
    count: u64,
    candidates: Vec<CandidateJson>,
}

#[derive(Debug, Serialize)]
struct CandidateJson {
    /// A string, because JavaScript numbers cannot represent every 64-bit integer.
    lease: String,
    ttl_seconds: u64,
    create_revision: u64,
    value: Base64,
    value_bytes: usize,
}

impl From<Lock> for LockJson {
    fn from(lock: Lock) -> Self {
        Self {
            name: Base64(lock.name),
            blocked_by: lock.blocked_by.map(Base64),
            count: lock.count,
            candidates: lock.candidates.into_iter().map(CandidateJson::from).collect(),
        }
    }
}

impl From<Candidate> for CandidateJson {
    fn from(candidate: Candidate) -> Self {
        Self {
            lease: candidate.lease.to_string(),
            ttl_seconds: candidate.ttl_seconds,
            create_revision: candidate.create_revision,
            value: Base64(candidate.value),
            value_bytes: candidate.value_bytes,
        }
    }
}

/// `GET /v1/locks`
pub(in crate::http::gateway) async fn locks(gateway: &GatewayState, request: &Request) -> Outcome {
    let parameters = Parameters::read(request, &["after", "limit"])?;
    let after = parameters.bytes("after").map(Bytes::copy_from_slice);
    let limit = parameters.limit(LOCKS, LOCKS_MAX)?;
    let page = gateway.service.locks(request.caller(), after, limit, gateway.timeout).await?;
    let locks = page.locks.into_iter().map(LockJson::from).collect();
    ApiResponse::json(&LocksJson { locks, next: page.next.map(Base64) })
}
