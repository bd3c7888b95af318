//! Runs `chainfire serve`, or another long-running command, for a Rust test.
//!
//! Dropping a [`Process`] kills it. If the test is panicking, the drop also prints the tail of the
//! log. Every wait has a timeout.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

use chainfire::wait::{WAIT_MAX, wait_for};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT};

/// The binary under test.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_chainfire");

/// The variable that sets the number of a node's worker threads.
pub const WORKER_THREADS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// On two processors a node would have one worker, and its tasks would never run in parallel.
const WORKER_THREADS: &str = "4";

/// The variable that sets the timeout of a command's requests. `--timeout` overrides it.
pub const TIMEOUT_VARIABLE: &str = "CHAINFIRE_TIMEOUT";

/// The value of that variable. A command that times out still reports why before the test's wait ends.
pub const TIMEOUT: &str = "60s";

/// How many lines of a log a failing test shows.
const LOG_LINES_SHOWN: usize = 60;

/// A process that is killed on drop.
pub struct Process {
    child: Child,
    output: Arc<(Mutex<Output>, Condvar)>,
    log: PathBuf,
}

/// The standard output of a process so far.
#[derive(Default)]
struct Output {
    lines: Vec<String>,
    ended: bool,
}

impl Process {
    /// Starts `command`, and appends its standard error to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Self {
        Self::start_logging_to(command, log, append_to(log))
    }

    /// Starts `command` with a standard error that need not lead to the file `log`.
    pub fn start_logging_to(command: &mut Command, log: &Path, stderr: Stdio) -> Self {
        if command.get_envs().all(|(name, _)| name != WORKER_THREADS_VARIABLE) {
            command.env(WORKER_THREADS_VARIABLE, WORKER_THREADS);
        }
        let mut child =
            command.stdout(Stdio::piped()).stderr(stderr).spawn().expect("the process starts");
        let pipe = BufReader::new(child.stdout.take().expect("the stream is piped"));
        let output = Arc::new((Mutex::new(Output::default()), Condvar::new()));
        let shared = Arc::clone(&output);
        thread::spawn(move || {
            let (output, changed) = &*shared;
            // Invalid UTF-8 or a read error counts as the end of the output.
            for line in pipe.lines().map_while(Result::ok) {
                output.lock().expect("the lock is not poisoned").lines.push(line);
                changed.notify_all();
            }
            output.lock().expect("the lock is not poisoned").ended = true;
            changed.notify_all();
        });
        Self { child, output, log: log.to_owned() }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits for the first line of output that starts with `prefix`. Returns `None` if the output
    /// ends first.
    pub fn line(&self, prefix: &str) -> Option<String> {
        self.wait_output(&format!("a line that starts with '{prefix}'"), |it| {
            it.starts_with(prefix)
        })
    }

    /// Waits until the node serves, and returns its `ready` line.
    pub fn wait_ready(&self) -> String {
        let line = self.line("ready ");
        line.unwrap_or_else(|| panic!("{}: exited before it was ready", self.log.display()))
    }

    /// The address of a listener, once the node is ready.
    pub fn address(&self, listener: &str) -> String {
        let ready = self.wait_ready();
        let found = ready.split(' ').find_map(|it| it.strip_prefix(listener)?.strip_prefix('='));
        found.unwrap_or_else(|| panic!("no {listener} in '{ready}'")).to_owned()
    }

    /// Waits until the log contains `text`. Panics if the process exits first.
    pub fn wait_logged(&mut self, text: &str) {
        wait_for(text, || {
            assert_eq!(self.child.try_wait().expect("a child"), None, "the process exited");
            read(&self.log).contains(text).then_some(())
        });
    }

    /// Sends a signal, named as in `kill -TERM`. After `STOP`, waits until the process has stopped.
    pub fn signal(&self, signal: &str) {
        send_signal(self.pid(), signal);
        if signal == "STOP" {
            wait_for("the process to stop", || has_stopped(self.pid()));
        }
    }

    /// Waits for the process to exit on its own.
    pub fn wait_exit(mut self) -> ExitStatus {
        self.wait_output("the process to exit", |_| false);
        self.child.wait().expect("a child")
    }

    fn wait_output(&self, what: &str, is_match: impl Fn(&str) -> bool) -> Option<String> {
        let (output, changed) = &*self.output;
        let find = |output: &Output| output.lines.iter().find(|line| is_match(line)).cloned();
        let is_pending = |output: &mut Output| !output.ended && find(output).is_none();
        let output = output.lock().expect("the lock is not poisoned");
        let waited = changed.wait_timeout_while(output, WAIT_MAX, is_pending);
        // The lock is released before the assertion can poison it.
        let (found, waited) =
            waited.map(|(it, waited)| (find(&it), waited)).expect("the lock is not poisoned");
        assert!(!waited.timed_out(), "{}: timed out waiting for {what}", self.log.display());
        found
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ = (self.child.kill(), self.child.wait());
        show_log_on_failure(&self.log);
    }
}

/// Sends a signal with the shell's `kill`, because a minimal Debian has no program of that name.
pub fn send_signal(pid: u32, signal: &str) {
    let sent = Command::new("sh").args(["-c", &format!("kill -{signal} {pid}")]).status();
    assert!(sent.expect("a shell").success(), "SIG{signal} to {pid}");
}

/// Returns whether every thread of a process has stopped. Without `/proc`, it assumes so.
fn has_stopped(pid: u32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.all(|thread| read(&thread.path().join("status")).contains("State:\tT"))
}

/// A command that runs `program`. Each `chainfire` that it starts is patient.
pub fn patient_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env(TIMEOUT_VARIABLE, TIMEOUT);
    command
}

/// [`PROGRAM`], run by a shell after `setup`, such as `umask 0`.
pub fn after_shell(setup: &str) -> Command {
    let mut command = patient_command("sh");
    command.args(["-c", &format!("{setup}; exec \"$0\" \"$@\""), PROGRAM]);
    command
}

/// Gives later child processes the default action for the signals that `nohup` and a shell's `&`
/// make this process ignore.
///
/// An ignored signal stays ignored across `exec`, and a shell cannot trap it. A handler is reset
/// instead, so each such signal gets a handler without effect. Without `/proc`, nothing changes.
pub fn stop_passing_on_ignored_signals() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) else { return };
    let ignored = u128::from_str_radix(mask.trim(), 16).expect("a hexadecimal mask");
    for signal in [SIGHUP, SIGINT, SIGQUIT] {
        if ignored & (1 << (signal - 1)) != 0 {
            signal_hook::flag::register(signal, Arc::default()).expect("the signal can be handled");
        }
    }
}

pub fn append_to(log: &Path) -> Stdio {
    File::options().create(true).append(true).open(log).expect("a writable directory").into()
}

/// Prints the end of a log if the test is failing.
pub fn show_log_on_failure(log: &Path) {
    if thread::panicking() {
        let text = read(log);
        let lines: Vec<&str> = text.lines().collect();
        let end = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
        eprintln!("--- {} ends with\n{end}", log.display());
    }
}

/// Returns an empty string if the log does not exist yet.
fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}
