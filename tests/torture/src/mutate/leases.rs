//! Mutations of the recorded leases and locks.

use super::{Record, pick};
use crate::history::{Lease, OPEN, Op, Outcome, Renewal, Renewed, Seen, Workload};
use crate::random::Rng;

const SECOND: u64 = 1_000_000_000;

/// Picks a lease whose key was deleted. Returns its index and the first time that a client could
/// have observed the delete.
fn pick_ended(
    record: &Record,
    rng: &mut Rng,
    wanted: impl Fn(&Lease) -> bool,
) -> Option<(usize, u64)> {
    let mut ended = vec![];
    for (i, lease) in record.leases.all.iter().enumerate().filter(|(_, lease)| wanted(lease)) {
        let changes = record.replay.keys.get(&lease.key);
        let went = changes.and_then(|changes| changes.iter().find(|change| change.1.is_none()));
        let Some((revision, _)) = went else { continue };
        let saw = |op: &&Op| op.outcome == Outcome::Ok && op.revision >= *revision;
        let seen = record.history.iter().filter(saw).map(|op| op.returned_at).min();
        ended.extend(seen.map(|seen| (i, seen)));
    }
    (!ended.is_empty()).then(|| *rng.one_of(&ended))
}

pub(super) fn renew_before_end(record: &mut Record, rng: &mut Rng) -> Option<()> {
    let (i, ended) = pick_ended(record, rng, |lease| lease.revoked == OPEN)?;
    let call = ended.saturating_sub(SECOND);
    let renewal = Renewal { call, returned_at: call + 1_000_000, outcome: Renewed::Extended };
    record.leases.all[i].renewals.push(renewal);
    Some(())
}

/// Keeps the key of a lease that had to expire long before the end of the run. Also sets its TTL to
/// 0, so that the violation exceeds the allowance for a busy machine.
pub(super) fn keep_leased_key(record: &mut Record, rng: &mut Rng) -> Option<()> {
    let end = record.history.last()?.call;
    let (i, _) = pick_ended(record, rng, |lease| {
        let quick = |renewal: &Renewal| renewal.returned_at - renewal.call < SECOND / 4;
        lease.revoked == OPEN
            && lease.held_until.is_none()
            && lease.renewals.iter().all(quick)
            && lease.renewals.iter().all(|r| r.returned_at + lease.ttl + 3 * SECOND < end)
    })?;
    let changes = record.replay.keys.get_mut(&record.leases.all[i].key)?;
    changes.retain(|change| change.1.is_some());
    record.leases.all[i].ttl = 0;
    Some(())
}

pub(super) fn notify_late(record: &mut Record, rng: &mut Rng) -> Option<()> {
    let (i, ended) = pick_ended(record, rng, |lease| lease.held_until.is_some())?;
    record.leases.all[i].held_until = Some(ended + 10 * SECOND);
    Some(())
}

/// Picks two guarded writes to the same key, by an earlier and a later holder.
fn pick_writes(record: &Record, rng: &mut Rng) -> Option<(Op, Op)> {
    let writes = |op: &Op| op.workload == Workload::Lock && op.changed() && !op.compares.is_empty();
    let later = record.history[pick(&record.history, rng, writes)?].clone();
    let earlier = pick(&record.history, rng, |op| {
        writes(op) && op.puts[0].0 == later.puts[0].0 && op.compares[0].1 < later.compares[0].1
    })?;
    Some((record.history[earlier].clone(), later))
}

/// Grants a lock while another client holds it.
pub(super) fn take_early(record: &mut Record, rng: &mut Rng) -> Option<()> {
    let (earlier, later) = pick_writes(record, rng)?;
    let taken = |op: &&mut Op| op.changed() && op.revision == later.compares[0].1;
    let take = record.history.iter_mut().find(taken)?;
    take.returned_at = earlier.call;
    take.call = take.call.min(take.returned_at);
    Some(())
}

/// Repeats an earlier holder's write after a later holder's write.
pub(super) fn write_late(record: &mut Record, rng: &mut Rng) -> Option<()> {
    let (earlier, later) = pick_writes(record, rng)?;
    let (register, value) = earlier.puts[0];
    let mod_revision = later.revision + 1;
    let changes = record.replay.keys.get_mut(&register)?;
    changes.retain(|change| change.0 != mod_revision);
    let seen = Seen { value, mod_revision, version: 999_999, create_revision: 2 };
    changes.push((mod_revision, Some(seen)));
    record.replay.sort();
    Some(())
}
