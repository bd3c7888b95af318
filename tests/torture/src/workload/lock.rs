//! Workers that take turns at locks and write what a lock protects. Some are frozen while they hold
//! it, for longer than it lives without them, and then go on as if nothing had been.

use std::future::IntoFuture;
use std::thread;
use std::time::{Duration, Instant};

use chainfire::client::{Error, Lock};
use tokio::time::timeout;

use super::Worker;
use crate::arguments::ClientFault;
use crate::history::{Key, Kind, Outcome};

const LOCKS: u64 = 2;
/// The shortest that is granted.
const TTL: Duration = Duration::from_secs(2);
/// How long one waits for its turn.
const WAIT_MS: u64 = 15_000;
/// Names of locks begin so; the keys of those who hold one or wait for it are below its name.
pub const LOCKED: &str = "k/";
/// What a lock protects; its payload is the token of whoever wrote it.
pub const GUARDED: &str = "g/";

/// How often somebody who is frozen looks whether the run is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);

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
                self.hear_of_loss(&lock).await;
                break;
            }
        }
        // One that cannot be given back ends by itself.
        let _ = lock.release().await;
    }

    /// Waits for a lock. Its key has a value, as that of a candidate in an election.
    async fn take(&mut self, number: u64) -> Option<Lock> {
        let name = format!("{LOCKED}{number}");
        let (value, text) = self.world.names.new_value("");
        let mut op = self.op(Kind::Write);
        // Which key it is is known once the lock is taken.
        op.puts.push((self.world.names.key(&name), value));
        let take =
            self.client.election(name).campaign(text).ttl(TTL).wait(Duration::from_millis(WAIT_MS));
        let taken = tokio::select! {
            taken = take.into_future() => taken,
            () = self.pause(2 * WAIT_MS) => Err(Error::Unknown { reason: "dropped".into() }),
        };
        // Whoever did not get it may have stood in the row.
        let taken = taken.map_err(|error| Error::Unknown { reason: error.to_string() });
        if let Ok(lock) = &taken {
            op.puts[0].0 = self.world.names.key(&String::from_utf8_lossy(lock.key()));
            op.revision = lock.token();
        }
        self.finish(op, &taken);
        taken.ok()
    }

    /// Writes what the lock protects; returns false when the lock turns out to be lost.
    async fn write_guarded(&mut self, lock: &Lock, register: Key) -> bool {
        let key = self.world.names.key(&String::from_utf8_lossy(lock.key()));
        let is_unguarded = self.world.client_fault == Some(ClientFault::Unguarded);
        let guard = if is_unguarded { vec![] } else { vec![lock.guard()] };
        let token = lock.token();
        let puts = [(register, token.to_string())];
        let written = self.write_if(guard, &[(key, token)], &puts, &[register]).await;
        written.held || written.outcome != Outcome::Ok
    }

    /// Whoever lost a lock hears of it within a time to live.
    async fn hear_of_loss(&self, lock: &Lock) {
        if timeout(TTL, lock.lost()).await.is_err() {
            let text = format!("the holder of token {} was not told of its loss", lock.token());
            self.world.report_broken(text);
        }
    }

    /// Stops this worker, and whatever its client does in the background, as a process that is frozen.
    async fn freeze(&self, ms: u64) {
        if let Some(pause_machine) = self.world.pause_machine.get() {
            pause_machine(Duration::from_millis(ms));
            return tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let until = Instant::now() + Duration::from_millis(ms);
        while !self.world.stopped() && Instant::now() < until {
            thread::sleep(LOOK_EVERY);
        }
    }
}
