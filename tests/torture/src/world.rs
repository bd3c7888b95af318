//! The state that the tasks of one run share.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::arguments::ClientFault;
use crate::history::{Leases, Names, Op};

pub struct World {
    start: Instant,
    pub names: Names,
    pub stop: AtomicBool,
    /// Counts starts and ends of the process in each slot.
    processes: Vec<AtomicU32>,
    pub history: Mutex<Vec<Op>>,
    pub leases: Mutex<Leases>,
    /// Observations that no order of operations could explain.
    pub broken: Mutex<Vec<String>>,
    pub client_fault: Option<ClientFault>,
    pub last_revision: AtomicU64,
    /// Whether history is compacted, so that clients must not read old revisions.
    pub no_history_reads: bool,
    /// The number of preloaded keys `p/N`, which have large values.
    pub preloaded: AtomicU64,
    /// Set by the simulation: pauses the caller's machine once the caller yields.
    pub pause_machine: OnceLock<fn(Duration)>,
    /// Set by the simulation: is called with the ID of a client whose request has succeeded.
    pub on_success: OnceLock<fn(u32)>,
}

pub type SharedWorld = Arc<World>;

impl World {
    pub fn new(
        slots: usize,
        client_fault: Option<ClientFault>,
        no_history_reads: bool,
    ) -> SharedWorld {
        Arc::new(Self {
            start: Instant::now(),
            names: Names::default(),
            stop: AtomicBool::new(false),
            processes: (0..slots).map(|_| AtomicU32::new(0)).collect(),
            history: Mutex::default(),
            leases: Mutex::default(),
            broken: Mutex::default(),
            client_fault,
            last_revision: AtomicU64::new(0),
            no_history_reads,
            preloaded: AtomicU64::new(0),
            pause_machine: OnceLock::new(),
            on_success: OnceLock::new(),
        })
    }

    /// Nanoseconds since the run began.
    pub fn now(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    pub fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub fn process(&self, slot: Option<usize>) -> u32 {
        slot.map_or(0, |slot| self.processes[slot].load(Ordering::SeqCst))
    }

    pub fn process_changed(&self, slot: usize) {
        self.processes[slot].fetch_add(1, Ordering::SeqCst);
    }

    pub fn last_revision(&self) -> u64 {
        self.last_revision.load(Ordering::Relaxed)
    }

    /// Records that leadership is being transferred now.
    pub fn leadership_moves(&self) {
        self.leases.lock().unwrap().clocks.moves.push(self.now());
    }

    pub fn report_broken(&self, what: String) {
        self.broken.lock().unwrap().push(what);
    }
}
