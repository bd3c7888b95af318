//! What becomes of holders, waiters and their commands when a lock is lost or a signal arrives.

use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use chainfire::client::{Client, Error, Failure};
use chainfire::types::KeyValue;
use chainfire::wait::{eventually, soon};
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::harness::{Cluster, chainfire, command, root_credentials_file};

/// So long that no renewal and no expiry falls into a test.
const LONG: Duration = Duration::from_secs(600);

/// Starts a child, and an orphan in a session of its own. All three note their process IDs.
const TREE: &str =
    "sleep 200 & a=$!; b=$(setsid sleep 200 >/dev/null & echo $!); echo $$ $a $b >pids; wait";

/// A node, and a directory for the commands that run under its lock `jobs`.
struct Site {
    cluster: Cluster,
    client: Client,
}

/// A process that is killed with the test.
struct Running(Child);

impl Site {
    fn new() -> Self {
        let cluster = Cluster::of_one();
        Self { client: cluster.client(), cluster }
    }

    fn start(&self, mut command: Command) -> Running {
        command.current_dir(self.cluster.directory()).stdin(Stdio::piped()).stdout(Stdio::null());
        command.env("CHAINFIRE_ENDPOINTS", self.cluster.endpoints());
        Running(command.spawn().expect("started"))
    }

    fn lock(&self, options: &[&str], script: &str) -> Running {
        self.start(command(&[&["lock", "jobs"], options, &["--", "sh", "-c", script]].concat()))
    }

    /// A program that finds `chainfire` in its path.
    fn program(&self, program: &str, arguments: &[&str]) -> Running {
        let binary = std::path::Path::new(env!("CARGO_BIN_EXE_chainfire"));
        let directory = binary.parent().expect("a directory").display();
        let mut command = Command::new(program);
        command.env("PATH", format!("{directory}:{}", std::env::var("PATH").expect("set")));
        command.env("CHAINFIRE_CREDENTIALS", root_credentials_file()).args(arguments);
        command.env("HISTFILE", "").env("SHELL", "/bin/sh");
        self.start(command)
    }

    /// Types `chainfire lock` into an interactive shell on a pseudo-terminal.
    fn lock_at_terminal(&self, options: &str, script: &str) -> Running {
        std::fs::write(self.cluster.directory().join("job"), script).expect("written");
        let mut terminal = self.program("script", &["-qc", "exec bash --norc -i", "/dev/null"]);
        terminal.press(&format!("chainfire lock jobs {options} -- sh job\n"));
        terminal
    }

    /// Waits until a command has written a line to this file.
    async fn line(&self, file: &str) -> String {
        let path = self.cluster.directory().join(file);
        let read = async || Some(std::fs::read_to_string(&path).ok()?.strip_suffix('\n')?.into());
        eventually(file, read).await
    }

    async fn keys(&self) -> Vec<KeyValue> {
        self.client.prefix("jobs/").await.expect("the node serves").kvs
    }

    async fn wait_for_keys(&self, count: usize) -> Vec<KeyValue> {
        let keys = async || Some(self.keys().await).filter(|keys| keys.len() == count);
        eventually("the queue has its length", keys).await
    }

    async fn delete_key(&self) {
        let key = self.wait_for_keys(1).await.remove(0).key;
        self.client.delete(key).await.expect("the node serves");
    }

    /// Waits until every process in the file `pids` is in one of these states. `Z` includes gone.
    async fn wait_for_tree(&self, states: &str) {
        let pids = self.line("pids").await;
        let state = |pid| {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next()).unwrap_or('Z')
        };
        let reached = async || pids.split(' ').all(|pid| states.contains(state(pid))).then_some(());
        eventually(&format!("{pids} are in state {states}"), reached).await;
    }
}

