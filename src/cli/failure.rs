//! How commands fail, what that says, and the exit code.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;

use super::tls::TlsArgumentsError;
use crate::auth::{CredentialsError, KeyFileError};
use crate::client::{Error, Failure};
use crate::rpc::transport::rejection::{Rejection, Rejections};
use crate::types::OperationError;
use crate::types::conditions::READ_ONLY;
use crate::types::legacy::replies::means_no_quorum;

/// Why a command did not do what it was asked. Its text is one line that says what to do next.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    /// The command line makes no sense.
    #[error("{0}")]
    Usage(String),
    /// The cluster did not do it.
    #[error("{}", describe(.0))]
    Client(#[from] Error),
    /// A node was reached, and the credentials or the TLS settings were wrong.
    #[error("{}: {reason}", rejection_label(*rejection))]
    Rejected {
        /// Which of them.
        rejection: Rejection,
        /// What the client met. It has its own advice.
        reason: String,
    },
    /// There is nothing to sign with.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// There is nothing to speak TLS with.
    #[error(transparent)]
    Tls(#[from] TlsArgumentsError),
    /// A file of keys could not be made or used.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// Standard input or output, or the runtime, failed.
    #[error("I/O error: {0}; check the command's input and output")]
    Stream(#[from] io::Error),
    /// A file failed.
    #[error("{}: {source}; check the path and its permissions", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// There is a file already, and nobody said that it may be replaced.
    #[error(
        "{} already exists; choose another name, or use --force to overwrite it",
        path.display()
    )]
    Exists {
        /// Which.
        path: PathBuf,
    },
    /// What was given on standard input or in a file cannot be used.
    #[error("line {line}: {reason}")]
    Line {
        /// Counted from 1.
        line: u64,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// The same, in a file.
    #[error("{}, {source}", path.display())]
    InFile {
        /// The file.
        path: PathBuf,
        /// The line, and what is wrong with it.
        source: Box<Self>,
    },
    /// A pair of an import was not acknowledged.
    #[error("line {line}: {source}")]
    Pair {
        /// Counted from 1.
        line: u64,
        /// Why.
        source: Error,
    },
    /// An import stopped on the way.
    #[error("{source}; {written} keys were imported; fix the cause and repeat the import")]
    Import {
        /// Pairs acknowledged.
        written: u64,
        /// Why.
        source: Box<CommandError>,
    },
    /// An etcd cluster or its snapshot could not be imported.
    #[cfg(feature = "etcd")]
    #[error("etcd: {0}")]
    Etcd(String),
    /// Some endpoints said nothing.
    #[error("{missing} of {all} endpoints failed: {first}")]
    Unreachable {
        /// How many.
        missing: usize,
        /// Of how many.
        all: usize,
        /// The first of them.
        endpoint: String,
        /// Why it did not answer.
        first: Box<Self>,
    },
    /// The endpoints are nodes of several clusters. Lists each with its cluster.
    #[error(
        "the endpoints belong to different clusters: {0}; keep those of one cluster in \
         --endpoints. After a restore, stop the nodes of the old cluster"
    )]
    MixedClusters(String),
    /// Another client held the lock for the whole of `--wait`.
    #[error(
        "the lock was not acquired within {wait:?}: another client holds it; try again, or increase --wait"
    )]
    LockNotAcquired {
        /// How long was waited.
        wait: Duration,
    },
    /// No node that answers knows a leader.
    #[error("{}", no_quorum(*answering, *all))]
    NoQuorum {
        /// How many voters answer.
        answering: usize,
        /// How many there are.
        all: usize,
    },
    /// The user answered a question with no.
    #[error("cancelled; nothing was changed")]
    Declined,
    /// A check before the first write failed.
    #[error("{0}")]
    Refused(String),
    /// A rollback would overwrite a write that came after its start.
    #[error("{0} was changed by another client; run the command again to review the rest")]
    Changed(String),
    /// A rollback stopped before its end.
    #[error("stopped after {done} of {total} keys: {source}")]
    Rollback {
        /// How many keys are known to be rolled back.
        done: u64,
        /// How many were to be.
        total: u64,
        /// Why.
        source: Box<Self>,
    },
    /// Nodes hold different pairs.
    #[error(
        "the endpoints differ at revision {revision}; see 'Members whose states differ' in \
         docs/operations/repair.md"
    )]
    Differ {
        /// Where they were compared.
        revision: u64,
    },
    /// Something is wrong, and was shown.
    #[error("{failed} of these checks failed")]
    Unhealthy {
        /// How many.
        failed: usize,
    },
    /// A received snapshot cannot be used.
    #[cfg(feature = "server")]
    #[error("the snapshot cannot be used: {0}")]
    Snapshot(String),
    /// An audit log is not as it was written.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Audit(#[from] crate::service::audit::chain::Broken),
    /// A snapshot file or a data directory cannot be used.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Storage(#[from] crate::storage::StorageError),
    /// A data directory was not made.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Restore(#[from] crate::node::RestoreError),
    /// A sorted range that does not fit one answer.
    #[error(
        "the sorted range does not fit in one response; use --limit, or omit --sort-by and --order"
    )]
    TooLongToSort,
    /// A command that ran under a lock or for a change failed itself.
    #[error("the command exited with status {code}")]
    Child {
        /// Its exit code.
        code: u8,
    },
    /// A command could not be run.
    #[error("cannot run {command}: {source}; check its name and arguments")]
    Spawn {
        /// Its name.
        command: String,
        /// Why.
        source: io::Error,
    },
    /// A benchmark without one success.
    #[error("no operation succeeded: {reason}; check the cluster with 'chainfire status'")]
    NothingMeasured {
        /// What most of them met.
        reason: String,
    },
}

