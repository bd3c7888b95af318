//! Nodes: processes of the product's own binary, each in a slot with an address of its own.

mod clocks;
mod disks;
mod logs;
mod processes;
mod questions;
mod unsynced;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Instant;

use chainfire::Client;
use chainfire::auth::Credentials;

use crate::arguments::Arguments;
use crate::endpoints::Endpoints;
use crate::network::{self, Network};
use crate::random::{Rng, Stream};
use crate::run;
use crate::world::Shared;
use clocks::Clock;

pub use disks::Hang;
pub use processes::{End, REFUSALS};
pub use unsynced::Loss;

/// The variable that says which mended fault is back (`src/failpoint/planted.rs` of the crate).
const PLANTED_FAULT: &str = "CHAINFIRE_PLANTED_FAULT";
/// The ports of a slot begin here, ten apart.
const FIRST_PORT: usize = 24_001;

/// What lies under a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// A directory of the machine's own disk.
    Plain,
    /// A small file system of its own: it can be full, stall, and lose what it had not written.
    FileSystem,
    /// Noted write by write: what was not synced can be taken back in any choice of blocks.
    Noted,
    /// As noted, and its syncs return before anything is safe.
    Lying,
}

/// What a run needs of its machines.
#[derive(Clone, Copy, Debug)]
pub struct Machines {
    pub switch: bool,
    /// Nodes that found the cluster.
    pub initial_members: usize,
    /// Places for nodes.
    pub slots: usize,
    pub disk: Disk,
    /// The size of a [`Disk::FileSystem`].
    pub disk_mib: u64,
    pub own_clocks: bool,
    /// Configuration of every node.
    pub config: &'static str,
}

impl Machines {
    /// Nodes on loopback and plain directories.
    pub const fn plain(initial_members: usize, slots: usize) -> Self {
        let (disk, disk_mib) = (Disk::Plain, 256);
        Self {
            switch: false,
            initial_members,
            slots,
            disk,
            disk_mib,
            own_clocks: false,
            config: "",
        }
    }

    pub const fn switched(self) -> Self {
        Self { switch: true, ..self }
    }

    pub const fn on(self, disk: Disk) -> Self {
        Self { disk, ..self }
    }

    /// Each node has a file system of this size.
    pub const fn on_mib(self, disk_mib: u64) -> Self {
        Self { disk: Disk::FileSystem, disk_mib, ..self }
    }

    pub const fn with_clocks(self) -> Self {
        Self { own_clocks: true, ..self }
    }

    pub const fn configured(self, config: &'static str) -> Self {
        Self { config, ..self }
    }
}

/// A place for a node: an address, a directory, perhaps a process.
pub struct Slot {
    pub name: String,
    pub dir: PathBuf,
    pub log: PathBuf,
    pub child: Option<Child>,
    pub frozen: bool,
    /// How it joins; none = a founder.
    pub join: Option<Vec<String>>,
    /// Counts the machines that stood here.
    pub generation: u32,
    /// Whether a node shall run here.
    pub wanted: bool,
    pub down_since: Option<Instant>,
    pub disk: Disk,
    /// It was done something that it may refuse to start with, by name; what.
    pub damaged: Option<String>,
    /// How often it refused since.
    pub refusals: u32,
    /// The binary that its node runs.
    pub bin: PathBuf,
}

type Spawn = (Command, mpsc::Sender<std::io::Result<Child>>);

pub struct Cluster {
    pub bin: PathBuf,
    pub root: PathBuf,
    pub slots: Vec<Slot>,
    pub initial_members: usize,
    pub network: Option<Arc<Network>>,
    pub world: Shared,
    /// What was done and seen, with its time.
    pub events: Vec<(u64, String)>,
    /// When faults began: recoveries are measured from here.
    pub faults: Vec<u64>,
    /// What no fault explains.
    pub surprises: Vec<String>,
    /// How processes and requests ended, for the summary.
    pub endings: Vec<String>,
    pub credentials: Credentials,
    pub admin: Option<Client>,
    /// Environment of every node.
    pub environment: Vec<(String, String)>,
    trace: bool,
    clocks: Vec<Option<Clock>>,
    /// Choices of what an unsynced write becomes.
    disk_rng: Rng,
    spawner: mpsc::Sender<Spawn>,
}

