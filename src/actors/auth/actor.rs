//! The actor that changes users, roles and keys, and publishes the view of them.

use std::net::SocketAddr;
use std::sync::Arc;

use ractor::ActorProcessingErr;
use tokio::sync::watch;
use tokio::time::Instant;

use super::keyring::Keyring;
use super::uses::{self, KeyUsage};
use super::view::{AccessWatch, AuthView};
use super::{bootstrap, reseal};
use crate::actors::child::ChildActor;
use crate::actors::exit::{Exit, ExitReason};
use crate::actors::mailbox::{Reply, Slot};
use crate::actors::myself::Myself;
use crate::actors::raft::RaftHandle;
use crate::rpc::peer::ForwardedWrite;
use crate::types::{AccessTables, ClusterId, NodeError, OperationResponse};

/// The messages of the auth actor.
pub enum AuthMessage {
    /// Proposes a change to users, roles or access keys. The reply is sent once the view reflects
    /// what this node has applied.
    Change(Box<ForwardedWrite>, Instant, Reply<OperationResponse>, Slot),
    /// A proposal has finished, and its result is to be forwarded. Sent by the actor's own task.
    Changed(Box<Result<OperationResponse, NodeError>>, Reply<OperationResponse>, Slot),
    /// Reloads users, roles and access keys from the state. Sent by the actor's own task.
    Reload,
    /// Panics, to test supervision.
    #[cfg(test)]
    Panic,
}

/// The arguments of the auth actor.
#[derive(Clone)]
pub struct AuthArgs {
    /// The addresses on which the node accepts requests.
    pub listeners: Vec<SocketAddr>,
    /// The users, roles and access keys in the state.
    pub access: AccessWatch,
    /// Proposes changes, including the first user.
    pub raft: RaftHandle,
    /// Stops the node if it has another cluster's key.
    pub exit: Exit,
    /// Verifies requests. `None` if authentication is disabled.
    pub(super) keyring: Option<Arc<Keyring>>,
    /// Publishes the view.
    pub(super) publish: watch::Sender<Arc<AuthView>>,
    /// The access keys that were used recently.
    pub(super) uses: Arc<KeyUsage>,
}

/// The state of the auth actor.
pub struct AuthActor {
    args: AuthArgs,
    myself: Myself<AuthMessage>,
}

impl ChildActor for AuthActor {
    type Message = AuthMessage;
    type Args = AuthArgs;

    fn start(args: AuthArgs, myself: Myself<AuthMessage>) -> Result<Self, ActorProcessingErr> {
        myself.on_change("follow", args.access.clone(), || AuthMessage::Reload);
        let AuthArgs { raft, access, .. } = &args;
        let tasks = myself.tasks();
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
        Ok(Self { args, myself })
    }

    fn handle(&mut self, message: AuthMessage) {
        match message {
            AuthMessage::Change(write, deadline, reply, slot) => {
                let raft = self.args.raft.clone();
                self.myself.run("change", async move {
                    AuthMessage::Changed(
                        Box::new(raft.propose(&write, deadline).await),
                        reply,
                        slot,
                    )
                });
            }
            AuthMessage::Changed(response, reply, _slot) => {
                if self.args.publish.borrow().revision() < self.args.access.borrow().revision {
                    reload(&self.args);
                }
                let _ = reply.send(*response);
            }
            AuthMessage::Reload => reload(&self.args),
            #[cfg(test)]
            AuthMessage::Panic => panic!("asked to fail"),
        }
    }
}

/// Publishes the current view, and wipes the signing keys derived from access keys that are gone.
fn reload(args: &AuthArgs) {
    let tables = Arc::clone(&args.access.borrow());
    args.publish.send_replace(Arc::new(AuthView::new(tables)));
    if let Some(keyring) = &args.keyring {
        keyring.cache().forget(&keyring.active_keys());
        if has_foreign_cluster_key(keyring, &args.access.borrow(), args.raft.node().cluster_id) {
            args.exit.report(ExitReason::OtherClusterKey);
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "{0} can be reached from other machines, and requests are not authenticated; listen on a \
     loopback address"
)]
struct OpenListener(SocketAddr);

fn refuse_open_listeners(listeners: &[SocketAddr]) -> Result<(), OpenListener> {
    match listeners.iter().find(|addr| !addr.ip().is_loopback()) {
        None => Ok(()),
        Some(open) => Err(OpenListener(*open)),
    }
}

/// Returns whether the cluster key decrypts none of the secrets in the state, so that the node
/// could authenticate nobody.
fn has_foreign_cluster_key(keyring: &Keyring, tables: &AccessTables, cluster: ClusterId) -> bool {
    keyring.decrypts_no_key(tables) && !keyring.may_replace_key(tables, cluster)
}
