//! `watch`: every change as it happens, until interrupted.

use std::ffi::OsString;

use clap::Args;
use serde::Serialize;

use super::bytes::to_argument;
use super::child;
use super::failure::CommandError;
use super::global::Global;
use super::json::{PairJson, print_pair};
use super::keys::KeyArguments;
use super::terminal::Terminal;
use crate::client::Changes;
use crate::types::WatchEvent;

/// `watch`.
#[derive(Clone, Debug, Args)]
pub(super) struct WatchArguments {
    #[command(flatten)]
    keys: KeyArguments,
    /// Start at this revision; 0 = only new changes
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    rev: u64,
    /// Also print the previous key and value of each event
    #[arg(long)]
    prev_kv: bool,
    /// Print periodic progress notifications
    #[arg(long, alias = "progress-notify")]
    progress: bool,
    /// Run this command for each event, with CHAINFIRE_WATCH_REVISION, _EVENT_TYPE (PUT or DELETE),
    /// _KEY and _VALUE in its environment
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(super) async fn run(
    global: &Global,
    arguments: WatchArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.client_for_one()?.connect().await?;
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
                let mut child = child::start(&arguments.command, environment(event)?)?;
                child::ended(child.wait().await?)?;
            }
        }
        terminal.flush()?;
    }
}

fn kind(event: &WatchEvent) -> &'static str {
    if event.is_delete { "DELETE" } else { "PUT" }
}

/// As etcdctl writes it: the kind, the previous pair if it is wanted, the pair.
fn print(terminal: &mut Terminal, event: &WatchEvent) -> std::io::Result<()> {
    terminal.line(kind(event))?;
    if let Some(before) = &event.prev_kv {
        print_pair(terminal, before)?;
    }
    print_pair(terminal, &event.kv)
}

fn environment(event: &WatchEvent) -> Result<[(&'static str, OsString); 4], CommandError> {
    let text = |bytes: &[u8]| {
        to_argument(bytes.to_vec()).map_err(|reason| {
            CommandError::Usage(format!("a key or value is not valid text: {reason}"))
        })
    };
    Ok([
        ("CHAINFIRE_WATCH_REVISION", event.kv.mod_revision.to_string().into()),
        ("CHAINFIRE_WATCH_EVENT_TYPE", kind(event).into()),
        ("CHAINFIRE_WATCH_KEY", text(&event.kv.key)?),
        ("CHAINFIRE_WATCH_VALUE", text(&event.kv.value)?),
    ])
}

/// One line of JSON.
#[derive(Debug, Serialize)]
struct ChangesJson {
    /// Up to where everything was told.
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
