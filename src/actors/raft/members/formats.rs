//! Which formats of commands may be proposed while the members run different releases.
//!
//! Each member, and each node that joins, writes into the replicated state which is the newest format
//! that it reads. To upgrade a cluster, restart one node after the other with the new release; each may go
//! back as well. When all of them run it, an administrator finishes the upgrade: from then on the leader
//! proposes the newer format, and no member can go back.

use super::RaftMembers;
use crate::types::command_format::{COMMAND_FORMAT_FIRST, COMMAND_FORMAT_VERSION};
use crate::types::{LogOperation, NodeId, NodeRegistry, RequestError};

impl RaftMembers {
    /// Returns the format in which an operation is to be written.
    ///
    /// # Errors
    /// The upgrade that brings it is not finished.
    pub fn format_for(&self, operation: &LogOperation) -> Result<u8, RequestError> {
        self.check_format(operation.format())?;
        Ok(self.engine.node_registry().written_format().min(COMMAND_FORMAT_VERSION))
    }

    /// Refuses a format that may not be written yet.
    pub fn check_format(&self, needed: u8) -> Result<(), RequestError> {
        // Each write comes here, and nearly all need no more than this.
        if needed <= COMMAND_FORMAT_FIRST {
            return Ok(());
        }
        let written = self.engine.node_registry().written_format();
        if needed <= written {
            return Ok(());
        }
        let reason = format!(
            "this needs command format {needed}, and the cluster writes {written}: upgrade every member, \
             then run 'chainfire upgrade finish'"
        );
        Err(RequestError::Refused { reason })
    }

    /// Refuses to finish an upgrade while some member does not read `needed`.
    pub fn check_is_read(&self, needed: u8) -> Result<(), RequestError> {
        let nodes = self.view().nodes.into_keys();
        unread(needed, nodes, &self.engine.node_registry()).map_or(Ok(()), |(node, reads)| {
            let reason = format!(
                "member {node} reads commands up to format {reads}, and this release writes {needed}; \
                 upgrade every member first"
            );
            Err(RequestError::Refused { reason })
        })
    }
}

/// A member, or a node that joins, that does not read `needed`, and what it reads.
fn unread(
    needed: u8,
    members: impl Iterator<Item = NodeId>,
    node_registry: &NodeRegistry,
) -> Option<(NodeId, u8)> {
    let joining = node_registry.open_joins().map(|join| join.node_id);
    let mut formats = members.chain(joining).map(|node| (node, node_registry.format_of(node)));
    formats.find(|(_, reads)| *reads < needed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn one_member_that_does_not_read_a_format_or_does_not_say_keeps_it_back() {
        let node_registry = |formats: &[(NodeId, u8)]| NodeRegistry {
            formats: BTreeMap::from_iter(formats.iter().copied()),
            ..NodeRegistry::default()
        };
        let members = || [1, 2, 3].into_iter();
        assert_eq!(unread(2, members(), &node_registry(&[(1, 2), (2, 2), (3, 2)])), None);
        assert_eq!(unread(2, members(), &node_registry(&[(1, 2), (2, 1), (3, 3)])), Some((2, 1)));
        assert_eq!(unread(2, members(), &node_registry(&[(1, 2), (3, 2)])), Some((2, 1)));
        assert_eq!(unread(1, members(), &node_registry(&[])), None);
    }
}
