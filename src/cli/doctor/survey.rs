//! Asks every endpoint and every member what it knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::cli::failure::CommandError;
use crate::cli::global::Global;
use crate::client::{Client, Cluster, Error, Failure};
use crate::clock;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::member_health::MemberHealth;
use crate::types::{
    ActorHealth, ClusterId, JoinStatus, KeyRecord, Member, MemberRole, NodeId, NodeRole, NodeStatus,
};

/// How often the members in a list are asked for a newer list.
const ROUNDS_MAX: usize = 3;
/// How long a member may take to get an answer from the leader and its quorum.
const LEADER_CALL_MAX: Duration = Duration::from_secs(5);

/// How long a member may take to catch up, and how often it is asked.
const CATCH_UP_MAX: Duration = Duration::from_secs(3);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// An address, and what the node there reports.
pub(super) type Answer = (String, Result<NodeStatus, Error>);

/// What the nodes reported.
pub(super) struct Survey {
    /// The cluster that most endpoints belong to.
    pub(super) cluster_id: ClusterId,
    /// Its members, as the node that has applied the most knows them.
    pub(super) members: Vec<Member>,
    /// The endpoints, and the client addresses of the members.
    pub(super) each: Vec<Answer>,
    /// The addresses among them that rejected the credentials or the TLS settings.
    pub(super) rejecting: BTreeSet<String>,
    /// The members that the leader does not reach.
    pub(super) unreached: BTreeSet<NodeId>,
    /// The members through which a call to the leader failed, and why.
    pub(super) unserved: BTreeMap<NodeId, String>,
    /// The members that did not apply in time what another had already applied.
    pub(super) lagging: BTreeSet<NodeId>,
    /// Empty without a leader.
    pub(super) joins: Vec<JoinStatus>,
    /// By name, of the members that report them.
    pub(super) actors: Vec<(String, Vec<ActorHealth>)>,
    /// Their backups, certificates and cluster keys.
    pub(super) health: Result<Vec<MemberHealth>, Error>,
    /// The access keys, as far as the caller may see them.
    pub(super) keys: Vec<KeyRecord>,
    /// This machine's clock when the members were asked, since 1970.
    pub(super) now: Duration,
    /// How long they took to answer.
    pub(super) took: Duration,
}

impl Survey {
    /// Returns the member that reports a status. Restored clusters may share an ID, but not the names.
    pub(super) fn member_of(&self, status: &NodeStatus) -> Option<&Member> {
        let is_it = |it: &&Member| it.id == status.node_id && it.name == status.name;
        self.members.iter().find(is_it).filter(|_| status.cluster_id == self.cluster_id)
    }

    /// Returns an address at which a member answers, and its status. Its own address is preferred,
    /// because an endpoint may be a load balancer.
    pub(super) fn answer_of(&self, member: &Member) -> Option<(&String, &NodeStatus)> {
        let answers = answered(&self.each).filter(|(_, it)| self.member_of(it) == Some(member));
        answers.max_by_key(|(address, _)| **address == member.client_addr)
    }

    /// Returns one answer for each voter and learner that gave one.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&String, &NodeStatus)> {
        let members = self.members.iter().filter(|member| member.role != MemberRole::Joining);
        members.filter_map(|member| self.answer_of(member))
    }

    /// Returns the leader of the highest term.
    pub(super) fn leader(&self) -> Option<(&String, &NodeStatus)> {
        let leaders = self.answers().filter(|(_, status)| status.role == NodeRole::Leader);
        leaders.max_by_key(|(_, status)| status.term)
    }
}

/// Fails only when no endpoint answers.
pub(super) async fn survey(global: &Global) -> Result<Survey, CommandError> {
    let mut survey = find_members(global).await.map_err(|it| it.explained(&global.rejections))?;
    let (health, unreached, lagging, calls, actors, keys) = tokio::join!(
        health(global, &survey),
        unreached(global, &survey),
        lagging(global, &survey),
        call_leader(global, &survey),
        actors(global, &survey),
        keys(global, &survey),
    );
    for (node, call) in calls {
        match call {
            Ok(joins) => survey.joins = joins,
            Err(error @ (Error::Failed(Failure::Unavailable { .. }) | Error::Unknown { .. })) => {
                survey.unserved.insert(node, error.to_string());
            }
            Err(_) => {}
        }
    }
    Ok(Survey { health, unreached, lagging, actors, keys, ..survey })
}

