//! The constructors for job queues and workers.

use super::topics::{DEDUPE, RECORD};
use super::{Constructor, START, call, lasting, untimed};
use crate::header::args::*;
use crate::header::job::*;
use crate::header::topic::RING_STEP_ACK;
use crate::header::work::RING_OP_RUN_FINISH;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Adds a job, and those of libring_set_children().
    libring_op_job_add(queue: Name = Partition, payload: Data = Value)
        => call(RING_OP_JOB_ADD, Shape::Added)
            .step(RING_STEP_ADD)
            .options(&[JOB, REF, RECORD, DEDUPE, QUEUE]);

    /// Runs several libring_op_job_add() of one queue atomically.
    libring_op_job_add_many(owned: Ops = Several, count: Length = Several)
        => call(RING_OP_JOB_ADD, Shape::Added).options(&[DEDUPE, QUEUE]);

    /// Runs a worker, which has at most `concurrency` unanswered jobs.
    libring_op_queue_work(
        queue: Name = Partition, concurrency: Positive = Arg(RING_ARG_CONCURRENCY)
    ) => untimed(RING_OP_QUEUE_WORK, Shape::JobRuns).options(&[WORKER, BRIDGING, START, QUEUE]);

    /// Takes jobs, which the node holds until they are answered. Freeing the result releases those
    /// without an answer.
    libring_op_job_take(queue: Name = ProcTopic)
        => call(RING_OP_JOB_TAKE, Shape::Taken).options(&[TAKE, &[PROC.at(ProcName)]]);

    /// Takes jobs from the queues of several libring_op_job_take(), by priority.
    libring_op_job_take_any(owned: Ops = Several, count: Length = Several)
        => call(RING_OP_JOB_TAKE, Shape::Taken).options(&[TAKE]);

    /// Completes a running job.
    libring_op_job_complete(job: Job = Several)
        => FINISH.step(RING_STEP_ACK).options(&[&[OUTPUT.at(RepeatedArg(RING_ARG_OUTPUT))]]);

    /// Fails the attempt of a running job.
    libring_op_job_fail(job: Job = Several, message: Message = Arg(RING_ARG_ERROR))
        => FINISH.options(&[FAILURE]);

    /// Runs a queue's job again later, without counting a failure.
    libring_op_job_postpone(job: Job = Several, delay_ms: Time = Arg(RING_ARG_POSTPONE)) => FINISH;

    /// Returns a running job without counting a failure.
    libring_op_job_release(job: Job = Several) => FINISH.flags(&[Arg(RING_ARG_RELEASE)]);

    /// Reads a job, or fails with RING_NOT_FOUND.
    libring_op_job_get(queue: Name = Partition, id: JobId = Key)
        => on_job(RING_OP_JOB_GET, Shape::Job);

    /// Reads a job once it is completed or dead.
    libring_op_job_wait(queue: Name = Partition, id: JobId = Key)
        => lasting(RING_OP_JOB_WAIT, Shape::Job).options(&[REF, QUEUE]);

    /// Reads a page of children, with their results.
    libring_op_job_children(queue: Name = Partition, id: JobId = Key)
        => call(RING_OP_JOB_CHILDREN, Shape::Children).options(&[&[CURSOR.at(Value)], REF, QUEUE]);

    /// Cancels a job and its children.
    libring_op_job_cancel(queue: Name = Partition, id: JobId = Key)
        => on_job(RING_OP_JOB_CANCEL, Shape::Changed);

    /// Reads a page of jobs.
    libring_op_jobs(queue: Name = Partition)
        => call(RING_OP_JOB_LIST, Shape::Jobs).options(&[
            &[JOB_STATE.at(Arg(RING_ARG_STATE)), JOB_KEY.at(Arg(RING_ARG_KEY))],
            PAGE,
            QUEUE,
        ]);

    /// Makes a delayed, retrying or dead job due now.
    libring_op_job_retry(queue: Name = Partition, id: JobId = Key)
        => on_job(RING_OP_JOB_RETRY, Shape::Changed);

    /// Retries all dead jobs.
    libring_op_job_retry_dead(queue: Name = Partition)
        => on_queue(RING_OP_JOB_RETRY_DEAD, Shape::Count);

    /// Removes a job that is not running.
    libring_op_job_remove(queue: Name = Partition, id: JobId = Key)
        => on_job(RING_OP_JOB_REMOVE, Shape::Changed);

    /// Changes the given options of a queue.
    libring_op_queue_configure(queue: Name = Partition)
        => call(RING_OP_QUEUE_CONFIGURE, Shape::Nothing).options(&[SETTINGS, KEY_LIMITS, QUEUE]);

    /// Describes a queue.
    libring_op_queue_status(queue: Name = Partition)
        => on_queue(RING_OP_QUEUE_STATUS, Shape::Report);

    /// Describes all queues.
    libring_op_queues() => call(RING_OP_QUEUE_LIST, Shape::CountedReport);

    /// Pauses a queue.
    libring_op_queue_pause(queue: Name = Partition)
        => on_queue(RING_OP_QUEUE_PAUSE, Shape::Nothing);

    /// Resumes a queue.
    libring_op_queue_resume(queue: Name = Partition)
        => on_queue(RING_OP_QUEUE_RESUME, Shape::Nothing);

    /// Removes all jobs.
    libring_op_queue_clear(queue: Name = Partition)
        => on_queue(RING_OP_QUEUE_CLEAR, Shape::Nothing);

    /// Removes a queue.
    libring_op_queue_destroy(queue: Name = Partition)
        => on_queue(RING_OP_QUEUE_DESTROY, Shape::Changed);

    /// Waits until no job is due, waiting, running or retrying.
    libring_op_queue_wait(queue: Name = Partition)
        => lasting(RING_OP_QUEUE_WAIT, Shape::Nothing).options(&[QUEUE]);

    /// Reads a page of the keys in use.
    libring_op_queue_keys(queue: Name = Partition)
        => call(RING_OP_QUEUE_KEYS, Shape::QueueKeys).options(&[PAGE, QUEUE]);

    /// Overrides the limits of a key.
    libring_op_queue_key_configure(queue: Name = Partition, key: SomeData = Key)
        => call(RING_OP_QUEUE_KEY_CONFIGURE, Shape::Nothing).options(&[KEY_LIMITS, QUEUE]);

    /// Pauses a key.
    libring_op_queue_key_pause(queue: Name = Partition, key: SomeData = Key)
        => on_queue(RING_OP_QUEUE_KEY_PAUSE, Shape::Nothing);

    /// Resumes a key.
    libring_op_queue_key_resume(queue: Name = Partition, key: SomeData = Key)
        => on_queue(RING_OP_QUEUE_KEY_RESUME, Shape::Nothing);

    /// Removes the overrides and the pause of a key.
    libring_op_queue_key_reset(queue: Name = Partition, key: SomeData = Key)
        => on_queue(RING_OP_QUEUE_KEY_RESET, Shape::Nothing);

    /// Creates or replaces a schedule.
    libring_op_schedule_set(queue: Name = Partition, name: Name = Key, payload: Data = Value)
        => call(RING_OP_SCHEDULE_SET, Shape::Nothing)
            .options(&[RECURRENCE, JOB, QUEUE])
            .requires(&[CRON, EVERY_MS]);

    /// Removes a schedule.
    libring_op_schedule_remove(queue: Name = Partition, name: Name = Key)
        => on_queue(RING_OP_SCHEDULE_REMOVE, Shape::Changed);

    /// Lists the schedules.
    libring_op_schedules(queue: Name = Partition)
        => on_queue(RING_OP_SCHEDULE_LIST, Shape::Schedules);
}

