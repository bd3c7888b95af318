//! An unpacked fixture, and the processes that run in it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::ports::{Ports, address};

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_chainfire");
pub const ROOT: &str = "keys/root-credentials.toml";

pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    for _ in 0..6_000 {
        match attempt() {
            Some(found) => return found,
            None => std::thread::park_timeout(Duration::from_millis(20)),
        }
    }
    panic!("timed out waiting for {what}");
}

pub struct Site {
    nodes: BTreeMap<char, Child>,
    root: TempDir,
    _ports: Ports,
}

impl Site {
    pub fn unpack(fixture: &str) -> Self {
        println!("fixture {fixture}");
        let root = TempDir::new().expect("a directory");
        let path =
            format!("{}/tests/releases/fixtures/{fixture}.tar.zst", env!("CARGO_MANIFEST_DIR"));
        let packed = fs::read(path).expect("a fixture");
        let archive = ruzstd::decoding::StreamingDecoder::new(&packed[..]).expect("zstd");
        tar::Archive::new(archive).unpack(root.path()).expect("tar");
        Self { nodes: BTreeMap::new(), root, _ports: Ports::take() }
    }

    pub fn path(&self, relative: &str) -> PathBuf {
        self.root.path().join(relative)
    }

    pub fn read(&self, relative: &str) -> Vec<u8> {
        fs::read(self.path(relative)).expect(relative)
    }

    pub fn write(&self, relative: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path(relative), contents).expect(relative);
    }

    pub fn log(&self, name: char) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    /// Writes a configuration file for a node that the fixture does not have.
    pub fn configure(&self, name: char, settings: &str) {
        let [client, peer, http] = [0, 1, 2].map(|listener| address(name, listener));
        let text = format!(
            "name = '{name}'\ndata_dir = '{name}'\nlisten_client = '{client}'\n\
             listen_peer = '{peer}'\nlisten_http = '{http}'\n{settings}\n\
             auth.cluster_key = 'keys/cluster-key.toml'\n"
        );
        self.write(&format!("{name}.toml"), text);
    }

    /// Starts a node with its configuration file; `program` may have an environment or a wrapper.
    pub fn spawn(&mut self, name: char, program: &mut Command) {
        let log = File::create(self.path(&format!("{name}.log"))).expect("a log");
        program.args(["serve", "--config", &format!("{name}.toml"), "--listen-metrics", "off"]);
        program.args(["--listen-etcd", &address(name, 3)]).current_dir(self.root.path());
        program.stdout(log.try_clone().expect("a descriptor")).stderr(log);
        assert!(!self.nodes.contains_key(&name));
        self.nodes.insert(name, program.spawn().expect("a process"));
    }

    pub fn start(&mut self, names: &str) {
        names.chars().for_each(|name| self.spawn(name, &mut Command::new(PROGRAM)));
        names.chars().for_each(|name| self.wait_for_line(name, "ready node="));
    }

    pub fn wait_for_line(&mut self, name: char, text: &str) {
        wait_for(text, || {
            assert_eq!(self.exit_code(name), None, "node {name} exited");
            self.log(name).contains(text).then_some(())
        });
    }

    /// Starts node `a`, which must fail. Returns its error message.
    pub fn refusal(&mut self, program: &mut Command) -> String {
        self.spawn('a', program);
        let code = wait_for("the node to exit", || {
            assert!(!self.log('a').contains("ready node="), "the node serves");
            self.exit_code('a')
        });
        assert_eq!(code, 1);
        self.kill_all();
        let log = self.log('a');
        log.lines().find(|line| line.starts_with("chainfire: ")).expect("a message").to_owned()
    }

    fn exit_code(&mut self, name: char) -> Option<i32> {
        let status = self.nodes.get_mut(&name).expect("a node").try_wait().expect("a child");
        status.map(|status| status.code().unwrap_or(-1))
    }

    pub fn kill_all(&mut self) {
        for mut node in std::mem::take(&mut self.nodes).into_values() {
            let _ended = (node.kill(), node.wait());
        }
    }

    pub fn attempt(&self, name: char, credentials: &str, line: &str) -> Output {
        let mut command = Command::new(PROGRAM);
        command.args(["--endpoints", &address(name, 0), "--credentials", credentials]);
        command.args(["--timeout", "60s", "-o", "json"]).args(line.split_whitespace());
        command.current_dir(self.root.path()).output().expect("a process")
    }

    /// Runs a command that must succeed. Output that is not JSON is returned as a string.
    pub fn run(&self, name: char, line: &str) -> Value {
        let Output { status, stdout, stderr } = self.attempt(name, ROOT, line);
        assert!(status.success(), "{line}: {}", String::from_utf8_lossy(&stderr));
        serde_json::from_slice(&stdout).unwrap_or_else(|_| String::from_utf8_lossy(&stdout).into())
    }

    /// The checksum of every file with contents below a directory.
    pub fn checksums(&self, relative: &str) -> BTreeMap<PathBuf, u32> {
        fn collect(path: &Path, found: &mut BTreeMap<PathBuf, u32>) {
            for entry in fs::read_dir(path).expect("a directory") {
                let path = entry.expect("an entry").path();
                match fs::read(&path) {
                    Ok(bytes) if bytes.is_empty() => {}
                    Ok(bytes) => drop(found.insert(path, crc32fast::hash(&bytes))),
                    Err(_) => collect(&path, found),
                }
            }
        }
        let mut found = BTreeMap::new();
        collect(&self.path(relative), &mut found);
        found
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.kill_all();
        if std::thread::panicking() {
            ('a'..='e').for_each(|name| println!("--- {name}\n{}", self.log(name)));
        }
    }
}
