//! Taking jobs.

use std::collections::BTreeMap;

use libring::{Bytes, Error, Node, Queue, TakenJob};

use crate::job::{failure, with_attempt};
use crate::queue::text;
use crate::topic::time;
use crate::{Answer, Call};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("take", "Node::take"),
    ("taken_held", "TakenJob::is_held"),
    ("taken_complete", "TakenJob::complete"),
    ("taken_fail", "TakenJob::fail"),
    ("taken_release", "TakenJob::release"),
];

/// The unanswered jobs of a node, by their bodies.
#[derive(Default)]
pub(crate) struct Jobs(BTreeMap<Bytes, TakenJob<Bytes>>);

impl Jobs {
    pub(crate) async fn call(&mut self, node: &Node, call: &Call) -> Result<Answer, Error> {
        let (done, body) = (Answer::default(), call.bytes("job"));
        match &*call.name {
            "take" => return self.take(node, call).await,
            "taken_held" => return Ok(done.with("held", self.0[&body].is_held())),
            _ => {}
        }
        let job = self.0.remove(&body).expect("the job was taken");
        match &*call.name {
            "taken_complete" => {
                text(call, "result").into_iter().try_for_each(|result| job.set_result(result))?;
                job.complete().await?;
            }
            "taken_fail" => job.fail(failure(&call.text("does")).expect("a failure")).await?,
            _ => job.release().await?,
        }
        Ok(done)
    }

    async fn take(&mut self, node: &Node, call: &Call) -> Result<Answer, Error> {
        let queue = |name: Bytes| {
            let queue = node.queue(&String::from_utf8_lossy(&name));
            text(call, "proc").iter().fold(queue, |queue, proc| queue.with_proc(proc))
        };
        let queues: Vec<Queue> = call.all("queue").flatten().map(queue).collect();
        let count = call.number("count").unwrap_or(1).try_into().expect("few");
        let mut done = Answer::default();
        for job in node.take(&queues, count, time(call, "wait_ms").unwrap_or_default()).await? {
            done = done.bytes("job", &[&job.data, job.queue().as_bytes()]);
            done = with_attempt(done, &job).with("delivered", job.was_delivered);
            self.0.insert(job.data.clone(), job);
        }
        Ok(done)
    }
}
