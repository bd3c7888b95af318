//! The audit log: one line of JSON for each request that changes something, and for each refusal.
//!
//! ```text
//!   request --record--+--> queue --thread--> changes: hash-chained, synced each second
//!                     +--> queue --thread--> administration: a copy of non-data changes
//!                     +--> queue --thread--> refusals: summarized in floods; also logged
//! ```
//!
//! # Invariants
//! - Refusals never displace changes: they have their own queue, thread and files. Anyone can cause
//!   a refusal, so their lines and bytes are rate-limited.
//! - Writes never displace administrative changes, which are copied to files with their own chain.
//! - A request never waits for the log. When a queue is full or a write fails, the line is dropped
//!   and counted (`chainfire_audit_lost_total`). An operator can choose to refuse administrative
//!   changes while writes fail ([`AuditLog::check`]).
//! - A line contains names, IDs and keys, but never a value or a secret.
//! - A collector on a socket receives what was written to the files, and cannot stall them.
//!
//! # On failure
//! After a failed write, later lines are still attempted, and only the first of consecutive
//! failures is logged. A file that was moved away, as by log rotation, is recreated. Disk use is
//! bounded: each kind has at most two files of a configured size. They are rotated sooner when
//! space is low, so that they leave the disk's margin to the store (see `storage::budget`).

pub mod chain;
mod chained_file;
pub(super) mod change;
mod expiry;
mod file;
#[cfg(fuzzing)]
pub mod fuzzing;
mod line;
pub(super) mod merge;
mod queue;
mod record;
mod refusals;
mod search;
mod socket;
mod tail;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chained_file::ChainedFile;
use file::DiskShare;
pub use merge::{AuditCursor, MergedLines};
use queue::Queue;
pub use record::{AuditCaller, AuditRecord, Decision, standalone_request_id};
use refusals::Refusals;
pub use tail::{AuditLines, AuditQuery};

use crate::config::AuditConfig;
use crate::runtime::Tasks;
use crate::telemetry::NodeMetrics;
use crate::types::NodeError;
use crate::types::audit::{AuditFound, AuditKind, AuditSearch};

/// The suffix that turns the name of the file of changes into that of refusals.
const REFUSED: &str = "-refused";
/// The suffix for the file of administrative changes.
const ADMIN: &str = "-admin";

/// The audit log of one node. It is cheap to clone. Dropping the last clone flushes the queues.
#[derive(Clone)]
pub struct AuditLog {
    inner: Arc<Inner>,
}

struct Inner {
    /// The path of the file of changes.
    file: PathBuf,
    changes: Queue,
    /// None when its file cannot be opened.
    administration: Option<Queue>,
    refusals: Queue,
    is_required: bool,
    metrics: NodeMetrics,
}

impl AuditLog {
    /// Starts the log. Changes are written to `file`, and the other kinds next to it. For
    /// `audit.log`, those are `audit-admin.log` and `audit-refused.log`.
    ///
    /// # Errors
    /// When a file cannot be opened or a thread cannot be started.
    pub fn start(
        file: PathBuf,
        config: &AuditConfig,
        share: &DiskShare,
        metrics: NodeMetrics,
        tasks: &Tasks,
    ) -> io::Result<Self> {
        let refusals = Refusals::open(beside(&file, REFUSED), config, share)?;
        let changes = ChainedFile::open(file.clone(), config, share)?;
        let changes = Queue::start("audit", changes, metrics.clone(), tasks)?;
        let refusals = Queue::start("audit-refused", refusals, metrics.clone(), tasks)?;
        // These lines are copies, and a collector must get each line only once.
        let path = beside(&file, ADMIN);
        let unsent = AuditConfig { socket: None, ..config.clone() };
        let administration = match ChainedFile::open(path.clone(), &unsent, share) {
            Ok(sink) => Some(Queue::start("audit-admin", sink, metrics.clone(), tasks)?),
            // A node that may write only the two files of earlier releases still starts.
            Err(error) => {
                let path = path.display();
                tracing::error!(
                    %path,
                    %error,
                    "cannot open the audit log for administrative changes; they are recorded only \
                     in the main audit log"
                );
                None
            }
        };
        let is_required = config.required;
        let inner = Inner { file, changes, administration, refusals, is_required, metrics };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Adds a line, and counts refusals by their reason.
    pub fn record(&self, record: AuditRecord) {
        match record.decision {
            Decision::Allowed => {
                if !change::is_data_action(record.action)
                    && let Some(administration) = &self.inner.administration
                {
                    administration.add(record.clone());
                }
                self.inner.changes.add(record);
            }
            Decision::Refused(reason) => {
                self.inner.metrics.auth_refused(reason);
                self.inner.refusals.add(record);
            }
        }
    }

    /// Adds a line for a refusal that is no failure of authentication or authorization.
    pub(super) fn record_uncounted(&self, record: AuditRecord) {
        self.inner.refusals.add(record);
    }

    /// Reads lines from the end of the files. Records from the last second may still be missing.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(
        &self,
        query: AuditQuery,
        kind: AuditKind,
        lines_max: usize,
    ) -> io::Result<AuditLines> {
        tail::read(&self.file_of(kind), query, lines_max)
    }

