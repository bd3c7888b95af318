//! `user ...`, `role ...`, `key ...` and `whoami`.

mod arguments;
#[cfg(feature = "server")]
mod recover;
mod show;

pub(super) use arguments::{KeyCommand, RoleCommand, UserCommand};

use std::path::Path;

use serde::Serialize;

use self::arguments::KeyCreateArguments;
use super::failure::CommandError;
use super::global::GlobalOptions;
use super::terminal::{Terminal, confirm};
use crate::auth::{Credentials, SecretKey};
use crate::client::{Access, ChangeAccess};
use crate::clock;
use crate::types::access::ROOT;
use crate::types::{CreatedKey, KeyRange, Permission};

/// The JSON output of a change.
#[derive(Debug, Serialize)]
struct ChangeJson {
    auth_revision: u64,
}

/// Runs a `user` subcommand.
pub(super) async fn user(
    global: &GlobalOptions,
    command: UserCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let access = connect(global).await?;
    let (call, confirmation) = match command {
        UserCommand::List => {
            let users = access.users().await?;
            show::users(&users, global.json(), terminal)?;
            return Ok(terminal.flush()?);
        }
        UserCommand::Show { name } => {
            let user = access.user(&name).await?;
            let keys = access.keys_of(&name).await?;
            show::user(&user, &keys, global.json(), terminal)?;
            return Ok(terminal.flush()?);
        }
        UserCommand::Add { name } => {
            let confirmation =
                format!("user {name} was added; grant it a role and create an access key");
            (access.add_user(name), confirmation)
        }
        UserCommand::Remove { name } => {
            let confirmation = format!("user {name} was removed with its access keys");
            (access.remove_user(name), confirmation)
        }
        UserCommand::Enable { name } => {
            let confirmation = format!("user {name} was enabled");
            (access.set_user_active(name, true), confirmation)
        }
        UserCommand::Disable { name } => {
            let confirmation = format!("user {name} was disabled");
            (access.set_user_active(name, false), confirmation)
        }
        UserCommand::GrantRole { user, role } => {
            let confirmation = format!("role {role} was granted to user {user}");
            (access.grant_role(user, role), confirmation)
        }
        UserCommand::RevokeRole { user, role } => {
            let confirmation = format!("role {role} was revoked from user {user}");
            (access.revoke_role(user, role), confirmation)
        }
    };
    change(global, call, &confirmation, terminal).await
}

/// Runs a `role` subcommand.
pub(super) async fn role(
    global: &GlobalOptions,
    command: RoleCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let access = connect(global).await?;
    let (call, confirmation) = match command {
        RoleCommand::List => {
            let roles = access.roles().await?;
            show::role_list(&roles, global.json(), terminal)?;
            return Ok(terminal.flush()?);
        }
        RoleCommand::Show { name } => {
            let role = access.role(name).await?;
            show::role(&role, global.json(), terminal)?;
            return Ok(terminal.flush()?);
        }
        RoleCommand::Add { name } => {
            let confirmation = format!("role {name} was added; grant it permissions");
            (access.add_role(name), confirmation)
        }
        RoleCommand::Remove { name } => {
            let confirmation = format!("role {name} was removed");
            (access.remove_role(name), confirmation)
        }
        RoleCommand::Grant { role, permission, keys, yes } => {
            let permission = Permission { kind: permission.into(), range: keys.range() };
            if permission.range == KeyRange::all() && !yes {
                let refusal = "the empty key selects every key, so nothing was granted";
                confirm("Grant it on every key?", refusal)?;
            }
            let confirmation = format!("role {role} was granted {}", show::permission(&permission));
            (access.grant_permission(role, permission), confirmation)
        }
        RoleCommand::Revoke { role, keys } => {
            let confirmation = format!("the permission of role {role} was revoked");
            (access.revoke_permission(role, keys.range()), confirmation)
        }
    };
    change(global, call, &confirmation, terminal).await
}

