//! Commands that run for a change, or under a lock.

use std::ffi::{OsStr, OsString};
use std::process::ExitStatus;

use tokio::process::{Child, Command};

use super::failure::CommandError;

/// Starts a command with these variables in its environment. It is killed when it is dropped.
pub(super) fn start(
    command: &[OsString],
    environment: impl IntoIterator<Item = (&'static str, OsString)>,
) -> Result<Child, CommandError> {
    spawn(prepared(command).envs(environment).kill_on_drop(true))
}

/// A program with its arguments.
pub(super) fn prepared(command: &[OsString]) -> Command {
    let (program, arguments) = command.split_first().expect("a command has a name");
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

/// Starts a prepared command.
pub(super) fn spawn(command: &mut Command) -> Result<Child, CommandError> {
    command.spawn().map_err(|source| {
        let command = OsStr::to_string_lossy(command.as_std().get_program()).into_owned();
        CommandError::Spawn { command, source }
    })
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
