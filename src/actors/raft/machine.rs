//! The state as consensus sees it: its part on the disk counts as a snapshot.
//!
//! openraft purges the log only behind a snapshot. Writing one takes space, which is short exactly when
//! the log must shrink. So it is told of a snapshot without a file, and the file is written when a
//! follower needs it (`replication/network`). That file may be newer than what openraft was told: the
//! follower then gets some entries that it has already.

use std::io;

use futures_util::Stream;
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use crate::consensus::{RaftLogId, TypeConfig};
use crate::storage::SnapshotFile;
use crate::storage::log::LogStore;
use crate::storage::state::StateStore;

/// A snapshot, which has a file only when it was received.
pub(super) type Snapshot = SnapshotOf<TypeConfig, Option<SnapshotFile>>;

/// See the module.
pub struct Machine {
    state: StateStore,
    log: LogStore,
}

impl Machine {
    pub(super) fn new(state: StateStore, log: LogStore) -> Self {
        Self { state, log }
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = Option<SnapshotFile>;
    type SnapshotBuilder = Durable;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<RaftLogId>, StoredMembershipOf<TypeConfig>)> {
        self.state.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        self.state.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Durable> {
        Some(self.get_snapshot_builder().await)
    }

    /// Read here, between two batches of entries, so that it is not ahead of what openraft knows.
    async fn get_snapshot_builder(&mut self) -> Durable {
        Durable(Some(self.state.durable_meta().map_err(io::Error::from)))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        file: Option<SnapshotFile>,
    ) -> io::Result<()> {
        let file =
            file.ok_or_else(|| io::Error::other("a snapshot without a file was received"))?;
        self.state.install_snapshot(meta, file).await
    }

    /// Prefers a file that the log continues: a transfer of it may have begun.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let written = self.state.current_snapshot().map(|file| file.meta()).transpose()?;
        let meta = match written.filter(|meta| meta.last_log_id >= self.log.purged()) {
            Some(meta) => meta,
            None => self.state.durable_meta()?,
        };
        Ok(meta.last_log_id.is_some().then_some(Snapshot { meta, snapshot: None }))
    }
}

/// The position of the state on the disk.
pub struct Durable(Option<io::Result<SnapshotMetaOf<TypeConfig>>>);

impl RaftSnapshotBuilder<TypeConfig> for Durable {
    type SnapshotData = Option<SnapshotFile>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let meta = self.0.take().expect("a builder is used once")?;
        Ok(Snapshot { meta, snapshot: None })
    }
}
