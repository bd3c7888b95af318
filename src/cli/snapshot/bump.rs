//! Chooses how far a restore raises the revision, so that no revision is used twice. Pure.
//!
//! A backup does not record its restores, but time has passed between any two of them. So a restored
//! cluster starts at the current time in microseconds. No cluster makes a million revisions a
//! second, so each earlier one is still below that.
//!
//! Several members restore independently, and must choose the same bump. They cannot each read a
//! clock. They take it from a flag, or derive a round number from what the archive shows.

use std::ops::Range;
use std::time::Duration;

use crate::cli::failure::CommandError;
use crate::node::REVISION_STEP;

/// The readings of a clock that was set, in microseconds: the years 2001 to 2223. They stay below
/// 2^53, because JSON readers round larger numbers.
const PLAUSIBLE_TIMES: Range<u64> = 1_000_000_000_000_000..8_000_000_000_000_000;
const _: () = assert!(PLAUSIBLE_TIMES.end < 1 << 53);

/// What an archive shows of the backup's cluster, and of the clusters that were restored from it.
#[derive(Clone, Copy)]
#[cfg_attr(not(any(test, feature = "archive")), expect(dead_code, reason = "a file shows nothing"))]
pub(super) enum Earlier {
    Unknown,
    /// The highest revision of any of them.
    Reached(u64),
    /// The other members have been restored with this bump, and have started.
    AwaitsMember {
        bump: u64,
    },
}

/// The restore of one member of a new cluster.
pub(super) struct Restore {
    /// The revision of the backup.
    pub(super) revision: u64,
    pub(super) is_alone: bool,
    pub(super) earlier: Earlier,
    /// The time since 1970.
    pub(super) now: Duration,
}

/// Why the operator must give the bump.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BumpError {
    #[error(
        "several members need the same --bump-revision, and a new one for each restore, or \
         revisions would repeat; add --bump-revision {0} on every member"
    )]
    NotAgreed(u64),
    #[error(
        "this machine's clock is wrong or behind an earlier restore, so revisions could repeat; \
         correct it, or give a --bump-revision that passes every revision that clients have seen"
    )]
    WrongClock,
}

impl From<BumpError> for CommandError {
    fn from(error: BumpError) -> Self {
        Self::Refused(error.to_string())
    }
}

impl Restore {
    /// Returns the bump if no flag gives one.
    pub(super) fn bump(&self) -> Result<u64, BumpError> {
        match self.earlier {
            Earlier::AwaitsMember { bump } => Ok(bump),
            Earlier::Reached(highest) if self.is_alone => {
                let passes = |bump: &u64| self.revision + bump > highest;
                Ok(self.up_to_now().ok().filter(passes).unwrap_or(self.above(highest)))
            }
            Earlier::Reached(highest) => Ok(self.above(highest)),
            Earlier::Unknown if self.is_alone => self.up_to_now(),
            Earlier::Unknown => Err(BumpError::NotAgreed(self.up_to_now()?)),
        }
    }

    /// Returns a bump that is sufficient, if the archive shows that `given` is not.
    pub(super) fn needed_beyond(&self, given: u64) -> Option<u64> {
        match self.earlier {
            Earlier::AwaitsMember { bump } if bump > given => Some(bump),
            Earlier::Reached(highest) if self.revision.saturating_add(given) < highest => {
                Some(self.above(highest))
            }
            _ => None,
        }
    }

    fn up_to_now(&self) -> Result<u64, BumpError> {
        let now_us = u64::try_from(self.now.as_micros()).unwrap_or(u64::MAX);
        if !PLAUSIBLE_TIMES.contains(&now_us) || now_us <= self.revision {
            return Err(BumpError::WrongClock);
        }
        Ok(now_us - self.revision)
    }

    /// Leaves at least half a step for the writes that were not archived.
    fn above(&self, highest: u64) -> u64 {
        let needed = highest.saturating_sub(self.revision).saturating_add(REVISION_STEP / 2);
        needed.checked_next_multiple_of(REVISION_STEP).unwrap_or(needed)
    }
}

/// Returns the bump for a command that is printed once for all members.
#[cfg(feature = "etcd")]
pub(super) fn for_printed_command(revision: u64, now: Duration) -> u64 {
    let restore = Restore { revision, is_alone: true, earlier: Earlier::Unknown, now };
    restore.bump().unwrap_or(REVISION_STEP)
}

/// Each generation's bump exceeds the sum of all earlier ones.
pub(super) fn of_generation(generation: u8) -> u64 {
    REVISION_STEP << (generation - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_US: u64 = 1_800_000_000_000_000;

    fn restore(revision: u64, is_alone: bool, earlier: Earlier) -> Restore {
        Restore { revision, is_alone, earlier, now: Duration::from_micros(NOW_US) }
    }

    #[test]
    fn one_member_starts_at_the_current_time_however_often_it_was_restored() {
        for revision in [1, REVISION_STEP + 3, NOW_US - 1] {
            for earlier in [Earlier::Unknown, Earlier::Reached(revision)] {
                assert_eq!(restore(revision, true, earlier).bump(), Ok(NOW_US - revision));
            }
        }
    }

    #[test]
    fn a_clock_that_cannot_be_right_gives_no_bump() {
        for now_us in [0, 60_000_000, NOW_US - 5, 1 << 53] {
            let now = Duration::from_micros(now_us);
            let restore = Restore { now, ..restore(NOW_US - 5, true, Earlier::Unknown) };
            assert_eq!(restore.bump(), Err(BumpError::WrongClock), "{now_us}");
        }
    }

    #[test]
    fn a_cluster_that_is_ahead_of_the_clock_is_passed() {
        let highest = NOW_US + 7;
        let bump = restore(3, true, Earlier::Reached(highest)).bump().unwrap();
        assert!(3 + bump >= highest + REVISION_STEP / 2);
    }

    #[test]
    fn several_members_never_take_the_bump_from_their_clocks() {
        assert_eq!(
            restore(3, false, Earlier::Unknown).bump(),
            Err(BumpError::NotAgreed(NOW_US - 3))
        );
        assert_eq!(restore(3, false, Earlier::Reached(9)).bump(), Ok(REVISION_STEP));
        assert_eq!(restore(3, false, Earlier::AwaitsMember { bump: 77 }).bump(), Ok(77));
    }
}
