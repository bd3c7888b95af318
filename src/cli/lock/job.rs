//! Runs a command under a lock: starts it through a guard, forwards signals, and kills it.
//!
//! At a terminal the command stays in the holder's process group, so prompts, pipelines and job control
//! work as they do without a lock. Elsewhere it gets a group of its own.
//!
//! # Invariants
//! - If the lock is lost or a signal arrives, the command's process tree is gone before the lock is
//!   released.
//! - If the command exits by itself, its background processes keep running.

use std::ffi::OsString;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::guard::Guard;
use super::lost;
use super::tree::{Process, Tree};
use crate::cli::child;
use crate::cli::failure::CommandError;
use crate::cli::signals::Signals;
use crate::client::Lock;
use crate::clock::since_boot;

/// How often the guard is sent the lease's deadline, and how often a signalled tree is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A running command.
pub(super) struct Job<'a> {
    lock: &'a Lock,
    guard: Guard,
    tree: Tree,
}

/// The event that interrupts a wait for the command.
enum Event {
    Exited,
    Lost,
    Signalled(i32),
}

impl<'a> Job<'a> {
    pub(super) fn start(
        lock: &'a Lock,
        holder: &Process,
        command: &[OsString],
        environment: [(&'static str, OsString); 2],
    ) -> Result<Self, CommandError> {
        // The holder adopts the tree if the guard dies.
        let tree = Tree::adopt()?;
        let group = holder.foreground.map_or(0, |_| holder.group);
        Ok(Self { lock, guard: Guard::start(command, environment, group)?, tree })
    }

    /// Waits for the command. After a signal, its tree has `grace` to exit.
    pub(super) async fn run(
        mut self,
        grace: Duration,
        signals: &mut Signals,
    ) -> Result<(), CommandError> {
        let event = self.next_event(signals, false).await;
        if let Event::Signalled(first) = event {
            let forward = async {
                self.forward(first);
                while let Event::Signalled(signal) = self.next_event(signals, true).await {
                    self.forward(signal);
                }
            };
            // Processes that outlive the grace period are killed below.
            let _ = timeout(grace, forward).await;
        }
        let is_held = self.lock.lease().is_held();
        // The guard has no exit code if a signal killed it.
        let has_exited = self
            .guard
            .process
            .try_wait()
            .is_ok_and(|status| status.and_then(|it| it.code()).is_some());
        if !(is_held && has_exited && matches!(event, Event::Exited)) {
            self.tree.kill().await;
        }
        let outcome = child::exit_result(self.guard.process.wait().await?);
        outcome.map_err(|error| if is_held { error } else { lost() })
    }

    /// Keeps the guard's deadline current until something happens. With `whole_tree`, the command has
    /// not exited while any of its descendants runs.
    async fn next_event(&mut self, signals: &mut Signals, whole_tree: bool) -> Event {
        loop {
            let now = since_boot().unwrap_or_default();
            self.guard.allow_until(now + self.lock.lease().time_left());
            tokio::select! {
                biased;
                () = self.lock.lost() => return Event::Lost,
                signal = signals.next() => return Event::Signalled(signal),
                _ = self.guard.process.wait(), if !whole_tree => return Event::Exited,
                () = sleep(POLL_INTERVAL) => {}
            }
            if whole_tree && self.tree.is_empty() {
                return Event::Exited;
            }
        }
    }

    fn forward(&self, signal: i32) {
        let Some(signal) = Signal::from_named_raw(signal) else { return };
        // The terminal has already sent Ctrl-C to its foreground group, and many programs skip
        // their cleanup on a second one.
        let own = Process::own().filter(|own| own.foreground == Some(own.group));
        self.tree.signal(signal, own.filter(|_| signal == Signal::INT).map(|own| own.group));
    }
}