impl CommandError {
    /// What clap found, in one line that refers to the help of `command`.
    pub(super) fn usage_of(error: &clap::Error, command: &str) -> Self {
        if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
            return Self::Usage(format!("a command is missing; see '{command} --help'"));
        }
        let text = error.to_string();
        let (mut words, mut tips) = (Vec::new(), String::new());
        for line in text.lines().map(str::trim) {
            if line.starts_with("Usage:") || line.starts_with("For more information") {
                break;
            }
            // clap names the first letter of such a value alone.
            if line.starts_with("tip: to pass '-") {
                words
                    .push("(a value that begins with '-' follows '--', as in 'put -- KEY -VALUE')");
                continue;
            }
            if let Some(tip) = line.strip_prefix("tip: ") {
                tips.extend(["; ", tip]);
                continue;
            }
            words.extend(line.strip_prefix("error:").unwrap_or(line).split_whitespace());
        }
        Self::Usage(format!("{}{tips}; see '{command} --help'", words.join(" ")))
    }

    /// Adds the cause to an error of the client that says only "unavailable".
    pub(super) fn explained(self, rejections: &Rejections) -> Self {
        let explained = |source: Box<Self>| Box::new(source.explained(rejections));
        match self {
            Self::Client(error) => Self::of_client(error, rejections.last()),
            Self::Unreachable { missing, all, endpoint, first } => {
                let first = match *first {
                    Self::Client(error) => Self::of_client(error, rejections.at(&endpoint)),
                    first => first,
                };
                Self::Unreachable { missing, all, endpoint, first: Box::new(first) }
            }
            Self::Import { written, source } => Self::Import { written, source: explained(source) },
            Self::Rollback { done, total, source } => {
                Self::Rollback { done, total, source: explained(source) }
            }
            other => other,
        }
    }

    fn of_client(error: Error, rejection: Option<Rejection>) -> Self {
        match (error, rejection) {
            (Error::Failed(Failure::Unavailable { reason }), Some(rejection)) => {
                Self::Rejected { rejection, reason }
            }
            (error, _) => Self::Client(error),
        }
    }

    /// Whether it is [explained](Self::explained) by the credentials or the TLS settings.
    pub(super) fn is_rejection(&self) -> bool {
        matches!(self, Self::Rejected { .. })
    }

    /// The exit code.
    pub(super) fn code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::Credentials(_) | Self::Tls(_) => 2,
            Self::Client(error) | Self::Pair { source: error, .. } if !is_failed(error) => 3,
            Self::Client(Error::Failed(Failure::NoEndpoint | Failure::InvalidEndpoint { .. })) => 2,
            Self::Import { source, .. } | Self::Rollback { source, .. } => source.code(),
            Self::Child { code } => *code,
            #[cfg(feature = "server")]
            Self::Restore(crate::node::RestoreError::NotAnInitialMember { .. }) => 2,
            _ => 1,
        }
    }

    /// Whether there is nothing to tell, or nobody: the reader of standard output went away.
    pub(super) fn is_silent(&self) -> bool {
        match self {
            Self::Stream(error) => error.kind() == io::ErrorKind::BrokenPipe,
            // It has told its user itself.
            Self::Child { .. } => true,
            _ => false,
        }
    }

    /// The text without line breaks.
    pub(super) fn line(&self) -> String {
        self.to_string().split(['\n', '\r']).map(str::trim).collect::<Vec<_>>().join(" ")
    }
}

fn no_quorum(answering: usize, all: usize) -> String {
    if answering > all / 2 {
        return format!(
            "no leader: {answering} of {all} voters reachable, election in progress; try again"
        );
    }
    format!(
        "no quorum: {answering} of {all} voters reachable, {} required; start the other voters \
         (docs/operations/repair.md)",
        all / 2 + 1
    )
}

/// Whether nothing was applied, so that the command may be given again.
fn is_failed(error: &Error) -> bool {
    match error {
        Error::Failed(_) => true,
        Error::Unknown { .. } | Error::Applied { .. } => false,
    }
}

