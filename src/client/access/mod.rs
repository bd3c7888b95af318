//! The API for users, roles and access keys.

mod change;
mod list;

pub use change::{AccessChange, ChangeAccess, CreateKey};
pub use list::{List, One};

use super::call::Call;
use super::handle::Client;
use crate::types::access::KeyLimits;
use crate::types::{AccessOperation, KeyRange, KeyRecord, Permission, Role, User};

/// Manages users, roles and access keys. Returned by [`Client::access`].
///
/// ```no_run
/// use chainfire::types::{KeyRange, Permission, PermissionKind};
///
/// # async fn example(client: chainfire::Client) -> Result<(), chainfire::client::Error> {
/// let access = client.access();
/// access.add_role("app").await?;
/// let permission = Permission { kind: PermissionKind::Read, range: KeyRange::prefix("app/") };
/// access.grant_permission("app", permission).await?;
/// access.add_user("ann").await?;
/// access.grant_role("ann", "app").await?;
/// let key = access.create_key("ann").await?;
/// println!("{}", key.access_key_id);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Access {
    pub(super) client: Client,
}

impl Access {
    /// Returns the identity that this client authenticates as.
    pub fn who_am_i(&self) -> Call<list::AskWhoAmI> {
        Call::new(&self.client, list::AskWhoAmI)
    }

    /// Lists the users, sorted by name.
    pub fn users(&self) -> Call<List<User>> {
        Call::new(&self.client, List::users(None))
    }

    /// Gets a user by name.
    pub fn user(&self, name: impl Into<String>) -> Call<One<User>> {
        Call::new(&self.client, One(List::users(Some(name.into()))))
    }

    /// Lists the roles, sorted by name. The built-in root role, which grants every permission, is
    /// not listed.
    pub fn roles(&self) -> Call<List<Role>> {
        Call::new(&self.client, List::roles(None))
    }

    /// Gets a role by name.
    pub fn role(&self, name: impl Into<String>) -> Call<One<Role>> {
        Call::new(&self.client, One(List::roles(Some(name.into()))))
    }

    /// Lists the access keys, sorted by ID.
    pub fn keys(&self) -> Call<List<KeyRecord>> {
        Call::new(&self.client, List::keys(None))
    }

    /// Lists a user's access keys, sorted by ID.
    pub fn keys_of(&self, user: impl Into<String>) -> Call<List<KeyRecord>> {
        Call::new(&self.client, List::keys(Some(user.into())))
    }

    /// Adds a user without roles or access keys.
    pub fn add_user(&self, name: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::AddUser { name: name.into() })
    }

    /// Removes a user and the user's access keys.
    pub fn remove_user(&self, name: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::RemoveUser { name: name.into() })
    }

    /// Enables or disables a user. A disabled user's access keys are rejected.
    pub fn set_user_active(&self, name: impl Into<String>, active: bool) -> ChangeAccess {
        self.change(AccessOperation::SetUserActive { name: name.into(), active })
    }

    /// Grants a role to a user.
    pub fn grant_role(&self, user: impl Into<String>, role: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::GrantRole { user: user.into(), role: role.into() })
    }

    /// Revokes a role from a user.
    pub fn revoke_role(&self, user: impl Into<String>, role: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::RevokeRole { user: user.into(), role: role.into() })
    }

    /// Adds a role without permissions.
    pub fn add_role(&self, name: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::AddRole { name: name.into() })
    }

    /// Removes a role and revokes it from all users.
    pub fn remove_role(&self, name: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::RemoveRole { name: name.into() })
    }

    /// Grants a permission to a role, replacing any permission it has for the same range.
    pub fn grant_permission(
        &self,
        role: impl Into<String>,
        permission: Permission,
    ) -> ChangeAccess {
        self.change(AccessOperation::GrantPermission { role: role.into(), permission })
    }

    /// Revokes a role's permission for exactly this range.
    pub fn revoke_permission(&self, role: impl Into<String>, range: KeyRange) -> ChangeAccess {
        self.change(AccessOperation::RevokePermission { role: role.into(), range })
    }

    /// Creates an access key for a user. The secret is returned only once: if the response is lost,
    /// remove the access key and create another.
    pub fn create_key(&self, user: impl Into<String>) -> Call<CreateKey> {
        Call::new(&self.client, CreateKey { user: user.into(), limits: KeyLimits::default() })
    }

    /// Enables or disables an access key.
    pub fn set_key_active(&self, id: impl Into<String>, active: bool) -> ChangeAccess {
        self.change(AccessOperation::SetKeyActive { id: id.into(), active })
    }

    /// Removes an access key.
    pub fn remove_key(&self, id: impl Into<String>) -> ChangeAccess {
        self.change(AccessOperation::RemoveKey { id: id.into() })
    }

    /// Sends a change given as a wire message. Applications use the methods above.
    #[doc(hidden)]
    pub fn change(&self, operation: AccessOperation) -> ChangeAccess {
        Call::new(&self.client, AccessChange { operation })
    }
}
