//! `ui`: opens the console in the browser, signed in.
//!
//! The page never gets the user's secret. An administrator creates a temporary access key for it. Other users
//! may not create keys, so the page gets the signing keys of their own for the days of the session.
//!
//! Either travels in the fragment of the link, which no browser sends anywhere. The link is not an argument of
//! the browser, because everybody on a machine can read those: it is in a file that only its owner can read.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use serde::Serialize;

use super::child;
use super::failure::CommandError;
use super::global::{Global, duration};
use super::http_place::{HttpPlace, reached_through};
use super::terminal::Terminal;
use crate::auth::signing_key::derive_bytes;
use crate::auth::{AmzDate, CLIENT_SERVICE, Credentials, Scope, hex};
use crate::client::Client;
use crate::clock;
use crate::types::access::{KeyLimits, ROOT};

/// The longest session.
const LASTS_MAX: Duration = Duration::from_secs(24 * 3_600);
/// What opens a file in the browser.
const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
/// The directory that only its user can read: the system makes it when somebody logs in to a desktop.
const PRIVATE_DIRECTORY: &str =
    if cfg!(target_os = "macos") { "TMPDIR" } else { "XDG_RUNTIME_DIR" };

/// `ui`.
#[derive(Clone, Debug, Args)]
pub(super) struct UiArguments {
    /// Session lifetime: 5m, 1h, at most 24h
    #[arg(long = "for", value_name = "TIME", default_value = "30m", value_parser = duration)]
    lasts: Duration,
    /// Print the URL instead of opening it
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    place: HttpPlace,
}

/// What the page signs with.
#[derive(Serialize)]
struct SessionJson<'a> {
    id: &'a str,
    /// Of a temporary access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<&'a str>,
    /// Otherwise signing keys in hexadecimal, by their day in UTC, `YYYYMMDD`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    days: BTreeMap<String, String>,
    /// In seconds since 1970.
    ends: u64,
}

#[derive(Debug, Serialize)]
struct LinkJson<'a> {
    url: &'a str,
}

/// Makes a key for the page, and opens it.
pub(super) async fn run(
    global: &Global,
    arguments: UiArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let UiArguments { lasts, print, place } = arguments;
    if lasts > LASTS_MAX {
        return Err(CommandError::Usage("--for must be at most 24h".to_owned()));
    }
    let client = global.client_for_one()?.build()?;
    // A node without authentication wants no key.
    let fragment = match global.find_credentials()? {
        Some(credentials) => format!("#key={}", session(&client, &credentials, lasts).await?),
        None => String::new(),
    };
    let (origin, is_reachable) = locate(&client, &place).await?;
    let link = format!("{origin}/ui/{fragment}");
    if global.json() {
        terminal.json(&LinkJson { url: &link })?;
    } else if !print && is_reachable && open(&link).await {
        terminal.line(format!("the console at {origin} is open in the browser"))?;
    } else {
        terminal.line(link)?;
    }
    Ok(terminal.flush()?)
}

/// Returns the console's address, and whether a browser on this machine can be expected to reach it.
async fn locate(client: &Client, place: &HttpPlace) -> Result<(String, bool), CommandError> {
    if place.is_given() {
        return Ok((place.link(""), true));
    }
    let note = match client.cluster().console().await {
        Ok(Some((endpoint, origin))) => match reached_through(&origin, &endpoint) {
            Some(origin) => return Ok((place.secured(origin), true)),
            None => {
                let note = "the console listens on the node's loopback address only; forward \
                            its port, and name the local end with --http-endpoint";
                writeln!(io::stderr(), "chainfire: {note}")?;
                return Ok((origin, false));
            }
        },
        Ok(None) => {
            let reason = "no endpoint serves the console; set 'console = true' under [http]";
            return Err(CommandError::Usage(reason.to_owned()));
        }
        Err(_) => {
            "no endpoint reports its HTTP address; if the default is wrong, use --http-endpoint"
        }
    };
    writeln!(io::stderr(), "chainfire: {note}")?;
    Ok((place.link(""), true))
}

/// Returns what the page finds in its link.
async fn session(
    client: &Client,
    credentials: &Credentials,
    lasts: Duration,
) -> Result<String, CommandError> {
    let who = client.access().who_am_i().await?;
    let now = clock::wall();
    let ends = (now + lasts).as_secs();
    let json = if who.roles.contains(ROOT) {
        let limits = KeyLimits { ends_seconds: ends, is_temporary: true, ..KeyLimits::default() };
        let key = client.access().create_key(who.user).limits(limits).await?;
        let (id, secret) = (&key.access_key_id[..], Some(&key.secret_access_key[..]));
        serde_json::to_vec(&SessionJson { id, secret, days: BTreeMap::new(), ends })
    } else {
        // A session is no longer than a day, so it touches at most two.
        let days = [now, now + lasts].map(|time| signing_key(credentials, time)).into();
        serde_json::to_vec(&SessionJson { id: &who.access_key_id, secret: None, days, ends })
    };
    Ok(URL_SAFE_NO_PAD.encode(json.map_err(io::Error::other)?))
}

/// Returns the day of a time, and the key that signs the requests of that day.
fn signing_key(credentials: &Credentials, time: Duration) -> (String, String) {
    let scope = Scope::new(AmzDate::from_unix(time), &credentials.cluster_name, CLIENT_SERVICE);
    let key = derive_bytes(&credentials.secret_access_key, (&scope).into());
    (scope.day, hex::encode(&key[..]))
}

/// Returns whether a browser was started. Without a desktop there is none.
async fn open(link: &str) -> bool {
    let Some(directory) = std::env::var_os(PRIVATE_DIRECTORY).map(PathBuf::from) else {
        return false;
    };
    let file = directory.join("chainfire-console.html");
    if write_page(&file, link).is_err() {
        return false;
    }
    match child::start(&[OPENER.into(), file.into()], []) {
        Ok(mut opener) => opener.wait().await.is_ok_and(|status| status.success()),
        Err(_) => false,
    }
}

/// Writes a page that leads to the link. It replaces the last one, whose key has ended or will soon.
fn write_page(path: &Path, link: &str) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let link = link.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;");
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(
        file,
        "<!doctype html><title>Chainfire</title><meta http-equiv=\"refresh\" \
         content=\"0;url={link}\">"
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_the_owner_can_read_the_link_and_it_stays_a_link() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("page.html");
        for link in ["http://h:1/ui/#key=abc", "http://h\"><b>:1/ui/"] {
            write_page(&path, link).expect("written");
            let mode = std::fs::metadata(&path).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        let page = std::fs::read_to_string(&path).expect("there");
        assert!(page.contains("url=http://h&quot;>&lt;b>:1/ui/\""), "{page}");
    }
}
