//! Users, roles and keys at one revision, as requests read them: one immutable value.
//!
//! # What must stay true
//! - A view never changes. Take a new one for each request.
//! - What a set of roles grants is merged once, when it is first needed, for all users with these
//!   roles. So a request costs one search, and a change of ten thousand users merges nothing.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

use crate::access::Grants;
use crate::auth::password;
use crate::auth::{CERTIFICATE_ID, NODE_KEY_ID, TRUSTED_ID};
use crate::types::access::{KeyLimits, Password};
use crate::types::{AccessKey, AccessTables, Principal, User};

/// Users, roles and keys as the state publishes them.
pub type AccessWatch = watch::Receiver<Arc<AccessTables>>;

/// What users may do who have the same roles; merged when first asked for.
type SharedGrants = Arc<OnceLock<Grants>>;

/// Users, roles and keys at one revision.
#[derive(Clone, Debug, Default)]
pub struct AuthView {
    tables: Arc<AccessTables>,
    /// By the names of active users.
    grants: Arc<HashMap<String, SharedGrants>>,
}

impl AuthView {
    /// The view of `tables`.
    pub(super) fn new(tables: Arc<AccessTables>) -> Self {
        let mut by_roles: HashMap<_, SharedGrants> = HashMap::new();
        let active = tables.users.values().filter(|user| user.active);
        let grants = active
            .map(|user| (user.name.clone(), Arc::clone(by_roles.entry(&user.roles).or_default())));
        let grants = Arc::new(grants.collect());
        Self { tables, grants }
    }

    /// Counts the changes; 0 before the first. Travels with a command that was authorised here.
    pub fn revision(&self) -> u64 {
        self.tables.revision
    }

    /// Everything there is.
    pub fn tables(&self) -> &Arc<AccessTables> {
        &self.tables
    }

    /// An access key with its user, if both are active: with no other may a request be signed.
    pub fn active_key(&self, id: &str) -> Option<(&Arc<AccessKey>, &Arc<User>)> {
        let key = self.tables.keys.get(id).filter(|key| key.active)?;
        let user = self.tables.users.get(&key.user).filter(|user| user.active)?;
        Some((key, user))
    }

    /// Whether there is such a user, and it is active.
    pub fn is_active_user(&self, name: &str) -> bool {
        self.tables.users.get(name).is_some_and(|user| user.active)
    }

    /// The password of a user that is active.
    pub fn password(&self, user: &str) -> Option<&Arc<Password>> {
        self.tables.passwords.get(user).filter(|_| self.is_active_user(user))
    }

    /// Whether a credential is in force and still that user's. The key of machines that join always
    /// is, and a certificate is while its user is active.
    pub fn is_active(&self, id: &str, principal: &Principal) -> bool {
        if id == NODE_KEY_ID {
            return principal.is_joining_node();
        }
        if let Some(version) = password::version_in(id) {
            return self.password(&principal.0).is_some_and(|known| known.version == version);
        }
        if id.starts_with(TRUSTED_ID) {
            return !self.tables.is_etcd_auth_enabled();
        }
        if id == CERTIFICATE_ID {
            return self.is_active_user(&principal.0);
        }
        self.active_key(id).is_some_and(|(_, user)| user.name == principal.0)
    }

    /// Until when and from where an access key is accepted; none when it has no limits.
    pub fn limits_of(&self, id: &str) -> Option<&KeyLimits> {
        let limits = &self.tables.keys.get(id)?.limits;
        (!limits.is_none()).then_some(limits)
    }

    /// What a user may do; none when it is not active.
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
