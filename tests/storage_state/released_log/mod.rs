//! A log that a release applied, with the response and the state hash after each entry.
//!
//! Members of two releases run side by side, so this build must reproduce all of it. If a test here
//! fails, keep the old behavior for the old command format and make the change in the newest one.
//! `record` writes the fixture with the source of the release.

mod scenario;

use std::collections::BTreeSet;

use chainfire::consensus::{entry_from_openraft, entry_to_openraft};
use chainfire::machine::{self, ApplyLimits, StoredResponse};
use chainfire::storage::{StateOptions, StateStore};
use chainfire::types::entry_commands::{commands_of, join_commands};
use chainfire::types::{
    Command, LogEntry, LogEntryPayload, LogId, Operation, OperationError, StateHash,
};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::support::{apply, entry_of, next_index, open, unhurried};

#[derive(Serialize, Deserialize)]
struct Recording {
    /// The default limits, which are apply rules too. The scenario runs with smaller ones.
    limits: String,
    steps: Vec<Step>,
}

#[derive(Serialize, Deserialize)]
struct Step {
    entry: LogEntry,
    /// To the first command of the entry.
    response: Option<StoredResponse>,
    hash: StateHash,
}

/// A state, and what was applied to it.
struct Log {
    store: StateStore,
    steps: Vec<Step>,
    _directory: TempDir,
}

impl Log {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let options = StateOptions { apply_limits: scenario::limits(), ..unhurried() };
        let (store, _) = open(directory.path(), options).unwrap();
        Self { store, steps: Vec::new(), _directory: directory }
    }

    async fn apply(&mut self, payload: LogEntryPayload) -> &Step {
        let index = next_index(&self.store);
        let entry = LogEntry { log_id: LogId { term: 1, index }, payload };
        let response = commands(&entry).first().map(|command| {
            let view = self.store.view().unwrap();
            machine::apply_within(&view, command, &scenario::limits()).unwrap().response
        });
        apply(&self.store, [entry_to_openraft(entry.clone()).unwrap()]).await.unwrap();
        self.steps.push(Step { entry, response, hash: self.store.hash_at(index).unwrap() });
        self.steps.last().unwrap()
    }

    async fn apply_commands(&mut self, commands: &[Command]) {
        self.apply(entry_from_openraft(&entry_of(0, commands)).payload).await;
    }
}

fn commands(entry: &LogEntry) -> Vec<Command> {
    let LogEntryPayload::Commands(bytes) = &entry.payload else { return Vec::new() };
    commands_of(bytes).map(|command| Command::decode(command.unwrap()).unwrap()).collect()
}

fn recorded() -> Recording {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage_state/released_log/9167f3d.lz4");
    let bytes = lz4_flex::decompress_size_prepended(&std::fs::read(path).unwrap()).unwrap();
    postcard::from_bytes(&bytes).unwrap()
}

/// Returns the numbers of the variants of an enum that are not among `values`.
fn missing<'a, T>(values: impl Iterator<Item = &'a T>) -> Vec<u8>
where
    T: Serialize + serde::de::DeserializeOwned + 'a,
{
    let used: BTreeSet<u8> = values.map(|value| postcard::to_stdvec(value).unwrap()[0]).collect();
    let exists = |number: &u8| {
        postcard::from_bytes::<T>(&[*number]).err() != Some(postcard::Error::SerdeDeCustom)
    };
    (0..128).take_while(exists).filter(|number| !used.contains(number)).collect()
}

#[tokio::test]
async fn the_scenario_uses_every_command_and_refusal() {
    let steps = scenario::run().await;
    let all = Vec::from_iter(steps.iter().flat_map(|step| commands(&step.entry)));
    let operations = || all.iter().map(|command| &command.operation);
    let access =
        operations().filter_map(|it| if let Operation::Access(it) = it { Some(it) } else { None });
    let cluster =
        operations().filter_map(|it| if let Operation::Cluster(it) = it { Some(it) } else { None });
    let refusals = || steps.iter().filter_map(|step| step.response.as_ref()?.as_ref().err());
    let of_access = refusals()
        .filter_map(|it| if let OperationError::Access(it) = it { Some(it) } else { None });
    // No log holds these: one is for reads, and the other is refused when a request is decoded.
    let elsewhere = [OperationError::NotReadOnly, OperationError::NestedTooDeep { max: 0 }];
    let unused = [
        missing(operations()),
        missing(access),
        missing(cluster),
        missing(refusals().chain(&elsewhere)),
        missing(of_access),
    ];
    assert!(unused.iter().all(Vec::is_empty), "{unused:?}");

    if let Some(path) = std::env::var_os("RECORD_LOG_TO") {
        let recording = Recording { limits: format!("{:?}", ApplyLimits::default()), steps };
        let bytes = postcard::to_stdvec(&recording).unwrap();
        std::fs::write(path, lz4_flex::compress_prepend_size(&bytes)).unwrap();
    }
}

#[tokio::test]
async fn the_log_of_9167f3d_gives_the_same_responses_and_hashes() {
    let Recording { limits, steps } = recorded();
    assert_eq!(format!("{:?}", ApplyLimits::default()), limits);
    let mut log = Log::new();
    for (index, expected) in steps.into_iter().enumerate() {
        let found = log.apply(expected.entry.payload).await;
        assert_eq!(found.response, expected.response, "entry {index}");
        assert_eq!(found.hash, expected.hash, "entry {index}");
    }
    assert_eq!(log.steps.last().unwrap().hash.to_string(), "4942b3d2700df96530a35c7cef186aa0");
}

/// Rewording a refusal must leave this hash as it is.
#[tokio::test]
async fn the_same_log_in_format_2_has_a_pinned_hash() {
    let mut log = Log::new();
    for Step { entry, .. } in recorded().steps {
        let encoded = Vec::from_iter(commands(&entry).iter().map(|command| command.encode_in(2)));
        let payload = match encoded.is_empty() {
            true => entry.payload,
            false => LogEntryPayload::Commands(join_commands(&encoded)),
        };
        log.apply(payload).await;
    }
    assert_eq!(log.steps.last().unwrap().hash.to_string(), "855bf037b352c78b040bf4f169cb11f6");
}