/// A thread that starts processes: they die with the thread that started them, so it lives as long
/// as this process.
fn spawner() -> mpsc::Sender<Spawn> {
    let (sender, receiver) = mpsc::channel::<Spawn>();
    std::thread::spawn(move || {
        while let Ok((mut command, reply)) = receiver.recv() {
            // Whoever asked may be gone.
            let _ = reply.send(command.spawn());
        }
    });
    sender
}

impl Cluster {
    pub fn new(arguments: &Arguments, machines: &Machines, world: Shared) -> Result<Self, String> {
        let (bin, seed, root) = (arguments.bin.clone(), arguments.seed, run::root());
        fs::create_dir_all(&root).map_err(|error| format!("{}: {error}", root.display()))?;
        let keys = root.join("keys");
        let first_bin = arguments.previous.as_ref().unwrap_or(&arguments.bin);
        let made = Command::new(first_bin).args(["keygen", "--out"]).arg(&keys).output();
        match made {
            Ok(output) if output.status.success() => {}
            other => return Err(format!("{} keygen: {other:?}", first_bin.display())),
        }
        let credentials = Credentials::load(&keys.join("root-credentials.toml"))
            .map_err(|error| error.to_string())?;
        let extra = std::env::var("TORTURE_CONFIG").unwrap_or_default();
        let config = format!("{}{extra}", machines.config);
        fs::write(root.join("node.toml"), config).map_err(|error| error.to_string())?;
        let network = machines.switch.then(|| Network::new(machines.slots, seed)).transpose()?;
        let fault = arguments.planted.iter();
        let environment = fault.map(|fault| (PLANTED_FAULT.into(), fault.clone())).collect();
        let mut cluster = Self {
            bin,
            root,
            slots: vec![],
            initial_members: machines.initial_members,
            network,
            world,
            events: vec![],
            faults: vec![],
            surprises: vec![],
            endings: vec![],
            credentials,
            admin: None,
            environment,
            trace: arguments.trace,
            clocks: vec![],
            disk_rng: Rng::stream(seed, Stream::Disk, 0),
            spawner: spawner(),
        };
        for slot in 0..machines.slots {
            cluster.add_slot(slot, machines, first_bin)?;
        }
        Ok(cluster)
    }

    fn add_slot(&mut self, slot: usize, machines: &Machines, bin: &Path) -> Result<(), String> {
        let clock = machines.own_clocks.then(|| Clock::new(&self.root, slot)).transpose()?;
        self.clocks.push(clock);
        let disk_root = self.disk_root(slot);
        fs::create_dir_all(&disk_root).map_err(|error| error.to_string())?;
        let dir = disk_root.join(format!("n{slot}"));
        self.slots.push(Slot {
            name: format!("n{slot}"),
            dir,
            log: self.root.join(format!("n{slot}.log")),
            child: None,
            frozen: false,
            join: None,
            generation: 0,
            bin: bin.to_owned(),
            wanted: slot < machines.initial_members,
            down_since: None,
            disk: machines.disk,
            damaged: None,
            refusals: 0,
        });
        if machines.disk == Disk::FileSystem {
            self.make_file_system(slot, machines.disk_mib)?;
        }
        Ok(())
    }

    fn host(&self, slot: usize) -> String {
        if self.network.is_some() { network::address(slot) } else { "127.0.0.1".into() }
    }

    pub fn client_addr(&self, slot: usize) -> String {
        format!("{}:{}", self.host(slot), FIRST_PORT + slot * 10)
    }

