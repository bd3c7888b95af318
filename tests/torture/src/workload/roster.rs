//! Creates the clients of a run. Some are pinned to one node, and some have very short timeouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use chainfire::Client;

use super::Worker;
use crate::arguments::Arguments;
use crate::cluster::Cluster;
use crate::history::Workload;
use crate::random::{Rng, Stream};

/// The numbers of lease clients and lock clients.
const HOLDERS: u32 = 12;
const LOCKERS: u32 = 6;
/// A clock that catches up after a freeze shortens only leases that were last renewed just before the thaw.
const HOLDERS_UNDER_FREEZE: u32 = 120;

/// The settings of one client.
struct Profile {
    workload: Workload,
    pin: Option<usize>,
    timeout_ms: u64,
    attempt_ms: u64,
    think_ms: u64,
}

struct RosterBuilder<'a> {
    arguments: &'a Arguments,
    cluster: &'a Cluster,
    rng: Rng,
    others: Vec<Client>,
    workers: Vec<Worker>,
}

/// Creates the clients of a run. The same seed yields the same clients.
pub fn create_workers(arguments: &Arguments, cluster: &Cluster) -> Vec<Worker> {
    let initial_members: Vec<usize> = (0..cluster.initial_members).collect();
    let others =
        initial_members.iter().map(|slot| cluster.client(&[*slot], 500, 500, false)).collect();
    let rng = Rng::stream(arguments.seed, Stream::Clients, 0);
    let mut builder = RosterBuilder { arguments, cluster, rng, others, workers: vec![] };
    if arguments.wants("register") {
        for slot in 0..cluster.slots.len() {
            builder.add(Workload::Register, Some(slot), 1_500, 700, 8);
        }
        builder.add_unpinned(6, Workload::Register, 3_000, 600, 8);
        builder.add(Workload::Register, None, 3_000, 6, 8);
        builder.add(Workload::Register, None, 300, 150, 8);
    }
    if arguments.wants("set") {
        builder.set();
    }
    if arguments.wants("bank") {
        for slot in initial_members {
            builder.add(Workload::Bank, Some(slot), 1_500, 700, 15);
        }
        builder.add_unpinned(3, Workload::Bank, 3_000, 600, 15);
    }
    if arguments.wants("skew") {
        builder.add_unpinned(4, Workload::Skew, 2_000, 500, 40);
    }
    if arguments.wants("lease") {
        let holders =
            if arguments.command == "freeze-all" { HOLDERS_UNDER_FREEZE } else { HOLDERS };
        builder.add_unpinned(holders, Workload::Lease, 3_000, 600, 20);
    }
    if arguments.wants("lock") {
        builder.add_unpinned(LOCKERS, Workload::Lock, 3_000, 600, 20);
    }
    builder.workers
}

impl RosterBuilder<'_> {
    fn set(&mut self) {
        self.add_unpinned(3, Workload::Set, 3_000, 600, 12);
        // Clients that retry each request many times, and clients whose requests mostly time out.
        self.add_unpinned(3, Workload::Set, 4_000, 4, 12);
        self.add_unpinned(2, Workload::Set, 6, 3, 25);
        // A client that opens a new session for every write.
        let addresses: Vec<String> =
            (0..self.cluster.slots.len()).map(|slot| self.cluster.client_addr(slot)).collect();
        let credentials = self.cluster.credentials.clone();
        let turn = AtomicU32::new(0);
        let fresh = move || {
            let mut order = addresses.clone();
            order.rotate_left(turn.fetch_add(1, Ordering::Relaxed) as usize % addresses.len());
            Client::builder()
                .endpoints(order)
                .credentials(&credentials)
                .timeout(Duration::from_secs(3))
                .attempt_timeout(Duration::from_millis(6))
                .follow_leader(false)
                .build()
                .expect("a client")
        };
        self.add(Workload::Set, None, 3_000, 5, 30).fresh = Some(Arc::new(fresh));
        self.add(Workload::Set, None, 3_000, 500, 20).cancels = true;
    }

    /// Adds `count` clients that may use any node.
    fn add_unpinned(
        &mut self,
        count: u32,
        workload: Workload,
        timeout_ms: u64,
        attempt_ms: u64,
        think_ms: u64,
    ) {
        for _ in 0..count {
            self.add(workload, None, timeout_ms, attempt_ms, think_ms);
        }
    }

    fn add(
        &mut self,
        workload: Workload,
        pin: Option<usize>,
        timeout_ms: u64,
        attempt_ms: u64,
        think_ms: u64,
    ) -> &mut Worker {
        let profile = Profile { workload, pin, timeout_ms, attempt_ms, think_ms };
        let worker = self.worker(&profile);
        self.workers.push(worker);
        self.workers.last_mut().expect("just added")
    }

    fn worker(&mut self, profile: &Profile) -> Worker {
        let client = match profile.pin {
            Some(slot) => {
                self.cluster.client(&[slot], profile.timeout_ms, profile.attempt_ms, false)
            }
            None => {
                let mut order: Vec<usize> = (0..self.cluster.slots.len()).collect();
                let first = self.rng.index(order.len());
                order.rotate_left(first);
                // A lock client does not follow the leader, because that would continue while the
                // worker is frozen.
                let follow = self.rng.chance(60) && profile.workload != Workload::Lock;
                self.cluster.client(&order, profile.timeout_ms, profile.attempt_ms, follow)
            }
        };
        Worker {
            world: Arc::clone(&self.cluster.world),
            client,
            id: self.workers.len() as u32 + 1,
            pin: profile.pin,
            workload: profile.workload,
            rng: Rng::new(self.rng.next()),
            timeout: Duration::from_millis(profile.timeout_ms),
            think_us: profile.think_ms * 1_000 * 100 / self.arguments.load,
            others: self.others.clone(),
            log: vec![],
            next_element: 0,
            fresh: None,
            cancels: false,
        }
    }
}
