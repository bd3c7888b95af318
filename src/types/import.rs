//! The steps of an exact import from etcd, and the mark that they leave in the state.
//!
//! [`Operation`] is released and cannot grow, so a step travels inside a put that command format 1
//! always refuses:
//!
//! ```text
//!   key: empty | lease: i64::MIN | all three flags set | value: [version: u8 = 1][postcard of Step]
//! ```
//!
//! The mark is a role with a reserved name, which no user can be granted. The key of its only
//! permission is the postcard of [`Mark`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    AccessEdit, AccessTables, KeyRange, LeaseId, Operation, Permission, PermissionKind, PutRequest,
    Revision, Role,
};

/// The role that exists from the first step of an import to the last.
const IMPORTING: &str = "@etcd-importing";
/// The role that records where the last import ended.
const IMPORTED: &str = "@etcd-imported";
const VERSION: u8 = 1;

/// Most changes or leases in one step. *Replicated.*
pub const STEP_ITEMS_MAX: usize = 8_192;
/// Most member IDs in a mark. *Replicated.*
pub const SOURCE_MEMBERS_MAX: usize = 32;
/// The sub-revision of a [`Mark`] whose main revision takes no more changes.
pub const CLOSED: u32 = u32::MAX;

/// Why other requests are refused during an import.
pub const IN_PROGRESS: &str = "an import from etcd is in progress or was interrupted; run \
    'chainfire import' again to finish it, or 'chainfire import --abandon'";

/// One request of an import. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Mark a store as importing. It must be empty, or unchanged since an earlier import.
    Begin {
        /// The main revision that the store must have.
        revision: u64,
        /// The IDs of etcd's members.
        source: Vec<u64>,
    },
    /// Grant leases, change their TTL, or remove them.
    Leases {
        /// IDs with their TTL in seconds.
        granted: Vec<(LeaseId, i64)>,
        /// Leases to remove. One that still has keys stays.
        removed: Vec<LeaseId>,
    },
    /// Append to the history.
    Changes {
        /// The [`Mark::next`] that the store must have.
        next: Revision,
        /// Whether changes were left out before or between these. If so, the history is compacted
        /// up to the last one. If not, each must follow from the version before it.
        has_gaps: bool,
        /// In the order of their revisions.
        changes: Vec<KeyChange>,
    },
    /// Open the store for clients.
    Finish {
        /// The [`Mark::next`] that the store must have.
        next: Revision,
        /// The leases whose TTL begins anew.
        leases: Vec<LeaseId>,
    },
    /// Move the store to a later revision without a change. The history before it is compacted.
    Advance {
        /// The [`Mark::next`] that the store must have.
        next: Revision,
        /// The new main revision.
        revision: u64,
    },
    /// Delete every key, and open the store for clients.
    Abandon,
    /// Ask for the mark, which is the value of the response's previous pair. Never in the log.
    Status,
    /// Set a password by its bcrypt hash. The node seals it and proposes an access operation.
    Password {
        /// An existing user.
        user: String,
        /// The hash as etcd stores it; none = the user has no password.
        hash: Option<String>,
    },
    /// A piece of the value of a step that is too long for one request. The connection collects
    /// the pieces. Never in the log.
    Piece {
        /// Where it belongs.
        offset: usize,
        /// Whether the step is complete with it.
        is_last: bool,
        /// The bytes.
        bytes: Bytes,
    },
}

/// A version of a key, or its deletion, with etcd's revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// Empty in a delete.
    pub value: Bytes,
    /// The main revision of the change.
    pub mod_revision: u64,
    /// 0 in a delete.
    pub create_revision: u64,
    /// 0 = the key is deleted.
    pub version: u64,
    /// 0 = none.
    pub lease: LeaseId,
}

/// How far an import is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Whether it has not finished.
    pub is_importing: bool,
    /// The store's main revision after the last step, and the next sub-revision or [`CLOSED`].
    pub next: Revision,
    /// The IDs of etcd's members.
    pub source: Vec<u64>,
}

impl Step {
    /// Returns the put that carries it.
    pub fn to_put(&self) -> PutRequest {
        let body = postcard::to_extend(self, vec![VERSION]).expect("a step is plain data");
        envelope(body.into())
    }

    /// Decodes the value of a put that [carries a step](is_step).
    pub fn decode(value: &[u8]) -> Option<Self> {
        let (step, rest) = postcard::take_from_bytes(value.strip_prefix(&[VERSION])?).ok()?;
        rest.is_empty().then_some(step)
    }
}

/// Returns the put that carries an encoded step.
pub fn envelope(value: Bytes) -> PutRequest {
    let (key, lease) = (Bytes::new(), LeaseId::MIN);
    PutRequest { key, value, lease, prev_kv: true, ignore_value: true, ignore_lease: true }
}

/// Returns whether a put carries a step.
pub fn is_step(put: &PutRequest) -> bool {
    let has_flags = put.prev_kv && put.ignore_value && put.ignore_lease;
    put.key.is_empty() && put.lease == LeaseId::MIN && has_flags
}

/// Returns whether a put carries [`Step::Abandon`], which a full store must accept.
pub fn is_abandon(put: &PutRequest) -> bool {
    is_step(put) && *put == Step::Abandon.to_put()
}

/// Returns whether an operation must wait for the end of an import.
pub fn is_held_back(operation: &Operation) -> bool {
    match operation {
        Operation::Put(put) => !is_step(put),
        Operation::DeleteRange(_)
        | Operation::Txn(_)
        | Operation::Compact(_)
        | Operation::GrantLease(_)
        | Operation::RevokeLease { .. }
        | Operation::ExpireLease { .. } => true,
        Operation::RegisterMember { .. }
        | Operation::Access(_)
        | Operation::Cluster(_)
        | Operation::ContinueDelete { .. }
        | Operation::RenewLeases { .. } => false,
    }
}

/// Returns whether a role is the mark of an import, which listings leave out.
pub fn is_mark(role: &str) -> bool {
    role == IMPORTING || role == IMPORTED
}

impl Mark {
    /// Returns the mark of the last import, if there was one.
    pub fn of(tables: &AccessTables) -> Option<Self> {
        let role = tables.roles.get(IMPORTING).or_else(|| tables.roles.get(IMPORTED))?;
        Self::decode(&role.permissions.first()?.range.key)
    }

    /// Returns its bytes.
    pub fn encode(&self) -> Bytes {
        postcard::to_stdvec(self).expect("a mark is plain data").into()
    }

    /// Reads what [`encode`](Self::encode) wrote.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Returns the edits that store it.
    pub fn edits(&self, tables: &AccessTables) -> Vec<AccessEdit> {
        let (name, other) =
            if self.is_importing { (IMPORTING, IMPORTED) } else { (IMPORTED, IMPORTING) };
        let range = KeyRange::single(self.encode());
        let permissions = vec![Permission { kind: PermissionKind::Read, range }];
        let mut edits = vec![AccessEdit::SetRole(Role { name: name.to_owned(), permissions })];
        if tables.roles.contains_key(other) {
            edits.push(AccessEdit::RemoveRole(other.to_owned()));
        }
        edits
    }
}

impl AccessTables {
    /// Returns whether an import has begun and not finished.
    pub fn is_importing(&self) -> bool {
        self.roles.contains_key(IMPORTING)
    }

    /// Returns whether the first user was created. An import raises the revision also in a cluster
    /// that runs without authentication.
    pub fn is_bootstrapped(&self) -> bool {
        self.revision > 0 && (!self.users.is_empty() || Mark::of(self).is_none())
    }
}