    pub fn peer_addr(&self, slot: usize) -> String {
        format!("{}:{}", self.host(slot), FIRST_PORT + 1 + slot * 10)
    }

    pub fn http_addr(&self, slot: usize) -> String {
        format!("{}:{}", self.host(slot), FIRST_PORT + 2 + slot * 10)
    }

    pub fn etcd_addr(&self, slot: usize) -> String {
        format!("{}:{}", self.host(slot), FIRST_PORT + 3 + slot * 10)
    }

    pub fn say(&mut self, what: impl Into<String>) {
        let what = what.into();
        if self.trace {
            eprintln!("{:9.3} {what}", self.world.now() as f64 / 1e9);
        }
        self.events.push((self.world.now(), what));
    }

    /// A fault begins: recovery is measured from here.
    pub fn fault(&mut self, what: impl Into<String>) {
        self.faults.push(self.world.now());
        self.say(what);
    }

    /// Something that no fault explains.
    pub fn surprise(&mut self, what: impl Into<String>) {
        let what = what.into();
        self.say(what.clone());
        self.surprises.push(what);
    }

    /// How something ended, for the summary: what, how, how long it took.
    pub fn ended(&mut self, what: impl Into<String>) {
        self.endings.push(what.into());
    }

    /// Returns what clients need to reach the slots.
    pub fn endpoints(&self) -> Endpoints {
        Endpoints {
            world: self.world.clone(),
            addresses: (0..self.slots.len()).map(|slot| self.client_addr(slot)).collect(),
            credentials: self.credentials.clone(),
        }
    }

    pub fn client(
        &self,
        slots: &[usize],
        timeout_ms: u64,
        attempt_ms: u64,
        follow: bool,
    ) -> Client {
        self.endpoints().client(slots, timeout_ms, attempt_ms, follow)
    }

    /// A client of every slot.
    pub fn client_of_all(&self, timeout_ms: u64, attempt_ms: u64, follow: bool) -> Client {
        self.endpoints().client_of_all(timeout_ms, attempt_ms, follow)
    }

    /// Starts the initial members and waits until each answers a linearizable read.
    pub async fn bootstrap(&mut self) -> Result<(), String> {
        for slot in 0..self.initial_members {
            self.start(slot);
        }
        for slot in 0..self.initial_members {
            let read = self.client(&[slot], 30_000, 1_000, false).get("ready").await;
            read.map_err(|error| format!("n{slot}: {error}: {}", self.log_tail(slot, 3)))?;
        }
        self.admin = Some(self.client_of_all(800, 400, false));
        Ok(())
    }

    /// Ends the nodes and prints the surprises and panics; returns whether there were none. The
    /// logs are kept if there were, or with `keep`.
    pub fn finish(mut self, keep: bool) -> bool {
        self.look();
        self.stop_all();
        self.unmount_all();
        let mut findings = std::mem::take(&mut self.surprises);
        findings.extend(self.log_summary().panics);
        for finding in &findings {
            println!("    {finding}");
        }
        // Leftovers in a temporary directory are no finding.
        if findings.is_empty() && !keep {
            let _ = fs::remove_dir_all(&self.root);
            return true;
        }
        for slot in (0..self.slots.len()).filter(|_| !keep) {
            let _ = fs::remove_file(self.disk_root(slot).with_extension("img"));
        }
        println!("    logs kept in {}", self.root.display());
        findings.is_empty()
    }

    /// Everything is put right: the network, the clocks, the frozen, the dead.
    pub fn heal(&mut self) {
        if let Some(network) = &self.network {
            network.heal();
        }
        for slot in 0..self.slots.len() {
            self.reset_clock(slot);
            if self.slots[slot].frozen {
                self.thaw(slot);
            }
            if self.slots[slot].wanted && self.slots[slot].child.is_none() {
                self.start(slot);
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop_all();
    }
}
