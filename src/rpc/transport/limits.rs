//! The size limits and timeouts of a connection, and the relations between them.

use std::time::Duration;

use crate::types::limits::{
    ANSWER_BYTES_MAX, ENVELOPE_BYTES_MAX, REQUEST_BYTES_CEILING, REQUEST_BYTES_MAX,
    TXN_ANSWER_BYTES_MAX,
};

/// Maximum number of bytes that either side reads before the handshake has succeeded.
pub const HANDSHAKE_BYTES_MAX: usize = 4 * 1_024;

/// How long a connection may take from being accepted to the end of its handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a client or a node waits for a connection by default, including the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum size of a frame from a client, in bytes.
pub const REQUEST_FRAME_BYTES_MAX: usize = REQUEST_BYTES_MAX + ENVELOPE_BYTES_MAX;

/// Maximum size of a frame to a client, in bytes. The largest response is a watch event with its
/// previous pair: two pairs, each as large as a request may be.
pub const RESPONSE_FRAME_BYTES_MAX: usize = 2 * REQUEST_BYTES_CEILING + ENVELOPE_BYTES_MAX;

/// Maximum size of a frame between nodes, except for snapshots, in bytes. It holds a batch of log
/// entries, or a forwarded request or its response.
pub const PEER_FRAME_BYTES_MAX: usize = 16 * 1_024 * 1_024;

/// Maximum size of the log entries in one append, in bytes. One entry is always sent, whatever its
/// size.
pub const APPEND_BYTES_MAX: usize = 4 * 1_024 * 1_024;

/// Maximum size of a snapshot chunk in one message, in bytes.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 1_024 * 1_024;

/// Maximum size of a frame on the snapshot lane, in bytes. A piece of a stream has at least one
/// whole record.
pub const SNAPSHOT_FRAME_BYTES_MAX: usize =
    REQUEST_BYTES_CEILING + SNAPSHOT_CHUNK_BYTES_MAX + ENVELOPE_BYTES_MAX;

/// When this many bytes wait to be written, a connection accepts no further messages until the
/// socket has accepted some. Below it, frames are collected into one write.
pub const WRITE_BACKPRESSURE_BYTES: usize = 64 * 1_024;

/// The buffer space for one read, in bytes.
pub const READ_BYTES: usize = 16 * 1_024;

/// A buffer that has grown beyond this many bytes is freed when it is empty.
pub const BUFFER_KEPT_BYTES: usize = 256 * 1_024;

/// A receive buffer that has grown beyond this many bytes is freed when it is empty: thousands of
/// connections may have one each.
pub const RECEIVED_KEPT_BYTES: usize = 2 * READ_BYTES;

/// How long a frame that is longer than one read may take to arrive at a server.
pub const FRAME_ARRIVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the other end may accept nothing before the connection is closed.
pub const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest deadline of a call. Longer ones are shortened to it, because tarpc panics on a timer
/// of several years.
pub const DEADLINE_MAX: Duration = Duration::from_secs(3_600);

/// How long data sent to another node may stay unacknowledged before the connection is replaced
/// (the TCP user timeout). It applies to lanes whose receiver never has a reason to stop reading.
/// After an outage, a new connection works immediately, whereas the old one waits for a
/// retransmission, whose backoff grows with the length of the outage.
pub const PEER_UNACKNOWLEDGED_MAX: Duration = Duration::from_millis(1_500);

/// The timeout for the TCP handshake with another node. After this time, TCP would wait a full
/// second to retransmit its SYN, and a new connection tries sooner. The limit is above the longest
/// round trip, and does not include name resolution.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_millis(700);

/// Maximum number of calls in flight on one client connection. Further calls wait.
pub const CLIENT_IN_FLIGHT_MAX: usize = 4_096;

/// Maximum number of calls that wait to be written on one client connection.
pub const CLIENT_PENDING_MAX: usize = 1_024;

const _: () = {
    assert!(HANDSHAKE_BYTES_MAX <= u16::MAX as usize, "the handshake's length is 16 bits");
    assert!(TXN_ANSWER_BYTES_MAX <= ANSWER_BYTES_MAX);
    // The budget of a response counts its pairs as they are encoded; the operations of a transaction
    // need a few bytes more each.
    assert!(ANSWER_BYTES_MAX + ENVELOPE_BYTES_MAX <= RESPONSE_FRAME_BYTES_MAX);
    assert!(APPEND_BYTES_MAX + REQUEST_BYTES_CEILING + ENVELOPE_BYTES_MAX < PEER_FRAME_BYTES_MAX);
    assert!(2 * TXN_ANSWER_BYTES_MAX + ENVELOPE_BYTES_MAX < PEER_FRAME_BYTES_MAX);
    assert!(PEER_FRAME_BYTES_MAX < u32::MAX as usize, "a frame's length is 32 bits");
    assert!(WRITE_BACKPRESSURE_BYTES < BUFFER_KEPT_BYTES);
    assert!(PEER_UNACKNOWLEDGED_MAX.as_millis() < WRITE_STALL_TIMEOUT.as_millis());
};
