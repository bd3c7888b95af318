//! Client sessions of format 1.
//!
//! An old log may hold a write and its retry, so sessions decide which entries take effect. That
//! needs their sequence numbers only. Responses are dropped: the clients that could ask for them
//! cannot connect to this release. The limits are those of format 1 and must never change.

use serde::Deserialize;

use crate::machine::{Change, KeptResponse, Recorded, StateView, StoredResponse};
use crate::storage::envelope::{self, EnvelopeError};
use crate::storage::layout::sessions::{ResponseRecord, SessionRecord, encode_session};
use crate::types::{ClientId, OperationError, Principal};

const TTL_MS: u64 = 3_600_000;
const SESSIONS_MAX: usize = 65_536;
const RESPONSES_MAX: usize = 4_096;
const EXPIRED_PER_COMMAND_MAX: usize = 64;

/// The placeholder for every response.
pub(super) const UNKNOWN: StoredResponse = Err(OperationError::SessionExpired { now_ms: 0 });
const KEPT: KeptResponse = KeptResponse { fingerprint: 0, response: UNKNOWN };

#[derive(Clone, Copy, Deserialize)]
pub(super) struct OldRequestId {
    client: ClientId,
    sequence: u64,
    lowest_unanswered: u64,
}

#[derive(Deserialize)]
enum OldSlot {
    Inline(#[expect(dead_code, reason = "decoded to find its end")] StoredResponse),
    Overflow,
}

/// Converts a record of the `sessions` table. Format 1 did not record a session's user.
pub(super) fn convert(value: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
    let (last_active_ms, lowest_unanswered, slots): (u64, u64, Vec<(u64, OldSlot)>) =
        envelope::unseal(1, value)?;
    let responses = slots.iter().map(|(sequence, _)| (*sequence, ResponseRecord::inline(KEPT)));
    Ok(encode_session(&SessionRecord {
        owner: Principal::cluster(),
        last_active_ms,
        window_ms: 0,
        lowest_unanswered,
        responses: responses.collect(),
    }))
}

/// Returns a command's changes to the sessions, or `None` if the command must not be executed.
pub(super) fn admit<V: StateView>(
    view: &V,
    id: Option<OldRequestId>,
    now_ms: u64,
) -> Result<Option<Vec<Change>>, V::Error> {
    let Some(OldRequestId { client, sequence, lowest_unanswered }) = id else {
        return expire(view, None, false, now_ms).map(Some);
    };
    let session = view.session(client)?;
    let begins = session.is_none();
    let session = session.unwrap_or_default();
    let lowest_unanswered = lowest_unanswered.max(session.lowest_unanswered);
    if (begins && lowest_unanswered > 1)
        || sequence < lowest_unanswered.max(1)
        || session.responses.contains_key(&sequence)
        || session.responses.range(lowest_unanswered..).count() >= RESPONSES_MAX
    {
        return Ok(None);
    }
    let mut changes = expire(view, Some(client), begins, now_ms)?;
    let recorded = Recorded {
        begins: begins.then(Principal::cluster),
        sequence,
        lowest_unanswered,
        now_ms: now_ms.max(session.last_active_ms),
        window_ms: 0,
        response: KEPT,
    };
    changes.push(Change::RecordResponse { client, recorded });
    Ok(Some(changes))
}

fn expire<V: StateView>(
    view: &V,
    own: Option<ClientId>,
    begins: bool,
    now_ms: u64,
) -> Result<Vec<Change>, V::Error> {
    let sessions = view.session_totals(&Principal::cluster()).sessions + usize::from(begins);
    let surplus = sessions.saturating_sub(SESSIONS_MAX);
    // All sessions have the same window, so they come in the order of their last use.
    let oldest = view.overdue_sessions(None, u64::MAX, EXPIRED_PER_COMMAND_MAX + 1)?;
    let others = oldest.into_iter().filter(|(client, _)| Some(*client) != own);
    let expired =
        others.take(EXPIRED_PER_COMMAND_MAX).enumerate().take_while(|(rank, (_, active_ms))| {
            *rank < surplus || active_ms.saturating_add(TTL_MS) < now_ms
        });
    Ok(expired.map(|(_, (client, _))| Change::ExpireSession(client)).collect())
}
