//! Cluster-wide limits and the relations between them.
//!
//! A limit that is checked before a command enters the log may differ between releases. A
//! *replicated limit* is checked when a command is applied. It must be the same on every member, as
//! its comment says, or their states would diverge. Changing one is therefore a change of the
//! command format.

/// Maximum key length in bytes: LMDB's 1,982 minus the lease ID that prefixes a leased key.
/// Must be the same on every member. It is 1,024 in command format 1.
pub const KEY_BYTES_MAX: usize = 1_974;

/// Maximum request size in bytes, over all keys, values and compares of one command. It is 1.5 MiB,
/// as in etcd.
pub const REQUEST_BYTES_MAX: usize = 1_536 * 1_024;

/// The highest value to which a node can raise [`REQUEST_BYTES_MAX`] for etcd's clients.
/// Must be the same on every member.
#[doc(hidden)]
pub const REQUEST_BYTES_CEILING: usize = 10 * 1_024 * 1_024;

/// Bytes allowed for a request's envelope (IDs, principal, timestamps) in addition to
/// [`REQUEST_BYTES_MAX`].
pub const ENVELOPE_BYTES_MAX: usize = 64 * 1_024;

/// Maximum size of a range response, in bytes of keys and values. A larger range is truncated with
/// `more = true`; the client continues from the next key at the same revision. At least one pair is
/// always returned.
pub const ANSWER_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// Maximum number of small requests batched into one call.
pub const SHARING_MAX: usize = 32;

/// How many bytes a pair counts against [`ANSWER_BYTES_MAX`] and [`TXN_ANSWER_BYTES_MAX`] beyond
/// its key and value: the longest encoding of its lengths, revisions, version and lease.
/// Must be the same on every member.
pub const PAIR_OVERHEAD_BYTES: usize = 48;

/// Maximum number of bytes in the response to one transaction (its ranges and previous key-value
/// pairs). Must be the same on every member.
pub const TXN_ANSWER_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// Maximum number of operations in each of the lists `compares`, `success` and `failure` of one
/// transaction.
pub const TXN_OPERATIONS_MAX: usize = 128;

/// The highest value to which a node can raise [`TXN_OPERATIONS_MAX`] for etcd's clients.
/// Must be the same on every member.
#[doc(hidden)]
pub const TXN_OPERATIONS_CEILING: usize = 16_384;

/// Maximum nesting depth of transactions. The outermost has depth 1.
pub const TXN_DEPTH_MAX: usize = 8;

/// Maximum number of compares and operations of one transaction, including everything nested in it.
pub const TXN_TOTAL_MAX: usize = 4 * 3 * TXN_OPERATIONS_MAX;

/// How long a client's responses are cached after its last possible retry, in replicated
/// milliseconds, if capacity allows. Must be the same on every member.
pub const SESSION_TTL_MS: u64 = 3_600_000;

/// Maximum time for which a client retries a request before it reports an unknown outcome. Its
/// session is never evicted during that time. Must be the same on every member.
pub const RETRY_WINDOW_MS: u64 = 600_000;

/// How long a session is protected from eviction after the retry window. It covers the last retry's
/// network delay and the clock skew between client and leader. Must be the same on every member.
pub const SESSION_GRACE_MS: u64 = 30_000;

/// Maximum number of cached responses, and so of writes in flight, per client. Must be the same on
/// every member.
pub const SESSION_ANSWERS_MAX: usize = 4_096;

/// Maximum number of client sessions. At the limit, a new client evicts one that can no longer be
/// retrying, or is rejected. Must be the same on every member.
pub const SESSIONS_MAX: usize = 65_536;

/// Maximum number of sessions per user. Must be the same on every member.
pub const SESSIONS_PER_USER_MAX: usize = 16_384;

/// Memory and disk overhead charged for each cached response, in bytes. Must be the same on every
/// member.
pub const KEPT_ANSWER_OVERHEAD_BYTES: u64 = 128;

/// Maximum number of bytes of responses kept for one client. When a response does not fit, only its
/// outcome is kept. Must be the same on every member.
pub const SESSION_ANSWER_BYTES_MAX: u64 = 1_024 * 1_024;

/// Maximum number of bytes of responses kept for all clients of one user. Must be the same on every
/// member.
pub const USER_ANSWER_BYTES_MAX: u64 = 32 * 1_024 * 1_024;

/// Maximum number of bytes of responses kept for all clients. Must be the same on every member.
pub const STORE_ANSWER_BYTES_MAX: u64 = 128 * 1_024 * 1_024;

/// Maximum number of signatures kept for signed requests outside sessions. Must be the same on
/// every member.
pub const SIGNATURES_MAX: usize = 524_288;

/// Maximum number of signatures kept for one user: enough for 290 requests a second. Must be the
/// same on every member.
pub const SIGNATURES_PER_USER_MAX: usize = 262_144;

/// No signature is evicted while at most this many are stored. Must be the same on every member.
pub const SIGNATURES_KEPT_FREELY: usize = 4_096;

/// Maximum number of signatures evicted by one command. Must be the same on every member.
pub const SIGNATURES_FORGOTTEN_PER_COMMAND_MAX: usize = 8;

/// The shortest time for which a signature is kept after its window has ended, in replicated
/// milliseconds. Must be the same on every member.
pub const SIGNATURE_GRACE_MS: u64 = 30_000;

/// The longest window for which a signature is kept. A presigned URL is valid for seven days at
/// most. Must be the same on every member.
pub const SIGNATURE_WINDOW_MS_MAX: u64 = 8 * 86_400_000;

