//! The flags of etcd 3.4 to 3.6, and what becomes of each. The prefix `experimental-` is left out.

/// What becomes of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    /// It takes effect, and needs a value.
    Value,
    /// It takes effect, and is true without a value.
    Switch,
    /// It tunes something that does not exist here.
    Ignored,
    /// It is an error, unless it is empty or has one of these values. The text says what to do.
    Refused(&'static [&'static str], &'static str),
}

/// Flags that take effect: the name, its value in the help, and what it does.
const HONOURED: &[(&str, &str, &str)] = &[
    ("config-file", "FILE", "Read etcd's YAML file in place of its other flags"),
    ("name", "NAME", "This member's name [default]"),
    ("data-dir", "DIR", "The data directory [NAME.etcd]"),
    ("listen-client-urls", "URLS", "Client listeners [http://localhost:2379]"),
    ("listen-client-http-urls", "URLS", "Further client listeners"),
    ("listen-peer-urls", "URLS", "Peer listeners [http://localhost:2380]"),
    ("listen-metrics-urls", "URLS", "Listeners for metrics and probes"),
    ("advertise-client-urls", "URLS", "The first is published to clients"),
    ("initial-advertise-peer-urls", "URLS", "The first is published to peers"),
    ("initial-cluster", "NAME=URL,...", "The members, this one included"),
    ("initial-cluster-state", "STATE", "new, or existing to join [new]"),
    ("cert-file", "FILE", "The certificate for https client URLs"),
    ("key-file", "FILE", "Its private key"),
    ("trusted-ca-file", "FILE", "Require client certificates from this CA"),
    ("client-cert-auth", "", "Give them full rights until 'auth enable'"),
    ("peer-cert-file", "FILE", "The certificate for https peer URLs"),
    ("peer-key-file", "FILE", "Its private key"),
    ("peer-trusted-ca-file", "FILE", "The CA of all peer certificates"),
    ("peer-client-cert-auth", "", "Always on with https peer URLs"),
    ("cipher-suites", "NAMES", "Allowed TLS 1.2 cipher suites"),
    ("tls-min-version", "VERSION", "TLS1.2 or TLS1.3 [TLS1.2]"),
    ("quota-backend-bytes", "N", "Refuse writes above this size [8 GiB]"),
    ("max-request-bytes", "N", "The largest request, up to 10 MiB [1.5 MiB]"),
    ("max-txn-ops", "N", "Operations in a transaction [128]"),
    ("max-concurrent-streams", "N", "Streams on a connection [16384]"),
    ("auth-token-ttl", "SECONDS", "Life of an unused token [86400]"),
    ("watch-progress-notify-interval", "TIME", "Between progress notifications [10m]"),
    ("auto-compaction-mode", "MODE", "periodic or revision [periodic]"),
    ("auto-compaction-retention", "N", "Hours, a time, or revisions [0: off]"),
    ("log-level", "LEVEL", "debug, info, warn or error [info]"),
    ("log-format", "FORMAT", "json or console [console]"),
    ("cluster-key", "FILE", "Chainfire's cluster key file"),
    ("chainfire-config", "FILE", "A TOML file with further Chainfire settings"),
    ("version", "", "Print the version"),
    ("help", "", "Print this help"),
];

const IGNORED: &str = "apply-warning-duration backend-batch-interval backend-batch-limit \
    backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes client-cert-file \
    client-key-file compact-hash-check-enabled compact-hash-check-time compaction-batch-limit \
    compaction-sleep-interval corrupt-check-time debug discovery-dial-timeout discovery-fallback \
    discovery-keepalive-time discovery-keepalive-timeout discovery-request-timeout \
    distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate \
    distributed-tracing-service-name downgrade-check-time election-timeout \
    enable-distributed-tracing enable-grpc-gateway enable-lease-checkpoint \
    enable-lease-checkpoint-persist enable-log-rotation enable-pprof enable-v2 enable-v2v3 \
    feature-gates grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout \
    heartbeat-interval initial-cluster-token initial-corrupt-check initial-election-tick-advance \
    log-output log-outputs log-package-levels log-rotation-config-json logger max-learners \
    max-snapshots max-wals metrics next-cluster-version-compatible \
    peer-skip-client-san-verification pre-vote proxy-dial-timeout proxy-failure-wait \
    proxy-read-timeout proxy-refresh-interval proxy-write-timeout raft-read-timeout \
    raft-write-timeout self-signed-cert-validity peer-self-signed-cert-validity \
    snapshot-catchup-entries snapshot-count socket-reuse-address socket-reuse-port \
    stop-grpc-service-on-defrag strict-reconfig-check txn-mode-write-with-shared-buffer \
    unsupported-arch v2-deprecation warning-apply-duration warning-unary-request-duration";

