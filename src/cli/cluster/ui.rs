//! `ui`: opens the console in the browser, signed in.
//!
//! The page never gets the user's secret. It gets the credentials of a
//! [session](crate::auth::console_session), which nodes accept until it expires or is signed out.
//!
//! These credentials are in the fragment of the link, which browsers do not send. The link is not
//! passed to the browser as an argument, because every user of a machine can read those. It is
//! written to a file that only its owner can read.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use serde::Serialize;

use crate::auth::Credentials;
use crate::auth::console_session::ConsoleSession;
use crate::cli::child;
use crate::cli::failure::CommandError;
use crate::cli::global::{GlobalOptions, duration};
use crate::cli::http_endpoint::{HttpEndpoint, reached_through};
use crate::cli::terminal::Terminal;
use crate::client::Client;
use crate::platform::private_file_options;
use crate::types::load::release;
use crate::{clock, entropy};

/// The maximum session lifetime.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The first release whose nodes accept sessions.
const SESSIONS_SINCE: (u64, u64) = (0, 8);
/// The program that opens a file in the browser.
const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
/// The environment variable that names the user's private directory, which the system creates at a
/// desktop login.
const PRIVATE_DIRECTORY: &str =
    if cfg!(target_os = "macos") { "TMPDIR" } else { "XDG_RUNTIME_DIR" };

/// The arguments of `ui`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct UiArguments {
    /// Session lifetime: 5m, 1h, at most 24h
    #[arg(long = "for", value_name = "TIME", default_value = "30m", value_parser = duration)]
    lasts: Duration,
    /// Print the URL instead of opening it
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    http: HttpEndpoint,
}

/// The credentials with which the page signs requests.
#[derive(Serialize)]
struct SessionJson<'a> {
    id: &'a str,
    secret: &'a str,
    /// The expiry, as a Unix time in seconds.
    ends: u64,
}

#[derive(Debug, Serialize)]
struct LinkJson<'a> {
    url: &'a str,
}

/// Creates the credentials of a session, and opens the console with them.
pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: UiArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let UiArguments { lasts, print, http } = arguments;
    if lasts.as_secs() == 0 || lasts > LIFETIME_MAX {
        return Err(CommandError::Usage("--for must be between 1s and 24h".to_owned()));
    }
    let client = global.one_shot_client()?.build()?;
    // A node without authentication needs no credentials.
    let fragment = match global.find_credentials()? {
        Some(credentials) => {
            check_accepted(&client).await?;
            format!("#key={}", session(&credentials, lasts)?)
        }
        None => String::new(),
    };
    let (origin, is_reachable) = locate(global, &client, &http).await?;
    let link = format!("{origin}/ui/{fragment}");
    if global.json() {
        terminal.json(&LinkJson { url: &link })?;
    } else if !print && is_reachable && open(&link).await {
        terminal.line(format!("the console at {origin} is open in the browser"))?;
    } else {
        terminal.line(link)?;
        if !print && global.local_http_origin().is_some() {
            terminal.flush()?;
            advise_forwarding(&origin)?;
        }
    }
    Ok(terminal.flush()?)
}

/// Says how to open a link to this machine's loopback address from a workstation.
fn advise_forwarding(origin: &str) -> io::Result<()> {
    let Some((_, port)) = origin.split_once("://127.0.0.1:") else { return Ok(()) };
    writeln!(
        io::stderr(),
        "chainfire: to open this on another machine, first run there 'ssh -N -L \
         {port}:127.0.0.1:{port} HOST' or 'kubectl port-forward POD {port}'"
    )
}

/// Returns the console's address, and whether a browser on this machine can be expected to reach it.
async fn locate(
    global: &GlobalOptions,
    client: &Client,
    http: &HttpEndpoint,
) -> Result<(String, bool), CommandError> {
    if http.is_given() {
        return Ok((http.link(""), true));
    }
    let note = match client.cluster().console().await {
        Ok(Some((endpoint, origin))) => match reached_through(&origin, &endpoint) {
            Some(origin) => return Ok((http.secured(origin), true)),
            None if global.local_http_origin().is_some() => {
                return Ok((http.secured(origin), true));
            }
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
        Err(_) if let Some(origin) = global.local_http_origin() => {
            return Ok((http.secured(origin.to_owned()), true));
        }
        Err(_) => {
            "no endpoint reports its HTTP address; if the default is wrong, use --http-endpoint"
        }
    };
    writeln!(io::stderr(), "chainfire: {note}")?;
    Ok((http.link(""), true))
}

/// Checks that a node accepts the access key, and sessions. This needs no quorum.
async fn check_accepted(client: &Client) -> Result<(), CommandError> {
    client.access().who_am_i().await?;
    // An access key that only reads may not ask for the status.
    if let Ok(status) = client.cluster().status().await
        && release(&status) < SESSIONS_SINCE
    {
        return Err(CommandError::Usage(format!(
            "the node runs {}, which does not accept these links; upgrade it, or sign in to its \
             console with an access key",
            status.version
        )));
    }
    Ok(())
}

/// Returns a new session, encoded for the fragment of the link.
fn session(credentials: &Credentials, lasts: Duration) -> io::Result<String> {
    let session = ConsoleSession {
        access_key_id: credentials.access_key_id.clone(),
        ends_seconds: (clock::wall() + lasts).as_secs(),
        nonce: entropy::draw(),
    };
    let id = session.to_string();
    let secret = session.secret(&credentials.secret_access_key);
    let json = SessionJson { id: &id, secret: secret.expose(), ends: session.ends_seconds };
    Ok(URL_SAFE_NO_PAD.encode(serde_json::to_vec(&json).map_err(io::Error::other)?))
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

/// Writes a page that redirects to the link. It replaces the previous page, whose session has
/// expired or soon will.
fn write_page(path: &Path, link: &str) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let link = link.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;");
    let mut file = private_file_options().open(path)?;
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
    fn the_redirect_page_is_private_and_escapes_the_link() {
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
