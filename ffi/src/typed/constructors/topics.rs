//! The constructors for topics and procs.

use super::jobs::WORKER;
use super::{Constructor, START, call, lasting, untimed};
use crate::header::args::*;
use crate::header::topic::*;
use crate::header::types::{RING_FORCE, RING_REVERSE};
use crate::header::work::RING_OP_WORK;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Appends or schedules a record.
    libring_op_topic_commit(topic: Name = Partition, body: Data = Value)
        => call(RING_OP_COMMIT, Shape::Committed).step(RING_STEP_APPEND).options(&[RECORD, DEDUPE]);

    /// Runs several libring_op_topic_commit() atomically.
    libring_op_topic_commit_many(owned: Ops = Several, count: Length = Several)
        => call(RING_OP_COMMIT, Shape::Committed).options(&[DEDUPE]);

    /// Cancels a scheduled record.
    libring_op_topic_cancel(topic: Name = Partition, id: Name = Key)
        => call(RING_OP_UNSCHEDULE, Shape::Changed)
            .options(&[&[FREE_DEDUPE_KEY.at(Arg(RING_ARG_FREE_KEY))]]);

    /// Counts the scheduled records.
    libring_op_topic_scheduled(topic: Name = Partition) => call(RING_OP_SCHEDULED, Shape::Schedule);

    /// Reads a range of records.
    libring_op_topic_range(topic: Name = Partition)
        => call(RING_OP_RANGE, Shape::Records).flags(&[MoreFlag(RING_WITH_HEADERS)]).options(&[&[
            FIRST_ID.at(Key),
            AFTER_ID.at(Key).with(MoreFlag(RING_SKIP_START)),
            LAST_ID.at(Value),
            BEFORE_ID.at(Value).with(MoreFlag(RING_SKIP_END)),
            LIMIT.at(Limit),
            REVERSE.at(Flag(RING_REVERSE)),
        ]]);

    /// Reads records, and then follows new ones.
    libring_op_topic_tail(topic: Name = Partition)
        => lasting(RING_OP_TAIL, Shape::Records)
            .flags(&[MoreFlag(RING_WITH_HEADERS)])
            .options(&[&[OFFSET.at(Key), LIMIT.at(Limit)], START]);

    /// Describes a topic, and counts its records.
    libring_op_topic_info(topic: Name = Partition) => DESCRIBE;

    /// Describes all topics.
    libring_op_topics() => DESCRIBE;

    /// Removes the old records that no proc needs.
    libring_op_topic_gc(topic: Name = Partition) => GC;

    /// Removes such records from all topics.
    libring_op_gc() => GC;

    /// Sets the retention policy.
    libring_op_topic_retain(topic: Name = Partition)
        => call(RING_OP_RETAIN, Shape::Nothing)
            .options(&[EXCESS, &[INTERVAL_MS.at(WaitNs), ONLY_FINISHED.at(Arg(RING_ARG_FINISHED))]])
            .requires(&[MAX_AGE_MS, MAX_BYTES, MAX_RECORDS]);

    /// Removes the retention policy.
    libring_op_topic_retain_all(topic: Name = Partition) => call(RING_OP_RETAIN, Shape::Nothing);

    /// Deletes a topic.
    libring_op_topic_delete(topic: Name = Partition)
        => call(RING_OP_TOPIC_DELETE, Shape::Nothing).options(&[&[FORCE.at(Flag(RING_FORCE))]]);

    /// Moves dead letters back to their topics.
    libring_op_topic_replay(topic: Name = Partition)
        => call(RING_OP_REPLAY, Shape::Count)
            .options(&[&[OUTPUT_TOPIC.at(Key), PROC.at(Arg(RING_ARG_PROC))]]);

    /// Creates a proc, or replaces its options.
    libring_op_proc_create(topic: Name = ProcTopic, name: Name = ProcName)
        => call(RING_OP_PROC_CREATE, Shape::Nothing).options(&[PROC_OPTIONS, NEW_PROC]);

    /// Creates a proc, or changes the given options and reports its earlier state.
    libring_op_proc_apply(topic: Name = ProcTopic, name: Name = ProcName)
        => call(RING_OP_PROC_APPLY, Shape::Report).options(&[PROC_OPTIONS, NEW_PROC]);

    /// Changes the given options of an existing proc.
    libring_op_proc_update(topic: Name = ProcTopic, name: Name = ProcName)
        => call(RING_OP_PROC_UPDATE, Shape::Nothing).options(&[PROC_OPTIONS]);

    /// Moves a proc to an offset.
    libring_op_proc_seek(topic: Name = Partition, name: Name = Key, offset: Name = Value)
        => call(RING_OP_PROC_SEEK, Shape::Nothing);

    /// Disables a proc.
    libring_op_proc_disable(topic: Name = Partition, name: Name = Key)
        => call(RING_OP_PROC_DISABLE, Shape::Nothing);

    /// Resumes a proc.
    libring_op_proc_resume(topic: Name = Partition, name: Name = Key)
        => call(RING_OP_PROC_RESUME, Shape::Nothing);

    /// Removes a proc or a subscription.
    libring_op_proc_destroy(topic: Name = Partition, name: Name = Key)
        => call(RING_OP_PROC_DESTROY, Shape::Nothing);

    /// Describes a proc, and counts its unacked records.
    libring_op_proc_inspect(topic: Name = Partition, name: Name = Key)
        => call(RING_OP_PROC_INSPECT, Shape::CountedReport);

    /// Inspects a proc of any topic.
    libring_op_proc_find(name: Name = Key) => call(RING_OP_PROC_INSPECT, Shape::CountedReport);

    /// Describes all procs.
    libring_op_procs()
        => call(RING_OP_PROCS, Shape::CountedReport).options(&[&[TOPIC.at(Partition)]]);

    /// Waits until all procs, or the given ones, have acked all records.
    libring_op_wait_for_procs()
        => lasting(RING_OP_WAIT_FOR_PROCS, Shape::Nothing).options(&[&[PROC.at(List)]]);

    /// Creates a proc that ends with this node.
    libring_op_subscribe(topic: Name = ProcTopic)
        => call(RING_OP_SUBSCRIBE, Shape::Name).options(&[PROC_OPTIONS, NEW_PROC]);

    /// Claims records, or fails with RING_NOT_FOUND after the wait.
    libring_op_claim(topic: Name = ProcTopic, name: Name = ProcName)
        => CLAIM.options(&[
            PROC_OPTIONS,
            NEW_PROC,
            CLAIM_OPTIONS,
            &[MUST_EXIST.at(ProcFlag(RING_PROC_EXISTING))],
        ]);

    /// Runs one of several libring_op_claim() whose proc has records.
    libring_op_claim_any(owned: Ops = Several, count: Length = Several)
        => CLAIM.options(&[CLAIM_OPTIONS]);

    /// Acks a claim.
    libring_op_ack(token: Name = Key) => call(RING_OP_ACK, Shape::Nothing).step(RING_STEP_ACK);

    /// Acks a claim, and runs several libring_op_topic_commit() exactly once.
    libring_op_ack_commit(token: Name = Key, owned: Ops = Several, count: Length = Several)
        => call(RING_OP_ACK, Shape::Ids);

    /// Fails a claim.
    libring_op_reclaim(token: Name = Key, message: Message = Value)
        => call(RING_OP_RECLAIM, Shape::Nothing)
            .options(&[&[DELAY_MS.at(WaitNs).with(MoreFlag(RING_DELAYED))]]);

    /// Returns a claim without counting a failure.
    libring_op_give_back(token: Name = Key) => call(RING_OP_GIVE_BACK, Shape::Nothing);

    /// Keeps a claim open.
    libring_op_extend(token: Name = Key, ttl_ms: Period = LeaseNs)
        => call(RING_OP_EXTEND, Shape::Extended);

    /// Runs a processor. Each claim is answered like a job.
    libring_op_topic_work(
        topic: Name = ProcTopic, name: Name = ProcName,
        concurrency: Positive = Arg(RING_ARG_CONCURRENCY)
    ) => untimed(RING_OP_WORK, Shape::ClaimRuns).options(&[
        PROC_OPTIONS,
        NEW_PROC,
        &[
            INPUT_TOPIC.at(RepeatedArg(RING_ARG_FROM)),
            OUTPUT_TOPIC.at(RepeatedArg(RING_ARG_TO)),
            LIMIT.at(Limit),
        ],
        WORKER,
        START,
    ]);
}

