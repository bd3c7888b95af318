//! The supervisor's children: one row of [`CHILDREN`] each.
//!
//! # To add an actor
//! 1. Write it in a folder or file of its own: messages, arguments, state, the actor, its handle.
//!    It starts all other work with the [`Tasks`] that it is given.
//! 2. If others use it, add its handle to [`NodeHandles`]. If they also send it messages, the
//!    handle has a [`Mailbox`](crate::actors::Mailbox), which bounds them, and each such message carries
//!    the [`Slot`](crate::actors::Slot) that the mailbox gives it.
//! 3. Add a row to [`CHILDREN`], after the actors that it uses. Logs, metrics, restarts and the
//!    orderly stop follow from the row.

use futures_util::future::BoxFuture;
use ractor::{Actor, ActorCell, SpawnErr};
use tokio::task::JoinHandle;

use crate::actors::auth::AuthActor;
use crate::actors::backup::{BackupActor, BackupArgs};
use crate::actors::certificates::{CertificatesActor, CertificatesArgs};
use crate::actors::compaction::{CompactionActor, CompactionArgs};
use crate::actors::handles::{NodeHandles, SupervisorArgs};
use crate::actors::lease::{LeaseActor, LeaseArgs};
use crate::actors::mailbox::ActorMailbox;
use crate::actors::membership::{MEMBERSHIP, MembershipActor, MembershipArgs};
use crate::actors::raft::{RaftActor, RaftArgs};
use crate::actors::snapshot::{SnapshotActor, SnapshotArgs};
use crate::actors::watch::{WatchActor, WatchArgs};
use crate::runtime::Tasks;

/// The name of the actor that tends consensus.
pub const RAFT: &str = "raft";

