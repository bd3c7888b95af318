//! Implements openraft's state machine trait.

use std::io;

use futures_util::Stream;
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use super::changes::apply::{apply_changes, apply_stream};
use super::memory::recent_keys::RecentKeys;
use super::shared::head::Position;
use super::snapshots::install::install;
use super::snapshots::loader::Prepared;
use super::store::StateStore;
use crate::consensus::{RaftLogId, TypeConfig, log_id_to_openraft};
use crate::consensus::{RaftStoredMembership, membership_to_openraft};
use crate::machine::Change;
use crate::runtime::blocking;
use crate::storage::StorageError;
use crate::storage::snapshot::SnapshotFile;
use crate::types::{LogId, MembershipConfig};

impl RaftStateMachine<TypeConfig> for StateStore {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<RaftLogId>, StoredMembershipOf<TypeConfig>), io::Error> {
        let head = self.core.head();
        let applied = head.position.applied.as_ref().map(log_id_to_openraft);
        Ok((applied, head.position.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        Ok(apply_stream(&self.core, entries).await?)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { store: self.clone() }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        Ok(self.install(self.loader().file(snapshot).await?).await?)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>, io::Error> {
        if self.applied().borrow().log_id.is_none() {
            return Ok(None);
        }
        describe(self.export(|_| false).await?).map(Some)
    }
}

impl StateStore {
    /// Builds a state from another store's data. It must not have applied any entry of a log.
    pub async fn apply_changes(
        &self,
        log_id: LogId,
        changes: Vec<Change>,
        membership: Option<&MembershipConfig>,
    ) -> Result<(), StorageError> {
        let stored =
            |membership| RaftStoredMembership::new(Some(log_id_to_openraft(&log_id)), membership);
        let membership = membership.and_then(membership_to_openraft).map(stored);
        apply_changes(&self.core, log_id, changes, membership).await
    }

    /// Replaces the state.
    ///
    /// # Errors
    /// The disk failed, or the store is shut down.
    pub async fn install(&self, prepared: Prepared) -> Result<(), StorageError> {
        let core = self.core.clone();
        // Block apply during the install, and clear the cache of the old state's keys.
        let mut recent_keys = self.core.lock_apply().await;
        *recent_keys = RecentKeys::default();
        core.check()?;
        // The install continues if the caller is dropped, so it takes the lock along.
        blocking(move || {
            let _applying = recent_keys;
            install(&core, prepared)
        })
        .await
    }

    /// Describes the state on the disk as if it were a snapshot.
    pub(crate) fn durable_meta(&self) -> Result<SnapshotMetaOf<TypeConfig>, StorageError> {
        let reader = self.core.head().tables.read()?;
        let position = Position::from_meta(&reader.tables().meta(reader.txn())?, reader.tables())?;
        let last_log_id = position.applied.as_ref().map(log_id_to_openraft);
        Ok(openraft::SnapshotMeta { last_log_id, last_membership: position.membership })
    }
}

/// Builds one snapshot.
pub struct SnapshotBuilder {
    store: StateStore,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotFile>, io::Error> {
        describe(self.store.export(|_| false).await?)
    }
}

fn describe(file: SnapshotFile) -> Result<SnapshotOf<TypeConfig, SnapshotFile>, io::Error> {
    Ok(openraft::Snapshot { meta: file.header().meta()?, snapshot: file })
}
