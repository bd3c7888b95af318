//! Prints users, roles and access keys.

use bytes::Bytes;
use serde::Serialize;

use crate::access::KeySpan;
use crate::cli::cluster::table;
use crate::cli::failure::CommandError;
use crate::cli::terminal::Terminal;
use crate::json::{KeyJson, RoleJson, UserJson, WhoAmIJson, date};
use crate::types::access::{Network, ROOT};
use crate::types::{CreatedKey, KeyRecord, Permission, Role, User, WhoAmI};

/// The JSON output of `user show`.
#[derive(Debug, Serialize)]
struct UserWithKeysJson<'a> {
    #[serde(flatten)]
    user: UserJson<'a>,
    keys: Vec<KeyJson<'a>>,
}

/// The JSON output for a new access key. The secret is omitted if it was written to a file.
#[derive(Debug, Serialize)]
struct CreatedJson<'a> {
    access_key_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret_access_key: Option<&'a str>,
    cluster_name: &'a str,
    user: &'a str,
    /// The access keys that the user had before a rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    older_keys: Option<Vec<&'a str>>,
}

fn state(active: bool) -> &'static str {
    if active { "active" } else { "inactive" }
}

fn roles(user: &User) -> String {
    user.roles.iter().map(String::as_str).collect::<Vec<_>>().join(" ")
}

/// Prints the output of `user list`.
pub(super) fn users(
    users: &[User],
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        return Ok(terminal.json(&users.iter().map(UserJson::from).collect::<Vec<_>>())?);
    }
    let mut table = table(&["name", "state", "roles"]);
    for user in users {
        table.add_row(vec![user.name.clone(), state(user.active).to_owned(), roles(user)]);
    }
    Ok(terminal.line(table.to_string())?)
}

/// Prints the output of `user show`.
pub(super) fn user(
    user: &User,
    keys: &[KeyRecord],
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        let keys = keys.iter().map(KeyJson::from).collect();
        return Ok(terminal.json(&UserWithKeysJson { user: user.into(), keys })?);
    }
    terminal.line(format!("user {} is {}", user.name, state(user.active)))?;
    terminal.line(format!("roles: {}", roles(user)))?;
    for key in keys {
        terminal.line(format!("access key {} is {}", key.id, state(key.active)))?;
    }
    Ok(())
}

/// Prints the output of `role list`.
pub(super) fn role_list(
    roles: &[Role],
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        return Ok(terminal.json(&roles.iter().map(RoleJson::from).collect::<Vec<_>>())?);
    }
    let mut table = table(&["name", "permissions"]);
    for role in roles {
        table.add_row(vec![role.name.clone(), role.permissions.len().to_string()]);
    }
    Ok(terminal.line(table.to_string())?)
}

/// Prints the output of `role show`.
pub(super) fn role(role: &Role, json: bool, terminal: &mut Terminal) -> Result<(), CommandError> {
    if json {
        return Ok(terminal.json(&RoleJson::from(role))?);
    }
    terminal.line(format!("role {}", role.name))?;
    permissions(&role.permissions, terminal)
}

fn permissions(granted: &[Permission], terminal: &mut Terminal) -> Result<(), CommandError> {
    Ok(granted.iter().try_for_each(|granted| terminal.line(permission(granted)))?)
}

/// Describes a permission: its type and its range.
pub(super) fn permission(Permission { kind, range }: &Permission) -> String {
    let named = |prefix: &Bytes| format!(", the prefix \"{}\"", prefix.escape_ascii());
    let prefix = range.as_prefix().map(named).unwrap_or_default();
    format!("{} {}{prefix}", kind.name(), KeySpan::from(range))
}

/// Prints the output of `key list`.
pub(super) fn keys(
    keys: &[KeyRecord],
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        return Ok(terminal.json(&keys.iter().map(KeyJson::from).collect::<Vec<_>>())?);
    }
    let mut table = table(&["id", "user", "state", "last used", "expires", "networks"]);
    for KeyRecord { id, user, active, limits, used_day } in keys {
        let used = if *used_day == 0 { "never".into() } else { date(*used_day) };
        let expires =
            if limits.ends_seconds == 0 { "never".into() } else { day(limits.ends_seconds) };
        let from: Vec<String> = limits.networks.iter().map(Network::to_string).collect();
        let from = if from.is_empty() { "any".into() } else { from.join(" ") };
        let state = if limits.is_temporary {
            format!("{}, temporary", state(*active))
        } else {
            state(*active).to_owned()
        };
        table.add_row(vec![id.clone(), user.clone(), state, used, expires, from]);
    }
    Ok(terminal.line(table.to_string())?)
}

/// Prints the output of `whoami`.
pub(super) fn who(
    who: &WhoAmI,
    granted: &[Role],
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        return Ok(terminal.json(&WhoAmIJson::new(who, granted))?);
    }
    let WhoAmI { user, access_key_id, roles, only_reads } = who;
    let roles: Vec<&str> = roles.iter().map(String::as_str).collect();
    terminal.line(format!("user {user}, key {access_key_id}, roles: {}", roles.join(" ")))?;
    if let Some(range) = only_reads {
        return Ok(terminal.line(format!("read-only access to {}", KeySpan::from(range)))?);
    }
    if roles.contains(&ROOT) {
        terminal.line("all permissions")?;
    }
    granted.iter().try_for_each(|role| permissions(&role.permissions, terminal))
}

/// Formats a Unix time in seconds as a date, such as `2026-11-25`.
fn day(seconds: u64) -> String {
    date(u32::try_from(seconds / 86_400).unwrap_or(u32::MAX))
}

/// Prints the output of `key create`, or of `key rotate` if `older` lists the previous access keys.
/// The secret is printed unless it was written to `file`.
pub(super) fn created(
    key: &CreatedKey,
    file: Option<&std::path::Path>,
    older: Option<&[KeyRecord]>,
    json: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if json {
        let older_keys = older.map(|keys| keys.iter().map(|key| key.id.as_str()).collect());
        return Ok(terminal.json(&CreatedJson {
            access_key_id: &key.access_key_id,
            secret_access_key: file.is_none().then_some(key.secret_access_key.as_str()),
            cluster_name: &key.cluster_name,
            user: &key.user,
            older_keys,
        })?);
    }
    match file {
        Some(path) => terminal.line(format!(
            "{}: key {} of {}",
            path.display(),
            key.access_key_id,
            key.user
        ))?,
        None => {
            // This is the format of a credentials file, so the output can be redirected into one.
            terminal.line(format!("access_key_id = {:?}", key.access_key_id))?;
            terminal.line(format!("secret_access_key = {:?}", key.secret_access_key))?;
            terminal.line(format!("cluster_name = {:?}", key.cluster_name))?;
        }
    }
    for old in older.unwrap_or_default() {
        terminal.line(format!(
            "# once all clients use the new key: chainfire key deactivate {id}, later chainfire key \
             remove {id}",
            id = old.id
        ))?;
    }
    Ok(())
}
