//! `get`: reads a key or a range of keys.
//!
//! A range in key order is read in pages at one revision, so it can have any length. Text output is
//! written page by page. A range in any other order must fit in one response.

use clap::{Args, ValueEnum};

use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::parse::keys::KeyArguments;
use crate::cli::print::json::{RangeJson, print_pair};
use crate::cli::terminal::Terminal;
use crate::client::{Client, Error, Range};
use crate::types::{KeyValue, OperationError, RangeResponse, SortOrder, SortTarget};

/// The arguments of `get`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct GetArguments {
    #[command(flatten)]
    pub(in crate::cli) keys: KeyArguments,
    /// Maximum number of keys; 0 = no limit
    #[arg(long, default_value_t = 0, value_name = "PAIRS")]
    pub(in crate::cli) limit: u64,
    /// Read at this revision; 0 = the current one
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) rev: u64,
    /// Sort by this field
    #[arg(long, value_enum, ignore_case = true, value_name = "FIELD")]
    pub(in crate::cli) sort_by: Option<SortBy>,
    /// Sort order
    #[arg(long, value_enum, ignore_case = true, value_name = "DIRECTION")]
    pub(in crate::cli) order: Option<Order>,
    /// Print only the keys
    #[arg(long)]
    pub(in crate::cli) keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with = "keys_only")]
    pub(in crate::cli) count_only: bool,
    /// Print only the values
    #[arg(long, alias = "print-value-only", conflicts_with_all = ["keys_only", "count_only"])]
    pub(in crate::cli) value_only: bool,
    /// Read from the node's local state, without contacting the leader; may be stale
    #[arg(long)]
    pub(in crate::cli) serializable: bool,
    /// Read consistency, as in etcdctl
    #[arg(long, value_enum, hide = true, conflicts_with = "serializable")]
    pub(in crate::cli) consistency: Option<Consistency>,
    /// Print keys and values in hexadecimal
    #[arg(long)]
    pub(in crate::cli) hex: bool,
    /// Only keys last modified at or after this revision
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) min_mod_rev: u64,
    /// Only keys last modified at or before this revision
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) max_mod_rev: u64,
    /// Only keys created at or after this revision
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) min_create_rev: u64,
    /// Only keys created at or before this revision
    #[arg(long, default_value_t = 0, value_name = "REVISION")]
    pub(in crate::cli) max_create_rev: u64,
}

/// The values of etcdctl's `--consistency`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Consistency {
    /// Linearizable
    L,
    /// Serializable
    S,
}

/// The values of `--sort-by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum SortBy {
    /// The key
    Key,
    /// The number of puts since creation
    Version,
    /// The create revision
    Create,
    /// The modification revision
    #[value(alias = "mod")]
    Modify,
    /// The value
    Value,
}

/// The values of `--order`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Order {
    /// Ascending
    #[value(alias = "ascending")]
    Ascend,
    /// Descending
    #[value(alias = "descending")]
    Descend,
}

impl GetArguments {
    /// Returns the requested sort order, or `None` for ascending by key.
    pub(in crate::cli) fn sort(&self) -> Option<(SortTarget, SortOrder)> {
        if self.sort_by.is_none() && self.order.is_none() {
            return None;
        }
        let target = match self.sort_by.unwrap_or(SortBy::Key) {
            SortBy::Key => SortTarget::Key,
            SortBy::Version => SortTarget::Version,
            SortBy::Create => SortTarget::CreateRevision,
            SortBy::Modify => SortTarget::ModRevision,
            SortBy::Value => SortTarget::Value,
        };
        let order = match self.order.unwrap_or(Order::Ascend) {
            Order::Ascend => SortOrder::Ascending,
            Order::Descend => SortOrder::Descending,
        };
        Some((target, order)).filter(|sort| *sort != (SortTarget::Key, SortOrder::Ascending))
    }
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: GetArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.one_shot_client()?.connect().await?;
    let sort = arguments.sort();
    let style = Style::of(&arguments);
    let hex = arguments.hex && !global.json();
    let limit = arguments.limit;
    let mut range = range_of(&client, arguments);
    if let Some((target, order)) = sort {
        range = range.sort(target, order);
        let response = range.await.map_err(too_long_to_sort)?;
        if response.more && (limit == 0 || (response.kvs.len() as u64) < limit) {
            return Err(CommandError::TooLongToSort);
        }
        print(global, style, terminal, &hex_encoded(hex, response))?;
        return Ok(terminal.flush()?);
    }
    let mut pages = range.pages();
    if global.json() {
        let mut merged = RangeResponse::default();
        while let Some(page) = pages.next().await? {
            merged = append_page(merged, page);
        }
        print(global, style, terminal, &merged)?;
    } else {
        while let Some(page) = pages.next().await? {
            print(global, style, terminal, &hex_encoded(hex, page))?;
        }
    }
    Ok(terminal.flush()?)
}

