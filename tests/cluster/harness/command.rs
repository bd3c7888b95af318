//! Runs the command-line client.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use super::keys::root_credentials_file;
use crate::support::launch::{PROGRAM, patient_command};

/// Runs `chainfire` with these arguments and no standard input.
pub fn chainfire(arguments: &[&str]) -> Output {
    command(arguments).stdin(Stdio::null()).output().expect("the binary starts")
}

/// Runs `chainfire` with these arguments and this standard input.
pub fn chainfire_with_input(arguments: &[&str], input: &[u8]) -> Output {
    let mut child = command(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut pipe = child.stdin.take().expect("the stream is piped");
    std::thread::scope(|scope| {
        scope.spawn(move || {
            // A command that fails may exit before it has read all of its input.
            let _ = pipe.write_all(input);
        });
        child.wait_with_output().expect("the process is a child of this one")
    })
}

/// Builds a `chainfire` command with these arguments and root's credentials.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = patient_command(PROGRAM);
    command
        .args(arguments)
        .env_remove("CHAINFIRE_ENDPOINTS")
        .env("CHAINFIRE_CREDENTIALS", root_credentials_file());
    command
}
