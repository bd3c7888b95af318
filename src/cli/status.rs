//! `status`: how each node is, and whether there is a quorum.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;

use super::cluster::table;
use super::failure::CommandError;
use super::global::Global;
use super::terminal::Terminal;
use crate::client::{Error, Failure};
use crate::json::{StatusJson, node_role};
use crate::types::{Distrust, MemberRole, NodeStatus};

/// How often it is asked while somebody watches.
const WATCH_EVERY: Duration = Duration::from_secs(2);
/// Timeout of each request that looks for the cause of a failed command.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);
/// Takes the cursor to the first line and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

/// `status`.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct StatusArguments {
    /// Refresh every two seconds until interrupted
    #[arg(long)]
    watch: bool,
}

/// What each endpoint said of its node.
pub(super) type Answers = Vec<(String, Result<NodeStatus, Error>)>;

/// Asks every endpoint, once or again and again.
pub(super) async fn run(
    global: &Global,
    arguments: StatusArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if !arguments.watch {
        return show(global, terminal).await;
    }
    loop {
        if std::io::stdout().is_terminal() {
            terminal.raw(CLEAR.as_bytes())?;
        }
        match show(global, terminal).await {
            Err(error @ (CommandError::Unreachable { .. } | CommandError::NoQuorum { .. })) => {
                terminal.line(error.line())?;
                terminal.flush()?;
            }
            shown => shown?,
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

/// Shows all that answer. One that does not is a failure, and a lost quorum is.
async fn show(global: &Global, terminal: &mut Terminal) -> Result<(), CommandError> {
    let each = global.client_for_one()?.build()?.cluster().status_of_each().await;
    let answered = each.iter().map(|(endpoint, status)| (endpoint.as_str(), status.as_ref().ok()));
    if global.json() {
        let rows: Vec<_> =
            answered.map(|(endpoint, status)| StatusJson::new(endpoint, status)).collect();
        terminal.json(&rows)?;
    } else {
        let mut table = table(&[
            "endpoint",
            "id",
            "name",
            "role",
            "leader",
            "term",
            "log",
            "applied",
            "revision",
            "db bytes",
            "used",
            "deleting",
            "version",
            "untrusted",
        ]);
        for (endpoint, status) in answered {
            table.add_row(status_row(endpoint, status));
        }
        terminal.line(table.to_string())?;
    }
    terminal.flush()?;
    check_quorum(global, &each).await?;
    all_answered(each)
}

/// Reports a lost quorum as such. The client knows only what its last attempt met, which is
/// often one of the stopped nodes.
pub(super) async fn diagnose(
    global: &Global,
    outcome: Result<(), CommandError>,
) -> Result<(), CommandError> {
    let Err(error @ CommandError::Client(Error::Failed(Failure::Unavailable { .. }))) = &outcome
    else {
        return outcome;
    };
    if error.is_rejection() {
        return outcome;
    }
    let global = Global { timeout: global.timeout.min(DIAGNOSIS_TIMEOUT), ..global.clone() };
    let quorum = async {
        let each = global.client_for_one()?.build()?.cluster().status_of_each().await;
        check_quorum(&global, &each).await
    };
    match Box::pin(quorum).await {
        Err(lost @ CommandError::NoQuorum { answering, all }) if answering <= all / 2 => Err(lost),
        _ => outcome,
    }
}

/// An error when no node that answers knows a leader.
async fn check_quorum(global: &Global, each: &Answers) -> Result<(), CommandError> {
    let mut answered = each.iter().filter_map(|(_, status)| status.as_ref().ok()).peekable();
    if answered.peek().is_none() || answered.any(|status| status.leader_id.is_some()) {
        return Ok(());
    }
    let members = global.client_for_one()?.connect().await?.cluster().members().await?;
    let voters = members.into_iter().filter(|member| member.role == MemberRole::Voter);
    let voters: Vec<_> = voters.map(|member| member.client_addr).collect();
    let all = voters.len();
    // A member registers its address through the first leader.
    if voters.iter().any(String::is_empty) {
        return Err(CommandError::NoQuorum {
            answering: each.iter().filter(|it| it.1.is_ok()).count(),
            all,
        });
    }
    let asked = global.at(voters).client_for_one()?.build()?.cluster().status_of_each().await;
    let answering = asked.iter().filter(|(_, status)| status.is_ok()).count();
    Err(CommandError::NoQuorum { answering, all })
}

/// An error when an endpoint said nothing.
pub(super) fn all_answered(each: Answers) -> Result<(), CommandError> {
    let all = each.len();
    let reasons: Vec<_> = each.into_iter().filter_map(|(_, status)| status.err()).collect();
    match reasons.first() {
        None => Ok(()),
        Some(first) => {
            Err(CommandError::Unreachable { missing: reasons.len(), all, first: first.clone() })
        }
    }
}

fn status_row(endpoint: &str, status: Option<&NodeStatus>) -> Vec<String> {
    let Some(status) = status else {
        return vec![endpoint.to_owned(), String::new(), String::new(), "unreachable".to_owned()];
    };
    let leader = status.leader_id.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
    vec![
        endpoint.to_owned(),
        status.node_id.to_string(),
        status.name.clone(),
        node_role(status.role).to_owned(),
        leader,
        status.term.to_string(),
        status.last_log_index.to_string(),
        status.applied_index.to_string(),
        status.revision.to_string(),
        status.db_size_bytes.to_string(),
        space(status),
        deletes(status),
        status.version.clone(),
        untrusted(status),
    ]
}

/// How much of what it may its state takes.
fn space(status: &NodeStatus) -> String {
    let space = status.space;
    let share = space.used_bytes.saturating_mul(100).checked_div(space.limit_bytes);
    let full = if space.is_full { " FULL" } else { "" };
    share.map_or_else(|| "-".to_owned(), |share| format!("{share}%{full}"))
}

/// Deletes of many keys that are being written out: at which revision, and how far they are.
fn deletes(status: &NodeStatus) -> String {
    let each = status.deletes.iter();
    let each: Vec<_> = each.map(|it| format!("{}: {} keys", it.revision, it.deleted)).collect();
    each.join(", ")
}

/// Why the node does not trust what it holds; nothing when it does.
fn untrusted(status: &NodeStatus) -> String {
    let names: Vec<_> = status.untrusted.iter().map(Distrust::name).collect();
    names.join(", ")
}
