//! `del`: deletes a key or a range of keys.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args;

use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::parse::keys::KeyArguments;
use crate::cli::print::json::{DeleteJson, print_pair};
use crate::cli::rollback::undo_advice;
use crate::cli::terminal::{Progress, Terminal, confirm};
use crate::types::KeyRange;

/// The arguments of `del`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct DeleteArguments {
    #[command(flatten)]
    pub(in crate::cli) keys: KeyArguments,
    /// Also print the deleted keys and values
    #[arg(long)]
    pub(in crate::cli) prev_kv: bool,
    /// Allow an empty KEY to delete every key; without it, a terminal is asked and a script refused
    #[arg(long, short)]
    yes: bool,
}

impl DeleteArguments {
    /// Returns whether it would delete every key without `--yes`, as an unset variable makes it.
    pub(in crate::cli) fn needs_consent(&self) -> bool {
        !self.yes && self.keys.clone().range() == KeyRange::all()
    }
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: DeleteArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.one_shot_client()?.connect().await?;
    if arguments.needs_consent() {
        confirm("Delete every key?", "the empty key selects every key, so nothing was deleted")?;
    }
    let range = arguments.keys.range();
    let mut delete = client.delete_range(range.clone());
    if arguments.prev_kv {
        delete = delete.prev_kv();
    }
    // Progress appears only if the delete is large enough for the node to report it.
    let shown: Arc<Mutex<Option<Progress>>> = Arc::default();
    let progress = Arc::clone(&shown);
    let delete = delete.progress(move |deleted| {
        let mut progress = progress.lock().unwrap_or_else(PoisonError::into_inner);
        progress.get_or_insert_with(|| Progress::start("keys deleted", None)).set(deleted);
    });
    let result = delete.await;
    if let Some(mut progress) = shown.lock().unwrap_or_else(PoisonError::into_inner).take() {
        if let Ok(response) = &result {
            progress.set(response.deleted);
        }
        progress.finish();
    }
    let response = result?;
    if global.json() {
        terminal.json(&DeleteJson::from(&response))?;
    } else {
        terminal.line(response.deleted.to_string())?;
        for pair in &response.prev_kvs {
            print_pair(terminal, pair)?;
        }
    }
    terminal.flush()?;
    if response.deleted > 0 {
        let advice = undo_advice(global, &client, &range, response.revision - 1).await;
        // The delete has succeeded, so a failure to print the advice is ignored.
        let _ = writeln!(io::stderr(), "{advice}");
    }
    Ok(())
}
