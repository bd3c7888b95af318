//! Streams on a member that is cut off, has stopped applying, is frozen or stops.

mod etcd;
pub mod grpc;
mod native;

use std::time::Duration;

use chainfire::client::Client;
use chainfire::wait::{WAIT_MAX, eventually};

use crate::cluster::harness::{Cluster, Holds, Link, Proxy, free_address, root_credentials};
use crate::cluster::join::metric;

/// A time to live that outlasts a test.
const LONG: Duration = Duration::from_secs(600);

/// What befalls the member.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// No peer reaches it.
    CutOff,
    /// It hears its leader and applies nothing.
    Stalled,
    /// Its process does not run.
    Frozen,
}

/// Three members, of which one follower is about to be in trouble.
struct Scene {
    cluster: Cluster,
    proxies: Vec<Proxy>,
    holds: Vec<Holds>,
    leader: usize,
    victim: usize,
}

impl Scene {
    async fn start() -> Self {
        let mut cluster = Cluster::new(3);
        let directory = cluster.directory().to_owned();
        let (mut proxies, mut holds, mut members) = (Vec::new(), Vec::new(), Vec::new());
        for node in &mut cluster.nodes {
            let proxy = Proxy::before(node.peer).await;
            // The limit on stale reads would end a watch too, a minute later.
            let limits = "[limits]\nstale_reads_max_ms = 600000\n";
            node.set_config(&format!("advertise_peer = \"{}\"\n{limits}", proxy.address));
            node.etcd = Some(free_address());
            members.push(format!("{}={}", node.name, proxy.address));
            proxies.push(proxy);
            let own = Holds::new(&directory.join(format!("{}-holds", node.name)));
            own.govern(node);
            holds.push(own);
        }
        for node in &mut cluster.nodes {
            node.set_initial_cluster(&members.join(","));
        }
        cluster.start_all();
        for node in &cluster.nodes {
            node.wait_accepted().await;
        }
        let leader = cluster.leader().await;
        Self { cluster, proxies, holds, leader, victim: (leader + 1) % 3 }
    }

    /// A client that stays with the victim until that fails it.
    fn client_at_victim(&self) -> Client {
        let address = |offset: usize| &self.cluster.nodes[(self.victim + offset) % 3].client;
        let client = Client::builder()
            .endpoints((0..3).map(|offset| address(offset).to_string()))
            .credentials(&root_credentials())
            .follow_leader(false)
            .timeout(WAIT_MAX);
        client.build().expect("the addresses are addresses")
    }

    /// Waits until the victim has this many watches.
    async fn wait_watched(&self, watches: f64) {
        let node = &self.cluster.nodes[self.victim];
        let is_reached = async || (metric(node, "chainfire_watches") >= watches).then_some(());
        eventually("the waiter waits", is_reached).await;
    }

    /// Begins the fault, and writes the key `missed`, which the victim does not see.
    async fn inflict(&self, fault: Fault) {
        let client = self.cluster.client_of(self.leader);
        match fault {
            Fault::CutOff => {
                self.proxies[self.victim].set(Link::Cut);
                self.proxies[self.victim].wait_missed(1).await;
            }
            Fault::Stalled => {
                self.holds[self.victim].hold("state.apply");
                client.put("stall", "1").await.expect("a majority is there");
                self.holds[self.victim].wait_reached("state.apply").await;
            }
            Fault::Frozen => self.cluster.nodes[self.victim].pause(),
        }
        client.put("missed", "1").await.expect("a majority is there");
    }
}
