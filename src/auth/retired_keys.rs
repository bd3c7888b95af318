//! The master keys that a rotation has retired, as stored in the cluster key file.
//!
//! ```toml
//! #retired_key = "64 hex digits"
//! ```
//!
//! `keygen rotate` cannot know whether a data directory, snapshot or backup is still encrypted
//! under the old master key, so it keeps the key. A retired key only decrypts: nothing is encrypted
//! under it, and it authenticates no peer and no token.
//!
//! The lines are TOML comments because earlier releases refuse unknown fields and must be able to
//! start with the same file.

use zeroize::Zeroizing;

use super::hex;
use super::seal::MasterKey;

const NAME: &str = "retired_key";

/// Returns the retired keys in the text of a key file, or `None` if one of them is malformed.
pub(super) fn parse(text: &str) -> Option<Vec<MasterKey>> {
    let comments = text.lines().filter_map(|line| line.trim().strip_prefix('#'));
    let fields = comments.filter_map(|comment| comment.split_once('='));
    let key = |(_, value): (&str, &str)| {
        let (digits, _) = value.trim().strip_prefix('"')?.split_once('"')?;
        hex::decode(digits.as_bytes()).map(MasterKey::new)
    };
    fields.filter(|(name, _)| name.trim() == NAME).map(key).collect()
}

/// Appends retired keys to the text of a key file.
pub(super) fn write(text: &mut String, keys: &[MasterKey]) {
    if !keys.is_empty() {
        text.push_str(
            "\n# Keep these lines: they decrypt data and backups from before a rotation.\n",
        );
    }
    for key in keys {
        let digits = Zeroizing::new(hex::encode(key.expose()));
        text.extend(["#", NAME, " = \"", &digits, "\"\n"]);
    }
}
