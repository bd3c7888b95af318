//! Commands that run for a change, or under a lock.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::process::ExitStatus;

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use super::failure::CommandError;

/// Starts a command with these variables in its environment. It is killed when it is dropped.
pub(super) fn start(
    command: &[OsString],
    environment: impl IntoIterator<Item = (&'static str, OsString)>,
) -> Result<Child, CommandError> {
    spawn(prepared(command, environment))
}

/// Does the same, and has the command's own children killed with it.
pub(super) fn start_all(
    command: &[OsString],
    environment: impl IntoIterator<Item = (&'static str, OsString)>,
) -> Result<Group, CommandError> {
    let mut command = prepared(command, environment);
    // Only the terminal's own group may read from it.
    let guard = if io::stdin().is_terminal() { None } else { start_guard(&mut command) };
    Ok(Group { child: spawn(command)?, guard })
}

/// Gives a command a process group of its own. Signals to our group do not reach that one, so it is led by
/// a shell that kills it when its input closes: when this process ends, even by `kill -9`. Without a
/// shell the command stays in our group.
#[cfg(unix)]
fn start_guard(command: &mut Command) -> Option<Child> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "trap '' HUP INT TERM; read -r line; kill -s KILL 0"]);
    let guard = shell.stdin(std::process::Stdio::piped()).process_group(0).spawn().ok()?;
    command.process_group(guard.id()?.cast_signed());
    Some(guard)
}

#[cfg(not(unix))]
fn start_guard(_command: &mut Command) -> Option<Child> {
    None
}

fn prepared(
    command: &[OsString],
    environment: impl IntoIterator<Item = (&'static str, OsString)>,
) -> Command {
    let (program, arguments) = command.split_first().expect("a command has a name");
    let mut command = Command::new(program);
    command.args(arguments).envs(environment).kill_on_drop(true);
    command
}

fn spawn(mut command: Command) -> Result<Child, CommandError> {
    command.spawn().map_err(|source| {
        let command = OsStr::to_string_lossy(command.as_std().get_program()).into_owned();
        CommandError::Spawn { command, source }
    })
}

/// A command and what it started.
pub(super) struct Group {
    child: Child,
    /// The leader of their process group; none when they are in ours.
    guard: Option<Child>,
}

impl Group {
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        // What a command leaves running when it ends by itself is meant to go on.
        if let Some(mut guard) = self.guard.take() {
            guard.kill().await?;
        }
        Ok(status)
    }

    pub(super) async fn kill(&mut self) -> io::Result<()> {
        #[cfg(unix)]
        if let Some(group) = self.guard.as_ref().and_then(Child::id)
            && let Some(group) = i32::try_from(group).ok().and_then(Pid::from_raw)
        {
            // All of it may have ended by itself.
            let _ = kill_process_group(group, Signal::KILL);
        }
        self.child.kill().await
    }
}

/// A command's end as this one's: nothing when it succeeded.
pub(super) fn ended(status: ExitStatus) -> Result<(), CommandError> {
    if status.success() {
        return Ok(());
    }
    // One that a signal ended has no code.
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
    Err(CommandError::Child { code })
}
