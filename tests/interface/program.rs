//! Runs a `chainfire` binary of any release in a temporary directory.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use chainfire::auth::Credentials;
use chainfire::wait::WAIT_MAX;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use crate::support::launch::{PROGRAM, Process, TIMEOUT, TIMEOUT_VARIABLE};

pub const CREDENTIALS: &str = "a/root-credentials.toml";

pub struct Program {
    binary: PathBuf,
    directory: TempDir,
    endpoint: Option<String>,
}

impl Program {
    pub fn current() -> Self {
        Self::new(PROGRAM.as_ref())
    }

    pub fn new(binary: &Path) -> Self {
        let binary = binary.canonicalize().expect("the binary exists");
        Self { binary, directory: TempDir::new().expect("a directory"), endpoint: None }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn credentials(&self) -> Credentials {
        Credentials::load(&self.path(CREDENTIALS)).expect("the node wrote credentials")
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(line.split_whitespace()).current_dir(&self.directory).kill_on_drop(true);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env(TIMEOUT_VARIABLE, TIMEOUT);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(endpoint) = &self.endpoint {
            command.env("CHAINFIRE_ENDPOINTS", endpoint).env("CHAINFIRE_CREDENTIALS", CREDENTIALS);
        }
        command
    }

    pub async fn run(&self, line: &str) -> Output {
        finish(&mut self.command(line), "").await
    }

    /// Starts node `a`, to which all later commands connect.
    pub async fn bootstrap(&mut self) -> Process {
        let node = self.serve("a", "").await;
        self.endpoint = Some(node.address("client"));
        node
    }

    /// Starts node `b`.
    pub async fn add_learner(&self) -> Process {
        let leader = self.endpoint.as_ref().expect("a node is running");
        let flags = format!("--learner --cluster-key a/cluster-key.toml --join {leader}");
        self.serve("b", &flags).await
    }

    /// Starts a node that logs to `NAME.log`, and waits until it is ready.
    pub async fn serve(&self, name: &str, flags: &str) -> Process {
        let help = text(&self.run("serve --help").await.stdout);
        let mut command = self.command(&format!("serve --name {name} --data-dir {name} {flags}"));
        for listener in ["client", "peer", "http", "etcd", "metrics"] {
            let flag = format!("--listen-{listener}");
            if help.contains(&flag) {
                command.args([&flag, "127.0.0.1:0"]);
            }
        }
        let node = self.start(name, command.env("CHAINFIRE_LOG", "chainfire=debug"));
        node.wait_ready();
        node
    }

    /// Starts a long-running command that logs to `NAME.log`.
    pub fn start(&self, name: &str, command: &mut Command) -> Process {
        Process::start(command.as_std_mut(), &self.path(&format!("{name}.log")))
    }
}

pub async fn finish(command: &mut Command, input: &str) -> Output {
    let mut child = command.spawn().expect("the program starts");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).await.expect("it reads");
    let output = timeout(WAIT_MAX, child.wait_with_output()).await;
    output.unwrap_or_else(|_| panic!("{command:?} hangs")).expect("its output")
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