/// The children in the order in which they start. They stop in the opposite order.
pub(super) static CHILDREN: &[Child] = &[
    Child {
        name: RAFT,
        mailbox: None,
        start: |Node { args, handles }, tasks, supervisor| {
            spawn(
                RaftActor,
                RaftArgs { raft: handles.raft, config: args.raft_config, tasks },
                supervisor,
            )
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::raft::RaftMessage::Panic).is_ok(),
    },
    Child {
        name: "snapshot",
        mailbox: Some(|handles| &handles.snapshot.mailbox),
        start: |Node { args, handles }, tasks, supervisor| {
            let (handle, config, metrics) = (handles.snapshot, args.snapshot_config, args.metrics);
            spawn(SnapshotActor, SnapshotArgs { handle, config, metrics, tasks }, supervisor)
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::snapshot::SnapshotMessage::Panic).is_ok(),
    },
    Child {
        name: "auth",
        mailbox: Some(|handles| &handles.auth.mailbox),
        start: |Node { args, handles }, tasks, supervisor| {
            let args =
                handles.auth.args(args.listeners, args.access, handles.raft, args.exit, tasks);
            spawn(AuthActor, args, supervisor)
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::auth::AuthMessage::Panic).is_ok(),
    },
    Child {
        name: MEMBERSHIP,
        mailbox: Some(|handles| &handles.membership.mailbox),
        start: |Node { args, handles }, tasks, supervisor| {
            let (context, own) = (handles.membership.context, args.registration);
            let args =
                MembershipArgs { context, own, exit: args.exit, metrics: args.metrics, tasks };
            spawn(MembershipActor, args, supervisor)
        },
        #[cfg(test)]
        panic: |actor| {
            actor.send_message(crate::actors::membership::MembershipMessage::Panic).is_ok()
        },
    },
    Child {
        name: "lease",
        mailbox: Some(|handles| &handles.leases.mailbox),
        start: |Node { handles, .. }, tasks, supervisor| {
            spawn(LeaseActor, LeaseArgs { raft: handles.raft, tasks }, supervisor)
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::lease::LeaseMessage::Panic).is_ok(),
    },
    Child {
        name: "watch",
        mailbox: None,
        start: |Node { handles, .. }, tasks, supervisor| {
            spawn(
                WatchActor,
                WatchArgs { raft: handles.raft, hub: handles.watches, tasks },
                supervisor,
            )
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::watch::WatchMessage::Panic).is_ok(),
    },
    Child {
        name: "compaction",
        mailbox: None,
        start: |Node { args, handles }, tasks, supervisor| {
            let (raft, hub, config) = (handles.raft, handles.watches, args.history_config);
            spawn(CompactionActor, CompactionArgs { raft, hub, config, tasks }, supervisor)
        },
        #[cfg(test)]
        panic: |actor| {
            actor.send_message(crate::actors::compaction::CompactionMessage::Panic).is_ok()
        },
    },
    Child {
        name: "backup",
        mailbox: None,
        start: |Node { args, handles }, tasks, supervisor| {
            let (config, cluster_key) = (args.backup_config, args.cluster_key);
            let (data_dir, metrics) = (args.data_dir, args.metrics);
            let args = BackupArgs { handles, config, data_dir, cluster_key, metrics, tasks };
            spawn(BackupActor, args, supervisor)
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::backup::BackupMessage::Panic).is_ok(),
    },
    #[cfg(feature = "archive")]
    Child {
        name: "archive",
        mailbox: None,
        start: |Node { args, handles }, tasks, supervisor| {
            use crate::actors::archive::{ArchiveActor, Archiver};
            let (raft, config) = (args.consensus.snapshots, args.archive_config);
            let archiver = Archiver {
                handles,
                raft,
                config,
                cluster_key: args.cluster_key,
                metrics: args.metrics,
            };
            spawn(ArchiveActor, (archiver, tasks), supervisor)
        },
        #[cfg(test)]
        panic: |actor| actor.send_message(crate::actors::archive::ArchiveMessage::Panic).is_ok(),
    },
    Child {
        name: "certificates",
        mailbox: Some(|handles| &handles.certificates.mailbox),
        start: |Node { args, .. }, tasks, supervisor| {
            let (listeners, metrics) = (args.certificates, args.metrics);
            spawn(CertificatesActor, CertificatesArgs { listeners, metrics, tasks }, supervisor)
        },
        #[cfg(test)]
        panic: |actor| {
            actor.send_message(crate::actors::certificates::CertificatesMessage::Panic).is_ok()
        },
    },
];

/// An actor that the supervisor starts, restarts and stops.
pub struct Child {
    /// Its name in logs, in metrics and in the reason for which a node ends.
    pub(super) name: &'static str,
    /// The mailbox that bounds what others send to it; none when only the supervisor and its own
    /// tasks do.
    pub(super) mailbox: Option<fn(&NodeHandles) -> &dyn ActorMailbox>,
    /// Starts it, linked to the supervisor.
    pub(super) start: fn(Node, Tasks, ActorCell) -> Spawn,
    /// Sends the message at which it panics. Returns whether it was running.
    #[cfg(test)]
    pub(super) panic: fn(&ActorCell) -> bool,
}

/// What a child is made of. Each start gets a copy.
#[derive(Clone)]
pub struct Node {
    pub(super) args: SupervisorArgs,
    pub(super) handles: NodeHandles,
}

/// An actor that starts, and then its task.
pub(super) type Spawn = BoxFuture<'static, Result<(ActorCell, JoinHandle<()>), SpawnErr>>;

fn spawn<A: Actor>(actor: A, arguments: A::Arguments, supervisor: ActorCell) -> Spawn {
    Box::pin(async move {
        let (actor, task) = Actor::spawn_linked(None, actor, arguments, supervisor).await?;
        Ok((actor.get_cell(), task))
    })
}

impl NodeHandles {
    /// The name of each actor, and how many messages of others wait for it.
    pub fn mailbox_depths(&self) -> impl Iterator<Item = (&'static str, usize)> {
        CHILDREN.iter().map(|child| {
            let depth = child.mailbox.map_or(0, |mailbox| mailbox(self).depth());
            (child.name, depth)
        })
    }
}
