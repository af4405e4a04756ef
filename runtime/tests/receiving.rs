//! A client's caller reads its own replies, and the node takes over if it does not.

use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Waker};
use std::thread;
use std::time::Duration;

use libring::{Node, Options};

use crate::common::log_capture::put;
use crate::common::{client, close, members, open_all};

const LIMIT: Duration = Duration::from_secs(60);

/// A member and its client.
async fn open() -> (Vec<Node>, Node) {
    let options = members(1, None);
    let member = open_all(&options).await;
    (member, Node::open(Options { deadline: LIMIT, ..client(&options) }).await.unwrap())
}

/// Begins a put, and returns a channel for the thread that completes it.
fn begin_put(node: &Node) -> mpsc::Receiver<thread::ThreadId> {
    let (sender, completed) = mpsc::channel();
    let done = move |_, result: Result<_, _>| {
        result.unwrap();
        sender.send(thread::current().id()).unwrap();
    };
    node.submit("p", put(), None, done).unwrap();
    completed
}

/// On a busy machine a loan can end before the reply, so only some call must be completed here.
#[tokio::test]
async fn a_runtime_reads_its_replies_until_the_node_stops() {
    let (member, node) = open().await;
    let receiving = tokio::spawn(node.receive_here());
    let read_here = async {
        loop {
            let completed = begin_put(&node);
            let thread = tokio::task::spawn_blocking(move || completed.recv()).await;
            if thread.unwrap().unwrap() == thread::current().id() {
                return;
            }
        }
    };
    tokio::time::timeout(LIMIT, read_here).await.unwrap();
    drop(node);
    tokio::time::timeout(LIMIT, receiving).await.unwrap().unwrap();
    close(member).await;
}

#[tokio::test]
async fn lone_and_held_calls_complete_while_the_runtime_is_blocked() {
    let (member, node) = open().await;
    let mut receiving = pin!(node.receive_here());
    assert!(receiving.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    for _ in 0..3 {
        for completed in [(); 3].map(|()| begin_put(&node)) {
            completed.recv_timeout(LIMIT).unwrap();
        }
        node.receive();
    }
    close(vec![node]).await;
    close(member).await;
}

#[tokio::test]
async fn a_thread_reads_its_reply_and_an_unused_loan_ends() {
    let (member, node) = open().await;
    let began = std::time::Instant::now();
    loop {
        let (completed, loan) = node.borrowing(|| begin_put(&node));
        let mut thread = None;
        if let Some(loan) = loan {
            loan.receive_until(Some(began + LIMIT), |_| {
                thread = thread.or_else(|| completed.try_recv().ok());
                thread.is_some()
            });
        }
        if thread.unwrap_or_else(|| completed.recv().unwrap()) == thread::current().id() {
            break;
        }
        assert!(began.elapsed() < LIMIT, "no reply was read on this thread");
    }

    let (completed, _unused) = node.borrowing(|| begin_put(&node));
    completed.recv_timeout(LIMIT).unwrap();
    close(vec![node]).await;
    close(member).await;
}

#[tokio::test]
async fn a_member_lends_nothing() {
    let (member, node) = open().await;
    member[0].receive_here().await;
    let (completed, loan) = member[0].borrowing(|| begin_put(&member[0]));
    assert!(loan.is_none());
    completed.recv_timeout(LIMIT).unwrap();
    close(vec![node]).await;
    close(member).await;
}
