//! The actor that changes users, roles and keys, and publishes the view of them.

use std::net::SocketAddr;
use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio::time::Instant;

use super::keyring::Keyring;
use super::uses::{self, Uses};
use super::view::{AccessWatch, AuthView};
use super::{bootstrap, reseal};
use crate::actors::exit::{Exit, ExitReason};
use crate::actors::mailbox::{Reply, Slot};
use crate::actors::myself::Myself;
use crate::actors::raft::RaftHandle;
use crate::rpc::peer::ForwardedWrite;
use crate::runtime::Tasks;
use crate::types::{AccessTables, OperationResponse, RequestError};

/// What the auth actor is told.
pub enum AuthMessage {
    /// Propose a change of users, roles or keys. Replies once the view shows what this node has
    /// applied of it.
    Change(Box<ForwardedWrite>, Instant, Reply<OperationResponse>, Slot),
    /// A proposal has ended. Sent by its own task; passes the reply on.
    Changed(Box<Result<OperationResponse, RequestError>>, Reply<OperationResponse>, Slot),
    /// Reload users, roles and keys from the state. Sent by its own task; no reply.
    Reload,
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
#[derive(Clone)]
pub struct AuthArgs {
    /// Where requests can come from.
    pub listeners: Vec<SocketAddr>,
    /// Users, roles and keys.
    pub access: AccessWatch,
    /// Where the first user is proposed.
    pub raft: RaftHandle,
    /// Is told when the node has another cluster's key.
    pub exit: Exit,
    /// Its tasks.
    pub tasks: Tasks,
    /// What requests are verified with; none = nothing is.
    pub(super) keyring: Option<Arc<Keyring>>,
    /// Where the view is published.
    pub(super) publish: watch::Sender<Arc<AuthView>>,
    /// Which keys were used.
    pub(super) uses: Arc<Uses>,
}

/// What the actor owns.
pub struct AuthState {
    args: AuthArgs,
    myself: Myself<AuthMessage>,
}

/// See the module.
pub struct AuthActor;

impl Actor for AuthActor {
    type Msg = AuthMessage;
    type State = AuthState;
    type Arguments = AuthArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<AuthMessage>,
        args: AuthArgs,
    ) -> Result<AuthState, ActorProcessingErr> {
        let myself = Myself::new(myself, args.tasks.clone());
        myself.on_change("follow", args.access.clone(), || AuthMessage::Reload);
        let AuthArgs { raft, access, tasks, .. } = &args;
        match &args.keyring {
            Some(keyring) => {
                if keyring.has_former_keys() {
                    tasks.run_loop(
                        "reseal",
                        reseal::run(keyring.clone(), raft.clone(), access.clone()),
                    );
                }
                tasks.run_loop("key-use", uses::run(Arc::clone(&args.uses), raft.clone()));
                tasks.run_job(
                    "bootstrap",
                    bootstrap::run(keyring.clone(), raft.clone(), access.clone()),
                );
            }
            None => refuse_open_listeners(&args.listeners)?,
        }
        reload(&args);
        Ok(AuthState { args, myself })
    }

    async fn handle(
        &self,
        _myself: ActorRef<AuthMessage>,
        message: AuthMessage,
        state: &mut AuthState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            AuthMessage::Change(write, deadline, reply, slot) => {
                let raft = state.args.raft.clone();
                state.myself.run("change", async move {
                    AuthMessage::Changed(
                        Box::new(raft.propose(&write, deadline).await),
                        reply,
                        slot,
                    )
                });
            }
            AuthMessage::Changed(response, reply, _slot) => {
                if state.args.publish.borrow().revision() < state.args.access.borrow().revision {
                    reload(&state.args);
                }
                let _ = reply.send(*response);
            }
            AuthMessage::Reload => reload(&state.args),
            #[cfg(test)]
            AuthMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

/// Publishes the view of what there is now, and wipes what was derived from keys that are gone.
fn reload(args: &AuthArgs) {
    let tables = Arc::clone(&args.access.borrow());
    args.publish.send_replace(Arc::new(AuthView::new(tables)));
    if let Some(keyring) = &args.keyring {
        keyring.cache().forget(&keyring.in_force());
        if is_of_another_cluster(keyring, &args.access.borrow()) {
            args.exit.report(ExitReason::OtherClusterKey);
        }
    }
}

fn refuse_open_listeners(listeners: &[SocketAddr]) -> Result<(), String> {
    match listeners.iter().find(|addr| !addr.ip().is_loopback()) {
        None => Ok(()),
        Some(open) => Err(format!(
            "{open} can be reached from other machines, and requests are not authenticated; \
             listen on a loopback address"
        )),
    }
}

/// Whether the cluster key opens none of the secrets in the state: the node could verify nobody.
fn is_of_another_cluster(keyring: &Keyring, tables: &AccessTables) -> bool {
    keyring.opens_no_key(tables) && !keyring.may_replace_key(tables)
}