    /// Runs one step of a search. Blocks on disk I/O.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn search(&self, search: &AuditSearch) -> io::Result<AuditFound> {
        search::step(&self.file_of(search.kind), search)
    }

    fn file_of(&self, kind: AuditKind) -> PathBuf {
        let changes = &self.inner.file;
        match kind {
            AuditKind::Changes => changes.clone(),
            AuditKind::Administration => beside(changes, ADMIN),
            AuditKind::Refusals => beside(changes, REFUSED),
        }
    }

    /// Fails if `audit.required` is set and lines cannot be written.
    ///
    /// # Errors
    /// [`NodeError::Unavailable`].
    pub fn check(&self) -> Result<(), NodeError> {
        if self.inner.is_required && self.inner.changes.is_failing() {
            let reason = "the audit log cannot be written, and audit.required forbids changes \
                 without it; see the node's log for the cause";
            return Err(NodeError::unavailable(reason));
        }
        Ok(())
    }
}

/// Returns the path for another kind of lines, given the path of the file of changes.
fn beside(file: &Path, kind: &str) -> PathBuf {
    let mut name = OsString::from(file.file_stem().unwrap_or_default());
    name.push(kind);
    if let Some(extension) = file.extension() {
        name.push(".");
        name.push(extension);
    }
    file.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::file::AuditFile;
    use super::*;
    use crate::types::{ClientId, RequestId};

    pub(super) fn record(target: &str) -> AuditRecord {
        AuditRecord {
            caller: Arc::new(AuditCaller {
                access_key_id: "CF0A".into(),
                user: "ann".into(),
                peer: Some(([127, 0, 0, 1], 7).into()),
            }),
            request_id: Some(RequestId {
                client: ClientId(10),
                sequence: 3,
                lowest_unanswered: 1,
                begun_ms: 0,
                window_ms: 0,
            }),
            action: "put",
            target: target.into(),
            decision: Decision::Allowed,
            outcome: "ok",
            revision: 9,
        }
    }

    #[test]
    fn dropping_the_log_flushes_every_line() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let log = AuditLog::start(
            path.clone(),
            &AuditConfig::default(),
            &Default::default(),
            NodeMetrics::new(),
            &Default::default(),
        )
        .unwrap();
        for number in 0..100 {
            log.record(record(&format!("write \"k{number}\"\n")));
        }
        drop(log);
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.lines().count(), 100);
        for (number, line) in text.lines().enumerate() {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            assert_eq!(line["target"], format!("write \"k{number}\"\n"));
            assert_eq!(line["request_id"], "0000000000000000000000000000000a/3");
            assert_eq!((&line["decision"], &line["revision"]), (&"allowed".into(), &9.into()));
        }
    }

    #[test]
    fn a_file_that_was_moved_away_is_recreated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let old = directory.path().join("old.log");
        let mut file =
            AuditFile::open(path.clone(), &AuditConfig::default(), &Default::default()).unwrap();
        file.append(b"one\n").unwrap();
        std::fs::rename(&path, &old).unwrap();
        file.append(b"two\n").unwrap();
        assert_eq!(std::fs::read_to_string(&old).unwrap(), "one\n");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "two\n");
    }

    #[test]
    fn a_refusal_is_counted_by_its_reason() {
        let metrics = NodeMetrics::new();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let log = AuditLog::start(
            path,
            &AuditConfig::default(),
            &Default::default(),
            metrics.clone(),
            &Default::default(),
        )
        .unwrap();
        log.record(AuditRecord { decision: Decision::Refused("not_permitted"), ..record("x") });
        let series = "chainfire_auth_refusals_total{reason=\"not_permitted\"} 1";
        assert!(metrics.render().contains(series));
    }

    #[test]
    fn refusals_have_their_own_file_and_a_required_log_blocks_changes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let config = AuditConfig { required: true, ..AuditConfig::default() };
        let log = AuditLog::start(
            path.clone(),
            &config,
            &Default::default(),
            NodeMetrics::new(),
            &Default::default(),
        )
        .unwrap();
        log.check().expect("nothing has failed");
        log.record(AuditRecord { decision: Decision::Refused("unsigned"), ..record("x") });
        log.record(record("y"));
        drop(log);
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(read("audit.jsonl").contains("\"y\"") && !read("audit.jsonl").contains("unsigned"));
        assert!(read("audit-refused.jsonl").contains("unsigned"));
        // Writes fail while a directory occupies the file's path.
        let path = directory.path().join("replaced.log");
        let log = AuditLog::start(
            path.clone(),
            &config,
            &Default::default(),
            NodeMetrics::new(),
            &Default::default(),
        )
        .unwrap();
        let record_until = |is_refused: bool| {
            crate::wait::wait_for(&format!("is_refused = {is_refused}"), || {
                let is_reached = log.check().is_err() == is_refused;
                if !is_reached {
                    log.record(record("x"));
                }
                is_reached
            });
        };
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        record_until(true);
        assert!(log.check().unwrap_err().to_string().contains("audit.required"));
        std::fs::remove_dir(&path).unwrap();
        record_until(false);
    }
}
