//! The arguments that select a key or a range of keys.

use std::ffi::OsString;

use clap::Args;

use super::bytes::{from_argument, non_empty};
use crate::cli::failure::CommandError;
use crate::types::KeyRange;

/// A key or a range of keys, as `get` and `del` take it.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct KeyArguments {
    /// The key
    pub(in crate::cli) key: OsString,
    /// The end of a range that starts at KEY, exclusive
    #[arg(conflicts_with_all = ["prefix", "from_key"], value_parser = non_empty())]
    pub(in crate::cli) range_end: Option<OsString>,
    /// Select all keys that start with KEY
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t, default_missing_value = "true")]
    pub(in crate::cli) prefix: bool,
    /// Select all keys greater than or equal to KEY
    #[arg(long, conflicts_with = "prefix")]
    pub(in crate::cli) from_key: bool,
}

impl KeyArguments {
    /// Returns the selected range.
    pub(in crate::cli) fn range(self) -> KeyRange {
        let key = from_argument(self.key);
        match self.range_end {
            Some(end) => KeyRange::between(key, from_argument(end)),
            None if self.prefix => KeyRange::prefix(key),
            None if self.from_key && key.is_empty() => KeyRange::all(),
            None if self.from_key => KeyRange::from(key),
            None => KeyRange::single(key),
        }
    }
}

/// Returns the prefix of `--prefix P` or of `P --prefix`.
pub(in crate::cli) fn one_prefix(
    argument: Option<OsString>,
    flag_value: Option<OsString>,
) -> Result<OsString, CommandError> {
    let usage = "give exactly one prefix, before or after --prefix; '' selects every key";
    argument.xor(flag_value).ok_or_else(|| CommandError::Usage(usage.to_owned()))
}
