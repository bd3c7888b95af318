//! `watch`: prints every change as it happens, until interrupted.

use std::ffi::OsString;

use clap::Args;
use serde::Serialize;

use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::parse::bytes::to_argument;
use crate::cli::parse::keys::KeyArguments;
use crate::cli::print::escape::escaped;
use crate::cli::print::json::{PairJson, print_pair};
use crate::cli::terminal::{Terminal, print_message};
use crate::cli::{child, kubernetes};
use crate::client::Changes;
use crate::types::WatchEvent;

/// Linux limits a variable to 128 KiB, including its name, `=` and a final NUL.
const VARIABLE_BYTES_MAX: usize = 128 * 1_024 - "CHAINFIRE_WATCH_VALUE=".len() - 1;

/// The arguments of `watch`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct WatchArguments {
    #[command(flatten)]
    keys: KeyArguments,
    /// Start at this revision; 0 = only new changes
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    rev: u64,
    /// Also print the previous key and value of each event; for a decoded Kubernetes object, print
    /// only the fields that changed
    #[arg(long)]
    prev_kv: bool,
    /// Print periodic progress notifications
    #[arg(long, alias = "progress-notify")]
    progress: bool,
    /// Run this command for each event, with CHAINFIRE_WATCH_REVISION, _EVENT_TYPE (PUT or DELETE),
    /// _KEY and _VALUE in its environment. A key or value with a NUL byte, or of about 128 KiB or
    /// more, is left unset and named in _OMITTED
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: WatchArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.one_shot_client()?.connect().await?;
    let mut watch = client.watch(arguments.keys.range()).from_revision(arguments.rev);
    if arguments.prev_kv {
        watch = watch.prev_kv();
    }
    if arguments.progress {
        watch = watch.progress();
    }
    let mut watch = watch.await?;
    loop {
        let changes = watch.next().await?;
        if global.json() {
            terminal.json(&ChangesJson::from(&changes))?;
        } else if changes.events.is_empty() {
            terminal.line(format!("progress notify: {}", changes.revision))?;
        }
        for event in &changes.events {
            if !global.json() {
                print(terminal, event)?;
            }
            if !arguments.command.is_empty() {
                terminal.flush()?;
                let mut child = child::start(&arguments.command, environment(event))?;
                child::exit_result(child.wait().await?)?;
            }
        }
        terminal.flush()?;
    }
}

fn kind(event: &WatchEvent) -> &'static str {
    if event.is_delete { "DELETE" } else { "PUT" }
}

/// Prints an event as etcdctl does: its type, the previous pair if requested, and the pair.
fn print(terminal: &mut Terminal, event: &WatchEvent) -> std::io::Result<()> {
    terminal.line(kind(event))?;
    if let Some(lines) = changed_fields(terminal, event) {
        terminal.line(escaped(&event.kv.key))?;
        return terminal.line(lines);
    }
    if let Some(before) = &event.prev_kv {
        print_pair(terminal, before)?;
    }
    print_pair(terminal, &event.kv)
}

/// Returns the difference between the previous and the new value, if both are decoded.
fn changed_fields(terminal: &Terminal, event: &WatchEvent) -> Option<String> {
    let before = terminal.decoded(&event.prev_kv.as_ref()?.value)?;
    kubernetes::difference(&before, &terminal.decoded(&event.kv.value)?)
}

/// A key or value that no variable can hold is named in `CHAINFIRE_WATCH_OMITTED`. Its variable is
/// not set, so that it cannot be taken for an empty one.
fn environment(event: &WatchEvent) -> Vec<(&'static str, OsString)> {
    let revision = event.kv.mod_revision;
    let mut variables = vec![
        ("CHAINFIRE_WATCH_REVISION", revision.to_string().into()),
        ("CHAINFIRE_WATCH_EVENT_TYPE", kind(event).into()),
    ];
    let mut omitted = Vec::new();
    for (variable, name, bytes) in [
        ("CHAINFIRE_WATCH_KEY", "KEY", &event.kv.key),
        ("CHAINFIRE_WATCH_VALUE", "VALUE", &event.kv.value),
    ] {
        let fits = bytes.len() <= VARIABLE_BYTES_MAX && !bytes.contains(&0);
        match fits.then(|| to_argument(bytes.to_vec())) {
            Some(Ok(text)) => variables.push((variable, text)),
            _ => omitted.push(name),
        }
    }
    let omitted = omitted.join(" ");
    if !omitted.is_empty() {
        print_message(&format!(
            "revision {revision}: {omitted} has a NUL byte or is too long for a variable, and is \
             not set; read it with 'chainfire get --rev {revision}'"
        ));
    }
    variables.push(("CHAINFIRE_WATCH_OMITTED", omitted.into()));
    variables
}

/// One line of JSON.
#[derive(Debug, Serialize)]
struct ChangesJson {
    /// The revision up to which all events have been delivered.
    revision: u64,
    events: Vec<EventJson>,
}

#[derive(Debug, Serialize)]
struct EventJson {
    #[serde(rename = "type")]
    kind: &'static str,
    kv: PairJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_kv: Option<PairJson>,
}

impl From<&Changes> for ChangesJson {
    fn from(changes: &Changes) -> Self {
        let event = |event: &WatchEvent| EventJson {
            kind: kind(event),
            kv: PairJson::from(&event.kv),
            prev_kv: event.prev_kv.as_ref().map(PairJson::from),
        };
        Self { revision: changes.revision, events: changes.events.iter().map(event).collect() }
    }
}
