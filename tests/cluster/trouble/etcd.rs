//! The streams of etcd's API.

use std::time::Duration;

use chainfire::client::Client;
use chainfire::etcd::wire::etcdserverpb::watch_request::RequestUnion;
use chainfire::etcd::wire::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use chainfire::etcd::wire::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse,
};
use chainfire::etcd::wire::v3lockpb::{LockRequest, LockResponse};
use chainfire::wait::eventually;
use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::grpc::{Etcd, end, next};
use super::{Fault, LONG, Scene};
use crate::cluster::harness::{Cluster, Link, free_address, last_for};
use crate::cluster::http::get;

const NO_LEADER: &str = "etcdserver: no leader";

async fn watch(etcd: &Etcd) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest { key: "missed".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut stream: Streaming<WatchResponse> = etcd.open("/etcdserverpb.Watch/Watch", create).await;
    assert!(next(&mut stream).await.created);
    stream
}

async fn keep_alive(etcd: &Etcd, id: i64) -> Streaming<LeaseKeepAliveResponse> {
    etcd.open("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id }).await
}

async fn health(etcd: &Etcd) -> Streaming<HealthCheckResponse> {
    etcd.open("/grpc.health.v1.Health/Watch", HealthCheckRequest::default()).await
}

/// One stream of each kind, each past its first message.
struct Streams {
    watch: Streaming<WatchResponse>,
    keep_alive: Streaming<LeaseKeepAliveResponse>,
    observe: Streaming<LeaderResponse>,
    health: Streaming<HealthCheckResponse>,
}

impl Streams {
    async fn open(etcd: &Etcd, client: &Client) -> Self {
        let lease = client.leases().grant(LONG).await.expect("granted").id;
        client.put("election/1", "v").await.expect("put");
        let observe = LeaderRequest { name: "election".into() };
        let mut streams = Self {
            watch: watch(etcd).await,
            keep_alive: keep_alive(etcd, lease).await,
            observe: etcd.open("/v3electionpb.Election/Observe", observe).await,
            health: health(etcd).await,
        };
        assert!(next(&mut streams.keep_alive).await.ttl > 0);
        assert!(next(&mut streams.observe).await.kv.is_some());
        assert_eq!(next(&mut streams.health).await.status(), ServingStatus::Serving);
        streams
    }

    /// Waits until all have heard of trouble, and returns the texts with which they end.
    async fn ends(&mut self) -> [String; 3] {
        let Self { watch, keep_alive, observe, health } = self;
        let texts = [end(keep_alive).await, end(observe).await, end(watch).await];
        assert_eq!(next(health).await.status(), ServingStatus::NotServing);
        texts
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_require_a_leader_end_on_a_member_that_is_cut_off() {
    let scene = Scene::start().await;
    let etcd = Etcd::connect(&scene.cluster.nodes[scene.victim]).await;
    let requiring = etcd.with("hasleader", "true");
    let mut streams = Streams::open(&requiring, &scene.cluster.client_of(scene.leader)).await;
    let mut patient = watch(&etcd).await;
    let mut of_go = watch(&etcd.with("client-api-version", "3.5")).await;
    scene.inflict(Fault::CutOff).await;

    assert_eq!(streams.ends().await, [NO_LEADER; 3]);
    assert_eq!(end(&mut keep_alive(&requiring, 1).await).await, NO_LEADER);
    assert_ne!(end(&mut of_go).await, NO_LEADER, "clientv3 would not resume it");
    scene.proxies[scene.victim].set(Link::Open);
    assert_eq!(next(&mut patient).await.events.len(), 1);
    assert_eq!(next(&mut streams.health).await.status(), ServingStatus::Serving);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_and_checks_fail_on_a_member_that_applies_nothing() {
    let scene = Scene::start().await;
    let node = &scene.cluster.nodes[scene.victim];
    let etcd = Etcd::connect(node).await;
    let requiring = etcd.with("hasleader", "true");
    let mut streams = Streams::open(&requiring, &scene.cluster.client_of(scene.leader)).await;
    let mut plain = watch(&etcd).await;
    scene.inflict(Fault::Stalled).await;

    for text in streams.ends().await.into_iter().chain([end(&mut plain).await]) {
        assert!(text.contains("use another node"), "{text}");
    }
    let probe = get(node.etcd.expect("a listener"), "/health");
    assert!(probe.contains("\"health\":\"false\""), "{probe}");
    scene.holds[scene.victim].release("state.apply");
    assert_eq!(next(&mut streams.health).await.status(), ServingStatus::Serving);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_waiter_that_is_sent_to_another_member_keeps_its_place() {
    let scene = Scene::start().await;
    let (client, node) =
        (scene.cluster.client_of(scene.leader), &scene.cluster.nodes[scene.victim]);
    let held = client.lock("lock").ttl(LONG).await.expect("it is free");
    let lease = client.leases().grant(LONG).await.expect("granted").id;
    let lock = async move |etcd: Etcd| {
        let request = LockRequest { name: "lock".into(), lease };
        etcd.call::<_, LockResponse>("/v3lockpb.Lock/Lock", request).await
    };
    let etcd = Etcd::connect(node).await;
    let waiter = tokio::spawn(async move { lock(etcd).await });
    scene.wait_watched(1.0).await;
    scene.inflict(Fault::Stalled).await;
    let interrupted = waiter.await.expect("no panic");
    assert_eq!(interrupted.expect_err("it is held").code(), Code::Unavailable);

    let before = client.get("missed").await.expect("read").expect("it was put").mod_revision;
    held.release().await.expect("a majority is there");
    let elsewhere = Etcd::connect(&scene.cluster.nodes[scene.leader]).await;
    let key = lock(elsewhere).await.expect("it is free").key;
    assert!(client.get(key).await.expect("read").expect("it holds").create_revision < before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_or_campaign_that_cannot_write_its_key_is_sent_to_another_member() {
    let mut scene = Scene::start().await;
    let lease = scene.cluster.client().leases().grant(LONG).await.expect("granted").id;
    let etcd = Etcd::connect(&scene.cluster.nodes[scene.leader]).await;
    for follower in [1, 2] {
        scene.cluster.nodes[(scene.leader + follower) % 3].kill();
    }
    let request = LockRequest { name: "lock".into(), lease };
    let campaign = CampaignRequest { name: "election".into(), lease, value: "me".into() };
    let (locked, elected) = tokio::join!(
        etcd.call::<_, LockResponse>("/v3lockpb.Lock/Lock", request),
        etcd.call::<_, CampaignResponse>("/v3electionpb.Election/Campaign", campaign),
    );
    for status in [locked.expect_err("no quorum"), elected.expect_err("no quorum")] {
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("use another node"), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_ends_every_stream_and_waits_for_none() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].etcd = Some(free_address());
    // Longer than a test waits.
    cluster.nodes[0].set_config("[limits]\nshutdown_timeout_ms = 300000\n");
    cluster.start_all();
    let etcd = Etcd::connect(&cluster.nodes[0]).await;
    let mut streams = Streams::open(&etcd, &cluster.client()).await;
    assert_eq!(cluster.nodes[0].terminate().code(), Some(0));
    assert_eq!(streams.ends().await, ["etcdserver: server stopped"; 3]);
    assert_eq!(end(&mut streams.health).await, "etcdserver: server stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_watch_that_is_opened_without_a_quorum_reports_its_return() {
    let mut scene = Scene::start().await;
    let etcd = Etcd::connect(&scene.cluster.nodes[0]).await;
    scene.cluster.nodes[1].kill();
    scene.cluster.nodes[2].kill();
    let leaderless = async || scene.cluster.status_of(0).await.filter(|it| it.leader_id.is_none());
    eventually("the leader is missed", leaderless).await;
    let mut statuses = health(&etcd).await;
    assert_eq!(next(&mut statuses).await.status(), ServingStatus::NotServing);
    scene.cluster.nodes[1].restart();
    assert_eq!(next(&mut statuses).await.status(), ServingStatus::Serving);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_cluster_disturbs_no_stream() {
    let scene = Scene::start().await;
    let client = scene.cluster.client_of(scene.leader);
    let etcd = Etcd::connect(&scene.cluster.nodes[scene.victim]).await;
    let mut watch = watch(&etcd.with("hasleader", "true")).await;
    // Twice as long as trouble takes to be noticed.
    last_for(Duration::from_secs(6)).await;
    client.put("missed", "1").await.expect("put");
    assert_eq!(next(&mut watch).await.events.len(), 1);
}
