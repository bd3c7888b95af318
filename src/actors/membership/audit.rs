//! Asks another member to search its audit log.

use std::time::Duration;

use super::handle::MembershipHandle;
use crate::rpc::peer::{Lane, PeerCallError};
use crate::types::audit::{AuditFound, AuditSearch, knows_audit_search};
use crate::types::{Member, NodeError};

/// The extra time for a busy member's status. One that is down delays each step by this much.
const BUSY_DELAY: Duration = Duration::from_secs(1);

impl MembershipHandle {
    /// Runs one step of a search on another member, if its release knows that call.
    pub(crate) async fn search_audit_of(
        &self,
        member: &Member,
        search: AuditSearch,
        timeout: Duration,
    ) -> Result<AuditFound, PeerCallError> {
        let peer = self.context.members.connection(member.id, &member.peer_addr, Lane::Control);
        let status = peer.status(peer.quick_limit() + BUSY_DELAY).await?;
        if !knows_audit_search(&status) {
            let reason = format!("it runs {}; read its log in its own console", status.version);
            return Err(NodeError::refused(reason).into());
        }
        peer.audit_search(search, timeout).await
    }
}
