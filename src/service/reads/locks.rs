//! Lists locks and elections, with their holders and waiters.
//!
//! A candidate's key is `NAME/LEASE`, with its lease ID in hexadecimal. As in etcd's recipes, the
//! oldest key under `NAME/` holds the lock, whether it is a candidate or not.
//!
//! The names are found through the keys of all leases. Each queue is then read at one revision. A
//! caller sees only the locks whose whole prefix it may read.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Evaluated, Read};
use crate::access::Action;
use crate::machine::{StateView as _, Visits};
use crate::rpc::sizes::{PART_BYTES, WireSize};
use crate::service::authorization::CallerIdentity;
use crate::service::backend::Backend;
use crate::service::reads;
use crate::service::session::Session;
use crate::storage::StorageError;
use crate::storage::state::View;
use crate::types::{KeyRange, LeaseId, NodeError, RangeRequest, VersionMeta};

/// How many candidates of one lock are listed: the holder and ten waiters.
const CANDIDATES_MAX: usize = 11;

/// How much of a candidate's value is returned, in bytes.
const VALUE_BYTES_MAX: usize = 256;

/// How many lease IDs or keys are copied at a time, because apply is blocked meanwhile.
const COPIED_MAX: usize = 1_024;

/// Locks, sorted by name.
#[derive(Debug)]
pub struct LockPage {
    /// The locks.
    pub locks: Vec<Lock>,
    /// The name after which the next page begins, if there is one.
    pub next: Option<Bytes>,
}

/// A lock or an election.
#[derive(Debug)]
pub struct Lock {
    /// Its name, without the final slash.
    pub name: Bytes,
    /// An older key under its prefix that is not a candidate. All candidates wait for that key.
    pub blocked_by: Option<Bytes>,
    /// The number of its candidates.
    pub count: u64,
    /// The oldest candidates, in the order of their turns.
    pub candidates: Vec<Candidate>,
}

/// The holder of a lock, or a waiter.
#[derive(Debug)]
pub struct Candidate {
    /// Its lease.
    pub lease: LeaseId,
    /// The time until that lease expires, unless it is renewed.
    pub ttl_seconds: u64,
    /// The revision at which it joined the queue.
    pub create_revision: u64,
    /// The start of its value.
    pub value: Bytes,
    /// The length of the whole value.
    pub value_bytes: usize,
}

impl WireSize for LockPage {
    fn wire_bytes(&self) -> usize {
        let candidate_bytes = VALUE_BYTES_MAX + PART_BYTES;
        self.locks.iter().map(|it| it.name.len() + it.candidates.len() * candidate_bytes).sum()
    }
}

impl Session {
    /// Lists up to `limit` locks whose names follow `after`. The read is linearizable.
    pub async fn locks(
        &self,
        after: Option<Bytes>,
        limit: usize,
        deadline: Instant,
    ) -> Result<LockPage, NodeError> {
        let auth_revision = self.permit(None, Action::Leases)?.auth_revision;
        self.catch_up(false, deadline).await?;
        let backend = Arc::clone(&self.backend);
        let read = ListLocks { backend, identity: Arc::clone(&self.identity), after, limit };
        reads::run(&self.backend, &self.read_permits, self.reader(auth_revision), read).await
    }
}

struct ListLocks {
    backend: Arc<Backend>,
    identity: Arc<CallerIdentity>,
    after: Option<Bytes>,
    limit: usize,
}

impl Read for ListLocks {
    type Response = LockPage;

    fn action(&self) -> Action<'_> {
        Action::Leases
    }

    fn is_short(&self) -> bool {
        false
    }

    fn evaluate(&self, view: &View, visits: Visits<'_>) -> Evaluated<LockPage> {
        let mut names = BTreeSet::new();
        if self.find_names(view, &visits, &mut names).is_break() {
            return Ok(None);
        }
        let has_more = names.len() > self.limit;
        let names: Vec<_> = names.into_iter().take(self.limit).collect();
        let next = names.last().filter(|_| has_more).cloned();
        let mut locks = Vec::new();
        for name in names {
            locks.push(self.read_queue(view, name, &visits)?);
        }
        // The leases may be newer than the view.
        locks.retain(|lock| lock.count > 0);
        Ok(visits.control_flow().is_continue().then_some(Ok(LockPage { locks, next })))
    }
}

