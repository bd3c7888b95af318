//! Changes of members' URLs and of alarms.

use std::sync::Arc;

use super::Change;
use crate::types::etcd_records::{ALARMS_MAX, EtcdChange, URLS_BYTES_MAX, fits};
use crate::types::{ClusterOperationResponse, NodeRegistry, OperationError, OperationResponse};

pub(super) fn validate(change: &EtcdChange) -> Result<(), OperationError> {
    let is_valid = match change {
        EtcdChange::SetPeerUrls(_, urls) => fits(urls),
        EtcdChange::Advertise(_, urls) => fits(&urls.peers) && fits(&urls.clients),
        EtcdChange::Activate(..) | EtcdChange::Deactivate(..) => true,
    };
    let reason = format!("its URLs exceed {URLS_BYTES_MAX} bytes");
    is_valid.then_some(()).ok_or(OperationError::InvalidMember { reason })
}

pub(super) fn apply(
    registry: &NodeRegistry,
    change: &EtcdChange,
) -> Result<(OperationResponse, Vec<Change>), OperationError> {
    let mut etcd = registry.etcd.after(change);
    if etcd.alarms.len() > ALARMS_MAX {
        let reason = format!("{ALARMS_MAX} alarms are active; disarm them first");
        return Err(OperationError::InvalidMember { reason });
    }
    // A join that is cancelled changes no membership, so its URLs are dropped here.
    etcd.urls.retain(|node, _| {
        registry.incarnations.contains_key(node) || registry.open_join_of(*node).is_some()
    });
    let next = (etcd != registry.etcd).then(|| Arc::new(NodeRegistry { etcd, ..registry.clone() }));
    let changes = next.map(Change::SetNodeRegistry).into_iter().collect();
    Ok((OperationResponse::Cluster(ClusterOperationResponse::Done), changes))
}
