//! etcd's auth revision, in terms of the stored one.
//!
//! The stored revision counts every change of the access tables. etcd counts only changes to users,
//! roles and passwords, and `auth disable`. A JWT is refused once that count has passed it, so
//! etcd's clients get the stored revision of the last such change.

use serde::{Deserialize, Serialize};

/// Consecutive stored revisions that etcd would not tell apart. That is a fact about the cluster's
/// history, so it holds on every member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionSpan {
    /// The first revision.
    pub first: u64,
    /// The last revision, inclusive.
    pub last: u64,
}

impl RevisionSpan {
    /// Returns this span, from the start of `other` if that includes its first revision.
    #[must_use]
    pub fn extended_by(self, other: Self) -> Self {
        let overlaps = (other.first..=other.last).contains(&self.first);
        if overlaps { Self { first: other.first, ..self } } else { self }
    }
}

/// How many of the latest revisions this process has applied that etcd would not count. It is not
/// stored, and is no part of the replicated state, so it does not affect equality.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(super) struct Uncounted(pub(super) u64);

impl PartialEq for Uncounted {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_never_extended_across_an_unknown_change() {
        let own = RevisionSpan { first: 5, last: 7 };
        for (first, last, extended) in [(2, 4, 5), (2, 5, 2), (2, 9, 2), (6, 9, 5), (8, 9, 5)] {
            let other = RevisionSpan { first, last };
            assert_eq!(own.extended_by(other), RevisionSpan { first: extended, last: 7 });
        }
    }
}