impl ListLocks {
    /// Collects the names of the page, and one more.
    fn find_names(
        &self,
        view: &View,
        visits: &Visits<'_>,
        names: &mut BTreeSet<Bytes>,
    ) -> ControlFlow<()> {
        let mut after = LeaseId::MIN;
        loop {
            let leases = self.backend.raft.lease_ids(after, COPIED_MAX);
            let Some(last) = leases.last() else { return ControlFlow::Continue(()) };
            after = *last;
            for lease in leases {
                visit_keys(view, lease, visits, |key| self.add_name(key, lease, names))?;
            }
        }
    }

    fn add_name(&self, key: &[u8], lease: LeaseId, names: &mut BTreeSet<Bytes>) {
        let Some(name) = lock_name(key, lease) else { return };
        if self.after.as_deref() >= Some(name) || names.contains(name) {
            return;
        }
        if self.identity.may(&self.backend, Action::Range(&RangeRequest::new(keys_of(name)))) {
            names.insert(Bytes::copy_from_slice(name));
        }
        if names.len() > self.limit + 1 {
            names.pop_last();
        }
    }

    fn read_queue(
        &self,
        view: &View,
        name: Bytes,
        visits: &Visits<'_>,
    ) -> Result<Lock, StorageError> {
        let mut count = 0;
        let mut oldest: Vec<VersionMeta> = Vec::new();
        let mut oldest_other: Option<(u64, Bytes)> = None;
        view.scan(&keys_of(&name), view.revision(), visits, &mut |key, meta| {
            let created = meta.create_revision;
            if lock_name(key, meta.lease) == Some(&name[..]) {
                count += 1;
                oldest.insert(oldest.partition_point(|it| it.create_revision <= created), *meta);
                oldest.truncate(CANDIDATES_MAX);
            } else if oldest_other.as_ref().is_none_or(|(other, _)| created < *other) {
                oldest_other = Some((created, Bytes::copy_from_slice(key)));
            }
            ControlFlow::Continue(())
        })?;
        let first_created = oldest.first().map_or(0, |first| first.create_revision);
        let blocker = oldest_other.filter(|(created, _)| *created < first_created);
        let candidates = oldest.iter().map(|meta| self.candidate(view, meta));
        let candidates = candidates.collect::<Result<_, _>>()?;
        Ok(Lock { name, blocked_by: blocker.map(|(_, key)| key), count, candidates })
    }

    fn candidate(&self, view: &View, meta: &VersionMeta) -> Result<Candidate, StorageError> {
        let value = view.value(meta.mod_revision)?;
        let now_ms = self.backend.raft.replicated_time_ms();
        Ok(Candidate {
            lease: meta.lease,
            ttl_seconds: view.lease(meta.lease).map_or(0, |lease| lease.seconds_left(now_ms)),
            create_revision: meta.create_revision,
            value: Bytes::copy_from_slice(&value[..value.len().min(VALUE_BYTES_MAX)]),
            value_bytes: value.len(),
        })
    }
}

/// Visits the keys of a lease, until `visits` ends the read.
fn visit_keys(
    view: &View,
    lease: LeaseId,
    visits: &Visits<'_>,
    mut visit: impl FnMut(&[u8]),
) -> ControlFlow<()> {
    let mut from = Vec::new();
    loop {
        let keys = view.leased_keys(lease, &from, COPIED_MAX);
        for key in &keys {
            visits.key(key, true)?;
            visit(key);
        }
        let Some(last) = keys.get(COPIED_MAX - 1) else { return ControlFlow::Continue(()) };
        from = [last, &b"\0"[..]].concat();
    }
}

fn keys_of(name: &[u8]) -> KeyRange {
    KeyRange::prefix([name, b"/"].concat())
}

/// Returns the name of the lock for which a key is a candidate.
fn lock_name(key: &[u8], lease: LeaseId) -> Option<&[u8]> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let digits = std::str::from_utf8(&key[slash + 1..]).ok()?;
    let is_own = lease != 0 && LeaseId::from_str_radix(digits, 16) == Ok(lease);
    is_own.then(|| &key[..slash])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_ends_in_its_own_lease() {
        for (key, lease, name) in [
            ("backup/ff", 255, Some("backup")),
            ("/a/b//ff", 255, Some("/a/b/")),
            ("backup/-ff", -255, Some("backup")),
            ("backup/fe", 255, None),
            ("backup/0", 0, None),
            ("ff", 255, None),
        ] {
            assert_eq!(lock_name(key.as_bytes(), lease), name.map(str::as_bytes), "{key}");
        }
    }
}