/// If `hex` is set, rewrites each byte of the keys and values as `\xNN`, as etcdctl does.
fn hex_encoded(hex: bool, mut response: RangeResponse) -> RangeResponse {
    let digits =
        |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    if hex {
        for pair in &mut response.kvs {
            pair.key = digits(&pair.key).into();
            pair.value = digits(&pair.value).into();
        }
    }
    response
}

/// Which parts of the result the text output shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Pairs,
    Keys,
    Values,
    Count,
}

impl Style {
    fn of(arguments: &GetArguments) -> Self {
        match arguments {
            GetArguments { count_only: true, .. } => Self::Count,
            GetArguments { keys_only: true, .. } => Self::Keys,
            GetArguments { value_only: true, .. } => Self::Values,
            _ => Self::Pairs,
        }
    }
}

/// Builds the request, except for its sort order.
pub(in crate::cli) fn range_of(client: &Client, arguments: GetArguments) -> Range {
    let GetArguments { limit, rev, keys_only, count_only, .. } = arguments;
    let serializable = arguments.serializable || arguments.consistency == Some(Consistency::S);
    let GetArguments { min_mod_rev, max_mod_rev, min_create_rev, max_create_rev, .. } = arguments;
    let mut range = client
        .range(arguments.keys.range())
        .limit(limit)
        .revision(rev)
        .min_mod_revision(min_mod_rev)
        .max_mod_revision(max_mod_rev)
        .min_create_revision(min_create_rev)
        .max_create_revision(max_create_rev);
    if keys_only {
        range = range.keys_only();
    }
    if count_only {
        range = range.count_only();
    }
    if serializable {
        range = range.serializable();
    }
    range
}

fn too_long_to_sort(error: Error) -> CommandError {
    match error.operation() {
        Some(OperationError::ResponseTooLarge { .. }) => CommandError::TooLongToSort,
        _ => error.into(),
    }
}

/// Appends a page. The revision and count come from the first page, and `more` from the last.
fn append_page(mut merged: RangeResponse, page: RangeResponse) -> RangeResponse {
    if merged.revision == 0 {
        return page;
    }
    merged.kvs.extend(page.kvs);
    merged.more = page.more;
    merged
}

fn print(
    global: &GlobalOptions,
    style: Style,
    terminal: &mut Terminal,
    response: &RangeResponse,
) -> Result<(), CommandError> {
    if global.json() {
        return Ok(terminal.json(&RangeJson::from(response))?);
    }
    if style == Style::Count {
        terminal.line(response.count.to_string())?;
    }
    for pair in &response.kvs {
        print_in_style(style, terminal, pair)?;
    }
    Ok(())
}

fn print_in_style(style: Style, terminal: &mut Terminal, pair: &KeyValue) -> std::io::Result<()> {
    match style {
        Style::Pairs => print_pair(terminal, pair),
        Style::Keys => terminal.key(&pair.key),
        Style::Values => match terminal.decoded(&pair.value) {
            Some(object) => terminal.line(object),
            None => terminal.line(&pair.value),
        },
        Style::Count => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_merge_into_one_response() {
        let pair = |key: &'static str| KeyValue {
            key: key.into(),
            value: "v".into(),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            lease: 0,
        };
        let page = |revision, count, more, key| RangeResponse {
            revision,
            kvs: vec![pair(key)],
            more,
            count,
        };
        let merged = append_page(RangeResponse::default(), page(5, 2, true, "a"));
        let merged = append_page(merged, page(6, 0, false, "b"));
        assert_eq!((merged.revision, merged.count, merged.more), (5, 2, false));
        assert_eq!(merged.kvs, [pair("a"), pair("b")]);
    }
}
