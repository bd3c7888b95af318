//! The in-memory tables of users, roles and access keys.
//!
//! A shared value of this type is immutable. A change creates a new value, which shares the
//! unchanged records with the old one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::span::{RevisionSpan, Uncounted};
use super::{AccessKey, Password, ROOT, Role, User};
use crate::types::import_mark::Mark;

/// Users, roles and keys at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessTables {
    /// The auth revision: the number of changes so far.
    pub revision: u64,
    /// The users by name.
    pub users: BTreeMap<String, Arc<User>>,
    /// The roles by name. The role [`ROOT`] is not among them: it grants everything.
    pub roles: BTreeMap<String, Arc<Role>>,
    /// The access keys by ID.
    pub keys: BTreeMap<String, Arc<AccessKey>>,
    /// The passwords by user.
    pub passwords: BTreeMap<String, Arc<Password>>,
    /// The progress of the last import, which closes the store to applications while it runs. Read it
    /// with [`Mark::of`]: older formats keep it elsewhere.
    pub import: Option<Mark>,
    /// What `etcdctl auth enable` or `disable` has set. Read it with
    /// [`is_etcd_auth_enabled`](Self::is_etcd_auth_enabled): older formats keep it elsewhere.
    pub auth_enabled: Option<bool>,
    uncounted: Uncounted,
}

/// A change to one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEdit {
    /// Adds or replaces a user.
    SetUser(User),
    /// Removes a user.
    RemoveUser(String),
    /// Adds or replaces a role.
    SetRole(Role),
    /// Removes a role.
    RemoveRole(String),
    /// Adds or replaces an access key.
    SetKey(AccessKey),
    /// Removes an access key.
    RemoveKey(String),
    /// Sets a user's password.
    SetPassword(Password),
    /// Removes a user's password.
    RemovePassword(String),
    /// Records the progress of an import.
    SetImport(Mark),
    /// Records `etcdctl auth enable` or `disable`.
    SetAuthEnabled(bool),
}

impl AccessTables {
    /// Returns the latest revisions that etcd would count as one, because no change between them
    /// raises its auth revision. Only the changes that this process has applied are known.
    pub fn revision_span(&self) -> RevisionSpan {
        RevisionSpan { first: self.revision.saturating_sub(self.uncounted.0), last: self.revision }
    }

    /// Returns whether an edit would raise etcd's auth revision.
    fn counts_in_etcd(&self, edit: &AccessEdit) -> bool {
        match edit {
            AccessEdit::SetKey(_) | AccessEdit::RemoveKey(_) | AccessEdit::SetImport(_) => false,
            AccessEdit::SetAuthEnabled(is_enabled) => !is_enabled,
            // A password keeps its version when it is encrypted with another key.
            AccessEdit::SetPassword(new) => {
                self.passwords.get(&new.user).is_none_or(|old| !old.has_version(new.version))
            }
            AccessEdit::SetUser(_)
            | AccessEdit::RemoveUser(_)
            | AccessEdit::SetRole(_)
            | AccessEdit::RemoveRole(_)
            | AccessEdit::RemovePassword(_) => true,
        }
    }

    /// Returns the tables after `edits`, at `revision`.
    pub fn edited(&self, revision: u64, edits: &[AccessEdit]) -> Self {
        let mut next = self.clone();
        next.revision = revision;
        let counts = edits.iter().any(|edit| self.counts_in_etcd(edit));
        next.uncounted = Uncounted(if counts { 0 } else { self.uncounted.0 + 1 });
        for edit in edits.iter().cloned() {
            match edit {
                AccessEdit::SetUser(user) => {
                    next.users.insert(user.name.clone(), Arc::new(user));
                }
                AccessEdit::RemoveUser(name) => {
                    next.users.remove(&name);
                }
                AccessEdit::SetRole(role) => {
                    next.roles.insert(role.name.clone(), Arc::new(role));
                }
                AccessEdit::RemoveRole(name) => {
                    next.roles.remove(&name);
                }
                AccessEdit::SetKey(key) => {
                    next.keys.insert(key.id.clone(), Arc::new(key));
                }
                AccessEdit::RemoveKey(id) => {
                    next.keys.remove(&id);
                }
                AccessEdit::SetPassword(password) => {
                    next.passwords.insert(password.user.clone(), Arc::new(password));
                }
                AccessEdit::RemovePassword(user) => {
                    next.passwords.remove(&user);
                }
                AccessEdit::SetImport(mark) => next.import = Some(mark),
                AccessEdit::SetAuthEnabled(is_enabled) => next.auth_enabled = Some(is_enabled),
            }
        }
        next
    }

    /// Returns a user's access keys.
    pub fn keys_of<'a>(&'a self, user: &'a str) -> impl Iterator<Item = &'a Arc<AccessKey>> {
        self.keys.values().filter(move |key| key.user == user)
    }

    /// Returns whether there is an administrator: an active user with the role root and an active
    /// access key that is neither temporary nor read-only.
    pub fn has_administrator(&self) -> bool {
        let administers = |key: &&Arc<AccessKey>| key.active && key.limits.is_for_administrators();
        self.keys.values().filter(administers).any(|key| {
            let user = self.users.get(&key.user);
            user.is_some_and(|user| user.active && user.roles.contains(ROOT))
        })
    }
}
