//! Batching of concurrent requests.

use chainfire::wait::soon;

use chainfire::client::{Error, Failure};
use chainfire::types::OperationError;
use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::client::client_of;
use crate::client::fake::{Cluster, Fault, Node};

/// More requests than fit into one batch.
const MANY: usize = 70;

#[tokio::test]
async fn concurrent_writes_are_batched_and_keep_their_own_outcomes() {
    let cluster = Cluster::new(1);
    let node = Node::start(1, &cluster).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let write = |number: usize| {
        let put = client.put(format!("k/{number}"), "");
        if number.is_multiple_of(7) { put.ignore_value() } else { put }.into_future()
    };
    let outcomes = join_all((0..MANY).map(write)).await;
    for (number, outcome) in outcomes.iter().enumerate() {
        match outcome {
            Ok(_) => assert!(!number.is_multiple_of(7), "{number}"),
            Err(Error::Failed(Failure::Operation(OperationError::KeyNotFound))) => {
                assert!(number.is_multiple_of(7), "{number}");
            }
            Err(error) => panic!("{number}: {error}"),
        }
    }
    assert_eq!(cluster.applied().len(), MANY - MANY.div_ceil(7));
    assert_eq!(cluster.received().len(), MANY, "each was sent once");
    assert!(node.batch_calls() <= 4, "{} calls", node.batch_calls());
}

#[tokio::test]
async fn reads_that_do_not_fit_into_one_response_are_resent() {
    let cluster = Cluster::new(1);
    let node = Node::start(1, &cluster).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    for number in 0..MANY {
        cluster.fill(&format!("k/{number}"));
    }
    let read = |number: usize| client.get(format!("k/{number}")).into_future();
    let pairs = join_all((0..MANY).map(read)).await;
    for (number, pair) in pairs.into_iter().enumerate() {
        assert_eq!(pair.unwrap().unwrap().key, format!("k/{number}"));
    }
}

#[tokio::test]
async fn every_write_of_a_lost_batch_is_retried() {
    let cluster = Cluster::new(1);
    let a = Node::start(1, &cluster).await;
    let b = Node::start(2, &cluster).await;
    let client = client_of(&[&a, &b]).connect().await.unwrap();
    a.fail_always(Some(Fault::DisconnectAfter));
    let write = |number: usize| client.put(format!("k/{number}"), "").into_future();
    for outcome in join_all((0..MANY).map(write)).await {
        outcome.unwrap();
    }
    assert_eq!(cluster.applied().len(), MANY, "each was applied once");
}

#[tokio::test]
async fn dropping_a_request_does_not_cancel_the_rest_of_its_batch() {
    let cluster = Cluster::new(1);
    let node = Node::start(1, &cluster).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let mut puts: Vec<_> =
        (0..8).map(|number| client.put(format!("k/{number}"), "").into_future()).collect();
    // Each write has started, and none has a response yet.
    assert!(puts.iter_mut().all(|put| put.now_or_never().is_none()));
    let others = puts.split_off(2);
    drop(puts);
    assert!(soon(join_all(others)).await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_runtime_that_shuts_down_blocks_no_request_of_another_runtime() {
    let cluster = Cluster::new(1);
    let node = Node::start(1, &cluster).await;
    let client = client_of(&[&node]).connect().await.unwrap();
    let elsewhere = client.clone();
    let other = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let put = |number: usize| elsewhere.put(format!("a/{number}"), "").into_future();
            let mut puts: Vec<_> = (0..3).map(put).collect();
            assert!(puts.iter_mut().all(|put| put.now_or_never().is_none()));
        });
    });
    other.join().unwrap();
    let put = |number: usize| client.put(format!("b/{number}"), "").into_future();
    assert!(join_all((0..5).map(put)).await.iter().all(Result::is_ok));
}
