//! The constants of `ring.h` for the worker loop. A *run* is one call of the host's handler.

/// Starts a worker loop, which claims up to `limit` records (0: 1) for each run. The single proc in
/// `procs` has the first input topic, the processor's name, and the options of the procs. A missing
/// proc is created; in an existing proc, only the options that are set change. With several input
/// topics, each has a proc named "NAME__TOPIC". Arguments: RING_ARG_FROM, RING_ARG_TO,
/// RING_ARG_CONCURRENCY, RING_ARG_MAX_RUN_TIME, RING_ARG_WAIT_FOR_CANCELLED.
///
/// On a member that has had no majority since it was opened, the start first waits for one, for at
/// most `open_timeout_ns`. So does that of RING_OP_QUEUE_WORK.
///
/// The first event is RING_EV_WORKING; then each claim arrives as RING_EV_RUN. The node's threads
/// extend the claims, so a blocked host loses none. ring_cancel() and ring_node_close() cancel all
/// runs and release their claims. DONE is RING_OK after RING_OP_WORK_STOP. Errors: RING_NAME_TAKEN,
/// RING_WRONG_KIND; RING_NO_PROC if a proc is destroyed.
pub const RING_OP_WORK: u16 = 64;
/// Makes the worker loop `target` stop claiming. The loop ends when its runs are finished, or after
/// RING_ARG_STOP_WITHIN. DONE: at once, also if the loop has ended.
pub const RING_OP_WORK_STOP: u16 = 65;
/// Reports that the handler of run `target` starts now. The host must submit this for each
/// RING_EV_RUN. DONE: at once; `b` is as in RING_EV_RUN. RING_CANCELLED: do not call the handler.
/// The run has ended without costing an attempt, because the loop is stopping, or because the host
/// took too long to begin it: usually 1 s, or a third of the claim's timeout.
pub const RING_OP_RUN_BEGIN: u16 = 66;
/// Reports that the handler of run `target` has ended, also if the run was cancelled. Without
/// arguments, it acks the claim. Arguments: RING_ARG_OUTPUT; or RING_ARG_ERROR and RING_ARG_DELAY;
/// or RING_ARG_RELEASE, which needs no RING_OP_RUN_BEGIN. For a job also RING_ARG_ERROR and
/// RING_ARG_PERMANENT; or RING_ARG_POSTPONE; or RING_ARG_DISK_FULL. For other records, these three
/// are a failed attempt. The node repeats its call during an outage.
///
/// DONE comes when the claim has ended. RING_CANCELLED: the run was cancelled, and the outcome is
/// ignored; `b` is 1 if this operation found its job cancelled. RING_ACKED: the handler had acked
/// the claim itself, and the output, or a result set after that ack, is discarded. After any other
/// error, `a` is 1 if the output was rejected and the attempt counts as failed, and 0 if the ack
/// has failed. After RING_ACKED, the loop of a processor ends with RING_INVALID.
pub const RING_OP_RUN_FINISH: u16 = 67;

/// The procs of a worker loop exist. `a` is the maximum number of concurrent runs, and `data` a
/// JSON array of the procs' names, in the order of the input topics.
pub const RING_EV_WORKING: u32 = 38;
/// A worker loop offers a claim. `id` identifies the run, and `tag` is the loop's. The other fields
/// are as in DONE of RING_OP_CLAIM with RING_WITH_HEADERS: see ring_records().
pub const RING_EV_RUN: u32 = 39;
/// The handler of run `id` should stop; `data` gives the cause. RING_CANCELLED: the loop is ending,
/// and the claim is released. RING_FENCED with 1 in `b`: the job was cancelled, which is no error
/// of the worker. Otherwise the attempt has failed. The run counts towards the concurrency until
/// RING_OP_RUN_FINISH, for at most 1 minute.
pub const RING_EV_RUN_CANCELLED: u32 = 40;
