//! Telling callers of changes: the actor that feeds the hub, and the hub that callers read from.
//!
//! Reading order: [`WatchHub`] (how changes meet watches), `one_watch` (one watch and how far it is),
//! `index` (which watches want a key), `quota` (how many there may be), `recent` (the events of the
//! last revisions), `pulse` (whether this node keeps up). What a caller may ask of it is in
//! `service::watch`.

mod hub;
mod index;
mod one_watch;
mod pulse;
mod quota;
mod recent;

use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::sleep;

pub use hub::WatchHub;
pub(crate) use one_watch::{ReadyWatches, Watch};
pub use pulse::Trouble;

use super::raft::RaftHandle;
use crate::runtime::{Tasks, blocking};
use crate::types::RequestError;

/// The pause after the state could not be read.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// So many revisions lie in memory for sure: reading a page of them holds up nobody.
const READ_HERE_MAX: u64 = 4_096;

/// What the watch actor is told: nothing but by tests.
pub enum WatchMessage {
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
pub struct WatchArgs {
    /// What happens.
    pub raft: RaftHandle,
    /// Who wants to hear of it.
    pub hub: WatchHub,
    /// Its tasks.
    pub tasks: Tasks,
}

/// Feeds the hub, without a message for each write. Its successor goes on where the hub is.
pub struct WatchActor;

impl Actor for WatchActor {
    type Msg = WatchMessage;
    type State = ();
    type Arguments = WatchArgs;

    async fn pre_start(
        &self,
        _myself: ActorRef<WatchMessage>,
        args: WatchArgs,
    ) -> Result<(), ActorProcessingErr> {
        args.tasks.run_loop("pulse", pulse::check(args.raft.clone(), args.hub.clone()));
        args.tasks.run_loop("feed", feed(args.raft, args.hub));
        Ok(())
    }

    async fn handle(
        &self,
        _myself: ActorRef<WatchMessage>,
        message: WatchMessage,
        _state: &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match message {
            #[cfg(test)]
            WatchMessage::Panic => panic!("asked to fail"),
        }
    }
}

/// Gives the hub what is applied, as it is. Ends with the state.
async fn feed(raft: RaftHandle, hub: WatchHub) {
    let (mut applied, mut deletes) = (raft.applied(), raft.staged_deletes());
    let mut awaits = None;
    loop {
        if hub.watches() == 0 {
            awaits = None;
        } else if awaits.is_none() {
            awaits = Some(raft.await_commits());
        }
        // Before it is looked at: what comes meanwhile is seen at the next turn.
        let revision = applied.borrow_and_update().revision;
        let first = deletes.borrow_and_update().open.first().map(|delete| delete.revision);
        let settled = first.map_or(revision, |first| first - 1);
        if hub.wants(settled)
            && let Err(error) = feed_once(&raft, &hub, settled).await
        {
            tracing::debug!(%error, "watches wait for a state that can be read");
            sleep(RETRY_PAUSE).await;
            applied.mark_changed();
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            changed = deletes.changed() => if changed.is_err() { return },
            // The leader must hear of the watch before it delays the next entry.
            () = hub.first_added() => {}
        }
    }
}

async fn feed_once(raft: &RaftHandle, hub: &WatchHub, settled: u64) -> Result<(), RequestError> {
    let read = |pages_max| {
        let (raft, hub) = (raft.clone(), hub.clone());
        move || {
            let view = raft.view()?;
            hub.feed(&view, pages_max).map_err(|error| raft.unreadable(&error))
        }
    };
    // One page takes no time. A revision may have a million changes.
    if settled.saturating_sub(hub.seen()) <= READ_HERE_MAX && read(1)()? {
        return Ok(());
    }
    blocking(read(usize::MAX)).await.map(drop)
}
