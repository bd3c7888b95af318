//! The state machine of a repair. Pure.
//!
//! ```text
//!            +--------------------- waited ----------------------+
//!            v                                                   |
//! begin ─> Fetch(0) ─ failed ─> Fetch(1) ─ ... ─ failed ─> Wait(round)
//!   |        | fetched                                           ^
//!   |        v                                                   |
//!   |     Install(peer) ── the file is invalid ──> Fetch(peer + 1)
//!   |        | installed          | the disk fails
//!   v        v                    v
//! Alone    Healed               Failed
//! ```

use std::time::Duration;

/// The backoff after the first round in which every peer failed. It doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The maximum backoff. The rounds never end, because the node serves nothing meanwhile and a peer
/// may come back at any time.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The phase of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Fetch a snapshot from the peer with this index.
    Fetch { peer: usize, round: u32 },
    /// Install that peer's snapshot as the state.
    Install { peer: usize, round: u32 },
    /// Every peer has failed in this round.
    Wait { round: u32 },
    /// The state has been replaced by a healthy one.
    Healed,
    /// There are no peers.
    Alone,
    /// The new state cannot be written to disk.
    Failed,
}

/// The outcome of a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The phase succeeded.
    Done,
    /// The peer is unreachable, is untrusted, or sent an invalid snapshot.
    PeerFailed,
    /// This node's disk failed.
    DiskFailed,
}

/// Returns the first phase, given the number of peers.
pub(super) fn begin(peers: usize) -> Phase {
    if peers == 0 { Phase::Alone } else { Phase::Fetch { peer: 0, round: 0 } }
}

/// Returns the phase that follows an outcome.
pub(super) fn next(phase: Phase, outcome: Outcome, peers: usize) -> Phase {
    match (phase, outcome) {
        (Phase::Fetch { peer, round }, Outcome::Done) => Phase::Install { peer, round },
        (Phase::Install { .. }, Outcome::Done) => Phase::Healed,
        (Phase::Fetch { peer, round } | Phase::Install { peer, round }, Outcome::PeerFailed) => {
            match peer + 1 {
                peer if peer < peers => Phase::Fetch { peer, round },
                _ => Phase::Wait { round },
            }
        }
        (Phase::Wait { round }, Outcome::Done) => {
            Phase::Fetch { peer: 0, round: round.saturating_add(1) }
        }
        (Phase::Fetch { .. } | Phase::Install { .. } | Phase::Wait { .. }, _) => Phase::Failed,
        (over @ (Phase::Healed | Phase::Alone | Phase::Failed), _) => over,
    }
}

/// Returns the backoff after this round.
pub(super) fn pause(round: u32) -> Duration {
    PAUSE_MIN.saturating_mul(1 << round.min(16)).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    use Outcome::{DiskFailed, Done, PeerFailed};
    use Phase::{Alone, Failed, Fetch, Healed, Install, Wait};

    #[test]
    fn every_peer_is_tried_in_turn_and_again_after_a_backoff() {
        assert_eq!(begin(0), Alone);
        let mut phase = begin(2);
        for (outcome, expected) in [
            (PeerFailed, Fetch { peer: 1, round: 0 }),
            (Done, Install { peer: 1, round: 0 }),
            (PeerFailed, Wait { round: 0 }),
            (Done, Fetch { peer: 0, round: 1 }),
            (Done, Install { peer: 0, round: 1 }),
            (Done, Healed),
        ] {
            phase = next(phase, outcome, 2);
            assert_eq!(phase, expected);
        }
    }

    #[test]
    fn a_disk_failure_ends_the_repair_and_final_phases_stay() {
        for phase in [Fetch { peer: 0, round: 3 }, Install { peer: 1, round: 0 }] {
            assert_eq!(next(phase, DiskFailed, 2), Failed);
        }
        for over in [Healed, Alone, Failed] {
            assert_eq!(next(over, Done, 2), over);
        }
    }

    #[test]
    fn pauses_grow_up_to_a_limit() {
        assert_eq!(pause(0), PAUSE_MIN);
        assert_eq!(pause(1), 2 * PAUSE_MIN);
        assert_eq!(pause(5), PAUSE_MAX);
        assert_eq!(pause(u32::MAX), PAUSE_MAX);
    }
}
