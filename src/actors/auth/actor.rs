//! The actor that publishes the view of users, roles and keys.

use std::net::SocketAddr;
use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::keyring::Keyring;
use super::uses::{self, Uses};
use super::view::{AccessWatch, AuthView};
use super::{bootstrap, reseal};
use crate::actors::raft::RaftHandle;
use crate::actors::supervisor_message::SupervisorMessage;
use crate::types::AccessTables;

/// What the auth actor is told.
pub enum AuthMessage {
    /// Users, roles or keys have changed. Sent by its own task; no reply.
    Changed,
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
    pub supervisor: ActorRef<SupervisorMessage>,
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
    /// Follows the tables, and sees to the first user, for as long as the actor lives.
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for AuthState {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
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
        let mut tasks = vec![tokio::spawn(follow(args.access.clone(), myself))];
        match &args.keyring {
            Some(keyring) => {
                let (keyring, raft) = (Arc::clone(keyring), args.raft.clone());
                if keyring.has_former_keys() {
                    let (keyring, raft) = (Arc::clone(&keyring), raft.clone());
                    tasks.push(tokio::spawn(reseal::run(keyring, raft, args.access.clone())));
                }
                tasks.push(tokio::spawn(uses::run(Arc::clone(&args.uses), raft.clone())));
                tasks.push(tokio::spawn(bootstrap::run(keyring, raft, args.access.clone())));
            }
            None => refuse_open_listeners(&args.listeners)?,
        }
        on_changed(&args);
        Ok(AuthState { args, tasks })
    }

    async fn handle(
        &self,
        _myself: ActorRef<AuthMessage>,
        message: AuthMessage,
        state: &mut AuthState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            AuthMessage::Changed => on_changed(&state.args),
            #[cfg(test)]
            AuthMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

/// Publishes the view of what there is now, and wipes what was derived from keys that are gone.
fn on_changed(args: &AuthArgs) {
    let tables = Arc::clone(&args.access.borrow());
    args.publish.send_replace(Arc::new(AuthView::new(tables)));
    if let Some(keyring) = &args.keyring {
        keyring.cache().forget(&keyring.in_force());
        if is_of_another_cluster(keyring, &args.access.borrow()) {
            // The supervisor is only gone when the node stops anyway.
            let _ = args.supervisor.send_message(SupervisorMessage::OtherClusterKey);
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
    let mut keys = tables.keys.values().peekable();
    keys.peek().is_some() && keys.all(|key| keyring.open(key).is_err())
}

/// Tells the actor of changes. Of several that come together it is told once.
async fn follow(mut access: AccessWatch, actor: ActorRef<AuthMessage>) {
    access.mark_changed();
    while access.changed().await.is_ok() {
        if actor.send_message(AuthMessage::Changed).is_err() {
            return;
        }
    }
}