const FALSE: &[&str] = &["false"];
const CERTIFICATES: &str = "issue certificates from a CA, and give their files";
const DEDICATED_CA: &str = "use a CA that signs only the certificates that may connect";
const DISCOVERY: &str = "list the members in --initial-cluster";

/// Flags that are errors: the names, the harmless values, and what to do.
const REFUSED: &[(&str, &[&str], &str)] = &[
    ("auto-tls peer-auto-tls", FALSE, CERTIFICATES),
    ("client-crl-file peer-crl-file", &[], "replace the CA to revoke a certificate"),
    (
        "client-cert-allowed-hostname peer-cert-allowed-cn peer-cert-allowed-hostname",
        &[],
        DEDICATED_CA,
    ),
    ("allowed-cn allowed-hostname peer-allowed-cn peer-allowed-hostname", &[], DEDICATED_CA),
    (
        "peer-client-cert-file peer-client-key-file",
        &[],
        "--peer-cert-file is used in both directions",
    ),
    ("tls-max-version", &["TLS1.3"], "TLS 1.3 is always offered"),
    ("auth-token", &["simple"], "tokens are signed with the cluster key and valid on every member"),
    (
        "cors host-whitelist",
        &["*"],
        "web pages of other origins always need a token; remove the flag",
    ),
    ("memory-mlock", FALSE, "turn swap off for the process"),
    ("unsafe-no-fsync", FALSE, "every write is synced; remove the flag"),
    ("wal-dir", &[], "the log is in the data directory; put that on the faster disk"),
    (
        "force-new-cluster",
        FALSE,
        "see 'chainfire snapshot restore --help' to recover from a lost quorum",
    ),
    ("discovery discovery-srv discovery-srv-name discovery-proxy discovery-token", &[], DISCOVERY),
    ("discovery-endpoints discovery-cert discovery-key discovery-cacert", &[], DISCOVERY),
    ("discovery-user discovery-password", &[], DISCOVERY),
    ("proxy", &["off"], "connect clients to the members"),
];

/// Returns what becomes of a flag; none when etcd has no such flag.
pub(super) fn treatment(name: &str) -> Option<Treatment> {
    let has = |names: &str| names.split_whitespace().any(|known| known == name);
    if let Some((_, value, _)) = HONOURED.iter().find(|(known, ..)| *known == name) {
        return Some(if value.is_empty() { Treatment::Switch } else { Treatment::Value });
    }
    if let Some((_, harmless, instead)) = REFUSED.iter().find(|(names, ..)| has(names)) {
        return Some(Treatment::Refused(harmless, instead));
    }
    (name == "h").then_some(Treatment::Switch).or(has(IGNORED).then_some(Treatment::Ignored))
}

/// Returns the text of `--help`.
pub(super) fn help() -> String {
    let mut lines = vec![
        "Run a node with etcd's flags, ETCD_* variables or configuration file.".to_owned(),
        "etcd's tuning flags are accepted and logged. See docs/etcd-command.md.\n".to_owned(),
        "Usage: chainfire etcd [FLAGS]\n".to_owned(),
    ];
    let line = |(name, value, help): &(&str, &str, &str)| {
        format!("{}\n        {help}", format!("  --{name} {value}").trim_end())
    };
    lines.extend(HONOURED.iter().map(line));
    lines.join("\n")
}
