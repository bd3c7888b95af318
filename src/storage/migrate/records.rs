//! The records of state layout 1, and their conversion to layout 2.
//!
//! Keys, history, members, users and roles have the same encoding in both layouts.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::Deserialize;

use super::sessions;
use crate::storage::SnapshotError;
use crate::storage::envelope::{self, EnvelopeError};
use crate::storage::layout::Table;
use crate::storage::layout::access::encode_edit;
use crate::storage::layout::meta::{CompactionProgress, META_KEY, StateMeta, encode_meta};
use crate::storage::layout::node_registry::{NODE_REGISTRY_KEY, encode_node_registry};
use crate::storage::snapshot::SnapshotHeader;
use crate::types::access::KeyLimits;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::state_hash::UNHASHED;
use crate::types::{
    AccessEdit, AccessKey, JoinId, JoinProgress, JoinRecord, JoinRequest, JoinTarget, LogId,
    MembershipConfig, NodeId, NodeRegistry,
};

/// The layout that is converted.
pub(super) const OLD_LAYOUT: u8 = 1;
/// The envelope version of the `state` record while part of the history is in `backlog.snap`.
const META_WITH_BACKLOG: u8 = 2;
/// The first byte of an access key's key in the `access` table.
pub(super) const ACCESS_KEY: u8 = 3;

#[derive(Deserialize)]
struct OldMeta {
    applied: Option<LogId>,
    membership_log_id: Option<LogId>,
    membership: MembershipConfig,
    revision: u64,
    compact_revision: u64,
    leader_time_ms: u64,
    compaction: CompactionProgress,
}

#[derive(Deserialize)]
struct OldRegistry {
    last_node_id: NodeId,
    last_join_id: JoinId,
    incarnations: BTreeMap<NodeId, u128>,
    leaving: BTreeSet<NodeId>,
    joins: BTreeMap<JoinId, OldJoin>,
}

#[derive(Deserialize)]
struct OldJoin(JoinId, NodeId, OldJoinRequest, u64, JoinProgress, Option<u64>);

#[derive(Deserialize)]
pub(super) struct OldJoinRequest(u128, String, String, String, JoinTarget, bool);

#[derive(Deserialize)]
pub(super) struct OldAccessKey(String, String, u64, bool, Bytes);

/// Converts a record of a snapshot to the current layout. Returns `None` if the record is dropped.
pub(in crate::storage) fn of_snapshot<'a>(
    header: &SnapshotHeader,
    table: Table,
    key: &[u8],
    value: &'a [u8],
) -> Result<Option<Cow<'a, [u8]>>, SnapshotError> {
    if header.layout_version != OLD_LAYOUT {
        return Ok(Some(value.into()));
    }
    convert(table, key, value)
        .map_err(|_| SnapshotError::Contradiction { reason: "a record is not in layout 1" })
}

/// Converts the value of a record. Returns `None` if the record is dropped.
pub(super) fn convert<'a>(
    table: Table,
    key: &[u8],
    value: &'a [u8],
) -> Result<Option<Cow<'a, [u8]>>, EnvelopeError> {
    let converted = match (table, key) {
        (Table::Sessions, _) => Some(sessions::convert(value)?),
        (Table::Responses, _) => None,
        (Table::Meta, META_KEY) => Some(encode_meta(&decode_meta(value)?)),
        (Table::Meta, NODE_REGISTRY_KEY) => {
            let old: OldRegistry = envelope::unseal(OLD_LAYOUT, value)?;
            Some(encode_node_registry(&NodeRegistry::from(old).into()))
        }
        (Table::Access, [ACCESS_KEY, ..]) => {
            let old: OldAccessKey = envelope::unseal(OLD_LAYOUT, value)?;
            encode_edit(&AccessEdit::SetKey(old.into())).1
        }
        _ => return Ok(Some(value.into())),
    };
    Ok(converted.map(Cow::Owned))
}

/// Decodes the `state` record of the `meta` table.
pub(super) fn decode_meta(value: &[u8]) -> Result<StateMeta, EnvelopeError> {
    let (old, backfill): (OldMeta, _) = if value.first() == Some(&META_WITH_BACKLOG) {
        envelope::unseal(META_WITH_BACKLOG, value).map(|(old, mark)| (old, Some(mark)))?
    } else {
        (envelope::unseal(OLD_LAYOUT, value)?, None)
    };
    Ok(StateMeta {
        applied: old.applied,
        membership_log_id: old.membership_log_id,
        membership: old.membership,
        revision: old.revision,
        compact_revision: old.compact_revision,
        leader_time_ms: old.leader_time_ms,
        compaction: old.compaction,
        hash: UNHASHED,
        backfill,
        ..StateMeta::empty()
    })
}

impl From<OldRegistry> for NodeRegistry {
    fn from(old: OldRegistry) -> Self {
        Self {
            last_node_id: old.last_node_id,
            last_join_id: old.last_join_id,
            incarnations: old.incarnations,
            leaving: old.leaving.into_iter().map(|node_id| (node_id, false)).collect(),
            joins: old.joins.into_iter().map(|(join_id, join)| (join_id, join.into())).collect(),
            ..Self::default()
        }
    }
}

impl From<OldJoin> for JoinRecord {
    fn from(OldJoin(join_id, node_id, request, started_ms, progress, ended_ms): OldJoin) -> Self {
        Self { join_id, node_id, request: request.into(), started_ms, progress, ended_ms }
    }
}

impl From<OldJoinRequest> for JoinRequest {
    fn from(old: OldJoinRequest) -> Self {
        let OldJoinRequest(nonce, name, peer_addr, client_addr, target, waits) = old;
        let command_format = COMMAND_FORMAT_FIRST;
        Self { nonce, name, peer_addr, client_addr, target, waits, command_format }
    }
}

impl From<OldAccessKey> for AccessKey {
    fn from(OldAccessKey(id, user, version, active, sealed_secret): OldAccessKey) -> Self {
        Self { id, user, version, active, sealed_secret, limits: KeyLimits::default(), used_day: 0 }
    }
}
