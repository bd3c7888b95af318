//! Collects what the members report of their backups, certificates and cluster keys.

use futures_util::future::join_all;

use super::Cluster;
use crate::client::connection::Store;
use crate::client::error::{Error, Failure};
use crate::types::NodeId;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::member_health::MemberHealth;

impl Cluster {
    /// Returns whether the first endpoint runs with `ETCD_TRUST_NETWORK`. It must read command format 4.
    #[doc(hidden)]
    pub async fn trusts_network(&self) -> Result<bool, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.trusts_network(context).await };
        inner.ask(0, inner.timeout, ask).await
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
