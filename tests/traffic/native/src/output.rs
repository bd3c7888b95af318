//! Writes the lines of the output.

use std::io::Write;

use chainfire::types::KeyValue;
use serde::Serialize;
use tokio::sync::Mutex;

/// Only its holder blocks a worker thread. The client then goes on receiving while nobody reads the
/// output, and its queues fill as they do behind a slow application.
static OUTPUT: Mutex<()> = Mutex::const_new(());

/// A key, its value, its create and mod revisions, its version and its lease.
pub type Pair = (String, String, u64, u64, u64, i64);

pub fn pair(pair: &KeyValue) -> Pair {
    let key = pair.key_str().expect("the workload's keys are text").to_owned();
    let value = pair.value_str().expect("the workload's values are text").to_owned();
    (key, value, pair.create_revision, pair.mod_revision, pair.version, pair.lease)
}

pub async fn print(message: &(impl Serialize + Sync)) {
    let mut line = serde_json::to_vec(message).expect("a message has only text as map keys");
    line.push(b'\n');
    let _held = OUTPUT.lock().await;
    if std::io::stdout().write_all(&line).is_err() {
        // The reader is gone.
        std::process::exit(1);
    }
}
