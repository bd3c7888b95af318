//! One node: a process, its ports and its directory.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use chainfire::wait::eventually;

use super::keys::cluster_key_file;
use super::ports::free_address;
use crate::support::launch::{self, Process, show_log_on_failure};

/// One node. Its process is killed when this is dropped; its directory stays with the cluster.
pub struct Node {
    pub name: String,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    pub http: SocketAddr,
    /// Where etcd's clients are served; none = nowhere.
    pub etcd: Option<SocketAddr>,
    pub data_dir: PathBuf,
    log: PathBuf,
    /// How long the log was when the node was started last.
    logged_before: usize,
    initial_cluster: Option<String>,
    /// None = it runs without authentication.
    cluster_key: Option<PathBuf>,
    own_keys: bool,
    join: Option<(&'static str, String)>,
    /// What it is started with instead of all of the above.
    command: Option<Vec<String>>,
    working_directory: Option<PathBuf>,
    environment: Vec<(String, String)>,
    config: Option<PathBuf>,
    /// The limit on its virtual memory, in bytes.
    pub address_space: Option<u64>,
    process: Option<Process>,
}

impl Node {
    /// A node that was not started yet, with its files under `directory`.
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
            config: None,
            address_space: None,
            process: None,
        }
    }

    /// A node whose directory is there already.
    pub fn at(name: &str, directory: &Path, data_dir: &Path) -> Self {
        let mut node = Self::new(name, directory);
        node.data_dir = data_dir.to_owned();
        node
    }

    /// Has it started by a printed command, with what is this machine's own added.
    pub fn set_command(&mut self, command: &str) {
        let arguments = command.strip_prefix("chainfire serve").expect("a command to serve");
        self.command = Some(arguments.split_whitespace().map(str::to_owned).collect());
    }

    /// Has it started in this directory.
    pub fn set_working_directory(&mut self, directory: &Path) {
        self.working_directory = Some(directory.to_owned());
    }

    /// Names the founders it is started with.
    pub fn set_initial_cluster(&mut self, initial_members: &str) {
        self.initial_cluster = Some(initial_members.to_owned());
    }

    /// Names no founders: its directory knows its cluster.
    pub fn clear_initial_cluster(&mut self) {
        self.initial_cluster = None;
    }

    /// Gives it another key file than all other nodes.
    pub fn set_cluster_key(&mut self, file: &Path) {
        self.cluster_key = Some(file.to_owned());
    }

    /// Gives it no key file: it makes its own keys.
    pub fn set_own_keys(&mut self) {
        self.own_keys = true;
    }

    /// Has it join nobody: its directory knows its cluster.
    pub fn clear_join(&mut self) {
        self.join = None;
    }

    /// Has it run without authentication.
    pub fn set_insecure(&mut self) {
        self.cluster_key = None;
    }

    /// Has it listen for peers elsewhere from its next start on.
    pub fn move_peer(&mut self) {
        self.peer = free_address();
    }

    /// Has it join through these members.
    pub fn set_join(&mut self, members: &str) {
        self.join = Some(("--join", members.to_owned()));
    }

    /// Has it take a snapshot from these members and wait.
    pub fn set_bootstrap_from(&mut self, members: &str) {
        self.join = Some(("--bootstrap-from", members.to_owned()));
    }

    /// Sets a variable of its environment, from its next start on.
    pub fn set_environment(&mut self, name: &str, value: &str) {
        self.environment.retain(|(known, _)| known != name);
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Has its files end at `bytes` from now on, as a full disk has; none = as long as they like.
    pub fn limit_files(&self, bytes: Option<u64>) {
        let limit = bytes.map_or("unlimited".to_owned(), |bytes| bytes.to_string());
        let limit = format!("--fsize={limit}:");
        let pid = self.pid().to_string();
        let limited = Command::new("prlimit").args(["--pid", &pid, &limit]).status();
        assert!(limited.expect("prlimit is there").success(), "{limit} for {}", self.name);
    }

    /// Gives it a configuration file with this text.
    pub fn set_config(&mut self, text: &str) {
        let path = self.log.with_extension("toml");
        fs::write(&path, text).expect("a writable directory");
        self.config = Some(path);
    }

    /// The process id of the running node.
    pub fn pid(&self) -> u32 {
        self.process().pid()
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("the node runs")
    }

    /// Whether it was started and not yet seen to end.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the process. [`wait_ready`](Self::wait_ready) says when it serves.
    pub fn start(&mut self) {
        self.start_logging_to(launch::append_to(&self.log));
    }

    /// Starts the process with `log` as its standard error.
    pub fn start_logging_to(&mut self, log: Stdio) {
        assert!(self.process.is_none(), "{} runs already", self.name);
        self.logged_before = self.log_bytes().len();
        let etcd = self.etcd.map_or("off".to_owned(), |address| address.to_string());
        // A file at its limit is a failed write, not a signal that ends the process.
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
            Some(arguments) => drop(command.args(arguments)),
            None => self.name_its_place(&mut command),
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        if let Some(directory) = &self.working_directory {
            command.current_dir(directory);
        }
        if let Some(config) = &self.config {
            command.arg("--config").arg(config);
        }
        command.stdin(Stdio::null());
        self.process = Some(Process::start_logging_to(&mut command, &self.log, log));
    }

    /// Which node of which cluster it is.
    fn name_its_place(&self, command: &mut Command) {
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

    /// Waits for the line that says that the node serves.
    pub fn wait_ready(&self) {
        self.process().wait_ready();
    }

    /// Ends it at once, as a power cut would end the process: SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM.
    pub fn ask_to_stop(&self) {
        self.process().signal("TERM");
    }

    /// Asks it to end: SIGTERM. Answers how it did.
    pub fn terminate(&mut self) -> ExitStatus {
        self.ask_to_stop();
        self.wait_exit()
    }

    /// Waits for the process to end by itself.
    pub fn wait_exit(&mut self) -> ExitStatus {
        self.process.take().expect("the node runs").wait_exit()
    }

    /// Starts it again on the same directory and waits until it serves.
    pub fn restart(&mut self) {
        self.kill();
        self.start();
        self.wait_ready();
    }

    /// Freezes the process: SIGSTOP.
    pub fn pause(&self) {
        self.process().signal("STOP");
    }

    /// Lets a frozen process go on: SIGCONT.
    pub fn resume(&self) {
        self.process().signal("CONT");
    }

    /// What the node wrote to standard error so far, over all its starts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&self.log_bytes()).into_owned()
    }

    /// Waits until the node has logged `text` since it was started last.
    pub async fn wait_logged(&self, text: &str) {
        eventually(&format!("{} logs '{text}'", self.name), async || {
            let log = self.log_bytes();
            String::from_utf8_lossy(&log[self.logged_before..]).contains(text).then_some(())
        })
        .await;
    }

    /// Waits until the cluster has accepted this start of the node. Being ready does not say so:
    /// until then, a copy of the data directory may still be accepted in its place.
    pub async fn wait_accepted(&self) {
        self.wait_logged("the cluster knows this start of the node").await;
    }

    /// Empty while there is no log.
    fn log_bytes(&self) -> Vec<u8> {
        fs::read(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // A process that is still there shows the log itself.
        if self.process.is_none() {
            show_log_on_failure(&self.log);
        }
    }
}