/// Maximum number of bytes of a response kept with a signature, including the overhead. When a
/// response is longer, only its outcome is kept. Must be the same on every member.
pub const SIGNATURE_ANSWER_BYTES_MAX: u64 = 256 + KEPT_ANSWER_OVERHEAD_BYTES;

/// The retry delay for a client rejected at the session limit, in milliseconds.
pub const SESSION_RETRY_AFTER_MS: u64 = 1_000;

/// Maximum number of sessions that one command expires, so that no single command takes long.
/// Must be the same on every member.
pub const SESSIONS_EXPIRED_PER_COMMAND_MAX: usize = 64;

/// Maximum length of a node name, in bytes.
pub const NODE_NAME_BYTES_MAX: usize = 1_024;

/// Maximum length of `HOST:PORT`, in bytes: a DNS name of 253 bytes and a port.
pub const ADDRESS_BYTES_MAX: usize = 260;

/// Maximum number of concurrent joins. Must be the same on every member.
pub const JOINS_OPEN_MAX: usize = 16;

/// The number of finished joins retained for status queries. Must be the same on every member.
pub const JOINS_ENDED_KEPT_MAX: usize = 32;

/// Maximum number of keys that one command may visit in all its compares, ranges, counts and
/// deletes together, including nested transactions. A deleted key counts as well until it is
/// compacted. In command format 1, it must be the same on every member.
pub const KEYS_VISITED_MAX: u64 = 65_536;

/// How many times [`KEYS_VISITED_MAX`] a command of format 2 or 4 may visit. Deleted keys do not
/// count in the current revision. Must be the same on every member.
#[doc(hidden)]
pub const KEYS_VISITED_FACTOR: u64 = 32;

/// A value that must be read counts as one visit against [`KEYS_VISITED_MAX`] for each this many
/// bytes. Must be the same on every member.
pub const VALUE_BYTES_PER_VISIT: usize = 1_024;

/// How many visits a deleted key counts against [`KEYS_VISITED_MAX`] beyond its own. Must be the
/// same on every member.
pub const VISITS_PER_DELETED_KEY: u64 = 7;

/// Maximum number of keys that a delete visits at once. A delete of more keys is staged.
/// Must be the same on every member.
pub const DELETE_KEYS_AT_ONCE_MAX: u64 = 1_024;

/// Maximum number of keys that one step of a staged delete visits. Must be the same on every
/// member.
pub const DELETE_STEP_KEYS: u64 = 1_024;

/// Maximum number of staged deletes in progress. Must be the same on every member.
pub const DELETES_STAGED_MAX: usize = 16;

/// Minimum lease TTL in seconds. A shorter TTL is raised to it. Must be the same on every member.
pub const LEASE_TTL_SECONDS_MIN: i64 = 2;

/// Maximum lease TTL in seconds. Must be the same on every member.
pub const LEASE_TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// Maximum number of leases. Must be the same on every member.
pub const LEASES_MAX: usize = 1_048_576;

/// Maximum number of leases of one user. Must be the same on every member.
pub const LEASES_PER_USER_MAX: usize = 524_288;

/// Maximum number of leases that one request renews.
pub const LEASES_RENEWED_AT_ONCE_MAX: usize = 16_384;

const _: () = {
    assert!(LEASES_PER_USER_MAX < LEASES_MAX, "a single user must not fill the table");
    assert!(DELETE_KEYS_AT_ONCE_MAX * (1 + VISITS_PER_DELETED_KEY) <= KEYS_VISITED_MAX);
    assert!(
        REQUEST_BYTES_MAX.div_ceil(VALUE_BYTES_PER_VISIT) < KEYS_VISITED_MAX as usize,
        "any stored value can be compared"
    );
    assert!(RETRY_WINDOW_MS * 2 < SESSION_TTL_MS);
    assert!(SESSIONS_PER_USER_MAX < SESSIONS_MAX, "a single user must not fill the table");
    assert!(SIGNATURES_PER_USER_MAX < SIGNATURES_MAX, "a single user must not fill the table");
    assert!(SIGNATURES_KEPT_FREELY < SIGNATURES_PER_USER_MAX);
    assert!(USER_ANSWER_BYTES_MAX < STORE_ANSWER_BYTES_MAX);
    assert!(
        SESSION_ANSWERS_MAX as u64 * KEPT_ANSWER_OVERHEAD_BYTES * 2 <= SESSION_ANSWER_BYTES_MAX,
        "every write that a client may have in flight can cache a small response"
    );
    assert!(
        SESSIONS_PER_USER_MAX as u64 * KEPT_ANSWER_OVERHEAD_BYTES * 2 <= USER_ANSWER_BYTES_MAX,
        "every session of a user can cache a small response"
    );
    assert!(SESSIONS_MAX as u64 * KEPT_ANSWER_OVERHEAD_BYTES * 2 <= STORE_ANSWER_BYTES_MAX);
    assert!(KEY_BYTES_MAX < REQUEST_BYTES_MAX);
    assert!(
        REQUEST_BYTES_MAX + PAIR_OVERHEAD_BYTES <= ANSWER_BYTES_MAX,
        "any stored value can be read back"
    );
    assert!(
        REQUEST_BYTES_MAX + PAIR_OVERHEAD_BYTES <= TXN_ANSWER_BYTES_MAX,
        "the previous pair of a put always fits in the response"
    );
};
