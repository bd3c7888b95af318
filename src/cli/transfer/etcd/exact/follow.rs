//! Copies etcd's changes with their revisions, and verifies the changed keys continuously, so that
//! little remains to do once the writers have stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::Status;

use super::super::compare::different;
use super::super::feed::{CATCH_UP_TIMEOUT, ChangeFeed};
use super::super::job::Job;
use super::super::live::{Etcd, is_compacted};
use super::super::pair::{of_etcd, of_ours};
use super::super::writers::Activity;
use super::writer::Writer;
use crate::cli::failure::CommandError;
use crate::etcd::wire::etcdserverpb::{
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};
use crate::etcd::wire::mvccpb::Event;
use crate::types::KeyRange;
use crate::types::import::KeyChange;

/// How often the changed keys are checked.
const TICK: Duration = Duration::from_millis(250);
/// The number of ticks between two listings of etcd's leases.
const TICKS_PER_LEASE_LISTING: u64 = 20;
/// The number of keys that one request verifies.
const CHECKED_AT_ONCE: usize = 32;
/// How often the final check is tried while etcd compacts the revisions that it needs.
const FINAL_CHECK_ATTEMPTS: usize = 20;

/// Follows etcd's changes during an exact import.
pub(super) struct Follower<'a> {
    etcd: &'a mut Etcd,
    writer: &'a mut Writer,
    feed: &'a mut ChangeFeed,
    /// The last revision that was pushed to the writer.
    copied: u64,
    unchecked: BTreeSet<Bytes>,
    pub(super) activity: Activity,
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        etcd: &'a mut Etcd,
        feed: &'a mut ChangeFeed,
        writer: &'a mut Writer,
    ) -> Self {
        let copied = writer.next.main;
        writer.has_gaps = false;
        let activity = Activity::since(Instant::now());
        Self { etcd, writer, feed, copied, unchecked: BTreeSet::new(), activity }
    }

    /// Copies until `stop` completes, and then up to the revision that etcd has at that moment.
    pub(super) async fn run(
        &mut self,
        job: &mut Job<'_>,
        stop: impl Future<Output = Result<(), CommandError>>,
    ) -> Result<(), CommandError> {
        let (mut stop, mut goal) = (pin!(stop), None);
        let (mut ticks, mut count) = (interval(TICK), 0_u64);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Every revision of etcd has an event.
        while goal.is_none_or(|goal| self.copied < goal) {
            tokio::select! {
                biased;
                stopped = &mut stop, if goal.is_none() => {
                    stopped?;
                    goal = Some(self.etcd.revision().await?);
                }
                _ = ticks.tick() => {
                    self.check(job).await?;
                    count += 1;
                    if count.is_multiple_of(TICKS_PER_LEASE_LISTING) {
                        self.copy_leases(job).await?;
                    }
                    ticks.reset();
                }
                events = self.feed.next(goal.map(|_| CATCH_UP_TIMEOUT)) => self.copy_events(job, events?).await?,
                () = ready(()), if self.writer.has_unwritten() => self.writer.flush(job).await?,
            }
        }
        self.check(job).await?;
        job.summary.etcd_revision = self.copied;
        self.copy_leases(job).await
    }

    async fn copy_events(
        &mut self,
        job: &mut Job<'_>,
        events: Vec<Event>,
    ) -> Result<(), CommandError> {
        if !events.is_empty() {
            self.activity.changed(Instant::now());
        }
        for change in events.into_iter().filter_map(|event| event.kv).map(of_etcd) {
            if change.lease != 0 && !self.writer.leases.contains_key(&change.lease) {
                // If the lease has expired, a later event deletes its keys.
                let ttl = self.etcd.granted_ttl(change.lease).await?.unwrap_or(0);
                self.writer.grant(job, &[(change.lease, ttl)].into()).await?;
            }
            super::super::fit::exact_pair(&change, &self.writer.leases)
                .map_err(CommandError::Etcd)?;
            self.copied = change.mod_revision;
            self.unchecked.insert(change.key.clone());
            self.writer.push(job, change).await?;
        }
        Ok(())
    }

    /// Grants the leases that have no keys, and removes those that no longer exist in etcd.
    async fn copy_leases(&mut self, job: &mut Job<'_>) -> Result<(), CommandError> {
        let listed: BTreeSet<_> = self.etcd.lease_ids().await?.into_iter().collect();
        let mut granted = BTreeMap::new();
        for id in listed.iter().filter(|id| !self.writer.leases.contains_key(id)) {
            granted.extend(self.etcd.granted_ttl(*id).await?.map(|ttl| (*id, ttl)));
        }
        self.writer.grant(job, &granted).await?;
        let known = self.writer.leases.keys().copied();
        let expired: Vec<_> = known.filter(|id| !listed.contains(id)).collect();
        self.writer.remove(job, &expired).await
    }

    /// Compares the changed keys. If etcd has compacted their revision, they are left for the next
    /// check.
    async fn check(&mut self, job: &mut Job<'_>) -> Result<(), CommandError> {
        self.writer.flush(job).await?;
        while !self.unchecked.is_empty() {
            let keys: Vec<_> = self.unchecked.iter().take(CHECKED_AT_ONCE).cloned().collect();
            let theirs = match self.read(&keys).await {
                Err(status) if is_compacted(&status) => return Ok(()),
                theirs => theirs?,
            };
            let ours = keys.iter().map(|key| job.client.get(key.clone()).into_future());
            for (key, ours) in keys.iter().zip(try_join_all(ours).await?) {
                if ours.map(of_ours).as_ref() != theirs.iter().find(|pair| pair.key == key) {
                    return Err(different(1, key));
                }
                self.unchecked.remove(key);
            }
        }
        Ok(())
    }

    async fn read(&mut self, keys: &[Bytes]) -> Result<Vec<KeyChange>, Status> {
        let revision = self.copied.cast_signed();
        let reads = keys.iter().cloned().map(|key| {
            let range = RangeRequest { key, revision, ..RangeRequest::default() };
            RequestOp { request: Some(request_op::Request::RequestRange(range)) }
        });
        let request = TxnRequest { success: reads.collect(), ..TxnRequest::default() };
        let response: TxnResponse = self.etcd.call("etcdserverpb.KV/Txn", &request).await?;
        let pairs = response.responses.into_iter().flat_map(|read| match read.response {
            Some(response_op::Response::ResponseRange(range)) => range.kvs,
            _ => Vec::new(),
        });
        Ok(pairs.map(of_etcd).collect())
    }

    /// Completes the verification, and returns the number of keys. Catches up again if etcd has
    /// compacted the copied revision, which can happen while leases expire.
    pub(super) async fn finish_check(&mut self, job: &mut Job<'_>) -> Result<u64, CommandError> {
        for _ in 0..FINAL_CHECK_ATTEMPTS {
            if self.unchecked.is_empty()
                && let Some(keys) = self.count(job).await?
            {
                return Ok(keys);
            }
            self.run(job, ready(Ok(()))).await?;
        }
        Err(CommandError::Etcd(
            "it is still being written to and compacted; stop every writer".to_owned(),
        ))
    }

    /// Counts the keys on both sides. Returns none if etcd has compacted the copied revision.
    async fn count(&mut self, job: &Job<'_>) -> Result<Option<u64>, CommandError> {
        let (KeyRange { key, range_end }, revision) = (KeyRange::all(), self.copied.cast_signed());
        let request =
            RangeRequest { key, range_end, revision, count_only: true, ..RangeRequest::default() };
        let ours = job.client.range(KeyRange::all()).count_only().into_future();
        let theirs = self.etcd.call::<RangeResponse>("etcdserverpb.KV/Range", &request);
        let (ours, theirs) = tokio::join!(ours, theirs);
        if theirs.as_ref().is_err_and(is_compacted) {
            return Ok(None);
        }
        let (ours, theirs) = (ours?.count, theirs?.count.unsigned_abs());
        if ours == theirs {
            return Ok(Some(ours));
        }
        Err(CommandError::Etcd(format!("it has {theirs} keys, and this store has {ours}")))
    }
}
