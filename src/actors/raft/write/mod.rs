//! The write path, from any node to the leader's log and back.
//!
//! `propose` is the main path. It uses `queue` (batching into log entries), `large_writes` (retries
//! of large writes) and `counts`. The leader rejects writes when a member is out of `space`, drives
//! large `deletes` in steps, and runs a write's long `scans` before proposing it. Writes that
//! compete take `turns`. A follower uses `forward` to send writes to the leader, in `batches` where
//! possible.

mod batch_queue;
mod batches;
mod counts;
mod deletes;
mod forward;
mod large_writes;
mod propose;
mod queue;
mod scans;
mod space;
mod space_reports;
mod tombstones;
mod turns;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use self::batches::ForwardQueue;
pub use self::counts::Proposals;
use self::counts::{ClientWrite, ProposalCounts};
use self::large_writes::LargeWrites;
use self::queue::ProposalQueue;
use self::scans::LongScans;
use self::space::Limits;
use self::turns::Turns;
use super::clock::Timekeeper;
use super::engine::Engine;
use super::members::RaftMembers;
use super::replication::Replication;
use crate::runtime::Tasks;
use crate::telemetry::{Passage, SlowLog};

/// The writes that pass through this node.
pub struct Writes {
    engine: Arc<Engine>,
    clock: Arc<Timekeeper>,
    replication: Arc<Replication>,
    members: RaftMembers,
    slow: Arc<SlowLog>,
    proposals: ProposalCounts,
    queue: ProposalQueue,
    forwards: ForwardQueue,
    large_writes: LargeWrites,
    limits: Limits,
    scans: LongScans,
    turns: Turns,
    /// The index of the last forwarded write that this node did not apply in time.
    late_for: AtomicU64,
}

impl Writes {
    /// Large writes continue in `tasks` when their callers give up.
    pub fn new(
        engine: Arc<Engine>,
        clock: Arc<Timekeeper>,
        replication: Arc<Replication>,
        members: RaftMembers,
        slow: Arc<SlowLog>,
        tasks: Tasks,
    ) -> Self {
        let (proposals, queue, limits, scans, late_for) = Default::default();
        let large_writes = LargeWrites::new(tasks);
        Self {
            engine,
            clock,
            replication,
            members,
            slow,
            proposals,
            queue,
            forwards: ForwardQueue::default(),
            large_writes,
            limits,
            scans,
            turns: Turns::default(),
            late_for,
        }
    }

    /// Returns the numbers of pending proposals and failed writes.
    pub fn proposals(&self) -> Proposals {
        self.proposals.read()
    }

    /// Returns the guard that counts a client's write if it fails.
    pub(super) fn begin_client_write(&self) -> ClientWrite<'_> {
        self.proposals.begin_client_write()
    }

    /// Returns the log of slow requests.
    pub fn slow_log(&self) -> &SlowLog {
        &self.slow
    }

    /// Returns when a recent entry was appended, synced and committed on this node.
    pub(crate) fn passage(&self, index: u64) -> Option<Passage> {
        self.engine.log().passage(index)
    }

    /// Rejects further writes, and fails the queued ones because consensus has stopped.
    pub fn close(&self) {
        self.queue.close();
        self.forwards.close();
    }
}
