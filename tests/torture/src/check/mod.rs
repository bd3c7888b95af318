//! The checks: strict serializability by revision, and linearizability of each register by search.
//!
//! A violation depends only on what clients observed. The checks do not know which faults were
//! injected: a node may refuse to start, repair itself or be down, but no response may be wrong.

mod invariants;
mod leases;
mod locks;
mod order;
mod registers;
mod replay;
mod revisions;
mod search;
mod timeline;
mod watches;

use std::collections::BTreeMap;

use crate::history::{Leases, Names, Op, Seen};

use timeline::Timeline;

pub use replay::Replay;
pub use watches::check as check_watches;

/// The number of violations of each kind whose description is kept.
const TEXTS_MAX: usize = 6;

/// The result of the checks.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// For each kind of violation, the count and the first few descriptions.
    pub violations: BTreeMap<&'static str, (u64, Vec<String>)>,
    /// The number of registers that were searched.
    pub searched: u64,
    /// The number of registers whose search exceeded its limits.
    pub undecided: u64,
    /// Serializable reads that went back across a restart of their node: their count, and the
    /// largest distance in revisions.
    pub went_back: (u64, u64),
    /// The number of leases that were seen to expire and whose deadline is known.
    pub leases_ended: u64,
    /// The longest time by which a lease outlived its TTL, excluding time without a leader.
    pub lease_overrun_max_ms: i64,
    /// The number of guarded writes that were rejected because their client had lost the lock.
    pub stale_writes_refused: u64,
}

impl Report {
    fn violation(&mut self, kind: &'static str, text: String) {
        let entry = self.violations.entry(kind).or_default();
        entry.0 += 1;
        if entry.1.len() < TEXTS_MAX {
            entry.1.push(text);
        }
    }

    pub fn total(&self) -> u64 {
        self.violations.values().map(|v| v.0).sum()
    }

    pub fn kinds(&self) -> String {
        self.violations.iter().map(|(k, v)| format!("{k}:{}", v.0)).collect::<Vec<_>>().join(" ")
    }
}

/// The input of every check.
struct Evidence<'a> {
    names: &'a Names,
    history: &'a [Op],
    replay: &'a Replay,
}

impl Evidence<'_> {
    fn describe(&self, op: &Op) -> String {
        op.describe(self.names)
    }
}

pub fn check(names: &Names, history: &[Op], leases: &Leases, replay: &Replay) -> Report {
    let mut report = Report::default();
    let evidence = Evidence { names, history, replay };
    let placed = revisions::check(&evidence, &mut report);
    order::real_time(&evidence, &placed, &mut report);
    order::future(&evidence, &placed, &mut report);
    order::serializable_reads(&evidence, &mut report);
    invariants::check(&evidence, &mut report);
    registers::check(&evidence, &mut report);
    let timeline = Timeline::new(history);
    leases::check(&evidence, leases, &timeline, &mut report);
    locks::check(&evidence, &timeline, &mut report);
    report
}

/// Returns whether two observations of a key agree. An unknown version (0) matches any version.
fn same(a: Option<Seen>, b: Option<Seen>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            let versions = a.version == b.version && a.create_revision == b.create_revision;
            a.value == b.value
                && a.mod_revision == b.mod_revision
                && (a.version == 0 || b.version == 0 || versions)
        }
        _ => false,
    }
}
