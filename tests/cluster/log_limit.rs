//! `raft.log_bytes_max` limits the log, however few and large its entries are.

use chainfire::wait::eventually;

use crate::cluster::etcd_streams::fill;
use crate::cluster::harness::{Cluster, dump};
use crate::cluster::join::metric;

const LOG_BYTES_MAX: usize = 4 << 20;
const VALUE_BYTES: usize = 500_000;
const PUTS: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_large_entries_is_purged_to_its_limit_while_a_member_is_down() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.set_config(&format!("[raft]\nlog_bytes_max = {LOG_BYTES_MAX}\n"));
    }
    cluster.start_all();
    cluster.nodes[2].kill();
    let client = cluster.client();
    // Each round needs a newer snapshot than the one before.
    for _ in 0..3 {
        let before =
            metric(&cluster.nodes[cluster.leader().await], "chainfire_raft_last_log_index");
        fill(&client, PUTS, VALUE_BYTES).await;
        let excess = (PUTS - LOG_BYTES_MAX.div_ceil(VALUE_BYTES)) as f64;
        for node in &cluster.nodes[..2] {
            eventually("the entries above the limit are purged", async || {
                (metric(node, "chainfire_raft_purged_log_index") >= before + excess).then_some(())
            })
            .await;
        }
    }
    cluster.nodes[2].restart();
    cluster.wait_converged().await;
    assert!(dump(&cluster.client_of(2)).await.expect("read") == dump(&client).await.expect("read"));
}
