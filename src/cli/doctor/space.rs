//! Reports the space of the store, and the disks that lack free space. Performs no I/O.

use super::finding::{Finding, Level};
use super::survey::Survey;
use crate::types::NodeStatus;
use crate::types::space::{MissingSpace, SpaceCause, SpaceLimit};

/// A member that uses more than this percentage of its space is nearly full.
const USED_PERCENT_MAX: u64 = 80;

pub(super) fn examine(survey: &Survey) -> Vec<Finding> {
    let statuses = || survey.member_statuses().map(|(_, status)| status);
    let mut findings = Vec::from_iter(statuses().filter_map(|status| disk(survey, status)));
    if let Some(name) = statuses().find_map(|status| limiting_disk(survey, status)) {
        let found = format!("writes are refused, because the quorum needs the disk of {name}");
        let advice = "free space on that disk, or start the voters that are down";
        findings.push(Finding::failed("space", found, advice));
        return findings;
    }
    // The share of a limit that other files have lowered says nothing about the store.
    let judged = statuses().filter(|it| it.space.is_full || disk(survey, it).is_none());
    let usage = usage(&Vec::from_iter(judged));
    let usage = usage.filter(|it| it.level != Level::Ok || findings.is_empty());
    findings.extend(usage);
    findings
}

/// Returns whether a member's disk keeps it from writing new entries.
pub(super) fn cannot_write(survey: &Survey, status: &NodeStatus) -> bool {
    status.space.is_crowded_out() || missing(survey, status).replication_bytes > 0
}

fn missing(survey: &Survey, status: &NodeStatus) -> MissingSpace {
    survey.conditions.get(&status.node_id).map(|it| it.missing_space).unwrap_or_default()
}

/// Reports a member whose disk lacks free space.
fn disk(survey: &Survey, status: &NodeStatus) -> Option<Finding> {
    let MissingSpace { replication_bytes, maintenance_bytes, .. } = missing(survey, status);
    let is_shared = maintenance_bytes > 0 || status.space.is_crowded_out();
    if !is_shared && replication_bytes == 0 {
        return None;
    }
    let free = survey.conditions.get(&status.node_id).and_then(|it| it.disk_free_bytes);
    let free = free.map_or("too little space".to_owned(), |bytes| format!("{} MiB", bytes >> 20));
    let mut found = format!("{} has {free} free on its disk", status.name);
    if is_shared {
        found += ", and other files take the rest";
    }
    for (bytes, purpose) in [
        (replication_bytes, "to follow the leader"),
        (maintenance_bytes, "for a snapshot, a defragmentation or a large delete"),
    ] {
        if bytes > 0 {
            found += &format!("; it needs {} MiB more {purpose}", bytes.div_ceil(1 << 20));
        }
    }
    let advice = "remove other files from that disk, or enlarge it";
    Some(match cannot_write(survey, status) {
        true => Finding::failed("space", found, advice),
        false => Finding::warning("space", found, advice),
    })
}

/// Returns the member whose lack of free space makes the node with this status refuse writes.
fn limiting_disk<'a>(survey: &'a Survey, status: &NodeStatus) -> Option<&'a str> {
    let limits = &survey.conditions.get(&status.node_id)?.space_limits;
    let limit = SpaceLimit::nearest(limits.iter(), status.space.limit_bytes)?;
    let (_, limiting) = survey.member_statuses().find(|(_, it)| it.node_id == limit.node_id)?;
    let is_disk = limit.cause == SpaceCause::Disk && disk(survey, limiting).is_some();
    (status.space.is_full && is_disk).then_some(&limiting.name[..])
}

/// Reports how much of its limit the store uses.
fn usage(statuses: &[&NodeStatus]) -> Option<Finding> {
    let used = |status: &NodeStatus| {
        let space = status.space;
        // An alarm sets a limit of zero.
        space.used_bytes.saturating_mul(100).checked_div(space.limit_bytes).unwrap_or(100)
    };
    let fullest = statuses.iter().max_by_key(|status| used(status))?;
    let named = statuses.iter().filter(|status| {
        status.space.is_full || used(status) > USED_PERCENT_MAX || status.node_id == fullest.node_id
    });
    let found = named.map(|status| format!("{} uses {}% of its space", status.name, used(status)));
    let found = Vec::from_iter(found).join("; ");
    if statuses.iter().any(|status| status.space.is_full) {
        let advice = "delete keys, compact and defragment, or raise the limit that \
                      'chainfire alarm list' names";
        return Some(Finding::failed("space", format!("{found}, and writes are refused"), advice));
    }
    let advice = "delete keys and compact, raise storage.quota_bytes, or enlarge the disk";
    Some(match used(fullest) > USED_PERCENT_MAX {
        true => Finding::warning("space", found, advice),
        false => Finding::ok("space", found),
    })
}
