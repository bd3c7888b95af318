//! Copies etcd's changes during a plain import, until the user interrupts it.
//!
//! It then continues until it has every change that etcd had at that moment.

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

/// The number of ticks between two listings of etcd's leases.
const TICKS_PER_LEASE_LISTING: u64 = 40;

/// Copies the changes after a revision, and returns the last revision that was copied. With
/// `signals`, it copies until one arrives, and then waits long enough for any remaining writer to
/// write again.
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
    let mut finish_signal = pin!(OptionFuture::from(signals.map(wait_for_finish_signal)));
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
            signalled = &mut finish_signal, if goal.is_none() => {
                signalled.transpose()?;
                goal = Some(etcd.revision().await?);
            }
            _ = ticks.tick() => {
                count += 1;
                if count.is_multiple_of(TICKS_PER_LEASE_LISTING) {
                    forget_expired_leases(etcd, target).await?;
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

/// Waits for Ctrl-C or SIGTERM. SIGHUP is an error, because a closed terminal does not mean that
/// the writers have stopped.
pub(super) async fn wait_for_finish_signal(mut signals: Signals) -> Result<(), CommandError> {
    match signals.next().await {
        SIGINT | SIGTERM => Ok(()),
        _ => Err(CommandError::Etcd("the terminal was closed while changes were copied".into())),
    }
}

/// Writes changes in order. Changes of different keys may be written concurrently.
async fn apply(
    etcd: &mut Etcd,
    target: &mut Target,
    events: Vec<Event>,
) -> Result<(), CommandError> {
    let mut batch_keys: HashSet<Bytes> = HashSet::new();
    for event in events {
        let is_delete = event.r#type() == EventType::Delete;
        let Some(pair) = event.kv else { continue };
        if !batch_keys.insert(pair.key.clone()) {
            target.flush().await?;
            batch_keys.clear();
            batch_keys.insert(pair.key.clone());
        }
        // If the key's lease has expired, a later event deletes the key anyway.
        if is_delete || !target.has_lease(etcd, pair.lease).await? {
            target.delete(pair.key).await?;
        } else {
            target.put(super::pair::of_etcd(pair)).await?;
        }
    }
    Ok(target.flush().await?)
}

async fn forget_expired_leases(etcd: &mut Etcd, target: &mut Target) -> Result<(), CommandError> {
    match etcd.lease_ids().await {
        // Not every user may list leases. Their keys are deleted by events regardless.
        Err(status) if status.code() == Code::PermissionDenied => {}
        ids => target.keep_leases(&ids?.into_iter().collect()),
    }
    Ok(())
}
