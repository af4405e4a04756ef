//! Tests that a node's calls complete under `block_on` inside a tokio task. Programs block this way
//! in `Drop` and in the methods of synchronous traits.

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use libring::{Node, Offset, Range, Request};

use crate::common::{members, open_all};

struct Signal(mpsc::Sender<()>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let _: Result<(), mpsc::SendError<()>> = self.0.send(());
    }
}

/// As `futures::executor::block_on`, but it fails instead of hanging.
fn block_on<F: Future>(future: F) -> F::Output {
    let (signal, woken) = mpsc::channel();
    let waker = Waker::from(Arc::new(Signal(signal)));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        woken.recv_timeout(Duration::from_secs(20)).expect("the future is woken");
    }
}

/// A put that starts while another call is in flight yields once. It must not rely on tokio's
/// scheduler to wake it, because `block_on` blocks the scheduler.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_beside_other_puts() {
    let node = open_all(&members(1, None)).await.remove(0);
    let task = tokio::spawn(async move {
        let p = node.partition("p");
        for _ in 0..20 {
            node.submit("p", crate::common::log_capture::put(), None, |_, _| ()).unwrap();
            block_on(p.put("k", "v")).unwrap();
        }
    });
    task.await.unwrap();
}

/// A task has a budget of 128 operations on tokio's channels, which only the scheduler renews.
/// Calls must complete without that budget.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_call_after_the_budget_of_the_task_is_spent() {
    let task = tokio::spawn(async {
        while tokio::task::coop::has_budget_remaining() {
            block_on(tokio::task::coop::consume_budget());
        }
        let node = block_on(Node::open(members(1, None).remove(0))).unwrap();
        let (p, t) = (node.partition("p"), node.topic("t"));
        let mut watch = block_on(p.watch(Range::all())).unwrap();
        block_on(p.put("k", "v")).unwrap();
        block_on(watch.next()).unwrap();
        block_on(p.scan(Range::all()).next()).unwrap();
        let lease = block_on(node.lock("l").exclusive()).unwrap();
        block_on(node.contended()).unwrap();
        block_on(lease.release()).unwrap();
        block_on(node.commit([("t", "log"), ("u", "log")])).unwrap();
        block_on(t.range(..).next()).unwrap();
        block_on(block_on(t.subscribe(Offset::All, 1)).unwrap().next()).map(drop).unwrap();
        block_on(node.topic_statuses()).unwrap();
        block_on(node.request("k", Request::new("monitoring/info"))).unwrap();
        block_on(node.track("k")).unwrap();
        block_on(node.metrics()).unwrap();
        block_on(node.close()).unwrap();
    });
    task.await.unwrap();
}
