//! `ui`: opens the console in the browser, signed in.
//!
//! The key that the page signs with is made for it, and ends soon. It travels in the fragment of the link,
//! which no browser sends anywhere. The link is not an argument of the browser, because everybody on a machine
//! can read those: it is in a file that only its owner can read.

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
use super::http_place::HttpPlace;
use super::terminal::Terminal;
use crate::clock;
use crate::types::access::KeyLimits;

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
    secret: &'a str,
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
    // A node without authentication wants no key.
    let target = match global.find_credentials()? {
        Some(_) => format!("/ui/#key={}", session(global, lasts).await?),
        None => "/ui/".to_owned(),
    };
    let link = place.link(&target);
    if global.json() {
        terminal.json(&LinkJson { url: &link })?;
    } else if !print && open(&link).await {
        terminal.line(format!("the console of {} is open in the browser", place.http_endpoint))?;
    } else {
        terminal.line(link)?;
    }
    Ok(terminal.flush()?)
}

/// Returns what the page finds in its link.
async fn session(global: &Global, lasts: Duration) -> Result<String, CommandError> {
    let access = global.client_for_one()?.connect().await?.access();
    let user = access.who_am_i().await?.user;
    let ends = (clock::wall() + lasts).as_secs();
    let limits = KeyLimits { ends_seconds: ends, is_temporary: true, ..KeyLimits::default() };
    let key = access.create_key(user).limits(limits).await?;
    let (id, secret) = (&key.access_key_id[..], &key.secret_access_key[..]);
    let json = serde_json::to_vec(&SessionJson { id, secret, ends }).map_err(io::Error::other)?;
    Ok(URL_SAFE_NO_PAD.encode(json))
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
