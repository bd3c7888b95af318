//! The operators' guide, played: the commands of its pages are run as they are written.
//!
//! What a page names of its machines (an address, a directory, an id) stands for something here. What
//! installs packages and images is run by `tests/packages`; openssl and curl need not be there.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use chainfire::wait::eventually;
use tempfile::TempDir;

use crate::cluster::harness::{Cluster, Node, cluster_key_file, root_credentials_file};

/// What a page shows after `$ `, with what it prints.
#[derive(Default)]
struct Shown {
    command: String,
    prints: Vec<String>,
}

/// The commands of a page in its order, by section.
fn sections(page: &str) -> Vec<Vec<Shown>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/operations").join(page);
    let text = fs::read_to_string(path).expect("the page is there");
    let (mut sections, mut is_console) = (vec![Vec::<Shown>::new()], false);
    for line in text.lines().map(str::trim_start) {
        let section = sections.last_mut().expect("there is one");
        match line.strip_prefix("$ ") {
            _ if line.starts_with("```") => is_console = line == "```console",
            _ if !is_console && line.starts_with("## ") => sections.push(Vec::new()),
            // Typed as root, it changes the machine.
            _ if !is_console || line.starts_with("# ") => {}
            Some(command) => section.push(Shown { command: command.to_owned(), prints: vec![] }),
            None => {
                if let Some(shown) = section.last_mut() {
                    match shown.command.strip_suffix('\\') {
                        Some(begun) => shown.command = format!("{begun}{line}"),
                        None => shown.prints.push(line.to_owned()),
                    }
                }
            }
        }
    }
    sections
}

/// Where a page is played.
struct Stage {
    /// Nodes and commands that go on until somebody ends them.
    nodes: Vec<Node>,
    going_on: Vec<(String, Child)>,
    endpoints: String,
    credentials: PathBuf,
    /// What is written, and what it stands for.
    stands_for: Vec<(String, String)>,
    directory: TempDir,
}

