//! How many watches one node has at most. No one user takes the room of all.

use std::collections::HashMap;

use crate::types::{Principal, WatchEnd};

/// Most watches on one node.
const WATCHES_MAX: usize = 1 << 20;
/// Most of them of one user.
const WATCHES_PER_USER_MAX: usize = WATCHES_MAX / 2;
/// Most watches of ranges that are neither one key nor a prefix, on one node: a change of a key
/// is compared with each of them whose bounds begin like the key.
const OTHER_RANGES_MAX: usize = 65_536;
/// Most of them of one user.
const OTHER_RANGES_PER_USER_MAX: usize = OTHER_RANGES_MAX / 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    watches: usize,
    /// Those of ranges that are neither one key nor a prefix.
    others: usize,
}

/// The watches that there are, by user.
#[derive(Debug, Default)]
pub(super) struct WatchQuota {
    all: Count,
    users: HashMap<Principal, Count>,
}

impl WatchQuota {
    /// How many watches there are.
    pub(super) fn watches(&self) -> usize {
        self.all.watches
    }

    /// Refuses a watch of `user` that there is no room for.
    pub(super) fn check(&self, user: &Principal, is_other: bool) -> Result<(), WatchEnd> {
        // Without authentication everybody is the same user.
        let shares = !user.is_builtin();
        let own = self.users.get(user).copied().filter(|_| shares).unwrap_or_default();
        let (of_user, of_all) = match is_other {
            true => ((own.others, OTHER_RANGES_PER_USER_MAX), (self.all.others, OTHER_RANGES_MAX)),
            false => ((0, 1), (0, 1)),
        };
        let limits =
            [(own.watches, WATCHES_PER_USER_MAX), (self.all.watches, WATCHES_MAX), of_user, of_all];
        match limits.iter().find(|(count, max)| count >= max) {
            Some((_, max)) => Err(WatchEnd::TooMany { max: *max as u64 }),
            None => Ok(()),
        }
    }

    /// A watch was added.
    pub(super) fn add(&mut self, user: &Principal, is_other: bool) {
        for count in [&mut self.all, self.users.entry(user.clone()).or_default()] {
            count.watches += 1;
            count.others += usize::from(is_other);
        }
    }

    /// A watch that was added is gone.
    pub(super) fn remove(&mut self, user: &Principal, is_other: bool) {
        let Some(own) = self.users.get_mut(user) else { return };
        for count in [&mut self.all, &mut *own] {
            count.watches -= 1;
            count.others -= usize::from(is_other);
        }
        if own.watches == 0 {
            self.users.remove(user);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_room_for_others() {
        let [ann, bob] = ["ann", "bob"].map(|name| Principal(name.to_owned()));
        let mut quota = WatchQuota::default();
        for _ in 0..OTHER_RANGES_PER_USER_MAX {
            assert_eq!(quota.check(&ann, true), Ok(()));
            quota.add(&ann, true);
        }
        let max = OTHER_RANGES_PER_USER_MAX as u64;
        assert_eq!(quota.check(&ann, true), Err(WatchEnd::TooMany { max }));
        assert_eq!((quota.check(&ann, false), quota.check(&bob, true)), (Ok(()), Ok(())));
        quota.remove(&ann, true);
        assert_eq!(quota.check(&ann, true), Ok(()));
        for _ in 1..OTHER_RANGES_PER_USER_MAX {
            quota.remove(&ann, true);
        }
        assert!(quota.all == Count::default() && quota.users.is_empty());
    }
}
