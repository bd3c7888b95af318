//! One node: a process, its ports and its directory.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use chainfire::wait::eventually;

use super::keys::cluster_key_file;
use crate::support::launch::{self, Process, show_log_on_failure};
use crate::support::ports::free_address;
use crate::support::timers::patient_settings;

/// One node. Its process is killed when this is dropped; its directory stays with the cluster.
pub struct Node {
    pub name: String,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    pub http: SocketAddr,
    /// The address of the etcd listener. `None` disables the listener.
    pub etcd: Option<SocketAddr>,
    pub data_dir: PathBuf,
    log: PathBuf,
    /// The length of the log in bytes when the node was last started.
    logged_before: usize,
    initial_cluster: Option<String>,
    /// `None` disables authentication.
    cluster_key: Option<PathBuf>,
    own_keys: bool,
    join: Option<(&'static str, String)>,
    /// Arguments that replace the flags for the name, data directory, cluster key and membership.
    command: Option<Vec<String>>,
    working_directory: Option<PathBuf>,
    environment: Vec<(String, String)>,
    /// The settings of its configuration file, without the long timeouts.
    settings: String,
    has_default_timers: bool,
    is_paused: AtomicBool,
    /// The limit on its virtual memory, in bytes.
    pub address_space: Option<u64>,
    process: Option<Process>,
}

impl Node {
    /// Creates a node with its files under `directory`, without starting it.
    pub fn new(name: &str, directory: &Path) -> Self {
        Self {
            name: name.to_owned(),
            client: free_address(),
            peer: free_address(),
            http: free_address(),
            etcd: None,
            data_dir: directory.join(name),
            log: directory.join(format!("{name}.log")),
            logged_before: 0,
            initial_cluster: None,
            cluster_key: Some(cluster_key_file().to_owned()),
            own_keys: false,
            join: None,
            command: None,
            working_directory: None,
            environment: Vec::new(),
            settings: String::new(),
            has_default_timers: false,
            is_paused: AtomicBool::new(false),
            address_space: None,
            process: None,
        }
    }

    /// Creates a node with an existing data directory.
    pub fn at(name: &str, directory: &Path, data_dir: &Path) -> Self {
        let mut node = Self::new(name, directory);
        node.data_dir = data_dir.to_owned();
        node
    }

    /// Uses this `chainfire serve` command line. The harness adds the node's listen addresses.
    pub fn set_command(&mut self, command: &str) {
        let arguments = command.strip_prefix("chainfire serve").expect("a serve command");
        self.command = Some(arguments.split_whitespace().map(str::to_owned).collect());
    }

    /// Sets the working directory of the process.
    pub fn set_working_directory(&mut self, directory: &Path) {
        self.working_directory = Some(directory.to_owned());
    }

    /// Sets `--initial-cluster`.
    pub fn set_initial_cluster(&mut self, initial_members: &str) {
        self.initial_cluster = Some(initial_members.to_owned());
    }

    /// Omits `--initial-cluster`, as for a data directory that already belongs to a cluster.
    pub fn clear_initial_cluster(&mut self) {
        self.initial_cluster = None;
    }

    /// Uses this cluster key file instead of the shared one.
    pub fn set_cluster_key(&mut self, file: &Path) {
        self.cluster_key = Some(file.to_owned());
    }

    /// Passes no cluster key file, so the node generates its own keys.
    pub fn set_own_keys(&mut self) {
        self.own_keys = true;
    }

    /// Omits `--join` and `--bootstrap-from`.
    pub fn clear_join(&mut self) {
        self.join = None;
    }

    /// Disables authentication.
    pub fn set_insecure(&mut self) {
        self.cluster_key = None;
    }

    /// Chooses a new peer address, which takes effect at the next start.
    pub fn move_peer(&mut self) {
        self.peer = free_address();
    }

    /// Sets `--join`.
    pub fn set_join(&mut self, members: &str) {
        self.join = Some(("--join", members.to_owned()));
    }

    /// Sets `--bootstrap-from`: the node fetches a snapshot and waits to be added.
    pub fn set_bootstrap_from(&mut self, members: &str) {
        self.join = Some(("--bootstrap-from", members.to_owned()));
    }

