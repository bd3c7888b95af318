//! Everything the state knows about users, roles and keys, in memory.
//!
//! A shared value of this type never changes. A change creates the next value, which shares the
//! records that stayed the same.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AccessKey, Password, ROOT, Role, User};
use crate::types::import_mark::Mark;

/// Users, roles and keys at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessTables {
    /// Counts the changes; 0 before the first.
    pub revision: u64,
    /// The users by name.
    pub users: BTreeMap<String, Arc<User>>,
    /// The roles by name. The role [`ROOT`] is not among them: it grants everything.
    pub roles: BTreeMap<String, Arc<Role>>,
    /// The keys by id.
    pub keys: BTreeMap<String, Arc<AccessKey>>,
    /// The passwords by user.
    pub passwords: BTreeMap<String, Arc<Password>>,
    /// The progress of the last import, which closes the store to applications while it runs. Read it
    /// with [`Mark::of`]: older formats keep it elsewhere.
    pub import: Option<Mark>,
    /// What `etcdctl auth enable` or `disable` has set. Read it with
    /// [`is_etcd_auth_enabled`](Self::is_etcd_auth_enabled): older formats keep it elsewhere.
    pub auth_enabled: Option<bool>,
}

/// One record that changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEdit {
    /// A user is set.
    SetUser(User),
    /// A user is gone.
    RemoveUser(String),
    /// A role is set.
    SetRole(Role),
    /// A role is gone.
    RemoveRole(String),
    /// A key is set.
    SetKey(AccessKey),
    /// A key is gone.
    RemoveKey(String),
    /// A user's password is set.
    SetPassword(Password),
    /// A user's password is gone.
    RemovePassword(String),
    /// The progress of an import is set.
    SetImport(Mark),
    /// `etcdctl auth enable` or `disable` takes effect.
    SetAuthEnabled(bool),
}

impl AccessTables {
    /// Returns the tables after `edits`, at `revision`.
    pub fn edited(&self, revision: u64, edits: &[AccessEdit]) -> Self {
        let mut next = self.clone();
        next.revision = revision;
        for edit in edits.iter().cloned() {
            match edit {
                AccessEdit::SetUser(user) => {
                    next.users.insert(user.name.clone(), Arc::new(user));
                }
                AccessEdit::RemoveUser(name) => drop(next.users.remove(&name)),
                AccessEdit::SetRole(role) => {
                    next.roles.insert(role.name.clone(), Arc::new(role));
                }
                AccessEdit::RemoveRole(name) => drop(next.roles.remove(&name)),
                AccessEdit::SetKey(key) => {
                    next.keys.insert(key.id.clone(), Arc::new(key));
                }
                AccessEdit::RemoveKey(id) => drop(next.keys.remove(&id)),
                AccessEdit::SetPassword(password) => {
                    next.passwords.insert(password.user.clone(), Arc::new(password));
                }
                AccessEdit::RemovePassword(user) => drop(next.passwords.remove(&user)),
                AccessEdit::SetImport(mark) => next.import = Some(mark),
                AccessEdit::SetAuthEnabled(is_enabled) => next.auth_enabled = Some(is_enabled),
            }
        }
        next
    }

    /// A user's keys.
    pub fn keys_of<'a>(&'a self, user: &'a str) -> impl Iterator<Item = &'a Arc<AccessKey>> {
        self.keys.values().filter(move |key| key.user == user)
    }

    /// Returns whether somebody can manage users: an active user with the role root and an active
    /// key that is good for it.
    pub fn has_administrator(&self) -> bool {
        let administers = |key: &&Arc<AccessKey>| key.active && key.limits.is_for_administrators();
        self.keys.values().filter(administers).any(|key| {
            let user = self.users.get(&key.user);
            user.is_some_and(|user| user.active && user.roles.contains(ROOT))
        })
    }
}
