//! Commands on their way to consensus. Those that come together go together.
//!
//! Each connection is read by a task of its own. If each handed its commands to consensus by itself,
//! those of the first connection would be on their way to the disk and to the followers before the
//! next one is read, and the others would wait until they are back. So one task hands over the
//! commands of all, after every connection that has something to read was read.
//!
//! What is handed over together shares an entry of the log, so that consensus, the disk and the followers
//! have one thing to do instead of many. A command that may take long has an entry of its own.
//!
//! What must stay true: callers may give up while their commands are under way, so these have a bound of
//! their own, [`UNDER_WAY_BYTES_MAX`], from here until consensus tells what became of them. A command that
//! is not taken is in no log.

use bytes::Bytes;
use tokio::sync::oneshot;

use super::batch_queue::BatchQueue;
use super::long_writes::Attempt;
use crate::budget::{Budget, Reservation};
use crate::types::entry_commands::LENGTH_BYTES;

/// Bytes of commands that may be under way: as much as a node takes from its clients at a time. It is
/// reached only when consensus stands still, because its disk does for example.
const UNDER_WAY_BYTES_MAX: usize = 256 * 1_024 * 1_024;

/// Commands that share an entry, at most. The state is written to the disk between entries only.
const ENTRY_COMMANDS_MAX: usize = 64;

/// Bytes of commands that share an entry, at most: they are copied into it.
const ENTRY_BYTES_MAX: usize = 64 * 1_024;

/// The commands that were not handed over yet.
pub(super) struct ProposalQueue {
    waiting: BatchQueue<Proposal>,
    under_way_bytes: Budget,
}

impl Default for ProposalQueue {
    fn default() -> Self {
        Self { waiting: BatchQueue::default(), under_way_bytes: Budget::new(UNDER_WAY_BYTES_MAX) }
    }
}

/// What shares an entry of the log.
#[derive(Debug)]
pub(super) struct ProposedEntry {
    pub(super) proposals: Vec<Proposal>,
    /// To be dropped when it is known what became of them.
    pub(super) room: Reservation,
}

/// A command, and who is told what became of it.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) command: Bytes,
    /// Whether applying it may take long.
    pub(super) may_take_long: bool,
    pub(super) told: oneshot::Sender<Attempt>,
}

impl ProposalQueue {
    /// Adds a command. Returns what will have the outcome; none when too much is under way, or consensus
    /// has stopped.
    pub(super) fn push(
        &self,
        command: Bytes,
        may_take_long: bool,
    ) -> Option<oneshot::Receiver<Attempt>> {
        let (bytes, (told, outcome)) = (command.len(), oneshot::channel());
        let proposal = Proposal { command, may_take_long, told };
        self.waiting.push(proposal, |_| self.under_way_bytes.try_take(bytes)).map(|()| outcome)
    }

    /// Waits for commands, and takes all that come together: those of each entry.
    pub(super) async fn next(&self) -> Vec<ProposedEntry> {
        let commands = self.waiting.next().await;
        let with_room = |proposals: Vec<Proposal>| {
            let bytes = proposals.iter().map(|proposal| proposal.command.len()).sum();
            let room = self.under_way_bytes.adopt(bytes);
            ProposedEntry { proposals, room }
        };
        entries(commands).into_iter().map(with_room).collect()
    }

    /// Takes no more commands, and lets go of those that wait.
    pub(super) fn close(&self) {
        self.waiting.close();
    }
}

/// Divides commands into those of each entry. Their order stays.
fn entries(commands: Vec<Proposal>) -> Vec<Vec<Proposal>> {
    let mut entries: Vec<Vec<Proposal>> = Vec::new();
    // What the last entry has room for: none when it is closed.
    let mut room = 0;
    for proposal in commands {
        let bytes = LENGTH_BYTES + proposal.command.len();
        let shares = !proposal.may_take_long && bytes <= ENTRY_BYTES_MAX;
        match entries.last_mut() {
            Some(entry) if shares && bytes <= room && entry.len() < ENTRY_COMMANDS_MAX => {
                entry.push(proposal);
                room -= bytes;
            }
            _ => {
                entries.push(vec![proposal]);
                room = if shares { ENTRY_BYTES_MAX - bytes } else { 0 };
            }
        }
    }
    entries
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests start their own tasks")]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn what_is_ready_together_goes_together() {
        let queue = Arc::new(ProposalQueue::default());
        // On the runtime's only worker, as everything that it spawns.
        let taken = tokio::spawn(async move {
            for _ in 0..9 {
                let queue = Arc::clone(&queue);
                tokio::spawn(async move { queue.push(Bytes::from_static(b"command"), false) });
            }
            queue.next().await.iter().map(|entry| entry.proposals.len()).collect::<Vec<_>>()
        });
        assert_eq!(taken.await.expect("it does not panic"), [9]);
    }

    #[tokio::test]
    async fn a_command_that_finds_no_room_is_not_taken() {
        let queue = ProposalQueue::default();
        let half = Bytes::from(vec![0; UNDER_WAY_BYTES_MAX / 2]);
        let push = |command| queue.push(command, false);
        assert!(push(half.clone()).is_some() && push(half.clone()).is_some());
        assert!(push(Bytes::from_static(b"more")).is_none());
        let mut handed_over = queue.next().await;
        assert_eq!(handed_over.len(), 2);
        assert!(push(half.clone()).is_none(), "nobody knows yet what became of them");
        drop(handed_over.pop());
        assert!(push(half.clone()).is_some());
        assert!(push(half.clone()).is_none());
        queue.close();
        assert!(push(half).is_none());
    }

    #[test]
    fn short_commands_share_an_entry_within_its_bounds_and_the_others_do_not() {
        let lengths = |commands: &[(usize, bool)]| {
            let proposal = |&(bytes, may_take_long)| {
                let (told, _) = oneshot::channel();
                Proposal { command: vec![1; bytes].into(), may_take_long, told }
            };
            let entries = entries(commands.iter().map(proposal).collect());
            entries.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(lengths(&[]), [0; 0]);
        assert_eq!(lengths(&[(9, false); 2 * ENTRY_COMMANDS_MAX + 1]), [64, 64, 1]);
        assert_eq!(lengths(&[(9, false), (9, true), (9, false), (9, false)]), [1, 1, 2]);
        let third = ENTRY_BYTES_MAX / 3 - LENGTH_BYTES;
        assert_eq!(lengths(&[(third, false); 4]), [3, 1]);
        assert_eq!(lengths(&[(9, false), (ENTRY_BYTES_MAX, false), (9, false)]), [1, 1, 1]);
    }
}
