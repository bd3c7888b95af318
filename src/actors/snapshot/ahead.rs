//! Building the state of a snapshot while the snapshot arrives.
//!
//! The file is read as fast as it is written. So when its last piece is there, the state is nearly
//! built, and installing it does not begin with reading the file.
//!
//! # On failure
//! Nothing is told here: what was built is removed, and installing the file builds it again and says
//! what is wrong with it. What was built and is not installed soon is removed as well, because it
//! takes as much room as the state.

use std::path::Path;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::actors::raft::RaftSnapshots;
use crate::rpc::peer::SnapshotOffer;
use crate::runtime::{Tasks, blocking};
use crate::storage::snapshot::{Arrival, SnapshotFile, arrival};

/// Builds the state of one file. Dropped, it gives that up.
pub(super) struct BuildAhead {
    arrival: Arrival,
    claim: oneshot::Sender<()>,
    task: JoinHandle<Option<()>>,
}

impl BuildAhead {
    /// Begins with a file of which nothing has arrived yet. Gives up when nothing arrives for
    /// `stall_max`, or when nobody installs the file for as long.
    pub(super) fn begin(
        raft: &RaftSnapshots,
        tasks: &Tasks,
        offer: &SnapshotOffer,
        path: &Path,
        stall_max: Duration,
    ) -> Self {
        let (arrival, arrived) = arrival(stall_max);
        let (claim, claimed) = oneshot::channel();
        let SnapshotOffer { vote, size_bytes, digest, .. } = *offer;
        let (raft, path) = (raft.clone(), path.to_owned());
        let task = tasks.run_job("build", async move {
            let open = move || SnapshotFile::open_arriving(&path, size_bytes, digest, arrived);
            let opened = blocking(open).await;
            let built = match opened {
                Ok(file) => raft.build(vote, file).await.map_err(|refusal| refusal.to_string()),
                Err(error) => Err(error.to_string()),
            };
            if let Err(reason) = built {
                tracing::debug!(reason, "a snapshot was not built while it arrived");
            } else if !matches!(timeout(stall_max, claimed).await, Ok(Ok(()))) {
                raft.state().discard_prepared(digest).await;
            }
        });
        Self { arrival, claim, task }
    }

    /// Whether it still builds, or keeps what it has built.
    pub(super) fn goes_on(&self) -> bool {
        !self.task.is_finished()
    }

    /// The first `bytes` of the file are there.
    pub(super) fn reached(&self, bytes: u64) {
        self.arrival.reached(bytes);
    }

    /// Waits until the state is built, or could not be; the whole file must be there. Whoever calls
    /// this installs the file.
    pub(super) async fn built(self) {
        // The task is over when nobody takes the claim.
        let _ = self.claim.send(());
        let _ended = self.task.await;
    }

    /// Returns when nothing is left of what was built.
    pub(super) async fn give_up(self) {
        let Self { arrival, claim, task } = self;
        drop((arrival, claim));
        let _ended = task.await;
    }
}
