//! openraft's test suite, run on the log and the state together.

use std::sync::Arc;

use chainfire::consensus::TypeConfig;
use chainfire::storage::{FatalSink, LogOptions, LogStore, NoHooks, StateOptions, StateStore};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use crate::storage_state::support::{data_dir, eager_flush};

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateStore, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateStore), StorageError<TypeConfig>> {
        let path = TempDir::new().unwrap();
        let directory = data_dir(path.path()).unwrap();
        let (sink, _watch) = FatalSink::channel();
        let log_options = LogOptions::default();
        let log = LogStore::open(&directory, log_options, sink.clone(), Arc::new(NoHooks)).unwrap();
        // The suite applies entries of any index.
        let options = StateOptions { consecutive_entries: false, ..eager_flush() };
        let state = StateStore::open(&directory, options, sink, Arc::new(NoHooks)).unwrap();
        Ok((path, log, state))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn openrafts_suite_passes_with_the_log_and_the_state_together() {
    Suite::test_all(Builder).await.unwrap();
}
