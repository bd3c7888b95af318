//! `export`: writes keys and values as JSON lines.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use clap::Args;

use super::line::{ExportedPair, check_size};
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::parse::bytes::{from_argument, non_empty};
use crate::cli::print::output::{Output, open_staged};
use crate::cli::terminal::{Progress, Terminal};
use crate::client::Pages;

/// The arguments of `export`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct ExportArguments {
    /// The output file, created once it is complete [default: standard output]
    pub(in crate::cli) file: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(long, requires = "file")]
    pub(in crate::cli) force: bool,
    /// Export only keys with this prefix
    #[arg(long, value_parser = non_empty())]
    pub(in crate::cli) prefix: Option<OsString>,
    /// Export this revision; 0 = the current one
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) rev: u64,
    /// Read from the node's local state, without contacting the leader; may be stale
    #[arg(long)]
    pub(in crate::cli) serializable: bool,
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: ExportArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let output = arguments.file.map(|path| Output::new(&path, arguments.force)).transpose()?;
    let client = global.client()?.connect().await?;
    let prefix = from_argument(arguments.prefix.unwrap_or_default());
    let mut range = client.prefix(prefix).revision(arguments.rev);
    if arguments.serializable {
        range = range.serializable();
    }
    let pages = range.pages();
    let too_large = match output {
        None => export(pages, BufWriter::new(io::stdout()), terminal).await?,
        Some(output) => match output.stream()? {
            Some(stream) => export(pages, BufWriter::new(stream), terminal).await?,
            None => export_to(pages, &output, terminal).await?,
        },
    };
    if too_large > 0 {
        return Err(CommandError::Refused(format!(
            "the export is complete, but 'import' will refuse it because of {too_large} large \
             values; for a backup, use 'chainfire snapshot save'"
        )));
    }
    Ok(())
}

/// Writes to a staging file, and moves it to the destination once it is complete and synced.
async fn export_to(
    pages: Pages,
    output: &Output,
    terminal: &Terminal,
) -> Result<u64, CommandError> {
    let partial = output.staging_path(".partial");
    let failed = |source| CommandError::File { path: output.path().to_owned(), source };
    let file = open_staged(&partial).map_err(failed)?;
    // Discard the contents of an interrupted export.
    file.set_len(0).map_err(failed)?;
    let exported = match file.try_clone() {
        Ok(handle) => export(pages, BufWriter::new(handle), terminal).await,
        Err(source) => Err(failed(source)),
    };
    let published = exported.and_then(|too_large| {
        file.sync_all().map_err(failed)?;
        output.publish(&partial)?;
        Ok(too_large)
    });
    if published.is_err() {
        // The first error is returned. If the file cannot be removed, its name shows that it is
        // partial.
        let _ = fs::remove_file(&partial);
    }
    published
}

/// Returns the number of pairs that are too large to import.
async fn export(
    mut pages: Pages,
    mut out: impl Write,
    terminal: &Terminal,
) -> Result<u64, CommandError> {
    let mut too_large = 0;
    let mut progress = Progress::start("keys exported", None);
    let mut first = true;
    while let Some(page) = pages.next().await? {
        if first {
            progress.set_total(page.count);
            first = false;
        }
        let pairs = page.kvs.len() as u64;
        for pair in page.kvs {
            if let Err(reason) = check_size(&pair.key, &pair.value) {
                terminal.warn(&format!("'import' will refuse this export: {reason}"));
                too_large += 1;
            }
            serde_json::to_writer(&mut out, &ExportedPair::from(pair)).map_err(io::Error::from)?;
            out.write_all(b"\n")?;
        }
        progress.advance(pairs);
    }
    out.flush()?;
    progress.finish();
    Ok(too_large)
}