    /// Sets an environment variable, which takes effect at the next start.
    pub fn set_environment(&mut self, name: &str, value: &str) {
        self.environment.retain(|(known, _)| known != name);
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Simulates a full disk by limiting the running node's files to `bytes`. `None` lifts the
    /// limit.
    pub fn limit_files(&self, bytes: Option<u64>) {
        let limit = bytes.map_or("unlimited".to_owned(), |bytes| bytes.to_string());
        let limit = format!("--fsize={limit}:");
        let pid = self.pid().to_string();
        let limited = Command::new("prlimit").args(["--pid", &pid, &limit]).status();
        assert!(limited.expect("prlimit is installed").success(), "{limit} for {}", self.name);
    }

    /// Writes the node's configuration file: these settings, and long timeouts.
    pub fn set_config(&mut self, text: &str) {
        text.clone_into(&mut self.settings);
        self.write_config();
    }

    /// Omits the long timeouts, starting with the next start. A busy machine can then change the
    /// leader or fail a request at any time.
    pub fn use_default_timers(&mut self) {
        self.has_default_timers = true;
    }

    fn write_config(&self) -> PathBuf {
        let path = self.log.with_extension("toml");
        let text = if self.has_default_timers {
            self.settings.clone()
        } else {
            patient_settings(&self.settings)
        };
        fs::write(&path, text).expect("a writable directory");
        path
    }

    /// The process ID of the running node.
    pub fn pid(&self) -> u32 {
        self.process().pid()
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("the node runs")
    }

    /// Whether the node was started, and has been neither killed nor waited for since.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the process. Use [`wait_ready`](Self::wait_ready) to wait until it serves.
    pub fn start(&mut self) {
        self.start_logging_to(launch::append_to(&self.log));
    }

    /// Starts the process with `log` as its standard error.
    pub fn start_logging_to(&mut self, log: Stdio) {
        assert!(self.process.is_none(), "{} is already running", self.name);
        self.logged_before = self.log_bytes().len();
        let etcd = self.etcd.map_or("off".to_owned(), |address| address.to_string());
        // With SIGXFSZ ignored, exceeding the file size limit fails the write and does not kill the
        // process.
        let limit = self.address_space.map(|bytes| format!("; ulimit -v {}", bytes >> 10));
        let mut command =
            launch::after_shell(&format!("trap '' XFSZ{}", limit.unwrap_or_default()));
        command
            .arg("serve")
            .args(["--listen-client", &self.client.to_string()])
            .args(["--listen-peer", &self.peer.to_string()])
            .args(["--listen-http", &self.http.to_string(), "--listen-etcd", &etcd])
            .args(["--listen-metrics", "off"]);
        match &self.command {
            Some(arguments) => {
                command.args(arguments);
            }
            None => self.add_identity_flags(&mut command),
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        if let Some(directory) = &self.working_directory {
            command.current_dir(directory);
        }
        if command.get_args().all(|argument| argument != "--config") {
            command.arg("--config").arg(self.write_config());
        }
        self.is_paused = AtomicBool::new(false);
        command.stdin(Stdio::null());
        self.process = Some(Process::start_logging_to(&mut command, &self.log, log));
    }

    /// Adds the flags for the name, data directory, cluster key and membership.
    fn add_identity_flags(&self, command: &mut Command) {
        command.args(["--name", &self.name]).arg("--data-dir").arg(&self.data_dir);
        match &self.cluster_key {
            _ if self.own_keys => &mut *command,
            Some(file) => command.arg("--cluster-key").arg(file),
            None => command.arg("--insecure-no-auth"),
        };
        if let Some(initial_members) = &self.initial_cluster {
            command.args(["--initial-cluster", initial_members]);
        }
        if let Some((flag, members)) = &self.join {
            command.args([flag, members.as_str()]);
        }
    }

    /// Waits for the node's `ready` line.
    pub fn wait_ready(&self) {
        self.process().wait_ready();
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM.
    pub fn send_sigterm(&self) {
        self.process().signal("TERM");
    }

    /// Sends SIGTERM and waits for the exit status.
    pub fn terminate(&mut self) -> ExitStatus {
        self.send_sigterm();
        self.wait_exit()
    }

    /// Waits for the process to exit on its own.
    pub fn wait_exit(&mut self) -> ExitStatus {
        self.process.take().expect("the node runs").wait_exit()
    }

    /// Kills the node, starts it on the same directory, and waits until it serves.
    pub fn restart(&mut self) {
        self.kill();
        self.start();
        self.wait_ready();
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.process().signal("STOP");
        self.is_paused.store(true, Ordering::Relaxed);
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.process().signal("CONT");
        self.is_paused.store(false, Ordering::Relaxed);
    }

    /// Whether the test has paused the process.
    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// Returns the node's standard error from all of its runs.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&self.log_bytes()).into_owned()
    }

    /// Waits until the node has logged `text` since its last start.
    pub async fn wait_logged(&self, text: &str) {
        eventually(&format!("{} logs '{text}'", self.name), async || {
            let log = self.log_bytes();
            String::from_utf8_lossy(&log[self.logged_before..]).contains(text).then_some(())
        })
        .await;
    }

    /// Waits until the cluster has accepted this start of the node. Readiness does not imply this.
    /// Until then, the cluster may still accept a copy of the data directory instead.
    pub async fn wait_accepted(&self) {
        self.wait_logged("the cluster has confirmed this node's identity").await;
    }

    /// Returns no bytes if the log does not exist yet.
    fn log_bytes(&self) -> Vec<u8> {
        fs::read(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Otherwise, dropping the process prints the log.
        if self.process.is_none() {
            show_log_on_failure(&self.log);
        }
    }
}
