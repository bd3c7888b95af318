//! The member list and the members' addresses, as this node knows them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::RaftMembers;
use crate::rpc::peer::Lane;
use crate::types::{Member, MemberRole, NodeId, NodeStatus};

impl RaftMembers {
    /// Returns the voters, learners and joining nodes, with their published addresses.
    pub fn list(&self) -> Vec<Member> {
        let membership =
            self.engine.server().borrow_watched().membership_config.membership().clone();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let node_registry = self.engine.node_registry();
        let mut members = BTreeMap::new();
        for (id, first) in membership.nodes() {
            let published = self.engine.state().member(*id);
            let (address, client_addr) = published.unwrap_or((first.clone(), String::new()));
            members.insert(
                *id,
                Member {
                    id: *id,
                    name: address.name,
                    peer_addr: address.peer_addr,
                    client_addr,
                    role: if voters.contains(id) { MemberRole::Voter } else { MemberRole::Learner },
                    etcd_url: node_registry.etcd_urls.get(id).cloned().unwrap_or_default(),
                },
            );
        }
        for join in node_registry.open_joins() {
            let request = &join.request;
            let joining = members.entry(join.node_id).or_insert_with(|| Member {
                id: join.node_id,
                name: request.name.clone(),
                peer_addr: request.peer_addr.clone(),
                client_addr: request.client_addr.clone(),
                role: MemberRole::Joining,
                etcd_url: String::new(),
            });
            joining.role = MemberRole::Joining;
        }
        members.into_values().collect()
    }

    /// Returns the peer addresses of a member or a joining node, starting with the listed one.
    pub(in crate::actors) fn addresses_of(&self, node: NodeId) -> Vec<String> {
        let Some(member) = self.list().into_iter().find(|member| member.id == node) else {
            return Vec::new();
        };
        let mut addresses = self.engine.peers().addresses_of(node);
        addresses.retain(|address| *address != member.peer_addr);
        addresses.insert(0, member.peer_addr);
        addresses
    }

    /// Returns the status of each other member that responds quickly.
    pub(in crate::actors::raft) async fn statuses(&self) -> Vec<NodeStatus> {
        let me = self.engine.node().node_id;
        let requests =
            self.list().into_iter().filter(|member| member.id != me).map(async |member| {
                let peer = self.connection(member.id, &member.peer_addr, Lane::Control);
                peer.status(peer.quick_limit()).await
            });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Returns whether another node is a member or is joining, according to this node's log.
    /// Returns `None` if this node is not a member itself.
    pub fn knows(&self, node: NodeId) -> Option<bool> {
        let server = self.engine.server().borrow_watched();
        let membership = server.membership_config.membership();
        membership.get_node(&self.engine.node().node_id)?;
        let is_member = membership.get_node(&node).is_some();
        Some(is_member || self.engine.node_registry().open_join_of(node).is_some())
    }

    /// Returns whether the applied state shows that a node has been removed. That is final, because
    /// IDs are never reused.
    pub(in crate::actors) fn was_removed(&self, node: NodeId) -> bool {
        let registry = self.node_registry();
        node <= registry.last_node_id
            && registry.open_join_of(node).is_none()
            && !self.is_applied_member(node)
    }

    /// Returns whether a node is in the last membership that this node has applied.
    pub(in crate::actors) fn is_applied_member(&self, node: NodeId) -> bool {
        self.engine.state().is_member(node)
    }

    /// Returns whether this node is a member and its join has finished, according to its applied
    /// state.
    pub fn has_joined(&self) -> bool {
        let me = self.engine.node().node_id;
        let server = self.engine.server().borrow_watched();
        let is_member = server.membership_config.membership().get_node(&me).is_some();
        is_member && self.engine.node_registry().open_join_of(me).is_none()
    }
}
