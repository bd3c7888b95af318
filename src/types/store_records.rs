//! Reads import progress and `auth enable` from their records or, where a state has none yet, from the
//! [reserved roles](roles) of command format 2.

use super::AccessTables;
use super::import::Mark;
use super::legacy::roles;

impl Mark {
    /// Returns the mark of the last import, if there was one.
    pub fn of(tables: &AccessTables) -> Option<Self> {
        tables.import.clone().or_else(|| roles::import_mark(tables))
    }
}

impl AccessTables {
    /// Returns whether an import has begun and not finished.
    pub fn is_importing(&self) -> bool {
        self.import.as_ref().map_or_else(|| roles::is_importing(self), |mark| mark.is_importing)
    }

    /// Returns whether `etcdctl auth enable` is in effect. `chainfire etcd` then gives no caller full
    /// rights without a user.
    pub fn is_etcd_auth_enabled(&self) -> bool {
        self.auth_enabled.unwrap_or_else(|| self.roles.contains_key(roles::AUTH_ENABLED))
    }

    /// Returns whether the first user was created. An import raises the revision also in a cluster
    /// that runs without authentication.
    pub fn is_bootstrapped(&self) -> bool {
        self.revision > 0 && (!self.users.is_empty() || Mark::of(self).is_none())
    }
}
