//! Every caller of a shutdown waits for its end.

use std::future::pending;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use libring::simulation::Simulation;
use libring::{Call, Data, Node, Options, Request};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::common::hosts::{seconds, small};

/// Begins a shutdown that a handler delays for `time`, and drops its future.
async fn begin_slow_close(node: &Node, time: Duration) -> Call {
    let (started, mut starts) = mpsc::unbounded_channel();
    let handler = move |_| {
        started.send(()).unwrap();
        pending::<Result<&'static str, _>>()
    };
    node.handle("slow", handler).unwrap();
    let call = node.call("key", Request::new("slow").deadline(seconds(60))).unwrap();
    starts.recv().await.unwrap();
    let first = pin!(node.clone().close_within(time));
    assert!(first.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    call
}

#[test]
fn a_second_close_waits_until_the_directory_is_free() {
    Simulation::new().seeds(2).run(async |_| {
        let node = Node::open(small()).await.unwrap();
        let _call = begin_slow_close(&node, seconds(8)).await;
        let begun = Instant::now();

        node.clone().close().await.unwrap();
        assert!(begun.elapsed() > seconds(7), "{:?}", begun.elapsed());
        Node::open(small()).await.unwrap();
        node.close().await.unwrap();
    });
}

#[test]
fn a_blocking_shutdown_ends_a_close_on_a_simulated_host() {
    Simulation::new().seeds(1).run(async |_| {
        let node = Node::open(small()).await.unwrap();
        let _call = begin_slow_close(&node, seconds(8)).await;

        assert!(node.shut_down(false));
        let _reopened = Node::open(small()).await.unwrap();
        node.close().await.unwrap();
    });
}

#[tokio::test]
async fn a_blocking_shutdown_waits_for_a_close() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { data: Data::Dir(dir.path().into()), ..small() };
    let node = Node::open(options.clone()).await.unwrap();
    let begun = Instant::now();
    let _call = begin_slow_close(&node, seconds(1)).await;

    assert!(std::thread::spawn(move || node.shut_down(true)).join().unwrap());
    assert!(begun.elapsed() >= seconds(1));
    Node::open(options).await.unwrap();
}