/// Returns the survey with the members and all statuses, which are taken together to be comparable.
async fn find_members(global: &Global) -> Result<Survey, CommandError> {
    let mut each = statuses(global, global.endpoints.iter().filter(|it| !it.is_empty())).await?;
    let ids: Vec<_> = answered(&each).map(|(_, status)| status.cluster_id).collect();
    let count = |id: &&ClusterId| ids.iter().filter(|other| other == id).count();
    let Some(&cluster_id) = ids.iter().rev().max_by_key(count) else {
        // Its error names every endpoint.
        global.client_for_one()?.connect().await?;
        let error = each.into_iter().find_map(|(_, status)| status.err());
        return Err(error.unwrap_or(Failure::NoEndpoint.into()).into());
    };
    let (mut members, mut now, mut took) = (Vec::new(), clock::wall(), Duration::ZERO);
    for _ in 0..ROUNDS_MAX {
        let ours = answered(&each).filter(|(_, status)| status.cluster_id == cluster_id);
        let Some((newest, _)) = ours.max_by_key(|(_, status)| status.applied_index) else { break };
        let listed = client(global, newest)?.cluster().members().await?;
        if listed == members {
            break;
        }
        members = listed;
        let mut addresses: BTreeSet<_> = answered(&each).map(|(at, _)| at.clone()).collect();
        each.retain(|(_, status)| status.is_err());
        let published = members.iter().map(|member| member.client_addr.clone());
        let is_new = |at: &String| !at.is_empty() && each.iter().all(|(failed, _)| failed != at);
        addresses.extend(published.filter(is_new));
        let started;
        (now, started) = (clock::wall(), clock::monotonic());
        each.extend(statuses(global, &addresses).await?);
        took = started.elapsed();
    }
    let addresses = each.iter().map(|(address, _)| address);
    let rejecting = addresses.filter(|it| global.rejections.at(it).is_some()).cloned().collect();
    Ok(Survey {
        cluster_id,
        members,
        each,
        rejecting,
        unreached: BTreeSet::new(),
        unserved: BTreeMap::new(),
        lagging: BTreeSet::new(),
        joins: Vec::new(),
        actors: Vec::new(),
        health: Ok(Vec::new()),
        keys: Vec::new(),
        now,
        took,
    })
}

/// Each address gets its own client, because a client refuses the nodes of a second cluster.
async fn statuses(
    global: &Global,
    addresses: impl IntoIterator<Item = &String>,
) -> Result<Vec<Answer>, CommandError> {
    let clusters = addresses.into_iter().map(|address| Ok(client(global, address)?.cluster()));
    let clusters = clusters.collect::<Result<Vec<_>, CommandError>>()?;
    Ok(join_all(clusters.iter().map(Cluster::status_of_each)).await.into_iter().flatten().collect())
}

pub(super) fn client(global: &Global, address: &str) -> Result<Client, CommandError> {
    Ok(global.at(vec![address.to_owned()]).client_for_one()?.build()?)
}

pub(super) fn answered(each: &[Answer]) -> impl Iterator<Item = (&String, &NodeStatus)> {
    each.iter().filter_map(|(address, status)| Some((address, status.as_ref().ok()?)))
}

/// Sends a call that needs the leader and a quorum through each member.
async fn call_leader(
    global: &Global,
    survey: &Survey,
) -> Vec<(NodeId, Result<Vec<JoinStatus>, Error>)> {
    let members = survey.answers().filter(|(_, status)| status.leader_id.is_some());
    let calls = members.map(async |(address, status)| {
        let joins = client(global, address).ok()?.cluster().joins();
        Some((status.node_id, joins.timeout(global.timeout.min(LEADER_CALL_MAX)).await))
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// A count of entries does not show this: a few large ones may need a snapshot.
async fn lagging(global: &Global, survey: &Survey) -> BTreeSet<NodeId> {
    let newest = survey.answers().map(|(_, status)| status.applied_index).max().unwrap_or(0);
    let behind = survey.answers().filter(|(_, status)| status.applied_index < newest);
    let waits = behind.map(async |(address, status)| {
        let cluster = client(global, address).ok()?.cluster();
        let caught_up = async {
            while !cluster.status().await.is_ok_and(|it| it.applied_index >= newest) {
                sleep(CATCH_UP_POLL).await;
            }
        };
        timeout(global.timeout.min(CATCH_UP_MAX), caught_up)
            .await
            .is_err()
            .then_some(status.node_id)
    });
    join_all(waits).await.into_iter().flatten().collect()
}

async fn unreached(global: &Global, survey: &Survey) -> BTreeSet<NodeId> {
    let leader = survey.leader().and_then(|(address, _)| client(global, address).ok());
    let Some(leader) = leader else { return BTreeSet::new() };
    let members = leader.cluster().member_health().await.unwrap_or_default();
    members.into_iter().filter(|it| !it.is_reachable).map(|it| it.member.id).collect()
}

async fn health(global: &Global, survey: &Survey) -> Result<Vec<MemberHealth>, Error> {
    let addresses = survey.answers().map(|(address, _)| address.clone()).collect();
    match global.at(addresses).client_for_one().ok().and_then(|it| it.build().ok()) {
        Some(client) => client.cluster().member_health().await,
        None => Ok(Vec::new()),
    }
}

async fn actors(global: &Global, survey: &Survey) -> Vec<(String, Vec<ActorHealth>)> {
    // Release 0.2 closes the connection at a call that it does not know.
    let current = survey.answers().filter(|(_, it)| it.reads_format > COMMAND_FORMAT_FIRST);
    let asked = current.map(async |(address, status)| {
        let (_, actors) = client(global, address).ok()?.cluster().actors_of_each().await.pop()?;
        Some((status.name.clone(), actors.ok()?))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Only those who manage users may list the keys.
async fn keys(global: &Global, survey: &Survey) -> Vec<KeyRecord> {
    let node = survey.leader().or(survey.answers().next());
    match node.and_then(|(address, _)| client(global, address).ok()) {
        Some(client) => client.access().keys().await.unwrap_or_default(),
        None => Vec::new(),
    }
}
