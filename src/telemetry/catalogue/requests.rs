//! The metrics of requests and their callers.

use metrics::Unit;

use super::metric::{Metric, NETWORK_SECONDS, counter, gauge, histogram};

/// Labels: `method`, `result`.
pub const REQUESTS: Metric =
    counter("chainfire_requests_total", "Requests of clients and of peers that were answered.");

/// Label: `method`.
pub const REQUEST_SECONDS: Metric = histogram(
    "chainfire_request_seconds",
    Unit::Seconds,
    NETWORK_SECONDS,
    "One request of a client or of a peer, from its last byte until its answer.",
);

/// Labels: `listener`, `reason`.
pub const REFUSED_CONNECTIONS: Metric = counter(
    "chainfire_refused_connections_total",
    "Connections that were closed before they could ask anything.",
);

/// Label: `reason`.
pub const AUTH_REFUSALS: Metric = counter(
    "chainfire_auth_refusals_total",
    "Requests and connections that were refused for who asked, or for what they may not do.",
);

/// Lines.
pub const AUDIT_LOST: Metric = counter(
    "chainfire_audit_lost_total",
    "Audit lines that were lost, because too many waited or the disk refused them.",
);

/// 0 or 1.
pub const INSECURE_NO_AUTH: Metric = gauge(
    "chainfire_insecure_no_auth",
    Unit::Count,
    "Whether the node serves whoever connects, without authentication: 1 yes, 0 no.",
);

/// Label: `listener`. 0 or 1.
pub const CLEAR_TEXT: Metric = gauge(
    "chainfire_clear_text",
    Unit::Count,
    "Whether other machines reach a listener without TLS, so that whoever listens on the network can \
     read keys and values: 1 yes, 0 no.",
);

/// Label: `listener`.
pub const TLS_NOT_AFTER: Metric = gauge(
    "chainfire_tls_certificate_not_after_seconds",
    Unit::Seconds,
    "When the certificate of a listener expires, in seconds since 1970.",
);

/// Labels: `listener`, `outcome`.
pub const TLS_RELOADS: Metric = counter(
    "chainfire_tls_reloads_total",
    "How often the certificate of a listener was read again: ok, or failed and the old one kept.",
);

/// No label.
pub const ACCESS_KEY_ENDS: Metric = gauge(
    "chainfire_access_key_ends_seconds",
    Unit::Seconds,
    "When the next active access key ends, in seconds since 1970; 0 when none does.",
);

/// No label.
pub const WATCHES: Metric =
    gauge("chainfire_watches", Unit::Count, "Watches of clients on this node; at most 1048576.");

/// No label.
pub const WATCHES_TOO_LARGE: Metric = counter(
    "chainfire_watches_too_large_total",
    "Watches cancelled because the events of one revision exceeded etcd.range_bytes_max.",
);

/// See ADR 0014.
pub const SESSIONS: Metric = gauge(
    "chainfire_sessions",
    Unit::Count,
    "Clients whose answers are kept so that a retry applies once; at most \
     65536, 16384 of one user.",
);

/// See ADR 0014.
pub const SESSION_ANSWER_BYTES: Metric = gauge(
    "chainfire_session_answer_bytes",
    Unit::Bytes,
    "Bytes of the answers that are kept for clients.",
);

/// See ADR 0014.
pub const SIGNATURES: Metric = gauge(
    "chainfire_signatures",
    Unit::Count,
    "Signatures of HTTP mutations remembered so that each applies once; at most \
     524288, half of one user.",
);

/// Labels: `grpc_method`, `grpc_service`, `grpc_type`.
pub const GRPC_STARTED: Metric =
    counter("chainfire_grpc_started_total", "gRPC calls that have begun.");

/// Labels: `grpc_code`, `grpc_method`, `grpc_service`, `grpc_type`.
pub const GRPC_HANDLED: Metric =
    counter("chainfire_grpc_handled_total", "gRPC calls that have ended.");

/// Labels: `grpc_method`, `grpc_service`, `grpc_type`.
pub const GRPC_SECONDS: Metric =
    histogram("chainfire_grpc_seconds", Unit::Seconds, NETWORK_SECONDS, "One unary gRPC call.");

/// Streams and connections.
pub const ETCD_PROTOCOL_ERRORS: Metric = counter(
    "chainfire_etcd_protocol_errors_total",
    "Streams and connections of etcd's clients that ended with an HTTP protocol error.",
);

/// Label: `limit`.
pub const ETCD_LIMIT_REFUSALS: Metric = counter(
    "chainfire_etcd_limit_refusals_total",
    "Requests of etcd's clients that exceeded a limit.",
);

/// No label.
pub const ETCD_RECEIVED_BYTES: Metric =
    counter("chainfire_etcd_received_bytes_total", "Bytes received from etcd's clients.");

/// No label.
pub const ETCD_SENT_BYTES: Metric =
    counter("chainfire_etcd_sent_bytes_total", "Bytes sent to etcd's clients.");

/// All of them.
pub(super) const ALL: &[Metric] = &[
    REQUESTS,
    REQUEST_SECONDS,
    REFUSED_CONNECTIONS,
    AUTH_REFUSALS,
    AUDIT_LOST,
    INSECURE_NO_AUTH,
    CLEAR_TEXT,
    TLS_NOT_AFTER,
    TLS_RELOADS,
    ACCESS_KEY_ENDS,
    WATCHES,
    WATCHES_TOO_LARGE,
    SESSIONS,
    SESSION_ANSWER_BYTES,
    SIGNATURES,
    GRPC_STARTED,
    GRPC_HANDLED,
    GRPC_SECONDS,
    ETCD_LIMIT_REFUSALS,
    ETCD_PROTOCOL_ERRORS,
    ETCD_RECEIVED_BYTES,
    ETCD_SENT_BYTES,
];
