//! `rollback`: writes the values of an earlier revision back.
//!
//! The range is read twice, page by page: at the earlier revision, and at the revision that is
//! current when the command starts. Each write is conditional on the key being unchanged since the
//! latter.
//!
//! A first pass lists the changes and checks their size and permissions. A key that the cluster
//! would reject therefore stops the command before it writes anything.

mod source;

use std::cmp::Ordering;
use std::ffi::OsString;
use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures_util::stream::Fuse;
use futures_util::{StreamExt, TryStreamExt};
use serde::Serialize;

use self::source::{Pages, RangeAtRevision, SourceArguments};
use super::failure::CommandError;
use super::global::GlobalOptions;
use super::grants;
use super::parse::bytes::non_empty;
use super::parse::keys::{KeyArguments, one_prefix};
use super::print::shell::quoted_bytes;
use super::terminal::{Progress, Terminal, confirm};
use crate::access::{self, Grants};
use crate::client::{Client, Condition, Error, Step, Txn};
use crate::json::Base64;
use crate::types::limits::{REQUEST_BYTES_MAX, TXN_OPERATIONS_MAX};
use crate::types::{KeyRange, KeyValue, Operation, PutRequest};

/// How long a finished command waits for the status on which its advice depends.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes of keys and values in one transaction, unless it has a single key.
const BATCH_BYTES_MAX: usize = 512 * 1_024;

/// The arguments of `rollback`.
#[derive(Clone, Debug, Args)]
pub(super) struct RollbackArguments {
    /// The key
    #[arg(required_unless_present = "prefix")]
    key: Option<OsString>,
    /// The end of a range that starts at KEY, exclusive
    #[arg(conflicts_with_all = ["prefix", "from_key"], value_parser = non_empty())]
    range_end: Option<OsString>,
    /// Select all keys that start with KEY, or with PREFIX; '' for every key
    #[arg(long)]
    prefix: Option<Option<OsString>>,
    /// Select all keys greater than or equal to KEY
    #[arg(long, conflicts_with = "prefix")]
    from_key: bool,
    #[command(flatten)]
    source: SourceArguments,
    /// Apply the changes without asking
    #[arg(long, short)]
    yes: bool,
    /// Only list the changes
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Skip keys that are too large or that this user may not write, instead of changing nothing
    #[arg(long)]
    partial: bool,
}

impl RollbackArguments {
    fn range(&self) -> Result<KeyRange, CommandError> {
        let key = match &self.prefix {
            Some(value) => one_prefix(self.key.clone(), value.clone())?,
            None => self.key.clone().unwrap_or_default(),
        };
        let range_end = self.range_end.clone();
        let prefix = self.prefix.is_some();
        Ok(KeyArguments { key, range_end, prefix, from_key: self.from_key }.range())
    }
}

/// What the rollback does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    /// The key was deleted since the earlier revision.
    Create,
    /// Its value or lease has changed since.
    Update,
    /// It was created since.
    Delete,
    /// Its earlier lease no longer exists. Restored without the lease, the key would never expire.
    Skip,
    /// Its earlier value does not fit in a request. etcd's API can be configured for larger ones.
    TooLarge,
    /// The user may not write it.
    Denied,
}

impl Action {
    fn writes(self) -> bool {
        matches!(self, Self::Create | Self::Update | Self::Delete)
    }
}

struct Change {
    action: Action,
    /// The pair to write, or the one to delete.
    pair: KeyValue,
    /// The key's current mod revision; 0 if it does not exist.
    current: u64,
}

impl Change {
    /// Returns the bytes that this change adds to a request. The key counts twice, because it is
    /// also in the condition.
    fn bytes(&self) -> usize {
        let value = if self.action == Action::Delete { 0 } else { self.pair.value.len() };
        2 * self.pair.key.len() + value
    }

    /// Marks a change that the cluster would refuse.
    fn checked(mut self, grants: Option<&Grants>) -> Self {
        let put =
            Operation::Put(PutRequest { key: self.pair.key.clone(), ..PutRequest::default() });
        if !self.action.writes() {
            return self;
        }
        if grants.is_some_and(|grants| grants.check(access::Action::Operation(&put)).is_err()) {
            self.action = Action::Denied;
        } else if self.bytes() > REQUEST_BYTES_MAX {
            self.action = Action::TooLarge;
        }
        self
    }
}

/// The totals of the first pass.
#[derive(Default)]
struct Listed {
    writes: u64,
    /// How many keys the cluster would refuse, and the first.
    refused: Option<(u64, Bytes)>,
}

#[derive(Serialize)]
struct ChangeJson {
    action: Action,
    key: Base64,
}

/// The pairs of a range at one revision, in key order.
struct Pairs {
    pages: Fuse<Pages>,
    page: std::vec::IntoIter<KeyValue>,
}

