//! `chainfire etcd`: members that are updated, removed, and restarted with other flags.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use chainfire::etcd::wire::etcdserverpb::*;
use chainfire::wait::eventually;

use crate::cluster::etcd_limits::put;
use crate::cluster::harness::{cluster_key_file, command, free_address};
use crate::cluster::stream_faults::grpc::Etcd;
use crate::support::launch::Process;

struct Host {
    name: &'static str,
    client: SocketAddr,
    peer: SocketAddr,
}

impl Host {
    fn new(name: &'static str) -> Self {
        Self { name, client: free_address(), peer: free_address() }
    }

    fn url(&self) -> String {
        format!("http://localhost:{}", self.peer.port())
    }

    fn start(&self, directory: &Path, flags: &str) -> Process {
        let Self { name, client, peer } = self;
        let mut command = command(&["etcd", "--name", name]);
        command.current_dir(directory).arg("--cluster-key").arg(cluster_key_file());
        command.arg(format!("--listen-client-urls=http://{client}"));
        command.arg(format!("--listen-peer-urls=http://{peer}")).args(flags.split_whitespace());
        Process::start(&mut command, &directory.join(format!("{name}.log")))
    }
}

fn initial_cluster(hosts: &[Host]) -> String {
    let members = Vec::from_iter(hosts.iter().map(|it| format!("{}={}", it.name, it.url())));
    format!("--initial-cluster {}", members.join(","))
}

async fn start_all(hosts: &[Host], directory: &Path, flags: &str) -> Vec<Process> {
    let processes = Vec::from_iter(hosts.iter().map(|host| host.start(directory, flags)));
    for (host, process) in hosts.iter().zip(&processes) {
        process.wait_ready();
        put(&Etcd::anonymous(host.client).await, "key", 1).await.expect("served");
    }
    processes
}

/// Returns the members once all of them have published their client URLs.
async fn members(etcd: &Etcd) -> Vec<Member> {
    eventually("the members have published their URLs", async || {
        let list = etcd.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
        let MemberListResponse { members, .. } = list.await.ok()?;
        members.iter().all(|it| !it.client_ur_ls.is_empty()).then_some(members)
    })
    .await
}

async fn update(etcd: &Etcd, id: u64, url: String) {
    let update = MemberUpdateRequest { id, peer_ur_ls: vec![url] };
    eventually("updated", async || {
        let updated = etcd.call("/etcdserverpb.Cluster/MemberUpdate", update.clone()).await;
        updated.ok().map(|_: MemberUpdateResponse| ())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn initial_flags_do_not_override_the_peer_urls_that_the_cluster_knows() {
    let directory = tempfile::tempdir().expect("a directory");
    let (directory, mut hosts) = (directory.path(), ["a", "b", "c"].map(Host::new));
    let first_flags = initial_cluster(&hosts);
    let processes = start_all(&hosts, directory, &first_flags).await;
    members(&Etcd::anonymous(hosts[0].client).await).await;
    drop(processes);
    let processes = start_all(&hosts, directory, "").await;
    let etcd = Etcd::anonymous(hosts[0].client).await;
    for (host, member) in hosts.iter_mut().zip(members(&etcd).await) {
        assert_eq!(member.peer_ur_ls, [host.url()]);
        host.peer = free_address();
        update(&etcd, member.id, host.url()).await;
    }
    drop(processes);
    let _processes = start_all(&hosts, directory, &first_flags).await;
    let listed = members(&Etcd::anonymous(hosts[0].client).await).await;
    let urls = Vec::from_iter(listed.into_iter().flat_map(|member| member.peer_ur_ls));
    assert_eq!(urls, hosts.each_ref().map(Host::url));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_removed_member_on_an_emptied_directory_joins_only_after_it_was_added() {
    let directory = tempfile::tempdir().expect("a directory");
    let (directory, hosts) = (directory.path(), ["a", "b", "c"].map(Host::new));
    let mut processes = start_all(&hosts, directory, &initial_cluster(&hosts)).await;
    let etcd = Etcd::anonymous(hosts[0].client).await;
    let remove = MemberRemoveRequest { id: members(&etcd).await[2].id };
    let _: MemberRemoveResponse =
        etcd.call("/etcdserverpb.Cluster/MemberRemove", remove).await.expect("removed");
    processes.pop().expect("three").wait_exit();
    fs::remove_dir_all(directory.join("c.etcd")).expect("emptied");

    let flags = format!("{} --initial-cluster-state existing", initial_cluster(&hosts));
    assert_eq!(hosts[2].start(directory, &flags).wait_exit().code(), Some(1));
    let log = fs::read_to_string(directory.join("c.log")).expect("a log");
    assert!(log.contains("etcdctl member add c"), "{log}");
    assert_eq!(members(&etcd).await.len(), 2);

    let add = MemberAddRequest { peer_ur_ls: vec![hosts[2].url()], is_learner: false };
    let _: MemberAddResponse =
        etcd.call("/etcdserverpb.Cluster/MemberAdd", add).await.expect("added");
    start_all(&hosts[2..], directory, &flags).await;
}