/// Runs a `key` subcommand.
pub(super) async fn key(
    global: &GlobalOptions,
    command: KeyCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let (call, confirmation) = match command {
        KeyCommand::Create(arguments) => return create(global, arguments, false, terminal).await,
        KeyCommand::Rotate(arguments) => return create(global, arguments, true, terminal).await,
        #[cfg(feature = "server")]
        KeyCommand::RecoverRoot { cluster_key, out } => {
            return recover::run(global, &cluster_key, &out, terminal).await;
        }
        KeyCommand::List { user } => {
            let access = connect(global).await?;
            let keys = match user {
                Some(user) => access.keys_of(user).await?,
                None => access.keys().await?,
            };
            show::keys(&keys, global.json(), terminal)?;
            return Ok(terminal.flush()?);
        }
        KeyCommand::Deactivate { id } => {
            let confirmation = format!("access key {id} was deactivated");
            (connect(global).await?.set_key_active(id, false), confirmation)
        }
        KeyCommand::Activate { id } => {
            let confirmation = format!("access key {id} was activated");
            (connect(global).await?.set_key_active(id, true), confirmation)
        }
        KeyCommand::Remove { id } => {
            let confirmation = format!("access key {id} was removed");
            (connect(global).await?.remove_key(id), confirmation)
        }
    };
    change(global, call, &confirmation, terminal).await
}

/// Prints the authenticated user and its permissions.
pub(super) async fn whoami(
    global: &GlobalOptions,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let access = connect(global).await?;
    let who = access.who_am_i().await?;
    let mut roles = Vec::new();
    // The root role is built in. It grants everything and has no record to fetch.
    for name in who.roles.iter().filter(|name| *name != ROOT) {
        roles.push(access.role(name).await?);
    }
    show::who(&who, &roles, global.json(), terminal)?;
    Ok(terminal.flush()?)
}

async fn connect(global: &GlobalOptions) -> Result<Access, CommandError> {
    Ok(global.one_shot_client()?.connect().await?.access())
}

async fn change(
    global: &GlobalOptions,
    call: ChangeAccess,
    confirmation: &str,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let response = call.await?;
    if global.json() {
        terminal.json(&ChangeJson { auth_revision: response.auth_revision })?;
    } else {
        terminal.line(confirmation)?;
    }
    Ok(terminal.flush()?)
}

/// Creates an access key. With `rotate`, the user must already have one, which stays valid.
async fn create(
    global: &GlobalOptions,
    arguments: KeyCreateArguments,
    rotate: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let limits = arguments.limits(clock::wall());
    let KeyCreateArguments { user, out, .. } = arguments;
    out.as_deref().map_or(Ok(()), reject_existing_file)?;
    let access = connect(global).await?;
    let older = if rotate { Some(access.keys_of(&user).await?) } else { None };
    if older.as_ref().is_some_and(Vec::is_empty) {
        return Err(CommandError::Usage(format!(
            "user {user} has no access key to rotate; use 'chainfire key create {user}'"
        )));
    }
    let key = access.create_key(&user).limits(limits).await?;
    if let Some(path) = &out {
        credentials_of(&key).create(path)?;
    }
    show::created(&key, out.as_deref(), older.as_deref(), global.json(), terminal)?;
    Ok(terminal.flush()?)
}

/// Fails if `out` exists. Call it before creating an access key, because a secret that cannot be
/// written is lost.
fn reject_existing_file(out: &Path) -> Result<(), CommandError> {
    if out.exists() {
        let reason = format!("{} already exists; choose another file for --out", out.display());
        return Err(CommandError::Usage(reason));
    }
    Ok(())
}

fn credentials_of(key: &CreatedKey) -> Credentials {
    Credentials {
        access_key_id: key.access_key_id.clone(),
        secret_access_key: SecretKey::new(&key.secret_access_key[..]),
        cluster_name: key.cluster_name.clone(),
    }
}
