//! Collects what the members report of their backups, certificates and cluster keys.

use futures_util::future::join_all;

use super::Cluster;
use crate::client::connection::Store;
use crate::client::error::{Error, Failure};
use crate::types::NodeId;
use crate::types::archive::Point;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::conditions::Conditions;
use crate::types::member_health::MemberHealth;

impl Cluster {
    /// Returns whether the first endpoint runs with `ETCD_TRUST_NETWORK`. It must read command format 4.
    #[doc(hidden)]
    pub async fn trusts_network(&self) -> Result<bool, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.trusts_network(context).await };
        inner.ask(0, inner.timeout, ask).await
    }

    /// Returns the conditions of the store. The first endpoint must read command format 4.
    #[doc(hidden)]
    pub async fn conditions(&self) -> Result<Conditions, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.conditions(context).await };
        inner.ask(0, inner.timeout, ask).await
    }

    /// Returns where the store was at a time, if the first endpoint remembers it.
    #[doc(hidden)]
    pub async fn point_at(&self, time_ms: u64) -> Result<Option<Point>, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.point_at(context, time_ms).await };
        inner.ask(0, inner.timeout, ask).await
    }

    /// Makes the cluster refuse or accept changes of keys, leases, users and roles. While it is
    /// read-only, no lease expires. The cluster must have finished its upgrade to release 0.4.
    ///
    /// # Errors
    /// The user does not have the role root, or the cluster is unavailable.
    pub async fn set_read_only(&self, is_read_only: bool) -> Result<(), Error> {
        let inner = &self.client.inner;
        let send = |store: Store, context, id| async move {
            store.set_read_only(context, id, is_read_only).await
        };
        inner.apply_once(&inner.sessions, inner.timeout, None, send).await
    }

    /// Returns the members that the first endpoint does not find at their updated peer addresses. It
    /// must read command format 4.
    #[doc(hidden)]
    pub async fn pending_moves(&self) -> Result<Vec<NodeId>, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.pending_moves(context).await };
        inner.ask(0, inner.timeout, ask).await
    }

    /// Asks each endpoint once, and returns the answer in which most members report. It is empty when
    /// the endpoints that answer run release 0.2.
    #[doc(hidden)]
    pub async fn member_health(&self) -> Result<Vec<MemberHealth>, Error> {
        let inner = &self.client.inner;
        let asked = (0..inner.pool.len()).map(|endpoint| async move {
            // Older releases close the connection at a call that they do not know.
            if inner.status_of(endpoint).await?.reads_format == COMMAND_FORMAT_FIRST {
                return Ok(Vec::new());
            }
            let ask = |store: Store, context| async move { store.health(context).await };
            inner.ask(endpoint, inner.timeout, ask).await
        });
        let reporting =
            |all: &Vec<MemberHealth>| all.iter().filter(|it| it.health.is_some()).count();
        let answers = join_all(asked).await.into_iter();
        let best = answers.max_by_key(|answer| answer.as_ref().ok().map(reporting));
        best.unwrap_or(Err(Failure::NoEndpoint.into()))
    }
}
