//! `audit verify`: verifies the hash chain of an audit log.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;

use clap::Subcommand;

use super::failure::CommandError;
use super::terminal::Terminal;
use crate::service::audit::chain::ChainVerifier;

/// The subcommands of `audit`.
#[derive(Debug, Subcommand)]
pub(super) enum AuditCommand {
    /// Verify the hash chain: detect modified or removed records
    Verify {
        /// The audit log files, oldest first: audit.log.1 audit.log
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

/// Verifies the files, and prints the number of lines and the last hash.
pub(super) fn run(command: &AuditCommand, terminal: &mut Terminal) -> Result<(), CommandError> {
    let AuditCommand::Verify { files } = command;
    let mut verifier = ChainVerifier::default();
    for path in files {
        let unreadable = |source| CommandError::File { path: path.clone(), source };
        let file = BufReader::new(File::open(path).map_err(unreadable)?);
        verifier.read(path, file).map_err(unreadable)??;
    }
    if let unchained @ 1.. = verifier.unchained() {
        terminal.line(format!("{unchained} lines precede the hash chain and are not verified"))?;
    }
    let (lines, last) = verifier.end();
    terminal.line(format!("{lines} lines verified; the last hash is {last}"))?;
    Ok(terminal.flush()?)
}
