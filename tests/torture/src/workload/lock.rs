//! The lock workload. Clients take turns at locks and write the keys that the locks protect. Some
//! are frozen for longer than the TTL while they hold a lock, and then continue as if they still
//! held it.

use std::future::IntoFuture;
use std::thread;
use std::time::{Duration, Instant};

use chainfire::client::{Error, Lock};
use tokio::time::timeout;

use super::Worker;
use crate::arguments::ClientFault;
use crate::history::{Key, Kind, Outcome};

const LOCKS: u64 = 2;
/// The shortest TTL that the cluster grants.
const TTL: Duration = Duration::from_secs(2);
/// How long a client waits for a lock.
const WAIT_MS: u64 = 15_000;
/// The prefix of lock names. The keys of a lock's holder and waiters are below its name.
pub const LOCKED: &str = "k/";
/// The prefix of the keys that locks protect. The payload is the writer's fencing token.
pub const GUARDED: &str = "g/";

/// How often a frozen client checks whether the run has stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Worker {
    pub(super) async fn lock(&mut self) {
        let number = self.rng.below(LOCKS);
        let Some(lock) = self.take(number).await else { return };
        let register = self.world.names.key(&format!("{GUARDED}{number}"));
        for _ in 0..self.rng.between(1, 4) {
            if self.rng.chance(25) {
                let ms = self.rng.between(500, 6_000);
                self.freeze(ms).await;
            } else {
                let ms = self.rng.between(5, 100);
                self.pause(ms).await;
            }
            if self.world.stopped() {
                break;
            }
            if !self.write_guarded(&lock, register).await {
                self.expect_loss_notification(&lock).await;
                break;
            }
        }
        // If the release fails, the lock expires.
        let _ = lock.release().await;
    }

    /// Acquires a lock. It uses an election, so that the lock's key has a value.
    async fn take(&mut self, number: u64) -> Option<Lock> {
        let name = format!("{LOCKED}{number}");
        let (value, text) = self.world.names.new_value("");
        let mut op = self.op(Kind::Write);
        // The key is a placeholder until the lock is acquired.
        op.puts.push((self.world.names.key(&name), value));
        let take =
            self.client.election(name).campaign(text).ttl(TTL).wait(Duration::from_millis(WAIT_MS));
        let taken = tokio::select! {
            taken = take.into_future() => taken,
            () = self.pause(2 * WAIT_MS) => Err(Error::Unknown { reason: "dropped".into() }),
        };
        // A client that did not get the lock may still have created a waiter's key.
        let taken = taken.map_err(|error| Error::Unknown { reason: error.to_string() });
        if let Ok(lock) = &taken {
            op.puts[0].0 = self.world.names.key(&String::from_utf8_lossy(lock.key()));
            op.revision = lock.token();
        }
        self.finish(op, &taken);
        taken.ok()
    }

    /// Writes the protected key. Returns false if the lock turns out to be lost.
    async fn write_guarded(&mut self, lock: &Lock, register: Key) -> bool {
        let key = self.world.names.key(&String::from_utf8_lossy(lock.key()));
        let is_unguarded = self.world.client_fault == Some(ClientFault::Unguarded);
        let guard = if is_unguarded { vec![] } else { vec![lock.guard()] };
        let token = lock.token();
        let puts = [(register, token.to_string())];
        let written = self.write_if(guard, &[(key, token)], &puts, &[register]).await;
        written.held || written.outcome != Outcome::Ok
    }

    /// Checks that the client is notified of a lost lock within one TTL.
    async fn expect_loss_notification(&self, lock: &Lock) {
        if timeout(TTL, lock.lost()).await.is_err() {
            let text = format!("the holder of token {} was not told of its loss", lock.token());
            self.world.report_broken(text);
        }
    }

    /// Blocks this worker and its client's background tasks, as if its process were frozen.
    async fn freeze(&self, ms: u64) {
        if let Some(pause_machine) = self.world.pause_machine.get() {
            pause_machine(Duration::from_millis(ms));
            return tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let until = Instant::now() + Duration::from_millis(ms);
        while !self.world.stopped() && Instant::now() < until {
            thread::sleep(POLL_INTERVAL);
        }
    }
}