fn rejection_label(rejection: Rejection) -> &'static str {
    match rejection {
        Rejection::Authentication => "authentication failed",
        Rejection::Tls => "unavailable",
    }
}

/// An error of the client in the terms of the command line, with what to do next.
fn describe(error: &Error) -> String {
    let text = match error {
        Error::Failed(Failure::Operation(OperationError::LeaseNotFound { lease })) => {
            format!("lease {lease:016x} does not exist")
        }
        _ => error.to_string(),
    };
    text + next_step(error)
}

/// What to do about an error of the client, where its own text does not say.
fn next_step(error: &Error) -> &'static str {
    let failure = match error {
        Error::Unknown { .. } => {
            return "; it may have been applied: read the keys to find out before repeating it";
        }
        Error::Applied { .. } => return "; do not repeat it",
        Error::Failed(failure) => failure,
    };
    match failure {
        Failure::Unavailable { reason } if means_no_quorum(reason) => {
            "; the cluster may have lost quorum: check it with 'chainfire status'"
        }
        Failure::Unavailable { .. } => {
            "; check that the nodes are running and --endpoints is correct, or increase --timeout"
        }
        Failure::PermissionDenied { reason } if reason == READ_ONLY => "",
        Failure::PermissionDenied { .. } => "; ask for the permission or use another user",
        Failure::Operation(error) => match error {
            OperationError::FutureRevision { .. } => {
                "; 'chainfire status' shows the current revision"
            }
            OperationError::Compacted { .. } => "; read at that revision or a later one",
            OperationError::KeyNotFound => "; put it with a value first",
            OperationError::LeaseNotFound { .. } => {
                "; it may have expired or been revoked: see 'chainfire lease list'"
            }
            OperationError::KeyTooLong { .. } => "; use a shorter key",
            OperationError::RequestTooLarge { .. } | OperationError::TooManyOperations { .. } => {
                "; split it"
            }
            OperationError::NestedTooDeep { .. } => "; reduce the nesting",
            _ => "",
        },
        Failure::Invalid { .. } => "; change the request",
        Failure::LeaseLost => "; acquire a new lease or lock if it is still needed",
        Failure::Refused { .. } | Failure::NoSpace(_) | Failure::WatchEnded(_) => "",
        Failure::Overloaded | Failure::NoEndpoint | Failure::InvalidEndpoint { .. } => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_tell_failed_from_wrong_and_unknown() {
        let unknown = || Error::Unknown { reason: "cut".into() };
        let table = [
            (CommandError::Usage("x".into()), 2),
            (CommandError::Client(Failure::NoEndpoint.into()), 2),
            (CommandError::Client(Failure::Overloaded.into()), 1),
            (CommandError::Client(OperationError::KeyNotFound.into()), 1),
            (CommandError::Client(unknown()), 3),
            (CommandError::Import { written: 3, source: Box::new(unknown().into()) }, 3),
            (CommandError::Line { line: 1, reason: "x".into() }, 1),
            (CommandError::Stream(io::ErrorKind::BrokenPipe.into()), 1),
        ];
        for (error, code) in table {
            assert_eq!(error.code(), code, "{error}");
        }
    }

    #[test]
    fn an_error_is_one_line_with_a_next_step() {
        let reason = "connection\nrefused".to_owned();
        let error = CommandError::Client(Failure::Unavailable { reason }.into());
        assert_eq!(
            error.line(),
            "unavailable: connection refused; check that the nodes are running and --endpoints is \
             correct, or increase --timeout"
        );
    }

    fn unavailable(reason: impl ToString) -> Error {
        Failure::Unavailable { reason: reason.to_string() }.into()
    }

    #[test]
    fn only_a_rejection_is_not_blamed_on_stopped_nodes() {
        let line = |rejection| {
            let error = CommandError::of_client(unavailable("certificates:1 said no"), rejection);
            assert_eq!(error.code(), 1);
            error.line()
        };
        let wrong_key = line(Some(Rejection::Authentication));
        assert_eq!(wrong_key, "authentication failed: certificates:1 said no");
        assert_eq!(line(Some(Rejection::Tls)), "unavailable: certificates:1 said no");
        assert!(line(None).starts_with("unavailable: ") && line(None).contains("--endpoints"));
    }

    #[test]
    fn a_node_without_a_leader_points_to_the_quorum() {
        let line = CommandError::Client(unavailable("no leader is known")).line();
        assert!(line.contains("lost quorum") && !line.contains("--endpoints"), "{line}");
    }

    #[test]
    fn an_unknown_lease_is_shown_in_hexadecimal() {
        let error = CommandError::Client(OperationError::LeaseNotFound { lease: 0xabc }.into());
        assert!(
            error.line().starts_with("lease 0000000000000abc does not exist; it may have expired")
        );
    }
}
