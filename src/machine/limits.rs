//! The replicated limits of the state machine.
//!
//! Every member must use the same values: if one member refused a command that another applied,
//! their states would diverge. Only tests use other values, to reach the limits sooner.

use super::RequestRules;
use crate::types::limits::{
    DELETE_KEYS_AT_ONCE_MAX, DELETE_STEP_KEYS, DELETES_STAGED_MAX, KEYS_VISITED_MAX, LEASES_MAX,
    LEASES_PER_USER_MAX, SESSION_ANSWER_BYTES_MAX, SESSION_ANSWERS_MAX, SESSIONS_MAX,
    SESSIONS_PER_USER_MAX, SIGNATURES_KEPT_FREELY, SIGNATURES_MAX, SIGNATURES_PER_USER_MAX,
    STORE_ANSWER_BYTES_MAX, USER_ANSWER_BYTES_MAX,
};

/// The replicated limits of one command. Only tests use other values than the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyLimits {
    /// See [`KEYS_VISITED_MAX`].
    pub keys_visited_max: u64,
    /// See [`DELETE_KEYS_AT_ONCE_MAX`].
    pub delete_keys_at_once_max: u64,
    /// See [`DELETE_STEP_KEYS`].
    pub delete_step_keys: u64,
    /// See [`DELETES_STAGED_MAX`].
    pub deletes_staged_max: usize,
    /// The limits on responses retained for retries.
    pub sessions: SessionLimits,
    /// The limits on retained signatures of requests outside sessions.
    pub signatures: SignatureLimits,
    /// The limits on the number of leases.
    pub leases: LeaseLimits,
}

impl ApplyLimits {
    /// Returns how many keys one command may visit.
    pub(super) fn visits_max(&self, rules: RequestRules) -> u64 {
        self.keys_visited_max.saturating_mul(rules.fixed().visits_factor)
    }
}

impl Default for ApplyLimits {
    fn default() -> Self {
        Self {
            keys_visited_max: KEYS_VISITED_MAX,
            delete_keys_at_once_max: DELETE_KEYS_AT_ONCE_MAX,
            delete_step_keys: DELETE_STEP_KEYS,
            deletes_staged_max: DELETES_STAGED_MAX,
            sessions: SessionLimits::REPLICATED,
            signatures: SignatureLimits::REPLICATED,
            leases: LeaseLimits::REPLICATED,
        }
    }
}

/// The limits on responses retained for retries. Every member must use
/// [`REPLICATED`](Self::REPLICATED); only tests use other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// The maximum number of sessions in total.
    pub sessions: usize,
    /// The maximum number of sessions of one user.
    pub sessions_per_user: usize,
    /// The maximum number of responses retained for one session.
    pub responses: usize,
    /// The maximum size of the responses of one session, of one user, and in total.
    pub response_bytes: ResponseBytes,
}

impl SessionLimits {
    /// The limits that every member uses.
    pub const REPLICATED: Self = Self {
        sessions: SESSIONS_MAX,
        sessions_per_user: SESSIONS_PER_USER_MAX,
        responses: SESSION_ANSWERS_MAX,
        response_bytes: ResponseBytes {
            session: SESSION_ANSWER_BYTES_MAX,
            user: USER_ANSWER_BYTES_MAX,
            store: STORE_ANSWER_BYTES_MAX,
        },
    };
}

/// A number of bytes of kept responses, or a limit on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseBytes {
    /// For one session.
    pub session: u64,
    /// For all sessions of its user.
    pub user: u64,
    /// For all sessions of the store.
    pub store: u64,
}

impl ResponseBytes {
    /// Adds the bytes of one more response of the session.
    pub(super) fn plus(self, bytes: u64) -> Self {
        let Self { session, user, store } = self;
        Self { session: session + bytes, user: user + bytes, store: store + bytes }
    }

    /// Subtracts the bytes of dropped responses of the session.
    pub(super) fn minus(self, bytes: u64) -> Self {
        let without = |kept: u64| kept.saturating_sub(bytes);
        let Self { session, user, store } = self;
        Self { session: without(session), user: without(user), store: without(store) }
    }

    /// Returns whether any of the three numbers exceeds its limit.
    pub(super) fn exceeds(&self, max: &Self) -> bool {
        self.session > max.session || self.user > max.user || self.store > max.store
    }
}

/// How many signatures are kept. Every member must use [`REPLICATED`](Self::REPLICATED);
/// only tests use other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignatureLimits {
    /// The maximum number of signatures in total.
    pub signatures: usize,
    /// The maximum number of signatures of one user.
    pub per_user: usize,
    /// No signature is forgotten while there are no more than this many.
    pub kept_freely: usize,
}

impl SignatureLimits {
    /// The limits that every member uses.
    pub const REPLICATED: Self = Self {
        signatures: SIGNATURES_MAX,
        per_user: SIGNATURES_PER_USER_MAX,
        kept_freely: SIGNATURES_KEPT_FREELY,
    };
}

/// The limits on the number of leases. Every member must use
/// [`REPLICATED`](Self::REPLICATED); only tests use other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseLimits {
    /// The maximum number of leases in total.
    pub leases: usize,
    /// The maximum number of leases of one user.
    pub per_user: usize,
}

impl LeaseLimits {
    /// The limits that every member uses.
    pub const REPLICATED: Self = Self { leases: LEASES_MAX, per_user: LEASES_PER_USER_MAX };
}
