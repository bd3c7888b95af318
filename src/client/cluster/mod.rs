//! The cluster itself: its nodes, its members, and who joins and leaves.

mod change;
mod health;

use std::time::Duration;

use futures_util::future::join_all;

pub use change::{ChangeMember, MemberChange};

use super::call::{Call, Request, unexpected};
use super::connection::Store;
use super::error::Error;
use super::handle::{Client, Inner};
use crate::types::ActorHealth;
use crate::types::legacy::replies::with_release_number;
use crate::types::{
    ClusterRequest, ClusterResponse, Defragmented, JoinStatus, JoinTarget, Member, NodeStatus,
    RateSample,
};

/// Asks about the cluster's nodes and changes its members; made by [`Client::cluster`].
///
/// A node is named by its id or by its name. A word that could mean two members is refused: write
/// `id:2` or `name:2`. Every change may be made again without harm: what is done already is answered
/// the same.
///
/// ```no_run
/// # async fn example(client: chainfire::Client) -> Result<(), chainfire::client::Error> {
/// for member in client.cluster().members().await? {
///     println!("{} {} {:?}", member.id, member.name, member.role);
/// }
/// client.cluster().promote("node-4").await?;
/// client.cluster().remove("node-1").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(super) client: Client,
}

impl Cluster {
    /// What the node behind the current endpoint says of itself.
    pub fn status(&self) -> Call<Status> {
        Call::new(&self.client, Status)
    }

    /// What the node behind each endpoint says of itself, or why it says nothing; in the order of
    /// the endpoints. All are asked at once, each one time, within the client's timeout.
    pub async fn status_of_each(&self) -> Vec<(String, Result<NodeStatus, Error>)> {
        let inner = &self.client.inner;
        let asked = (0..inner.pool.len()).map(|endpoint| async move {
            (inner.pool.address(endpoint).to_owned(), inner.status_of(endpoint).await)
        });
        join_all(asked).await
    }

    /// What the node behind each endpoint did for clients in the last hour, as for
    /// [`status_of_each`](Self::status_of_each).
    pub async fn rates_of_each(&self) -> Vec<(String, Result<Vec<RateSample>, Error>)> {
        let inner = &self.client.inner;
        let asked = (0..inner.pool.len()).map(|endpoint| async move {
            let ask = |store: Store, context| async move { store.rates(context).await };
            let rates = inner.ask(endpoint, inner.timeout, ask).await;
            (inner.pool.address(endpoint).to_owned(), rates)
        });
        join_all(asked).await
    }

    /// How the actors and background tasks of the node behind each endpoint are, as for
    /// [`status_of_each`](Self::status_of_each). A node of release 0.2 does not answer this.
    pub async fn actors_of_each(&self) -> Vec<(String, Result<Vec<ActorHealth>, Error>)> {
        let inner = &self.client.inner;
        let asked = (0..inner.pool.len()).map(|endpoint| async move {
            let ask = |store: Store, context| async move { store.actors(context).await };
            (inner.pool.address(endpoint).to_owned(), inner.ask(endpoint, inner.timeout, ask).await)
        });
        join_all(asked).await
    }

    /// Returns an endpoint that serves the console, and where: `SCHEME://HOST:PORT`. The current
    /// endpoint is asked first. Nodes of release 0.2 do not report it.
    #[doc(hidden)]
    pub async fn console(&self) -> Result<Option<(String, String)>, Error> {
        let inner = &self.client.inner;
        let (first, count) = (inner.pool.preferred(), inner.pool.len());
        let mut outcome = None;
        for endpoint in (0..count).map(|step| (first + step) % count) {
            let ask = |store: Store, context| async move { store.console(context).await };
            match inner.ask(endpoint, inner.timeout, ask).await {
                Ok(Some(origin)) => {
                    return Ok(Some((inner.pool.address(endpoint).to_owned(), origin)));
                }
                Ok(None) => outcome = Some(Ok(None)),
                Err(error) => outcome = outcome.or(Some(Err(error))),
            }
        }
        outcome.unwrap_or(Ok(None))
    }

    /// Gives free room of the state of the node behind the current endpoint back to its disk. The node
    /// serves meanwhile. It takes as long as copying the state does: give it a timeout to match.
    pub fn defragment(&self) -> Call<Defragment> {
        Call::new(&self.client, Defragment)
    }

    /// The members, as the node behind the current endpoint knows them.
    pub fn members(&self) -> Call<Members> {
        Call::new(&self.client, Members)
    }

    /// How the joins are, the oldest first, as the leader sees them.
    pub fn joins(&self) -> Call<Joins> {
        Call::new(&self.client, Joins)
    }

