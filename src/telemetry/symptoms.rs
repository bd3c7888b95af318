//! What has recently gone wrong on a node, so that `doctor` can report it without Prometheus.
//!
//! Occurrences of a symptom form a run, which ends after a quiet time. A run is reported once it is
//! long enough. Only the last run of each symptom is kept.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::NodeMetrics;
use crate::clock;
use crate::sync::Mutex;
use crate::types::NodeId;

/// Something that an alert watches, and that the status of a node does not show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    AuditLost,
    ConnectionRefused,
    DamageFound,
    DatabaseNearlyFull,
    FollowerLostEntries(NodeId),
    Healed,
    LeaderChanged,
    Overloaded,
    PeerTooFar(NodeId),
    RequestRefused,
    SlowPeer(NodeId),
    SlowStateCommit,
    StatesDiffer,
}

impl Symptom {
    /// Returns the alert, the shortest run to report, and the quiet seconds that end a run. A
    /// lasting state occurs at every upkeep.
    fn rule(self) -> (&'static str, u64, u64) {
        match self {
            Self::AuditLost => ("AuditLost", 1, 900),
            Self::ConnectionRefused => ("ConnectionsRefused", 30, 10),
            Self::DamageFound => ("DamageFound", 1, 3_600),
            Self::DatabaseNearlyFull => ("DatabaseNearlyFull", 1, 5),
            Self::FollowerLostEntries(_) => ("FollowerLostEntries", 1, 3_600),
            Self::Healed => ("Heals", 1, 3_600),
            Self::LeaderChanged => ("LeaderChanges", 6, 300),
            Self::Overloaded => ("Overloaded", 30, 10),
            Self::PeerTooFar(_) => ("PeerTooFar", 3, 5),
            Self::RequestRefused => ("RequestsRefused", 30, 10),
            Self::SlowPeer(_) => ("SlowPeer", 3, 10),
            Self::SlowStateCommit => ("SlowStateCommit", 1, 60),
            Self::StatesDiffer => ("StatesDiffer", 1, 5),
        }
    }

    /// Returns a phrase that follows the name of the node.
    fn phrase(self, count: u64) -> String {
        match self {
            Self::AuditLost => "dropped audit log lines".to_owned(),
            Self::ConnectionRefused => format!("refused {count} connections"),
            Self::DamageFound => "found corruption on its disk".to_owned(),
            Self::DatabaseNearlyFull => "uses over 80% of its memory map".to_owned(),
            Self::FollowerLostEntries(peer) => format!("found that node {peer} lost log entries"),
            Self::Healed => "ran a repair of its state".to_owned(),
            Self::LeaderChanged => format!("saw {count} leader changes"),
            Self::Overloaded => "is overloaded and rejects requests".to_owned(),
            Self::PeerTooFar(peer) => format!("has too long a round trip to node {peer}"),
            Self::RequestRefused => format!("denied access to {count} requests"),
            Self::SlowPeer(peer) => format!("gets slow responses from node {peer}"),
            Self::SlowStateCommit => "commits its state slowly".to_owned(),
            Self::StatesDiffer => "found that no majority has the same state".to_owned(),
        }
    }

    fn is_over(self, last: Instant, now: Instant) -> bool {
        now.saturating_duration_since(last) > Duration::from_secs(self.rule().2)
    }
}

/// The length and the latest occurrence of each run.
#[derive(Default)]
pub(super) struct Symptoms(Mutex<BTreeMap<Symptom, (u64, Instant)>>);

impl Symptoms {
    fn note(&self, symptom: Symptom, now: Instant) {
        let mut runs = self.0.lock();
        runs.retain(|symptom, (_, last)| !symptom.is_over(*last, now));
        let run = runs.entry(symptom).or_insert((0, now));
        *run = (run.0 + 1, now);
    }

    fn report(&self, now: Instant) -> Vec<String> {
        let runs = self.0.lock();
        let reported = runs.iter().filter_map(|(symptom, &(count, last))| {
            let (alert, count_min, _) = symptom.rule();
            let ago = now.saturating_duration_since(last).as_secs();
            (count >= count_min && !symptom.is_over(last, now))
                .then(|| format!("{} (last {ago} s ago; Chainfire{alert})", symptom.phrase(count)))
        });
        reported.collect()
    }
}

impl NodeMetrics {
    /// Records an occurrence of a symptom.
    pub(crate) fn note(&self, symptom: Symptom) {
        self.inner.symptoms.note(symptom, clock::monotonic());
    }

    /// Describes the current symptoms, each with the name of its alert.
    pub(crate) fn symptoms(&self) -> Vec<String> {
        self.inner.symptoms.report(clock::monotonic())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symptom_is_reported_from_its_threshold_until_it_has_been_quiet() {
        let (symptoms, start) = (Symptoms::default(), clock::monotonic());
        let at = |seconds| start + Duration::from_secs(seconds);
        for seconds in [0, 20, 21] {
            symptoms.note(Symptom::SlowPeer(3), at(seconds));
        }
        assert!(symptoms.report(at(21)).is_empty(), "the first run has ended");
        symptoms.note(Symptom::SlowPeer(3), at(22));
        let expected = "gets slow responses from node 3 (last 2 s ago; ChainfireSlowPeer)";
        assert_eq!(symptoms.report(at(24)), [expected]);
        assert!(symptoms.report(at(33)).is_empty());
    }
}