impl Pairs {
    fn of(source: &RangeAtRevision) -> Self {
        Self { pages: (source.pages)().fuse(), page: Vec::new().into_iter() }
    }

    async fn peek(&mut self) -> Result<Option<&KeyValue>, CommandError> {
        if self.page.len() == 0
            && let Some(page) = self.pages.try_next().await?
        {
            self.page = page.into_iter();
        }
        Ok(self.page.as_slice().first())
    }
}

/// The changes that lead from one revision back to an earlier one.
struct Changes<'a> {
    client: &'a Client,
    grants: Option<&'a Grants>,
    earlier: Pairs,
    current: Pairs,
    /// The most recently queried lease, and whether it exists.
    lease: (i64, bool),
}

impl<'a> Changes<'a> {
    fn new(
        client: &'a Client,
        grants: Option<&'a Grants>,
        range: &KeyRange,
        earlier: &RangeAtRevision,
        current: u64,
    ) -> Self {
        let earlier = Pairs::of(earlier);
        let current = Pairs::of(&RangeAtRevision::in_cluster(client, range, current));
        Self { client, grants, earlier, current, lease: (0, true) }
    }

    async fn next(&mut self) -> Result<Option<Change>, CommandError> {
        loop {
            let order = match (self.earlier.peek().await?, self.current.peek().await?) {
                (Some(earlier), Some(current)) => earlier.key.cmp(&current.key),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            let earlier = order.is_le().then(|| self.earlier.page.next()).flatten();
            let now = order.is_ge().then(|| self.current.page.next()).flatten();
            let current = now.as_ref().map_or(0, |pair| pair.mod_revision);
            let (action, pair) = match (earlier, now) {
                (None, None) => return Ok(None),
                (Some(was), Some(is)) if (&was.value, was.lease) == (&is.value, is.lease) => {
                    continue;
                }
                (Some(was), _) if !self.may_attach(was.lease).await? => (Action::Skip, was),
                (Some(was), Some(_)) => (Action::Update, was),
                (Some(was), None) => (Action::Create, was),
                (None, Some(is)) => (Action::Delete, is),
            };
            return Ok(Some(Change { action, pair, current }.checked(self.grants)));
        }
    }

    async fn may_attach(&mut self, lease: i64) -> Result<bool, Error> {
        if lease != 0 && lease != self.lease.0 {
            self.lease = (lease, self.client.leases().time_to_live(lease).await?.is_some());
        }
        Ok(lease == 0 || self.lease.1)
    }
}

pub(super) async fn run(
    global: &GlobalOptions,
    arguments: RollbackArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let range = arguments.range()?;
    let client = global.client()?.connect().await?;
    let earlier = arguments.source.open(&client, &range, terminal).await?;
    let current = client.range(range.clone()).limit(1).keys_only().await?.revision;
    let grants = grants::of_caller(&client).await?;
    let changes = || Changes::new(&client, grants.as_ref(), &range, &earlier, current);
    let Listed { writes: total, refused } = list(global, changes(), terminal).await?;
    if let Some((keys, first)) = refused {
        let reason = format!("{keys} keys cannot be rolled back, starting with {}", quoted(&first));
        if !arguments.partial {
            return Err(CommandError::Refused(format!(
                "{reason}; nothing was changed. Repeat with --partial to roll back the others"
            )));
        }
        terminal
            .warn(&format!("{reason}; read them with 'chainfire get --rev {}'", earlier.revision));
    }
    if total == 0 || arguments.dry_run {
        let hint = if total == 0 && range.is_single() {
            ". To select all keys that start with this one, add --prefix"
        } else {
            ""
        };
        return Ok(writeln!(io::stderr(), "{total} keys to change; nothing was changed{hint}")?);
    }
    if !arguments.yes {
        let question = format!("Change {total} keys back to revision {}?", earlier.revision);
        confirm(&question, "nothing was changed")?;
    }
    let mut done = 0;
    let applied = apply(changes(), total, &mut done).await;
    applied.map_err(|source| CommandError::Rollback { done, total, source: Box::new(source) })?;
    let advice = undo_advice(global, &client, &range, current).await;
    Ok(writeln!(io::stderr(), "{advice}")?)
}

/// Returns how to roll `range` back to `revision`, or why that will not work.
pub(super) async fn undo_advice(
    global: &GlobalOptions,
    client: &Client,
    range: &KeyRange,
    revision: u64,
) -> String {
    let command = undo_command(global, range, revision);
    let Ok(status) = client.cluster().status().timeout(ADVICE_TIMEOUT.min(global.timeout)).await
    else {
        return command;
    };
    let used = status.space.used_bytes;
    let limit = status.space.limit_bytes;
    // The members' sizes differ slightly, and history is compacted early from three quarters on.
    if status.compact_revision > revision || used > limit - limit / 16 {
        "the store is full, so the earlier values may be compacted at once; only a backup or the \
         archive can then bring them back"
            .to_owned()
    } else if used > limit - limit / 4 {
        format!("the store is nearly full, so its history may be compacted at once\n{command}")
    } else {
        command
    }
}

/// Returns a message that ends with the command that rolls `range` back to `revision`.
fn undo_command(global: &GlobalOptions, range: &KeyRange, revision: u64) -> String {
    let key = quoted_bytes(&range.key);
    let (keys, flag) = if *range == KeyRange::all() {
        ("''".to_owned(), " --prefix")
    } else if range.is_single() {
        (key, "")
    } else if range.as_prefix().is_some() {
        (key, " --prefix")
    } else if *range == KeyRange::from(range.key.clone()) {
        (key, " --from-key")
    } else {
        (format!("{key} {}", quoted_bytes(&range.range_end)), "")
    };
    let arguments = if range.key.starts_with(b"-") || range.range_end.starts_with(b"-") {
        format!("{flag} --rev {revision} -- {keys}")
    } else {
        format!(" {keys}{flag} --rev {revision}")
    };
    let start = global.command_line();
    format!("to undo this, until revision {revision} is compacted: {start} rollback{arguments}")
}

/// Prints the changes.
async fn list(
    global: &GlobalOptions,
    mut changes: Changes<'_>,
    terminal: &mut Terminal,
) -> Result<Listed, CommandError> {
    let mut listed = Listed::default();
    while let Some(Change { action, pair: KeyValue { key, .. }, .. }) = changes.next().await? {
        listed.writes += u64::from(action.writes());
        if matches!(action, Action::TooLarge | Action::Denied) {
            listed.refused.get_or_insert_with(|| (0, key.clone())).0 += 1;
        }
        if global.json() {
            terminal.json(&ChangeJson { action, key: Base64(key) })?;
            continue;
        }
        terminal.line(match action {
            Action::Create => format!("create {}", quoted(&key)),
            Action::Update => format!("update {}", quoted(&key)),
            Action::Delete => format!("delete {}", quoted(&key)),
            Action::Skip => {
                format!("skip   {} (its lease has expired or was revoked)", quoted(&key))
            }
            Action::TooLarge => {
                format!(
                    "skip   {} (it exceeds {REQUEST_BYTES_MAX} bytes per request)",
                    quoted(&key)
                )
            }
            Action::Denied => format!("skip   {} (permission denied)", quoted(&key)),
        })?;
    }
    terminal.flush()?;
    Ok(listed)
}

async fn apply(mut changes: Changes<'_>, total: u64, done: &mut u64) -> Result<(), CommandError> {
    let mut progress = Progress::start("keys rolled back", Some(total));
    let mut batch = Vec::new();
    let mut bytes = 0;
    loop {
        let next = changes.next().await?;
        let size = next.as_ref().map_or(0, Change::bytes);
        let is_full = batch.len() == TXN_OPERATIONS_MAX || bytes + size > BATCH_BYTES_MAX;
        if !batch.is_empty() && (is_full || next.is_none()) {
            write(changes.client, &batch).await?;
            *done += batch.len() as u64;
            progress.set(*done);
            batch = Vec::new();
            bytes = 0;
        }
        match next {
            Some(change) if !change.action.writes() => {}
            Some(change) => {
                bytes += size;
                batch.push(change);
            }
            None => break,
        }
    }
    progress.finish();
    Ok(())
}

/// Applies all of the changes, or none.
async fn write(client: &Client, batch: &[Change]) -> Result<(), CommandError> {
    let unchanged =
        |change: &Change| Condition::mod_revision(change.pair.key.clone()).equals(change.current);
    let operation = |Change { action, pair, .. }: &Change| {
        let key = pair.key.clone();
        let value = pair.value.clone();
        let lease = pair.lease;
        match action {
            Action::Delete => Step::delete(key),
            _ => Step::put_leased(key, value, lease),
        }
    };
    let txn = Txn::new().when(batch.iter().map(unchanged)).then(batch.iter().map(operation));
    if client.txn(txn).await?.succeeded {
        return Ok(());
    }
    for Change { pair, current, .. } in batch {
        if client.get(pair.key.clone()).await?.map_or(0, |now| now.mod_revision) != *current {
            return Err(CommandError::Changed(quoted(&pair.key)));
        }
    }
    Err(CommandError::Changed("a key".to_owned()))
}

/// Shows a key on one line, with control characters escaped.
fn quoted(key: &Bytes) -> String {
    str::from_utf8(key)
        .map_or_else(|_| format!("\"{}\"", key.escape_ascii()), |text| format!("{text:?}"))
}
