//! `defragment`: gives free room back to the disks of nodes.

use std::time::Duration;

use super::failure::CommandError;
use super::global::Global;
use super::json::DefragmentedJson;
use super::status::all_answered;
use super::terminal::Terminal;
use crate::types::NodeStatus;

/// A copy of a large state takes minutes.
const TIMEOUT_MIN: Duration = Duration::from_secs(600);

/// Has each node do it, one after the other, so that the cluster never waits for more than one disk. A node
/// that does not answer is a failure.
pub(super) async fn run(global: &Global, terminal: &mut Terminal) -> Result<(), CommandError> {
    let each = global.client_for_one()?.build()?.cluster().status_of_each().await;
    let answered =
        each.iter().filter_map(|(endpoint, status)| Some((endpoint, status.as_ref().ok()?)));
    for (endpoint, NodeStatus { name, .. }) in answered {
        let client = global.at(vec![endpoint.clone()]).client_for_one()?.build()?;
        let timeout = global.timeout.max(TIMEOUT_MIN);
        let done = client.cluster().defragment().timeout(timeout).await?;
        if global.json() {
            let (before_bytes, after_bytes) = (done.before_bytes, done.after_bytes);
            terminal.json(&DefragmentedJson { endpoint, name, before_bytes, after_bytes })?;
        } else {
            let (before, after) = (done.before_bytes, done.after_bytes);
            terminal.line(format!("{endpoint} ({name}): {before} bytes before, {after} after"))?;
        }
        terminal.flush()?;
    }
    all_answered(each)
}