impl Stage {
    fn new(endpoints: String) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::copy(cluster_key_file(), directory.path().join("cluster-key.toml")).expect("copied");
        Self {
            nodes: Vec::new(),
            going_on: Vec::new(),
            endpoints,
            credentials: root_credentials_file().to_owned(),
            stands_for: Vec::new(),
            directory,
        }
    }

    fn let_stand(&mut self, written: &str, real: impl ToString) {
        self.stands_for.push((written.to_owned(), real.to_string()));
    }

    /// Plays every section of a page. `clears`: each begins without the nodes and directories of the
    /// one before. Returns how many commands were run.
    fn play(&mut self, page: &str, clears: bool) -> usize {
        let mut played = 0;
        for section in sections(page) {
            for shown in section.iter().filter(|shown| is_played(&shown.command)) {
                self.run(shown);
                played += 1;
            }
            for (command, child) in &mut self.going_on {
                let ended = child.try_wait().expect("a child of this process");
                assert_eq!(ended, None, "{page}: it goes on until somebody ends it: {command}");
            }
            if clears {
                self.clear();
            }
        }
        played
    }

    fn clear(&mut self) {
        self.nodes.clear();
        for entry in fs::read_dir(self.directory.path()).expect("it is there") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                fs::remove_dir_all(path).expect("nobody uses it");
            }
        }
    }

    fn run(&mut self, shown: &Shown) {
        let stands_for = self.stands_for.iter();
        let command = stands_for
            .fold(shown.command.clone(), |command, (written, real)| command.replace(written, real));
        let named = command.split(' ').skip_while(|word| *word != "--endpoints").nth(1);
        let mut endpoints = named.into_iter().flat_map(|list| list.split(','));
        assert!(endpoints.all(|it| it.starts_with("127.")), "not on loopback: {command}");
        if command.starts_with("chainfire serve") {
            return self.serve(&command);
        }
        if [" watch ", " elect ", " keep-alive "].iter().any(|verb| command.contains(verb)) {
            let child = self
                .shell(&format!("exec {command}"))
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("there is a shell");
            self.going_on.push((command, child));
            return;
        }
        let output = self.shell(&command).output().expect("there is a shell");
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8(printed).expect("text");
        let is_refused = shown.prints.iter().any(|line| line.starts_with("chainfire: refused"));
        let expected = i32::from(is_refused);
        assert_eq!(output.status.code(), Some(expected), "{command}\n{printed}");
        self.compare(shown, &printed);
    }

    /// Compares what was printed with what the page shows: its words, where no digit is in them. Ids
    /// that the page shows stand for the real ones from here on.
    fn compare(&mut self, shown: &Shown, printed: &str) {
        let words: HashSet<&str> = printed.split_whitespace().collect();
        // Of a table, the names of its columns.
        let lines = if printed.starts_with(' ') { 1 } else { shown.prints.len() };
        for line in shown.prints.iter().take(lines).take_while(|line| !line.ends_with("...")) {
            let is_fixed = |word: &&str| word.chars().all(|letter| letter.is_ascii_alphabetic());
            for word in line.split(' ').filter(is_fixed).filter(|word| !word.is_empty()) {
                assert!(words.contains(word), "{}: {line}\n{printed}", shown.command);
            }
        }
        for (line, real) in shown.prints.iter().zip(printed.lines()) {
            for (word, real) in line.split_whitespace().zip(real.split_whitespace()) {
                if word.len() == 16 && word.chars().all(|letter| letter.is_ascii_hexdigit()) {
                    self.let_stand(word, real);
                }
            }
        }
    }

    /// Starts a node by a command of the page, on ports of its own. Those who ask the default port ask
    /// the last one that was started like this.
    fn serve(&mut self, command: &str) {
        let mut node = Node::new(&format!("guide{}", self.nodes.len()), self.directory.path());
        let others = format!("--name a --data-dir a --initial-cluster a={}", node.peer);
        let others = if command.contains("--join") { "" } else { &others };
        node.set_command(command.replace("...", others).trim_end());
        node.set_working_directory(self.directory.path());
        node.start();
        node.wait_ready();
        self.let_stand("127.0.0.1:4601", node.client);
        if self.endpoints.is_empty() {
            self.endpoints = node.client.to_string();
        }
        self.nodes.push(node);
    }

    fn shell(&self, command: &str) -> Command {
        let program = Path::new(env!("CARGO_BIN_EXE_chainfire")).parent().expect("a directory");
        let mut path = OsString::from(program);
        path.push(":");
        path.push(std::env::var_os("PATH").expect("a path"));
        let mut shell = Command::new("sh");
        shell
            .args(["-c", command])
            .current_dir(self.directory.path())
            .env("PATH", path)
            .env("CHAINFIRE_ENDPOINTS", &self.endpoints)
            .env("CHAINFIRE_CREDENTIALS", &self.credentials)
            .stdin(Stdio::null());
        shell
    }

    /// Writes a program that succeeds.
    fn write_program(&self, name: &str) {
        let path = self.directory.path().join(name);
        fs::write(&path, "#!/bin/sh\n").expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).expect("set");
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        for (_, child) in &mut self.going_on {
            // Fails only when it has ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn is_played(command: &str) -> bool {
    let elsewhere = ["sudo ", "deploy/", "podman ", "umask ", "openssl ", "printf ", "curl "];
    !elsewhere.iter().any(|program| command.starts_with(program)) && !command.contains("--tls-ca")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_watched_and_upgraded_as_the_guide_says() {
    let cluster = Cluster::start(3);
    let mut stage = Stage::new(cluster.endpoints());
    for (written, node) in ["4611", "4621", "4631"].iter().zip(&cluster.nodes) {
        stage.let_stand(&format!("127.0.0.1:{written}"), node.client);
    }
    // jq need not be there.
    let revision = r#"grep -o '"revision": *[0-9]*' | head -n 1 | grep -o '[0-9]*$'"#;
    stage.let_stand("jq '.[0].revision'", revision);
    stage.write_program("reload.sh");
    stage.write_program("backup.sh");
    cluster.client().put("old/1", "v").await.expect("put");
    assert_eq!(stage.play("alerts.md", false), 2);
    assert_eq!(stage.play("run.md", false), 9);
    assert_eq!(stage.play("upgrade.md", false), 6);
}

#[test]
fn a_cluster_is_installed_and_secured_as_the_guide_says() {
    let mut stage = Stage::new(String::new());
    assert_eq!(stage.play("install.md", true), 1);
    let mut stage = Stage::new(String::new());
    stage.credentials = stage.directory.path().join("keys/root-credentials.toml");
    assert_eq!(stage.play("secure.md", false), 13);
}

#[test]
fn members_join_and_leave_as_the_guide_says() {
    let cluster = Cluster::start(2);
    let mut stage = Stage::new(cluster.endpoints());
    stage.let_stand("127.0.0.1:24611", cluster.nodes[0].client);
    stage.let_stand("demote a", "demote n1");
    assert_eq!(stage.play("members.md", true), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_made_and_restored_as_the_guide_says() {
    let mut cluster = Cluster::new(3);
    let (sealed, plain) = (cluster.directory().join("sealed"), cluster.directory().join("plain"));
    for (node, directory) in cluster.nodes.iter_mut().zip([&sealed, &plain]) {
        fs::create_dir(directory).expect("made");
        let is_sealed = directory == &sealed;
        node.set_config(&format!(
            "[backup]\nevery_seconds = 3600\nkeep = 1\ndirectory = {directory:?}\nseal = {is_sealed}\n"
        ));
    }
    cluster.start_all();
    let first = async |directory: &Path, ending: &str| {
        eventually("a backup", async || {
            let files = fs::read_dir(directory).ok()?.map(|file| file.expect("readable").path());
            files.into_iter().find(|path| path.extension().is_some_and(|end| end == ending))
        })
        .await
    };
    let (opens, _) = (first(&sealed, "sealed").await, first(&plain, "snap").await);
    // The survivor, and the member that is copied.
    cluster.nodes[2].terminate();
    let stopped = cluster.nodes[2].data_dir.display().to_string();

    let mut stage = Stage::new(cluster.endpoints());
    stage.let_stand("/backup/chainfire/a-20261220T030000Z.sealed", opens.display());
    stage.let_stand("/backup/chainfire", plain.display());
    stage.let_stand("127.0.0.1:24611", cluster.nodes[0].client);
    stage.let_stand("/var/lib/chainfire", &stopped);
    stage.let_stand("/mnt/member-b", &stopped);
    assert_eq!(stage.play("backup.md", true), 12);
}