const DESCRIBE: Constructor = call(RING_OP_TOPICS, Shape::CountedReport)
    .options(&[&[WITH_SCHEDULED.at(Arg(RING_ARG_SCHEDULED))]]);
const GC: Constructor = call(RING_OP_GC, Shape::Count).options(&[EXCESS]).requires(&[
    MAX_AGE_MS,
    MAX_BYTES,
    MAX_RECORDS,
]);
const CLAIM: Constructor = call(RING_OP_CLAIM, Shape::Claim).flags(&[MoreFlag(RING_WITH_HEADERS)]);

pub(super) const RECORD: &[Accepted] =
    &[HEADER.at(Headers), DELAY_MS.at(DelayNs).with(WriteFlag(RING_DELAYED)), DUE_AT_MS.at(AtMs)];
pub(super) const DEDUPE: &[Accepted] =
    &[DEDUPE_KEY.at(Dedupe), DEDUPE_WINDOW_MS.at(DedupeWindowNs)];
const EXCESS: &[Accepted] = &[
    MAX_AGE_MS.at(AgeNs).with(MoreFlag(RING_BY_AGE)),
    MAX_BYTES.at(MaxBytes).with(MoreFlag(RING_BY_BYTES)),
    MAX_RECORDS.at(Limit).with(MoreFlag(RING_BY_COUNT)),
];
const NEW_PROC: &[Accepted] = &[OFFSET.at(ProcOffset)];
const PROC_OPTIONS: &[Accepted] = &[
    SHARED.at(ProcFlag(RING_PROC_SHARED)),
    SERIAL.at(ProcFlag(RING_PROC_SERIAL)),
    MAX_RECLAIMS.at(MaxReclaims),
    CONTINUE_ON_FAILURE.at(ProcFlag(RING_PROC_CONTINUE)),
    DISABLE_ON_FAILURE.at(ProcFlag(RING_PROC_DISABLE)),
    DEAD_LETTER.at(DeadLetter),
    RECLAIM_TIMEOUT_MS.at(ReclaimTimeoutNs),
    MAX_PENDING.at(MaxPending),
    BACKOFF_MIN_MS.at(BackoffMinNs),
    BACKOFF_MAX_MS.at(BackoffMaxNs),
];
const CLAIM_OPTIONS: &[Accepted] = &[
    LIMIT.at(Limit),
    WAIT_MS.at(WaitNs),
    PREFETCH.at(Ahead),
    SKIP_TRANSIENT.at(Arg(RING_ARG_SKIP_TRANSIENT)),
    SKIP_DISABLED.at(MoreFlag(RING_SKIP_DISABLED)),
];
