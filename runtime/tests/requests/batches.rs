//! Handlers whose requests arrive in one turn share tasks, but do not hold each other up.

use std::sync::{Arc, Barrier, mpsc};

use libring::errors::RequestFailure;
use libring::{Call, HandlerError, Incoming, Node, Request};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{LIMIT, failure};
use crate::common::in_memory;

/// Enough requests for several tasks.
const COUNT: usize = 100;

/// Starts [`COUNT`] requests to the route `work`, whose bodies are their numbers. They begin while
/// core waits for a handler, so they arrive in one turn.
async fn together(node: &Node) -> Vec<Call> {
    let (sender, calls) = mpsc::channel();
    let begin = move |incoming: Incoming| {
        let node = incoming.node().unwrap();
        for number in 0..COUNT {
            let request = Request::new("work").body(number.to_string()).deadline(2 * LIMIT);
            sender.send(node.call("k", request).unwrap()).unwrap();
        }
        async { Ok("") }
    };
    node.handle_in_order(Some("begin"), begin).unwrap();
    node.request("k", Request::new("begin")).await.unwrap();
    calls.try_iter().collect()
}

async fn all_succeed(calls: Vec<Call>) {
    for call in calls {
        timeout(LIMIT, call.response()).await.expect("not held up").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_blocks_its_thread_holds_up_no_other() {
    for blocker in [0, 1, COUNT / 2, COUNT - 1] {
        let node = in_memory().await;
        let release = Arc::new(Barrier::new(2));
        let released = Arc::clone(&release);
        let work = move |incoming: Incoming| {
            if *incoming.body() == blocker.to_string() {
                released.wait();
            }
            async { Ok("") }
        };
        node.handle("work", work).unwrap();
        let mut calls = together(&node).await;
        let blocked = calls.remove(blocker);
        all_succeed(calls).await;
        release.wait();
        all_succeed(vec![blocked]).await;
    }
}

#[tokio::test]
async fn handlers_that_wait_all_run_at_once() {
    let node = in_memory().await;
    let all = Arc::new(tokio::sync::Barrier::new(COUNT));
    let work = move |_: Incoming| {
        let all = Arc::clone(&all);
        async move { Ok(all.wait().await.is_leader().to_string()) }
    };
    node.handle("work", work).unwrap();
    all_succeed(together(&node).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_that_block_in_place_all_run_at_once() {
    let node = in_memory().await;
    let all = Barrier::new(COUNT);
    let work = move |_: Incoming| {
        block_in_place(|| all.wait());
        async { Ok("") }
    };
    node.handle("work", work).unwrap();
    all_succeed(together(&node).await).await;
}

#[tokio::test]
async fn a_panic_fails_its_own_request_only() {
    let node = in_memory().await;
    let work = |incoming: Incoming| {
        assert_ne!(incoming.body(), "0", "in the call");
        async move {
            assert_ne!(incoming.body(), "1", "in the future");
            Ok("")
        }
    };
    node.handle("work", work).unwrap();
    let mut calls = together(&node).await;
    all_succeed(calls.split_off(2)).await;
    for call in calls {
        let failed = failure(call.response().await);
        assert!(matches!(failed, RequestFailure::Handler { code: HandlerError::PANICKED, .. }));
    }
}
