//! A member's status during a takeover, and the polling of the other members.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::sleep;

use super::routes::Routes;
use crate::config::NodeConfig;
use crate::etcd::database::read::MemberDirectory;
use crate::net::TlsClient;
use crate::rpc::peer::takeover::{ExchangeError, ReportExchange};
use crate::types::etcd_records::{address_of, is_plain};
use crate::types::takeover::{ElectionStep, Elector, Invitation, Report};

/// The polling interval while the changeover may be near, and the interval at other times.
const PAUSE: Duration = Duration::from_millis(40);
const IDLE_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Status {
    pub(super) own: Report,
    /// What the member is doing, for operators.
    pub(super) text: String,
    /// By peer address.
    pub(super) peers: BTreeMap<String, Peer>,
    pub(super) routes: Routes,
}

pub(super) struct Peer {
    /// etcd's ID of the member, or 0 if it is known only from the flags.
    id: u64,
    pub(super) is_plain: bool,
    /// `None` until the member has been polled.
    pub(super) report: Option<Result<Option<Report>, Arc<ExchangeError>>>,
}

impl Peer {
    pub(super) fn runs_etcd(&self) -> bool {
        matches!(self.report, Some(Ok(None)))
    }
}

impl Status {
    pub(super) fn electors(&self, cluster: u64) -> Vec<Elector> {
        let electors = self.peers.values().filter_map(|peer| match &peer.report {
            Some(Ok(Some(Report::Electing(of, elector)))) if *of == cluster => {
                Some(elector.clone())
            }
            _ => None,
        });
        electors.collect()
    }

    pub(super) fn invitation(&self, cluster: u64) -> Option<Invitation> {
        self.peers.values().find_map(|peer| match &peer.report {
            Some(Ok(Some(Report::Serving(it)))) if it.cluster_id.etcd_id() == cluster => {
                Some(it.clone())
            }
            _ => None,
        })
    }

    /// Returns whether this member waits while another still runs etcd.
    pub(super) fn is_proxy(&self) -> bool {
        is_waiting(&self.own) && self.peers.values().any(Peer::runs_etcd)
    }

    /// Returns whether this member waits, and etcd serves the clients of each of its listeners.
    pub(super) fn is_ready(&self) -> bool {
        self.has_etcd_quorum() && self.routes.are_complete()
    }

    /// Describes why a waiting member is not ready. It is empty if there is no reason.
    pub(super) fn advice(&self) -> String {
        match self.has_etcd_quorum() {
            true => self.routes.failures().map(|failure| format!("; {failure}")).collect(),
            false => "; etcd has no quorum, so replace the next voter now".to_owned(),
        }
    }

    fn has_etcd_quorum(&self) -> bool {
        let Report::Electing(_, own) = &self.own else { return false };
        let runs_etcd = |id: &&u64| self.peers.values().any(|it| it.id == **id && it.runs_etcd());
        self.is_proxy()
            && own.voter_sets.iter().all(|set| 2 * set.iter().filter(runs_etcd).count() > set.len())
    }

    /// Describes why the other members do not count yet. Returns `None` until each has been polled.
    pub(super) fn describe_peers(&self) -> Option<String> {
        let parts = self.peers.iter().map(|(address, peer)| {
            Some(match peer.report.as_ref()? {
                Err(reason) => format!("; {reason}"),
                Ok(None) => format!("; {address} runs etcd"),
                Ok(Some(Report::Converting)) => format!("; {address} is converting its data"),
                Ok(Some(report)) if cluster_of(report) == cluster_of(&self.own) => String::new(),
                Ok(Some(_)) => format!("; {address} belongs to another cluster"),
            })
        });
        parts.collect()
    }

    /// Returns the peer address and ID of each member that runs etcd, and whether it has no TLS.
    pub(super) fn etcd_peers(&self) -> Vec<(String, u64, bool)> {
        let running = self.peers.iter().filter(|(_, it)| it.runs_etcd());
        running.map(|(address, it)| (address.clone(), it.id, it.is_plain)).collect()
    }
}

pub(super) fn cluster_of(report: &Report) -> Option<u64> {
    match report {
        Report::Converting => None,
        Report::Electing(cluster, _) => Some(*cluster),
        Report::Serving(invitation) => Some(invitation.cluster_id.etcd_id()),
    }
}

fn is_waiting(report: &Report) -> bool {
    matches!(report, Report::Electing(_, it) if it.step == ElectionStep::Waiting)
}

/// Returns the other members. A member that has not received the log knows them only from its
/// flags.
pub(super) fn peers_of(etcd: &MemberDirectory, config: &NodeConfig) -> BTreeMap<String, Peer> {
    let (members, mut peers) = (&etcd.membership.members, BTreeMap::new());
    for address in config.join.iter().filter(|_| !members.contains_key(&etcd.wal.member_id)) {
        let is_plain = config.etcd_mode.iter().any(|mode| mode.plain_peers.contains(address));
        peers.insert(address.clone(), Peer { id: 0, is_plain, report: None });
    }
    for member in members
        .values()
        .chain(etcd.membership.leaving.values())
        .filter(|it| it.id != etcd.wal.member_id)
    {
        let Some(url) = member.peer_urls().first() else { continue };
        let peer = Peer { id: member.id, is_plain: is_plain(url), report: None };
        peers.extend(address_of(url).map(|address| (address, peer)));
    }
    peers
}

/// Keeps the reports up to date. A member that does not respond delays no other.
pub(super) async fn poll(
    status: &watch::Sender<Status>,
    exchange: &ReportExchange,
    tls: Option<&TlsClient>,
) -> Infallible {
    let peers: Vec<_> =
        status.borrow().peers.iter().map(|(address, it)| (address.clone(), it.is_plain)).collect();
    let polls = peers.into_iter().map(|(address, is_plain)| async move {
        loop {
            let report = exchange.ask(&address, is_plain, tls).await.map_err(Arc::new);
            let is_idle =
                is_waiting(&status.borrow().own) && report.iter().flatten().all(is_waiting);
            status.send_modify(|status| {
                status.peers.entry(address.clone()).and_modify(|peer| peer.report = Some(report));
            });
            sleep(if is_idle { IDLE_PAUSE } else { PAUSE }).await;
        }
    });
    join_all(polls).await;
    std::future::pending().await
}
