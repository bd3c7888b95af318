//! The events that watchers receive, derived from the changes of a command.

use crate::types::{Event, EventKind};

use super::Change;

/// Returns the events of one command's changes, in order.
///
/// The events of a staged delete come with the commands that write it out. Each event has the
/// delete's revision, which is earlier than the revision of those commands, so watchers receive the
/// events when the whole delete is finished.
pub fn events(changes: &[Change]) -> impl Iterator<Item = Event> {
    changes.iter().filter_map(|change| match change {
        Change::Put { key, meta, value } => Some(Event {
            key: key.clone(),
            kind: EventKind::Put { meta: *meta, value: value.clone() },
        }),
        Change::Delete { key, revision } | Change::WriteTombstone { key, revision } => {
            Some(Event { key: key.clone(), kind: EventKind::Delete { revision: *revision } })
        }
        Change::SetRevision(_)
        | Change::Compact(_)
        | Change::StageDelete(_)
        | Change::AdvanceDelete { .. }
        | Change::FinishDelete { .. }
        | Change::RecordResponse { .. }
        | Change::ExpireSession(_)
        | Change::SetSessionCutoff { .. }
        | Change::RecordSignature { .. }
        | Change::SetSignatureCutoff { .. }
        | Change::ForgetSignature(_)
        | Change::SetMember { .. }
        | Change::SetAccess { .. }
        | Change::SetNodeRegistry(_)
        | Change::SetLease { .. }
        | Change::RenewLeases { .. }
        | Change::RemoveLease(_)
        | Change::AttachKey { .. }
        | Change::DetachKey { .. } => None,
    })
}
