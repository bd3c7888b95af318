//! What `--version` prints: the release, and the commit if the build knew it.
//!
//! Only the binary target learns the commit (see `build.rs`), and passes it on at its start.

use std::sync::OnceLock;

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Digits of an abbreviated hash.
const DIGITS: usize = 7;

static VERSION: OnceLock<String> = OnceLock::new();

/// An abbreviated commit hash. It is a copy, so that no reflog ends up in the binary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit([u8; DIGITS]);

impl Commit {
    /// Abbreviates a hash. Returns none unless it starts with enough hexadecimal digits.
    pub const fn from_hash(hash: &[u8]) -> Option<Self> {
        let Some(digits) = hash.first_chunk::<DIGITS>() else { return None };
        let mut at = 0;
        while at < DIGITS && digits[at].is_ascii_hexdigit() {
            at += 1;
        }
        if at == DIGITS { Some(Self(*digits)) } else { None }
    }

    /// Returns the commit that the last line of a reflog moved to. A line is `OLD NEW ...`.
    pub const fn from_reflog(reflog: &[u8]) -> Option<Self> {
        let mut at = reflog.len().saturating_sub(1);
        while at > 0 && reflog[at - 1] != b'\n' {
            at -= 1;
        }
        while at < reflog.len() && reflog[at] != b' ' {
            at += 1;
        }
        match reflog.split_at_checked(at + 1) {
            Some((_, new)) => Self::from_hash(new),
            None => None,
        }
    }

    /// Makes it the commit that this process reports. Only the first call has an effect.
    pub fn report(self) {
        VERSION.get_or_init(|| format!("{RELEASE} ({})", self.0.escape_ascii()));
    }
}

/// Returns `0.4.0` or `0.4.0 (1a2b3c4)`.
pub(super) fn text() -> &'static str {
    VERSION.get().map_or(RELEASE, String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_the_new_one_in_the_last_line_of_the_reflog() {
        let first = "0000000000 1234567abc A <a@example.org> 1 +0000\tclone: from x\n";
        let both = format!("{first}1234567abc fedcba9876 A <a@example.org> 2 +0000\tcommit: y\n");
        assert_eq!(Commit::from_reflog(first.as_bytes()), Some(Commit(*b"1234567")));
        assert_eq!(Commit::from_reflog(both.as_bytes()), Some(Commit(*b"fedcba9")));
        for unusable in ["", "\n", "1234567abc\n", "1234567abc 123", "a not-a-hash\n"] {
            assert_eq!(Commit::from_reflog(unusable.as_bytes()), None, "{unusable:?}");
        }
    }
}
