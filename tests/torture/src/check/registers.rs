//! Converts each register's operations to events, and searches for a linearization of them.

use std::collections::{HashMap, HashSet};

use super::search::{Event, RegisterOp, linearizable, shrink};
use super::{Evidence, Report};
use crate::history::{Key, Kind, OPEN, Observation, Op, Outcome, Value, Workload};

/// The client that writes the initial data.
pub const FIRST_CLIENT: u32 = 0;

pub fn check(evidence: &Evidence, report: &mut Report) {
    for (key, events) in events(evidence.history) {
        report.searched += 1;
        match linearizable(&events) {
            Some(true) => {}
            None => report.undecided += 1,
            Some(false) => {
                let describe = |e: &Event| {
                    format!("\n      {:?} {}", e.step, evidence.describe(&evidence.history[e.op]))
                };
                let some: String = shrink(&events).iter().map(describe).collect();
                let text = format!("{}: {some}", evidence.names.key_name(key));
                report.violation("not-linearizable", text);
            }
        }
    }
}

/// The values that clients observed. They translate the revisions in compares into values.
struct Observations {
    at: HashMap<(Key, u64), Value>,
    observed: HashSet<Value>,
}

impl Observations {
    fn new(history: &[Op]) -> Self {
        let mut observations = Self { at: HashMap::new(), observed: HashSet::new() };
        for op in history {
            for (key, seen) in op.observed.iter().chain(&op.before) {
                let Some(s) = seen else { continue };
                observations.at.insert((*key, s.mod_revision), s.value);
                if op.outcome == Outcome::Ok {
                    observations.observed.insert(s.value);
                }
            }
        }
        observations
    }

    /// Returns a write's effect on its register, or `None` if its outcome is unknown and no client
    /// observed its value.
    fn write(&self, key: Key, op: &Op) -> Option<RegisterOp> {
        let unknown = op.outcome == Outcome::Unknown;
        let to = op.puts.first().map_or(0, |put| put.1);
        if unknown && to != 0 && !self.observed.contains(&to) {
            return None;
        }
        let Some((_, revision)) = op.compares.first() else {
            return Some(match value_of(&op.before) {
                Some(before) if !unknown => RegisterOp::Swap(before, to),
                _ => RegisterOp::Put(to),
            });
        };
        let from = match revision {
            0 => 0,
            revision => self.at.get(&(key, *revision)).copied().unwrap_or(Value::MAX),
        };
        Some(if unknown {
            RegisterOp::CasUnknown(from, to)
        } else if op.held {
            RegisterOp::Cas(from, to)
        } else {
            RegisterOp::CasFailed(from, value_of(&op.observed).unwrap_or(0))
        })
    }
}

/// Returns the value of the first observation. The value 0 means that the key did not exist.
fn value_of(list: &[Observation]) -> Option<Value> {
    list.first().map(|(_, seen)| seen.map_or(0, |s| s.value))
}

fn events(history: &[Op]) -> HashMap<Key, Vec<Event>> {
    let observations = Observations::new(history);
    let mut by_key: HashMap<Key, Vec<Event>> = HashMap::new();
    for (i, op) in history.iter().enumerate() {
        let mut push = |key: Key, step: RegisterOp| {
            let returned_at = if op.outcome == Outcome::Unknown { OPEN } else { op.returned_at };
            by_key.entry(key).or_default().push(Event { call: op.call, returned_at, step, op: i });
        };
        if op.client == FIRST_CLIENT && op.workload == Workload::Set {
            // The initial data.
            for (key, value) in &op.puts {
                push(*key, RegisterOp::Put(*value));
            }
            continue;
        }
        let local = matches!(op.kind, Kind::Serializable | Kind::Historic);
        if op.workload != Workload::Register || op.outcome == Outcome::Failed || local {
            continue;
        }
        let put = op.puts.first().map(|put| put.0);
        let deleted = op.deletes.first().copied();
        let Some(key) = put.or(deleted).or(op.observed.first().map(|o| o.0)) else { continue };
        if op.kind == Kind::Write {
            if let Some(step) = observations.write(key, op) {
                push(key, step);
            }
        } else if op.outcome == Outcome::Ok {
            push(key, RegisterOp::Read(value_of(&op.observed).unwrap_or(0)));
        }
    }
    by_key
}
