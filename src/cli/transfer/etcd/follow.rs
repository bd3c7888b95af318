//! Copies what changes in etcd, until this process is asked to end.
//!
//! Then it goes on until it has every change that etcd had at that moment.

use std::collections::HashSet;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::Code;

use super::feed::{CATCH_UP_TIMEOUT, ChangeFeed};
use super::live::Etcd;
use super::target::Target;
use super::writers::Activity;
use crate::cli::failure::CommandError;
use crate::cli::signals::Signals;
use crate::etcd::wire::mvccpb::Event;
use crate::etcd::wire::mvccpb::event::EventType;

/// How often leases are checked for renewal.
const TICK: Duration = Duration::from_millis(250);

/// After how many of them the leases are listed anew.
const TICKS_BETWEEN_LISTS: u64 = 40;

/// Copies changes after a revision. With `signals`, it does so until one arrives, and then waits
/// until a writer that still runs has written again. Returns the last revision that was copied.
pub(super) async fn follow(
    etcd: &mut Etcd,
    feed: &mut ChangeFeed,
    target: &mut Target,
    after: u64,
    signals: Option<Signals>,
) -> Result<u64, CommandError> {
    let mut copied = after;
    let mut goal = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut count = 0_u64;
    let mut activity = Activity::since(Instant::now());
    let is_switchover = signals.is_some();
    let mut asked = pin!(OptionFuture::from(signals.map(asked_to_finish)));
    while goal.is_none_or(|goal| copied < goal) {
        tokio::select! {
            events = feed.next(goal.map(|_| CATCH_UP_TIMEOUT)) => {
                let events = events?;
                if !events.is_empty() {
                    activity.changed(Instant::now());
                }
                apply(etcd, target, events).await?;
                copied = copied.max(feed.revision);
            }
            ended = &mut asked, if goal.is_none() => {
                ended.transpose()?;
                goal = Some(etcd.revision().await?);
            }
            _ = ticks.tick() => {
                count += 1;
                if count.is_multiple_of(TICKS_BETWEEN_LISTS) {
                    forget_ended_leases(etcd, target).await?;
                }
                target.renew_when_due().await?;
            }
        }
    }
    while is_switchover && Instant::now() < activity.quiet_at() {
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
    match etcd.lease_ids().await {
        // Not every user may list leases. Their keys are deleted by events regardless.
        Err(status) if status.code() == Code::PermissionDenied => {}
        ids => target.keep_leases(&ids?.into_iter().collect()),
    }
    Ok(())
}
