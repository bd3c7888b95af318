//! The audit log: one line of JSON for each request that changes something, and for each refusal.
//!
//! ```text
//!   request --record--+--> queue --a thread--> changes: chained lines, synced each second
//!                     +--> queue --a thread--> administration: a copy of the changes that are not of data
//!                     +--> queue --a thread--> refusals: summed up when there are many; also tracing
//! ```
//!
//! # What must stay true
//! - Refusals never displace changes: they have a queue, a thread and files of their own. Anybody can
//!   be refused, so what they cost in lines and bytes is limited in time.
//! - Writes never displace administrators' changes, which are copied to files with a chain of their own.
//! - A request never waits for the log. When a queue is full, or the disk refuses a line, the line is
//!   lost and counted (`chainfire_audit_lost_total`). An operator may have administrators' changes
//!   refused for as long as that is so ([`AuditLog::check`]).
//! - A line contains names, ids and keys, but never a value or a secret.
//! - A collector at a socket gets what was written to the files, and can hold up neither.
//!
//! # On failure
//! When a file cannot be written, the next lines are tried again, and only the first of several
//! failures is logged. When a file was moved away, as log rotation does, it is created anew. The disk
//! space is bounded: there are at most two files of a configured size of each kind.

pub mod chain;
pub(super) mod change;
mod changes;
mod file;
#[cfg(fuzzing)]
pub mod fuzzing;
mod line;
mod queue;
mod record;
mod refusals;
mod socket;
mod tail;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use changes::Changes;
use queue::Queue;
pub use record::{AuditCaller, AuditRecord, Decision, id_of_one_request};
use refusals::Refusals;
pub use tail::{AuditLines, AuditQuery};

use crate::config::AuditConfig;
use crate::runtime::Tasks;
use crate::telemetry::NodeMetrics;
use crate::types::RequestError;

/// What the name of the file of refusals has in addition to that of changes.
const REFUSED: &str = "-refused";
/// The same for the file of administrators' changes.
const ADMIN: &str = "-admin";

/// One of the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    /// Every change.
    Changes,
    /// The changes of users, roles, access keys and members, and snapshots.
    Administration,
    /// Refusals.
    Refusals,
}

/// The audit log of one node. It is cheap to clone. Dropping the last clone writes out the queues.
#[derive(Clone)]
pub struct AuditLog {
    inner: Arc<Inner>,
}

struct Inner {
    /// Where the changes go.
    file: PathBuf,
    changes: Queue,
    /// None when its file cannot be opened.
    administration: Option<Queue>,
    refusals: Queue,
    is_required: bool,
    metrics: NodeMetrics,
}

impl AuditLog {
    /// Starts the log. Changes are written to `file`, and the other kinds beside it: those of `audit.log`
    /// to `audit-admin.log` and `audit-refused.log`.
    ///
    /// # Errors
    /// When a file cannot be opened or a thread cannot be started.
    pub fn start(
        file: PathBuf,
        config: &AuditConfig,
        metrics: NodeMetrics,
        tasks: &Tasks,
    ) -> io::Result<Self> {
        let refusals = Refusals::open(beside(&file, REFUSED), config)?;
        let changes = Changes::open(file.clone(), config)?;
        let changes = Queue::start("audit", changes, metrics.clone(), tasks)?;
        let refusals = Queue::start("audit-refused", refusals, metrics.clone(), tasks)?;
        // A collector gets each line once.
        let (path, unsent) = (beside(&file, ADMIN), AuditConfig { socket: None, ..config.clone() });
        let administration = match Changes::open(path.clone(), &unsent) {
            Ok(sink) => Some(Queue::start("audit-admin", sink, metrics.clone(), tasks)?),
            // A node that may write only the two files of earlier releases still starts.
            Err(error) => {
                let path = path.display();
                tracing::error!(%path, %error, "administrators' changes are not kept separately");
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
                if !change::is_of_data(record.action)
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

    /// Reads lines from the end of the files. What was recorded in the last second may not be there yet.
    /// Blocks for as long as the disk takes.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(
        &self,
        query: AuditQuery,
        kind: AuditKind,
        lines_max: usize,
    ) -> io::Result<AuditLines> {
        let changes = &self.inner.file;
        let file = match kind {
            AuditKind::Changes => changes.clone(),
            AuditKind::Administration => beside(changes, ADMIN),
            AuditKind::Refusals => beside(changes, REFUSED),
        };
        tail::read(&file, query, lines_max)
    }

    /// Refuses when changes can be made only with their line, and lines cannot be written.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`].
    pub fn check(&self) -> Result<(), RequestError> {
        if self.inner.is_required && self.inner.changes.is_failing() {
            let reason = "the audit log cannot be written, and audit.required forbids changes \
                          without it; the log of the node says why";
            return Err(RequestError::Unavailable { reason: reason.to_owned() });
        }
        Ok(())
    }
}

/// Returns where another kind of lines goes when the changes go to `file`.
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
    fn every_line_is_in_the_file_when_the_log_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let log = AuditLog::start(
            path.clone(),
            &AuditConfig::default(),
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
    fn a_file_that_was_moved_away_is_made_anew() {
        let directory = tempfile::tempdir().unwrap();
        let (path, old) = (directory.path().join("audit.log"), directory.path().join("old.log"));
        let mut file = AuditFile::open(path.clone(), &AuditConfig::default()).unwrap();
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
        let log =
            AuditLog::start(path, &AuditConfig::default(), metrics.clone(), &Default::default())
                .unwrap();
        log.record(AuditRecord { decision: Decision::Refused("not_permitted"), ..record("x") });
        let series = "chainfire_auth_refusals_total{reason=\"not_permitted\"} 1";
        assert!(metrics.render().contains(series));
    }

    #[test]
    fn refusals_have_files_of_their_own_and_changes_may_need_theirs() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let config = AuditConfig { required: true, ..AuditConfig::default() };
        let log = AuditLog::start(path.clone(), &config, NodeMetrics::new(), &Default::default())
            .unwrap();
        log.check().expect("nothing has failed");
        log.record(AuditRecord { decision: Decision::Refused("unsigned"), ..record("x") });
        log.record(record("y"));
        drop(log);
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(read("audit.jsonl").contains("\"y\"") && !read("audit.jsonl").contains("unsigned"));
        assert!(read("audit-refused.jsonl").contains("unsigned"));
        // Nothing can be written while a directory has taken the place of the file.
        let path = directory.path().join("replaced.log");
        let log = AuditLog::start(path.clone(), &config, NodeMetrics::new(), &Default::default())
            .unwrap();
        let record_until = |is_refused: bool| {
            let started = crate::clock::monotonic();
            while log.check().is_err() != is_refused {
                assert!(started.elapsed().as_secs() < 60, "gave up: is_refused = {is_refused}");
                log.record(record("x"));
                std::thread::yield_now();
            }
        };
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        record_until(true);
        assert!(log.check().unwrap_err().to_string().contains("audit.required"));
        std::fs::remove_dir(&path).unwrap();
        record_until(false);
    }
}
