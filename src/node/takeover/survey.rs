//! Asks the other members once, before a start that does not take part in the election.

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;

use super::status::peers_of;
use crate::config::NodeConfig;
use crate::etcd::database::read::MemberDirectory;
use crate::net::TlsClient;
use crate::rpc::peer::takeover::ReportExchange;
use crate::types::takeover::{Invitation, Report};

/// The means to query other members.
pub(super) struct Survey<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) exchange: &'a ReportExchange,
    pub(super) tls: Option<&'a TlsClient>,
}

/// Returns the peer addresses of the other members in the flags.
pub(super) fn listed_peers(config: &NodeConfig) -> Vec<String> {
    let initial = config.initial_cluster.iter().flat_map(|list| list.members().into_values());
    let others = initial.filter(|member| member.name != config.name);
    others.map(|member| member.peer_addr).chain(config.join.iter().cloned()).collect()
}

impl Survey<'_> {
    /// Returns the invitation of a cluster that has changed over and awaits a member at this node's
    /// address, and etcd's ID of that member. Such a cluster needs none of etcd's files from here.
    pub(super) async fn invitation(&self) -> Option<(Invitation, u64)> {
        let (mode, own) = (self.config.etcd_mode.as_ref()?, self.config.advertise_peer.as_ref()?);
        let ask = |address: String| async move {
            self.exchange.ask(&address, mode.plain_peers.contains(&address), self.tls).await
        };
        let mut reports: FuturesUnordered<_> =
            listed_peers(self.config).into_iter().map(ask).collect();
        while let Some(report) = reports.next().await {
            if let Ok(Some(Report::Serving(invitation))) = report {
                let mut awaited = invitation.awaited.iter();
                let member = *awaited.find(|(_, node)| invitation.peers.get(node) == Some(own))?.0;
                return Some((invitation, member));
            }
        }
        None
    }

    /// Returns why `--force-new-cluster` would create a second store, if it would.
    pub(super) async fn objection_to_force(&self, etcd: &MemberDirectory) -> Option<String> {
        let mut queries = Vec::new();
        for (address, peer) in peers_of(etcd, self.config) {
            queries.push(async move {
                (self.exchange.ask(&address, peer.is_plain, self.tls).await, address)
            });
        }
        let mut running = Vec::new();
        for (report, address) in join_all(queries).await {
            match report {
                Ok(Some(Report::Serving(it))) if it.cluster_id.etcd_id() == etcd.wal.cluster_id => {
                    return Some(format!(
                        "the cluster has changed over, and {address} has newer data; start this \
                         member without --force-new-cluster"
                    ));
                }
                Ok(Some(Report::Serving(_))) | Err(_) => {}
                Ok(_) => running.push(address),
            }
        }
        (2 * running.len() > etcd.membership.voters().len()).then(|| {
            format!(
                "the other members still run ({}); start this member without --force-new-cluster, \
                 or stop them first",
                running.join(", ")
            )
        })
    }
}