impl Running {
    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("it runs");
    }

    fn press(&mut self, keys: &str) {
        self.0.stdin.as_mut().expect("piped").write_all(keys.as_bytes()).expect("it reads");
    }

    async fn exit(&mut self) -> ExitStatus {
        eventually("it exits", async || self.0.try_wait().expect("a child")).await
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_leaders_and_waiters_learn_that_their_key_is_gone() {
    let site = Site::new();
    let lock = site.client.lock("jobs").ttl(LONG).await.expect("nobody holds it");
    let waiter = tokio::spawn(site.client.lock("jobs").ttl(LONG).into_future());
    let keys = site.wait_for_keys(2).await;
    let waiting = keys.iter().find(|pair| pair.key != lock.key()).expect("the other one");
    site.client.delete(waiting.key.clone()).await.expect("the node serves");
    let waited = soon(waiter).await.expect("no panic");
    assert!(matches!(waited, Err(Error::Failed(Failure::LeaseLost))), "{waited:?}");
    assert!(lock.lease().is_held());
    site.delete_key().await;
    soon(lock.lost()).await;
    assert!(!lock.lease().is_held());

    let leader = site.client.election("jobs").campaign("one").ttl(LONG).await.expect("it leads");
    leader.proclaim("uno").await.expect("a put is no loss");
    site.client.leases().revoke(leader.lease().id()).await.expect("the node serves");
    soon(leader.lost()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_key_kills_the_whole_tree() {
    let site = Site::new();
    let mut holder = site.lock(&["--ttl", "600"], TREE);
    site.wait_for_tree("S").await;
    site.delete_key().await;
    site.wait_for_tree("Z").await;
    assert_eq!(holder.exit().await.code(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_holder_takes_the_whole_tree_with_it() {
    let site = Site::new();
    let holder = site.lock(&["--ttl", "600"], TREE);
    site.wait_for_tree("S").await;
    holder.signal(Signal::KILL);
    site.wait_for_tree("Z").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_guard_takes_the_whole_tree_with_it() {
    let site = Site::new();
    let mut holder = site.lock(&["--ttl", "600"], &format!("echo $PPID >guard; {TREE}"));
    site.wait_for_tree("S").await;
    let guard = Pid::from_raw(site.line("guard").await.parse().expect("a number"));
    kill_process(guard.expect("not 0"), Signal::KILL).expect("it runs");
    site.wait_for_tree("Z").await;
    assert_eq!(holder.exit().await.code(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tree_stops_and_continues_with_its_holder() {
    let site = Site::new();
    let holder = site.lock(&["--ttl", "600"], TREE);
    site.wait_for_tree("S").await;
    holder.signal(Signal::STOP);
    site.wait_for_tree("T").await;
    holder.signal(Signal::CONT);
    site.wait_for_tree("S").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_stays_suspended_at_a_terminal_is_killed_when_its_lease_runs_out() {
    let site = Site::new();
    let mut terminal = site.lock_at_terminal("--ttl 3", TREE);
    site.wait_for_tree("S").await;
    terminal.press("\x1a");
    site.wait_for_tree("Z").await;
    terminal.press("fg; echo $? >status\n");
    assert_eq!(site.line("status").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn at_a_terminal_a_revoked_lease_kills_the_whole_tree() {
    let site = Site::new();
    let _terminal = site.lock_at_terminal("--ttl 600", TREE);
    site.wait_for_tree("S").await;
    site.client.leases().revoke(site.keys().await[0].lease).await.expect("the node serves");
    site.wait_for_tree("Z").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prompt_reads_the_terminal_although_the_input_is_redirected() {
    let site = Site::new();
    let script = "echo >asked; read -r word </dev/tty; echo $word >answer";
    let mut terminal = site.lock_at_terminal("--ttl 600 </dev/null", script);
    site.line("asked").await;
    terminal.press("yes\n");
    assert_eq!(site.line("answer").await, "yes");
    site.wait_for_keys(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_runs_a_trap_once_and_leaves_nothing() {
    let site = Site::new();
    // Background processes of a script ignore SIGINT.
    let script = format!("trap 'sleep 0.5; echo done >>trapped' INT; {TREE}");
    let mut terminal = site.lock_at_terminal("--ttl 600 --grace 5", &script);
    site.wait_for_tree("S").await;
    terminal.press("\x03");
    site.wait_for_keys(0).await;
    site.wait_for_tree("Z").await;
    assert_eq!(site.line("trapped").await, "done");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_is_forwarded_and_the_lock_is_held_until_the_trap_has_run() {
    for signal in [Signal::TERM, Signal::HUP] {
        let site = Site::new();
        let script = format!("trap 'echo >trapped; read -r word; exit 7' TERM HUP; {TREE}");
        let mut holder = site.lock(&["--ttl", "600", "--grace", "600"], &script);
        site.wait_for_tree("S").await;
        holder.signal(signal);
        site.line("trapped").await;
        assert_eq!(site.keys().await.len(), 1);
        holder.press("\n");
        assert_eq!(holder.exit().await.code(), Some(7));
        assert_eq!(site.keys().await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tree_that_ignores_the_signal_is_killed_after_the_grace_period() {
    let site = Site::new();
    let mut holder = site.lock(&["--grace", "1"], &format!("trap '' TERM; {TREE}"));
    site.wait_for_tree("S").await;
    holder.signal(Signal::TERM);
    assert_eq!(holder.exit().await.code(), Some(1));
    site.wait_for_tree("Z").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nohup_protects_the_holder_and_its_command() {
    let site = Site::new();
    let script = "kill -HUP $$; echo >ready; read -r word; exit 7";
    let mut holder =
        site.program("nohup", &["chainfire", "lock", "jobs", "--", "sh", "-c", script]);
    site.line("ready").await;
    holder.signal(Signal::HUP);
    holder.press("\n");
    assert_eq!(holder.exit().await.code(), Some(7));
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_gives_up_has_removed_its_key_when_it_exits() {
    let site = Site::new();
    let lock = site.client.lock("jobs").ttl(LONG).await.expect("nobody holds it");
    let endpoints = site.cluster.endpoints();
    let late =
        chainfire(&["--endpoints", &endpoints, "lock", "jobs", "--ttl", "600", "--wait", "1"]);
    let error = String::from_utf8_lossy(&late.stderr);
    assert_eq!(late.status.code(), Some(1));
    assert!(error.contains("not acquired within 1s") && !error.contains("--timeout"), "{error}");
    assert_eq!(site.keys().await.len(), 1);
    for arguments in [&["lock", "jobs"][..], &["elect", "jobs", "me"]] {
        let mut waiter = site.start(command(&[arguments, &["--ttl", "600"]].concat()));
        site.wait_for_keys(2).await;
        waiter.signal(Signal::TERM);
        assert_eq!(waiter.exit().await.signal(), Some(Signal::TERM.as_raw()));
        assert_eq!(site.keys().await.len(), 1);
    }
    lock.release().await.expect("the node serves");
    let mut holder = site.start(command(&["lock", "jobs", "--ttl", "600", "--", "./missing"]));
    assert_eq!(holder.exit().await.code(), Some(1));
    assert_eq!(site.keys().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fenced_write_of_the_manual_succeeds_only_under_the_lock() {
    let site = Site::new();
    let page = include_str!("../../docs/locks.md");
    let script = page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next());
    std::fs::write(site.cluster.directory().join("publish.sh"), script.expect("an example"))
        .expect("written");
    let line = "chainfire lock jobs -- sh -c 'sh publish.sh first; export -p | grep _LOCK_ >stale' \
                && . ./stale && sh publish.sh late";
    site.program("sh", &["-c", line]).exit().await;
    site.line("stale").await;
    let report = site.client.get("report").await.expect("the node serves");
    assert_eq!(report.expect("it was written").value, "first");
}
