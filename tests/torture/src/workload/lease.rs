//! Holders of leases. Each attaches a key to a lease of its own, keeps that alive for a while, and
//! stops; some are late with a renewal, as somebody who was frozen.

use std::time::{Duration, Instant};

use super::Worker;
use crate::history::{Key, Kind, Lease, Renewal, Renewed};

/// Times to live, in seconds, from the shortest that is granted.
const TTL_MIN: u64 = 2;
const TTL_MAX: u64 = 4;
/// Renewals of one lease, at most.
const RENEWALS_MAX: u64 = 4;
/// Keys that are attached to leases begin so. Each is written once.
pub const LEASED: &str = "h/";

const SECOND: u64 = 1_000_000_000;
/// How often a wait looks whether the run is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);

impl Worker {
    pub(super) async fn lease(&mut self) {
        let ttl = self.rng.between(TTL_MIN, TTL_MAX);
        let key = self.world.names.key(&format!("{LEASED}{}/{}", self.id, self.next_element));
        self.next_element += 1;
        let lease = if self.rng.chance(30) {
            self.hold(key, ttl).await
        } else {
            self.renew_by_hand(key, ttl).await
        };
        self.world.leases.lock().unwrap().all.extend(lease);
    }

    /// Renews a lease some times and then no more. None when it was not surely granted.
    async fn renew_by_hand(&mut self, key: Key, ttl: u64) -> Option<Lease> {
        let call = self.world.now();
        let leases = self.client.leases();
        let granted = leases.grant(Duration::from_secs(ttl)).timeout(self.timeout).await.ok()?;
        let mut lease = Lease::granted(key, granted.ttl_seconds * SECOND, call, self.world.now());
        self.attach(key, granted.id).await;
        for _ in 0..self.rng.below(RENEWALS_MAX) {
            // Mostly just in time: what ends a little early is missed then.
            let is_late = self.rng.chance(15);
            let percent =
                if is_late { self.rng.between(90, 250) } else { self.rng.between(50, 90) };
            self.pause(granted.ttl_seconds * 10 * percent).await;
            if self.world.stopped() {
                break;
            }
            let call = self.world.now();
            let renewed = leases.keep_alive([granted.id]).timeout(self.timeout).await;
            let outcome = match renewed.as_deref() {
                Ok([0]) => Renewed::Gone,
                Ok(_) => Renewed::Lives,
                Err(_) => Renewed::Unknown,
            };
            lease.renewals.push(Renewal { call, ret: self.world.now(), outcome });
            if outcome == Renewed::Gone {
                return Some(lease);
            }
        }
        if self.rng.chance(15) {
            lease.revoked = self.world.now();
            // One that cannot be revoked ends by itself.
            let _ = leases.revoke(granted.id).timeout(self.timeout).await;
        }
        Some(lease)
    }

    /// Has the client library keep a lease alive for a while.
    async fn hold(&mut self, key: Key, ttl: u64) -> Option<Lease> {
        let call = self.world.now();
        let hold = self.client.leases().hold(Duration::from_secs(ttl));
        let held = hold.timeout(self.timeout).await.ok()?;
        let mut lease = Lease::granted(key, ttl * SECOND, call, self.world.now());
        // The put may outlast the lease, so the loss is timed apart from it.
        let (world, lost) = (self.world.clone(), held.lost());
        let lost_at = tokio::spawn(async move {
            lost.await;
            world.now()
        });
        self.attach(key, held.id()).await;
        let ms = self.rng.between(500, 8_000);
        let (is_lost, now) = tokio::select! {
            biased;
            Ok(at) = lost_at => (true, at),
            () = self.pause(ms) => (false, self.world.now()),
        };
        lease.held_until = Some(now);
        if !is_lost {
            lease.revoked = now;
            // As above.
            let _ = held.release().await;
        }
        Some(lease)
    }

    /// Puts a key that goes with a lease.
    async fn attach(&mut self, key: Key, lease: i64) {
        let (value, text) = self.world.names.new_value("");
        let mut op = self.op(Kind::Write);
        op.puts.push((key, value));
        let put = self.client.put(self.world.names.key_name(key), text).lease(lease);
        let result = put.timeout(self.timeout).await;
        if let Ok(response) = &result {
            op.revision = response.revision;
        }
        self.finish(op, &result);
    }

    /// Waits, but not beyond the run's end.
    pub(super) async fn pause(&self, ms: u64) {
        let until = Instant::now() + Duration::from_millis(ms);
        while !self.world.stopped() && Instant::now() < until {
            tokio::time::sleep(LOOK_EVERY.min(until - Instant::now())).await;
        }
    }
}
