//! Job queues. An addition is a single call to core, and the other operations run a future of the
//! Rust API. A queue's worker loop is in `topic/work.rs`.
//!
//! | file | contents |
//! |---|---|
//! | `read.rs` | the readers of operations and their arguments |
//! | `mod.rs` | the operations that run a future |
//! | `single.rs` | those of them that name one job |
//! | `take.rs` | taking jobs from several queues |
//! | `encode.rs` | encoding of jobs, keys, schedules and states for events |

pub(crate) mod encode;
pub(crate) mod read;
mod single;
pub(super) mod take;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::{
    ClaimToken, Error, JobCursor, JobFilter, KeySettings, Node, Queue, QueueSettings, Schedule,
};
use ring_core::shard::topic::job::attempt::{PROGRESS_BYTES_MAX, RESULT_BYTES_MAX};

use self::single::{JobCall, JobName};
use super::topic::tasks::{NO_LIMIT, list};
use crate::error::Fault;
use crate::header::job::{RING_PROGRESS_BYTES_MAX, RING_RESULT_BYTES_MAX};
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};

/// An operation on a job queue that needs a full node.
#[derive(Debug)]
pub(crate) struct QueueOp {
    queue: QueueName,
    call: QueueCall,
}

/// Identifies a job queue.
#[derive(Debug)]
pub(crate) struct QueueName {
    pub(crate) name: String,
    /// `None` is the default proc.
    proc: Option<String>,
}

#[derive(Debug)]
enum QueueCall {
    Job(JobCall, JobName),
    StageResult(ClaimToken, Bytes, Duration),
    Jobs(JobFilter, JobCursor, u32),
    RetryDead,
    Configure(QueueSettings),
    Status,
    Queues,
    Pause,
    Resume,
    Clear,
    Wait,
    Destroy,
    Keys(Bytes, u32),
    ConfigureKey(Bytes, KeySettings),
    PauseKey(Bytes),
    ResumeKey(Bytes),
    ResetKey(Bytes),
    Schedule(String, Schedule, Bytes),
    Unschedule(String),
    Schedules,
}

pub(super) fn begin(handle: &Arc<Handle>, ticket: Ticket, op: QueueOp) -> Result<u64, Fault> {
    let QueueOp { queue, call } = op;
    let queue = queue.on(&handle.node).with_deadline(handle.timeout_of(&ticket));
    let effect = if call.changes() { Effect::Write } else { Effect::None };
    // These calls of the Rust API have no deadline of their own.
    let is_of_node = matches!(call, QueueCall::Queues | QueueCall::StageResult(..));
    let policy = if is_of_node { Policy::short(effect) } else { Policy::lasting(effect) };
    let work = call.run(handle.node.allowing(ticket.timeout), queue, ticket.timeout);
    task::spawn(handle, ticket, policy, work)
}

impl QueueName {
    pub(crate) fn on(&self, node: &Node) -> Queue {
        self.proc.iter().fold(node.queue(&self.name), |queue, proc| queue.with_proc(proc))
    }
}

impl QueueCall {
    fn changes(&self) -> bool {
        !matches!(
            self,
            Self::Job(JobCall::Get | JobCall::Wait | JobCall::Children(_), _)
                | Self::Jobs(..)
                | Self::Status
                | Self::Queues
                | Self::Wait
                | Self::Keys(..)
                | Self::Schedules
        )
    }

    /// Returns the fields `a` and `data` of DONE.
    async fn run(
        self,
        node: Node,
        queue: Queue,
        timeout: Option<Duration>,
    ) -> Result<(u64, Bytes), Error> {
        let done = |()| (0, Bytes::new());
        let whether = |is_so: bool| (is_so.into(), Bytes::new());
        Ok(match self {
            Self::Job(call, job) => call.run(&queue, job, timeout.unwrap_or(NO_LIMIT)).await?,
            Self::StageResult(token, result, elapsed) => {
                node.stage_result(&token, result, elapsed).await.map(done)?
            }
            Self::Jobs(filter, from, limit) => {
                let page = queue.job_page(&filter, from, limit).await?;
                encode::jobs(&page.jobs, page.next)
            }
            Self::RetryDead => (queue.retry_dead().await?, Bytes::new()),
            Self::Configure(settings) => queue.configure(settings).await.map(done)?,
            Self::Status => {
                let status = queue.status().await?.as_ref().map(encode::queue_json);
                (0, status.unwrap_or_default().to_string().into())
            }
            Self::Queues => list(&node.queues().await?, encode::queue_json),
            Self::Pause => queue.pause().await.map(done)?,
            Self::Resume => queue.resume().await.map(done)?,
            Self::Clear => queue.clear().await.map(done)?,
            Self::Wait => queue.wait_until_done(timeout.unwrap_or(NO_LIMIT)).await.map(done)?,
            Self::Destroy => whether(queue.destroy().await?),
            Self::Keys(from, limit) => encode::keys(&queue.key_page(from, limit).await?),
            Self::ConfigureKey(key, limits) => queue.key(key).configure(limits).await.map(done)?,
            Self::PauseKey(key) => queue.key(key).pause().await.map(done)?,
            Self::ResumeKey(key) => queue.key(key).resume().await.map(done)?,
            Self::ResetKey(key) => queue.key(key).reset().await.map(done)?,
            Self::Schedule(name, schedule, payload) => {
                queue.schedule(&name, schedule, payload).await.map(done)?
            }
            Self::Unschedule(name) => whether(queue.unschedule(&name).await?),
            Self::Schedules => encode::schedules(&queue.schedules().await?),
        })
    }
}

const _: () = assert!(RING_PROGRESS_BYTES_MAX == PROGRESS_BYTES_MAX);
const _: () = assert!(RING_RESULT_BYTES_MAX == RESULT_BYTES_MAX);
