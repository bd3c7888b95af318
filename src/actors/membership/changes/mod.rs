//! Requests about members, and the queue in which changes of the membership wait for their turn.
//!
//! `requests` has what operators ask, `removal` how a member leaves, `addresses` how it moves, and
//! `voters` how the voters are changed. `rules` decides which changes are refused (pure).
//!
//! One change runs at a time, from its checks to its last entry: two removals may each leave a
//! majority, and both together none.

mod addresses;
mod removal;
mod requests;
mod rules;
mod voters;

use std::collections::VecDeque;
use std::future::Future;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

pub(super) use self::addresses::update_addresses;
pub(super) use self::requests::joins;
pub(super) use self::voters::check_quorum;
use super::context::StepContext;
use crate::actors::mailbox::{Reply, Slot};
use crate::actors::myself::Myself;
use crate::budget::Budget;
use crate::types::{ClusterRequest, ClusterResponse};

/// The change whose turn it was has ended.
pub struct ChangeEnded;

/// The changes of the membership on this node.
pub(super) struct Changes {
    context: StepContext,
    myself: Myself<ChangeEnded>,
    /// Bounded by the mailbox, whose slots the requests hold, and by one step for each open join.
    waiting: VecDeque<BoxFuture<'static, ()>>,
    is_running: bool,
    /// Admits one completion of abandoned changes to the queue.
    completions: Budget,
}

impl Changes {
    pub(super) fn new(context: StepContext, myself: Myself<ChangeEnded>) -> Self {
        Self {
            context,
            myself,
            waiting: VecDeque::new(),
            is_running: false,
            completions: Budget::new(1),
        }
    }

    /// Executes a request: in its turn if it changes the membership, else at once. It is given up
    /// when its caller is gone.
    pub(super) fn request(
        &mut self,
        request: ClusterRequest,
        deadline: Instant,
        mut reply: Reply<ClusterResponse>,
        slot: Slot,
    ) {
        use ClusterRequest::{Demote, Promote, Remove, Replace, Update};
        let is_change = matches!(
            request,
            Promote { .. } | Demote { .. } | Remove { .. } | Replace { .. } | Update { .. }
        );
        let context = self.context.clone();
        let work = async move {
            let _slot = slot;
            tokio::select! {
                biased;
                () = reply.closed() => {}
                response = requests::execute(&context, request, deadline) => drop(reply.send(response)),
            }
        };
        match is_change {
            true => self.push(work),
            false => drop(self.myself.tasks().run_request("request", work)),
        }
    }

    /// Completes what a dead leader left half done. This takes a turn like any change, so requests
    /// that are retried until it is done cannot starve it.
    pub(super) fn complete_abandoned(&mut self) {
        if let Some(reservation) = self.completions.try_reserve(1) {
            let context = self.context.clone();
            self.push(async move {
                removal::complete_changes(&context).await;
                drop(reservation);
            });
        }
    }

    /// Runs a change after those that were pushed before it.
    pub(super) fn push(&mut self, change: impl Future<Output = ()> + Send + 'static) {
        self.waiting.push_back(Box::pin(change));
        if !self.is_running {
            self.run_next();
        }
    }

    /// Gives the next change its turn.
    pub(super) fn run_next(&mut self) {
        let next = self.waiting.pop_front();
        self.is_running = next.is_some();
        if let Some(change) = next {
            self.myself.run("change", async move {
                change.await;
                ChangeEnded
            });
        }
    }
}
