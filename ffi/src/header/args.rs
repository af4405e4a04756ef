//! The tagged arguments of operations, and the description of an operation.

use super::types::ring_bytes_t;

/// A tagged argument, for `args` of ring_op_t. Initialize it with ring_arg() or ring_arg_bytes().
/// An argument that does not apply to the operation is refused. So is a repeated argument, unless
/// its description allows that.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct ring_arg_t {
    /// One of RING_ARG_*.
    pub name: u32,
    /// For an argument of a step or of a job: the index in `steps` or `logs`. Otherwise 0.
    pub index: u32,
    /// The value of a numeric argument; a switch is 0 or 1. Otherwise 0.
    pub number: i64,
    /// The value of any other argument. Otherwise empty.
    pub bytes: ring_bytes_t,
}

/// RING_OP_WORK: a further input topic. May be repeated.
pub const RING_ARG_FROM: u32 = 1;
/// RING_OP_WORK: an output topic. May be repeated; each topic receives all of the output.
pub const RING_ARG_TO: u32 = 2;
/// RING_OP_WORK: the maximum number of concurrent runs. Default: 16 for shared procs, at most
/// 4,096. A serial proc has one run at a time.
pub const RING_ARG_CONCURRENCY: u32 = 3;
/// RING_OP_WORK: the nanoseconds for which the node extends the claim of a run; negative: no limit.
/// Default: 1 h for shared procs. The claims of serial procs are not extended by default.
pub const RING_ARG_MAX_RUN_TIME: u32 = 4;
/// RING_OP_WORK_STOP: the nanoseconds after which running handlers are cancelled. Default: never.
pub const RING_ARG_STOP_WITHIN: u32 = 5;
/// RING_OP_RUN_FINISH: the body of an output record. May be repeated.
pub const RING_ARG_OUTPUT: u32 = 6;
/// RING_OP_RUN_FINISH: the attempt has failed with this message.
pub const RING_ARG_ERROR: u32 = 7;
/// RING_OP_RUN_FINISH with RING_ARG_ERROR: the nanoseconds until the retry, in place of the
/// backoff.
pub const RING_ARG_DELAY: u32 = 8;
/// RING_OP_RUN_FINISH, a switch: returns the records without counting an attempt.
pub const RING_ARG_RELEASE: u32 = 9;
/// RING_STEP_INCREMENT: the amount to add, which may be negative or 0. Default: 1.
pub const RING_ARG_AMOUNT: u32 = 10;
/// RING_STEP_INCREMENT: the lowest sum allowed.
pub const RING_ARG_MIN: u32 = 11;
/// RING_STEP_INCREMENT: the highest sum allowed.
pub const RING_ARG_MAX: u32 = 12;
/// RING_OP_RETAIN, a switch: the rule removes only finished records, and so nothing while the topic
/// has no proc.
pub const RING_ARG_FINISHED: u32 = 13;
/// RING_OP_UNSCHEDULE, a switch: also frees the deduplication key of the record.
pub const RING_ARG_FREE_KEY: u32 = 14;
/// RING_OP_REPLAY: moves only the letters of this proc. For a job queue: the name of its proc. An
/// existing shared proc is adopted with its options, and a new one receives every job beside the
/// topic's other procs.
pub const RING_ARG_PROC: u32 = 15;
/// RING_OP_TOPICS, a switch: includes topics that have only scheduled records, and adds the field
/// `scheduled` to each object.
pub const RING_ARG_SCHEDULED: u32 = 16;
/// RING_OP_COMMIT, a switch: DONE reports whether the record of a duplicate was cancelled.
pub const RING_ARG_CANCELLED: u32 = 17;
/// RING_OP_WORK, a switch for hosts that kill their handlers: after RING_ARG_MAX_RUN_TIME, the
/// claim stays open until RING_OP_RUN_FINISH, whose outcome then applies, or for at most 1 minute.
pub const RING_ARG_WAIT_FOR_CANCELLED: u32 = 18;
/// RING_OP_CLAIM, a switch for hosts that claim in a loop: a transient error, such as an outage or
/// too many operations, becomes RING_NOT_FOUND after a pause of 100 ms. Not in a sans-IO member.
pub const RING_ARG_SKIP_TRANSIENT: u32 = 44;
/// RING_OP_RESIZE: first creates a missing semaphore with this number of permits.
pub const RING_ARG_CREATE: u32 = 54;

/// The result is in `a` and `b` of DONE, if there is one.
pub const RING_RESULT_NUMBERS: u32 = 1;
/// DONE also has a value or a text in `data`.
pub const RING_RESULT_BYTES: u32 = 2;
/// DONE also has JSON in `data`.
pub const RING_RESULT_JSON: u32 = 3;
/// DONE also has several values in `data`, which the operation's description explains.
pub const RING_RESULT_PACKED: u32 = 4;
/// Other events precede DONE, so the operation needs a queue.
pub const RING_RESULT_EVENTS: u32 = 5;

/// The description of an operation, filled by ring_op_info(). The texts are static, and not
/// NUL-terminated.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_op_info_t {
    /// The name of its constant, such as "RING_OP_COMMIT".
    pub symbol: ring_bytes_t,
    /// Its name in error messages, such as "commit".
    pub name: ring_bytes_t,
    /// The words between the name and the subject, such as "to topic"; empty without a subject.
    pub link: ring_bytes_t,
    /// The `flags` that it accepts.
    pub flags: u32,
    /// The `more_flags` that it accepts.
    pub more_flags: u32,
    /// One of RING_RESULT_*.
    pub result: u32,
    /// Reserved; 0.
    pub reserved: u32,
}
