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
    let is_own = cfg!(unix) && !io::stdin().is_terminal();
    #[cfg(unix)]
    if is_own {
        command.process_group(0);
    }
    Ok(Group { child: spawn(command)?, is_own })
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
    /// Whether they are a group of processes. One that reads from a terminal belongs to the terminal's.
    is_own: bool,
}

impl Group {
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    pub(super) async fn kill(&mut self) -> io::Result<()> {
        #[cfg(unix)]
        if let Some(group) = self.child.id().filter(|_| self.is_own)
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