    /// Adds a node that holds a snapshot already and waits to be added.
    pub fn add(&self, node: impl Into<String>, target: JoinTarget) -> ChangeMember {
        self.change(ClusterRequest::AddWaiting { node: node.into(), target })
    }

    /// Announces a node that is going to join from an address, and returns the id that it will get.
    pub fn expect(&self, peer_addr: impl Into<String>, target: JoinTarget) -> ChangeMember {
        self.change(ClusterRequest::Expect { peer_addr: peer_addr.into(), target })
    }

    /// Calls off a join that is under way.
    pub fn cancel_join(&self, node: impl Into<String>) -> ChangeMember {
        self.change(ClusterRequest::CancelJoin { node: node.into() })
    }

    /// Makes a learner a voter.
    pub fn promote(&self, node: impl Into<String>) -> ChangeMember {
        self.change(ClusterRequest::Promote { node: node.into(), force: false })
    }

    /// Makes a voter a learner.
    pub fn demote(&self, node: impl Into<String>) -> ChangeMember {
        self.change(ClusterRequest::Demote { node: node.into(), force: false })
    }

    /// Makes a member leave. Its id is never used again.
    pub fn remove(&self, node: impl Into<String>) -> ChangeMember {
        self.change(ClusterRequest::Remove { node: node.into(), force: false })
    }

    /// Makes the learner `new` a voter in the place of `old`, which leaves, in one change.
    pub fn replace(&self, old: impl Into<String>, new: impl Into<String>) -> ChangeMember {
        self.change(ClusterRequest::Replace { old: old.into(), new: new.into(), force: false })
    }

    /// Changes where peers and clients reach a member, each `HOST:PORT`; none = as it is.
    pub fn update(
        &self,
        node: impl Into<String>,
        peer_addr: Option<String>,
        client_addr: Option<String>,
    ) -> ChangeMember {
        self.change(ClusterRequest::Update { node: node.into(), peer_addr, client_addr })
    }

    /// Gives leadership to the voter `to`, or to the one with the longest log.
    pub fn move_leader(&self, to: Option<String>) -> ChangeMember {
        self.change(ClusterRequest::MoveLeader { to })
    }

    /// Finishes an upgrade: has the cluster use what the new release of all members brings. None of them can
    /// go back to the release before after it.
    pub fn finish_upgrade(&self) -> ChangeMember {
        self.change(ClusterRequest::FinishUpgrade)
    }

    /// Makes the change that a wire message describes; callers use the methods above.
    #[doc(hidden)]
    pub fn change(&self, request: ClusterRequest) -> ChangeMember {
        Call::new(&self.client, MemberChange { request })
    }
}

/// Asks one node for its status.
#[derive(Clone, Copy, Debug)]
pub struct Status;

impl Request for Status {
    type Response = NodeStatus;

    async fn send(self, client: &Client, timeout: Duration) -> Result<NodeStatus, Error> {
        let ask = |store: Store, context| async move { store.status(context).await };
        client.inner.read(timeout, ask).await.map(with_release_number)
    }
}

/// Has one node give free room back to its disk.
#[derive(Clone, Copy, Debug)]
pub struct Defragment;

impl Request for Defragment {
    type Response = Defragmented;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Defragmented, Error> {
        // Once: asked again, the next node would do it as well.
        let (inner, endpoint) = (&client.inner, client.inner.pool.preferred());
        let ask = |store: Store, context| async move { store.defragment(context).await };
        inner.ask(endpoint, timeout, ask).await
    }
}

/// Asks one node for the members.
#[derive(Clone, Copy, Debug)]
pub struct Members;

impl Request for Members {
    type Response = Vec<Member>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Vec<Member>, Error> {
        let ask = |store: Store, context| async move { store.members(context).await };
        client.inner.read(timeout, ask).await
    }
}

/// Asks the leader for the joins.
#[derive(Clone, Copy, Debug)]
pub struct Joins;

impl Request for Joins {
    type Response = Vec<JoinStatus>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Vec<JoinStatus>, Error> {
        let ask = |store: Store, context| async move {
            store.cluster(context, ClusterRequest::Joins).await
        };
        match client.inner.read(timeout, ask).await? {
            ClusterResponse::Joins(joins) => Ok(joins),
            other => Err(unexpected(&other)),
        }
    }
}

impl Inner {
    /// Asks the node behind one endpoint for its status, once.
    pub(super) async fn status_of(&self, endpoint: usize) -> Result<NodeStatus, Error> {
        let ask = |store: Store, context| async move { store.status(context).await };
        self.ask(endpoint, self.timeout, ask).await.map(with_release_number)
    }
}
