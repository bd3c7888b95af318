//! An immutable view of the users, roles and access keys at one revision.
//!
//! # Invariants
//! - A view never changes. Take a new one for each request.
//! - The permissions of a set of roles are merged once, on first use, for all users with those
//!   roles. So a request costs one lookup, and a change to ten thousand users merges nothing.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

use crate::access::Grants;
use crate::auth::password;
use crate::auth::{CERTIFICATE_ID, JWT_ID, NODE_KEY_ID, TRUSTED_ID};
use crate::types::access::{KeyLimits, Password};
use crate::types::{AccessKey, AccessTables, Principal, User};

/// The users, roles and access keys that the state publishes.
pub type AccessWatch = watch::Receiver<Arc<AccessTables>>;

/// The permissions shared by all users with the same roles. They are merged on first use.
type SharedGrants = Arc<OnceLock<Grants>>;

/// The users, roles and access keys at one revision.
#[derive(Clone, Debug, Default)]
pub struct AuthView {
    tables: Arc<AccessTables>,
    /// The permissions of each active user, by name.
    grants: Arc<HashMap<String, SharedGrants>>,
}

impl AuthView {
    pub(super) fn new(tables: Arc<AccessTables>) -> Self {
        let mut by_roles: HashMap<_, SharedGrants> = HashMap::new();
        let active = tables.users.values().filter(|user| user.active);
        let grants = active
            .map(|user| (user.name.clone(), Arc::clone(by_roles.entry(&user.roles).or_default())));
        let grants = Arc::new(grants.collect());
        Self { tables, grants }
    }

    /// Returns the access revision, which is 0 before the first change. A command that was
    /// authorized with this view carries it.
    pub fn revision(&self) -> u64 {
        self.tables.revision
    }

    /// Returns all users, roles and access keys.
    pub fn tables(&self) -> &Arc<AccessTables> {
        &self.tables
    }

    /// Returns an access key and its user if both are active. Only such a key may sign requests.
    pub fn active_key(&self, id: &str) -> Option<(&Arc<AccessKey>, &Arc<User>)> {
        let key = self.tables.keys.get(id).filter(|key| key.active)?;
        let user = self.tables.users.get(&key.user).filter(|user| user.active)?;
        Some((key, user))
    }

    /// Returns whether the user exists and is active.
    pub fn is_active_user(&self, name: &str) -> bool {
        self.tables.users.get(name).is_some_and(|user| user.active)
    }

    /// Returns the password of an active user.
    pub fn password(&self, user: &str) -> Option<&Arc<Password>> {
        self.tables.passwords.get(user).filter(|_| self.is_active_user(user))
    }

    /// Returns whether a credential is active and still belongs to `principal`. The access key of
    /// joining nodes is always active, and a certificate or JWT is active while its user is.
    pub fn is_active(&self, id: &str, principal: &Principal) -> bool {
        if id == NODE_KEY_ID {
            return principal.is_joining_node();
        }
        if let Some(version) = password::version_in(id) {
            return self.password(&principal.0).is_some_and(|known| known.has_version(version));
        }
        if id.starts_with(TRUSTED_ID) {
            return !self.tables.is_etcd_auth_enabled();
        }
        if id == CERTIFICATE_ID || id == JWT_ID {
            return self.is_active_user(&principal.0);
        }
        self.active_key(id).is_some_and(|(_, user)| user.name == principal.0)
    }

    /// Returns the restrictions on an access key, such as its expiry and networks, if it has any.
    pub fn limits_of(&self, id: &str) -> Option<&KeyLimits> {
        let limits = &self.tables.keys.get(id)?.limits;
        (!limits.is_none()).then_some(limits)
    }

    /// Returns a user's permissions, or `None` if the user is not active.
    pub fn grants(&self, user: &str) -> Option<&Grants> {
        let record = self.tables.users.get(user)?;
        let grants = self.grants.get(user)?;
        Some(grants.get_or_init(|| Grants::of_roles(&self.tables, &record.roles)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::types::AccessEdit;
    use crate::types::access::ROOT;

    #[test]
    fn a_key_counts_only_while_it_and_its_user_are_active() {
        for (user_active, key_active) in [(true, true), (true, false), (false, true)] {
            let name = "ann".to_owned();
            let key = AccessKey {
                id: "K".to_owned(),
                user: name.clone(),
                version: 1,
                active: key_active,
                sealed_secret: bytes::Bytes::from_static(b"sealed"),
                limits: Default::default(),
                used_day: 0,
            };
            let roles = BTreeSet::from([ROOT.to_owned()]);
            let edits = [
                AccessEdit::SetUser(User { name, roles, active: user_active }),
                AccessEdit::SetKey(key),
            ];
            let view = AuthView::new(Arc::new(AccessTables::default().edited(1, &edits)));
            assert_eq!(view.active_key("K").is_some(), user_active && key_active);
            assert_eq!(view.grants("ann").is_some_and(Grants::is_everything), user_active);
            assert!(view.grants("bob").is_none());
            assert!(view.active_key("other").is_none());
        }
    }
}
