//! Copies what changes in etcd, until this process is asked to end.
//!
//! Then it goes on until it has every change that etcd had at that moment.

use std::collections::HashSet;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::Code;

use super::live::{Etcd, Watch, may_pass};
use super::target::Target;
use super::writers::Activity;
use crate::cli::failure::CommandError;
use crate::cli::signals::Signals;
use crate::etcd::wire::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::wire::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use crate::etcd::wire::mvccpb::Event;
use crate::etcd::wire::mvccpb::event::EventType;
use crate::types::KeyRange;

/// How often etcd is asked how far the watch is, and leases are looked after.
const TICK: Duration = Duration::from_millis(250);

/// After how many of them the leases are listed anew.
const TICKS_BETWEEN_LISTS: u64 = 40;

/// Copies changes after a revision, then waits until a writer that still runs has written again.
/// Returns the last revision that was copied.
pub(super) async fn follow(
    etcd: &mut Etcd,
    target: &mut Target,
    range: &KeyRange,
    after: u64,
    signals: Signals,
) -> Result<u64, CommandError> {
    let mut copied = after;
    let mut goal = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut count = 0_u64;
    let mut activity = Activity::since(Instant::now());
    let mut asked = pin!(asked_to_finish(signals));
    let mut watch = etcd.watch(&create(range, copied)).await?;
    while goal.is_none_or(|goal| copied < goal) {
        tokio::select! {
            response = watch.responses.message() => match response {
                Ok(Some(response)) => {
                    let revision = revision(&response)?;
                    if !response.events.is_empty() {
                        activity.changed(Instant::now());
                    }
                    apply(etcd, target, response.events).await?;
                    copied = copied.max(revision);
                }
                // A watch ends with the member that it was on.
                Ok(None) => watch = etcd.watch(&create(range, copied)).await?,
                Err(status) if may_pass(&status) || status.code() == Code::Cancelled => {
                    watch = etcd.watch(&create(range, copied)).await?;
                }
                Err(status) => return Err(status.into()),
            },
            ended = &mut asked, if goal.is_none() => {
                ended?;
                goal = Some(etcd.revision().await?);
            }
            _ = ticks.tick() => {
                count += 1;
                if count.is_multiple_of(TICKS_BETWEEN_LISTS) {
                    forget_ended_leases(etcd, target).await?;
                }
                target.renew_when_due().await?;
                ask_progress(&watch);
            }
        }
    }
    while Instant::now() < activity.quiet_at() {
        ticks.tick().await;
        target.renew_when_due().await?;
    }
    Ok(copied)
}

/// Waits for Ctrl-C or SIGTERM. A lost terminal does not say that the writers have stopped.
pub(super) async fn asked_to_finish(mut signals: Signals) -> Result<(), CommandError> {
    match signals.next().await {
        SIGINT | SIGTERM => Ok(()),
        _ => Err(CommandError::Etcd("the terminal was closed while changes were copied".into())),
    }
}

pub(super) fn create(range: &KeyRange, after: u64) -> WatchRequest {
    let KeyRange { key, range_end } = range.clone();
    let start_revision = i64::try_from(after + 1).unwrap_or(i64::MAX);
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

pub(super) fn ask_progress(watch: &Watch) {
    let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
    // The next tick asks again.
    let _ = watch.requests.try_send(WatchRequest { request_union: Some(request) });
}

/// Returns the revision up to which a response tells everything; 0 when it does not say.
pub(super) fn revision(response: &WatchResponse) -> Result<u64, CommandError> {
    if response.compact_revision > 0 {
        let text = "etcd has compacted changes that were not copied yet";
        return Err(CommandError::Etcd(text.to_owned()));
    }
    if response.canceled {
        let text = format!("etcd canceled the watch: {}", response.cancel_reason);
        return Err(CommandError::Etcd(text));
    }
    if response.created {
        // The revision of the store, not that of the watch.
        return Ok(0);
    }
    let last = response.events.iter().filter_map(|event| event.kv.as_ref()).next_back();
    let told = match last {
        Some(pair) => pair.mod_revision,
        None => response.header.as_ref().map_or(0, |header| header.revision),
    };
    Ok(told.unsigned_abs())
}

/// Writes changes in their order. Those of different keys may go together.
async fn apply(
    etcd: &mut Etcd,
    target: &mut Target,
    events: Vec<Event>,
) -> Result<(), CommandError> {
    let mut together: HashSet<Bytes> = HashSet::new();
    for event in events {
        let is_delete = event.r#type() == EventType::Delete;
        let Some(pair) = event.kv else { continue };
        if !together.insert(pair.key.clone()) {
            target.flush().await?;
            together.clear();
            together.insert(pair.key.clone());
        }
        // The key of a lease that has ended is deleted by a later event.
        if is_delete || !target.has_lease(etcd, pair.lease).await? {
            target.delete(pair.key).await?;
        } else {
            target.put(super::pair::of_etcd(pair)).await?;
        }
    }
    Ok(target.flush().await?)
}

async fn forget_ended_leases(etcd: &mut Etcd, target: &mut Target) -> Result<(), CommandError> {
    target.keep_leases(&etcd.lease_ids().await?.into_iter().collect());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::wire::etcdserverpb::ResponseHeader;
    use crate::etcd::wire::mvccpb::KeyValue;

    #[test]
    fn a_response_tells_how_far_it_is() {
        let header = Some(ResponseHeader { revision: 9, ..ResponseHeader::default() });
        let kv = Some(KeyValue { mod_revision: 7, ..KeyValue::default() });
        let events = vec![Event { kv, ..Event::default() }];
        let of = |response: WatchResponse| revision(&response).ok();
        let told = WatchResponse { header, ..WatchResponse::default() };
        assert_eq!(of(told.clone()), Some(9), "progress");
        assert_eq!(of(WatchResponse { events, ..told.clone() }), Some(7));
        assert_eq!(of(WatchResponse { created: true, ..told.clone() }), Some(0));
        assert_eq!(of(WatchResponse { canceled: true, ..told.clone() }), None);
        assert_eq!(of(WatchResponse { compact_revision: 8, ..told }), None);
    }
}