const fn on_queue(code: u16, shape: Shape) -> Constructor {
    call(code, shape).options(&[QUEUE])
}

const fn on_job(code: u16, shape: Shape) -> Constructor {
    call(code, shape).options(&[REF, QUEUE])
}

const FINISH: Constructor = untimed(RING_OP_RUN_FINISH, Shape::Nothing);

const QUEUE: &[Accepted] = &[PROC.at(Arg(RING_ARG_PROC))];
const JOB: &[Accepted] = &[JOB_KEY.at(Arg(RING_ARG_KEY)), PRIORITY.at(Arg(RING_ARG_PRIORITY))];
const REF: &[Accepted] = &[JOB_REF.at(Arg(RING_ARG_REF))];
const FAILURE: &[Accepted] = &[
    DELAY_MS.at(Arg(RING_ARG_DELAY)),
    PERMANENT.at(Arg(RING_ARG_PERMANENT)),
    ERROR_TYPE.at(Arg(RING_ARG_ERROR_TYPE)),
    STACK.at(Arg(RING_ARG_STACK)),
];
const TAKE: &[Accepted] = &[LIMIT.at(Limit), WAIT_MS.at(WaitNs)];
const PAGE: &[Accepted] = &[LIMIT.at(Limit), CURSOR.at(Key)];
pub(super) const WORKER: &[Accepted] = &[
    MAX_RUN_TIME_MS.at(Arg(RING_ARG_MAX_RUN_TIME)),
    WAIT_FOR_CANCELLED.at(Arg(RING_ARG_WAIT_FOR_CANCELLED)),
    STOP_WITHIN_MS.at(StopWithinNs),
];
const BRIDGING: &[Accepted] = &[BRIDGE.at(Arg(RING_ARG_BRIDGE))];
const SETTINGS: &[Accepted] = &[
    ATTEMPTS.at(Arg(RING_ARG_ATTEMPTS)),
    BACKOFF_MIN_MS.at(Arg(RING_ARG_BACKOFF_MIN)),
    BACKOFF_MAX_MS.at(Arg(RING_ARG_BACKOFF_MAX)),
    JITTER_PERCENT.at(Arg(RING_ARG_JITTER)),
    STALL_TIMEOUT_MS.at(Arg(RING_ARG_STALL_TIMEOUT)),
    MAX_RUNNING.at(Arg(RING_ARG_MAX_RUNNING)),
    RATE_LIMIT.at(Arg(RING_ARG_RATE_LIMIT)),
    RATE_PER_MS.at(Arg(RING_ARG_RATE_PER)),
    RATE_BURST.at(Arg(RING_ARG_RATE_BURST)),
    KEEP_DEAD_MS.at(Arg(RING_ARG_KEEP_DEAD)),
    KEEP_COMPLETED_MS.at(Arg(RING_ARG_KEEP_COMPLETED)),
];
const KEY_LIMITS: &[Accepted] = &[
    KEY_CONCURRENCY.at(Arg(RING_ARG_KEY_CONCURRENCY)),
    KEY_RATE_LIMIT.at(Arg(RING_ARG_KEY_RATE_LIMIT)),
    KEY_RATE_PER_MS.at(Arg(RING_ARG_KEY_RATE_PER)),
    KEY_RATE_BURST.at(Arg(RING_ARG_KEY_RATE_BURST)),
];
const RECURRENCE: &[Accepted] = &[
    CRON.at(Arg(RING_ARG_CRON)),
    TIME_ZONE.at(Arg(RING_ARG_TIME_ZONE)),
    EVERY_MS.at(Arg(RING_ARG_EVERY)),
    OVERLAP.at(Arg(RING_ARG_OVERLAP)),
];
