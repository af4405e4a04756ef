//! The types and constants of `ring.h` for topics and procs. A *claim* is a batch of records that a
//! proc has handed out for processing. A *serial* proc has one open claim at a time, and a *shared*
//! proc may have many. "DONE:" introduces the fields of an operation's completion event,
//! RING_EV_DONE.

use super::types::ring_bytes_t;

/// A proc and its options. Initialize it with ring_proc(). An option that is 0 or empty is unset
/// and takes its default. With RING_OP_CLAIM on an existing proc, an unset option keeps its current
/// value instead.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct ring_proc_t {
    /// Any of RING_PROC_*.
    pub flags: u32,
    /// The number of consecutive failed claims after which the proc is disabled, or the record
    /// moves to the dead-letter topic; 0: 10.
    pub max_reclaims: u32,
    /// The time after which an unacknowledged claim fails, at least 100 ms; 0: 10 s; negative:
    /// never.
    pub reclaim_timeout_ns: i64,
    /// The name of the proc's topic.
    pub topic: ring_bytes_t,
    /// The proc's name, unique in the cluster.
    pub name: ring_bytes_t,
    /// The start position of a new proc. Empty or ">": the first record. "$>": the next commit.
    /// "MS-SEQ", "MS", ":SEQ": after that position. An existing proc ignores this field.
    pub offset: ring_bytes_t,
    /// If not empty, a record that has failed `max_reclaims` times moves to this topic, and the
    /// proc continues. The default of a shared proc is "TOPIC-dead".
    pub dead_letter: ring_bytes_t,
}

/// Further options of a proc: see `proc_options` of ring_op_t. An option that is 0 is unset: an
/// existing proc keeps its value, and a new proc takes the default.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct ring_proc_options_t {
    /// The maximum number of records in the open claims of a shared proc, up to 100,000. Default:
    /// 10,000.
    pub max_pending: u32,
    /// Must be 0.
    pub reserved: u32,
    /// The delay before a failed record is delivered again. It doubles with each further failure.
    /// Negative: no delay. Default: 1 s for a shared proc, and none for a serial proc.
    pub backoff_min_ns: i64,
    /// The upper limit of the backoff delay. Set it if and only if `backoff_min_ns` is positive.
    /// Default: 10 min for a shared proc.
    pub backoff_max_ns: i64,
}

/// RING_OP_CLAIM does not create the proc: it must exist.
pub const RING_PROC_EXISTING: u32 = 1;
/// Failed records are redelivered without a limit.
pub const RING_PROC_CONTINUE: u32 = 2;
/// The proc delivers different records to many workers at once, in any order. This is fixed when
/// the proc is created. RING_WRONG_KIND: the proc exists and is serial.
pub const RING_PROC_SHARED: u32 = 4;
/// The proc is serial: it has one open claim at a time. This is the default. RING_WRONG_KIND: the
/// proc exists and is shared.
pub const RING_PROC_SERIAL: u32 = 8;
/// The proc is disabled after `max_reclaims` failures. This is the default of a serial proc; the
/// flag restores this behaviour for an existing proc.
pub const RING_PROC_DISABLE: u32 = 16;

/// Appends the record `value` to topic `partition`. With an empty `partition` it appends `logs`
/// atomically, to any topics. Commits to a single topic keep their submission order. DONE:
/// ring_event_log_id() returns the id of each record.
///
/// `write_options` gives records their headers, or schedules them. A scheduled record gets a
/// schedule id, "DUE-NUMBER", in place of its id.
///
/// With `dedupe`, all records must have the same topic and due time. If the topic still remembers
/// that key from an earlier commit, nothing is added, and DONE has the ids of that earlier commit.
/// For any commit with `dedupe`, `a` in DONE is 1 for a duplicate, and `b` is 1 if the ids are
/// schedule ids. With RING_ARG_CANCELLED, `a` is 2 for a duplicate whose record was cancelled.
pub const RING_OP_COMMIT: u16 = 29;
/// Reads at most `limit` records (0: all) of topic `partition`, from `key` to `value`, both
/// inclusive. A bound is "MS-SEQ", "MS", ":SEQ" or empty. RING_REVERSE returns the same records,
/// newest first. Emits one RING_EV_LOG for each record, page by page like RING_OP_SCAN. Errors:
/// RING_NO_TOPIC, RING_COLLECTED.
pub const RING_OP_RANGE: u16 = 30;
/// Starts a tail, which reads like RING_OP_RANGE from offset `key` (see ring_proc_t) and then waits
/// for new records. Its first event is RING_EV_WATCHING. The topic need not exist. A tail does not
/// prevent the removal of records. Errors: RING_COLLECTED, RING_DELETED.
pub const RING_OP_TAIL: u16 = 31;
/// Returns statistics of topic `partition`. DONE: `a` is the number of retained records, `b` their
/// size in bytes, `data` a JSON object: topic, length, bytes, last, retention. With an empty name,
/// `data` is a JSON array of all topics. Argument: RING_ARG_SCHEDULED.
pub const RING_OP_TOPICS: u16 = 32;
/// Removes the records of topic `partition` (empty: of all topics) that exceed a limit selected by
/// RING_BY_AGE, RING_BY_BYTES or RING_BY_COUNT. Records that a proc has yet to ack are kept. DONE:
/// `a` is the number of records removed. An age of 0 for a topic without procs is RING_INVALID. A
/// gc of all topics skips such a topic, and one with dead letters that were never replayed.
pub const RING_OP_GC: u16 = 33;
/// Sets the retention policy of topic `partition`. The cluster then removes records as RING_OP_GC
/// does, each within `wait_ns` of exceeding a limit (at least 100 ms; 0: 30 s). Without any
/// RING_BY_* flag, the operation removes the policy. Argument: RING_ARG_FINISHED.
pub const RING_OP_RETAIN: u16 = 34;
/// Creates the single proc in `procs`. If the proc exists, its position is kept and its other
/// options are replaced, except for those that `proc_options` leaves unset. Errors:
/// RING_NAME_TAKEN, RING_WRONG_KIND.
pub const RING_OP_PROC_CREATE: u16 = 35;
/// Creates a subscription from the single proc in `procs`, whose name must be empty. The
/// subscription ends with RING_OP_PROC_DESTROY or ring_node_close(), or 1 minute after its node
/// dies. DONE: `data` is the subscription's generated name, for use in claims.
pub const RING_OP_SUBSCRIBE: u16 = 36;
/// Claims up to `limit` records (0: 1) from one of `procs`, chosen round-robin. The operation waits
/// up to `wait_ns` for records, and its deadline is `timeout_ns` after the end of that wait.
/// Options that are set also apply to an existing proc. DONE: see ring_event_claim() and
/// ring_logs(). RING_NOT_FOUND: there was nothing to claim. Other errors: RING_DISABLED,
/// RING_NO_PROC, RING_NAME_TAKEN. After a failure the host holds no claim. Freeing a queue releases
/// the claims whose events were not drained. Argument: RING_ARG_SKIP_TRANSIENT.
pub const RING_OP_CLAIM: u16 = 37;
/// Acks the claim with token `key` and commits `logs`, if any, atomically. DONE is as for
/// RING_OP_COMMIT. The operation is idempotent, and so safe to retry after RING_OUTCOME_UNKNOWN:
/// for a claim that was already acked it returns RING_OK without ids and appends nothing.
/// RING_FENCED: the claim has ended.
pub const RING_OP_ACK: u16 = 38;
/// Reports the claim with token `key` as failed: its records are delivered again after `wait_ns`.
/// If `wait_ns` is 0 and RING_DELAYED is not set, the proc's backoff applies. `value` is an
/// optional error message, UTF-8, for the header "dead.error" of a dead letter. Errors:
/// RING_FENCED, RING_ACKED.
pub const RING_OP_RECLAIM: u16 = 39;
/// Like RING_OP_RECLAIM, for records whose processing never started: the claim does not count as
/// failed.
pub const RING_OP_GIVE_BACK: u16 = 40;
/// Returns the state of proc `key` of topic `partition` (empty: of any topic). DONE: `a` is the
/// number of unacked records, `data` a JSON object: topic, name, offset, max_reclaims,
/// reclaim_timeout_ms, on_max_reclaims, dead_letter, disabled, next, lag, claimed, reclaims,
/// created_ms, claimed_ms, acked_ms, token (the token of a serial proc's open claim, or null),
/// shared, max_pending (null for a serial proc), backoff (min_ms and max_ms, or null), pending,
/// retries, and oldest and oldest_ms (the id and time of the oldest unfinished record, or null).
/// After a failed claim of a serial proc, last_error has the cause. Errors: RING_NO_PROC.
pub const RING_OP_PROC_INSPECT: u16 = 41;
/// Disables proc `key` of topic `partition`, so that the proc delivers no more records. An open
/// claim stays valid.
pub const RING_OP_PROC_DISABLE: u16 = 42;
/// Resumes proc `key` of topic `partition`, and resets its count of failures.
pub const RING_OP_PROC_RESUME: u16 = 43;
/// Removes proc or subscription `key` of topic `partition`, and ends its claim.
pub const RING_OP_PROC_DESTROY: u16 = 44;
/// Lists the procs and subscriptions of topic `partition` (empty: of all topics). DONE: `a` is
/// their number, `data` a JSON array of the objects of RING_OP_PROC_INSPECT.
pub const RING_OP_PROCS: u16 = 45;
/// Waits until each of `procs` (none: every proc) has acked the last record of its topic. Only the
/// `name` field of each proc is used. Without `timeout_ns` the wait is unlimited. RING_DISABLED: a
/// disabled proc has unfinished records. RING_NO_PROC: a name is of no proc, processor or queue.
pub const RING_OP_WAIT_FOR_PROCS: u16 = 46;
/// Removes the scheduled record with schedule id `key`, "DUE-NUMBER", from topic `partition`. DONE:
/// `a` is 1 if it was removed and will never be appended, and 0 if there is no such record.
/// Argument: RING_ARG_FREE_KEY.
pub const RING_OP_UNSCHEDULE: u16 = 51;
/// Returns statistics of the schedule of topic `partition`. DONE: `a` is the number of scheduled
/// records, `b` the first due time in milliseconds since 1970 (0 if `a` is 0).
pub const RING_OP_SCHEDULED: u16 = 52;
/// Removes topic `partition` with its records, schedule, deduplication keys and retention policy.
/// RING_IN_USE: the topic has procs or subscriptions. With RING_FORCE they are destroyed first, and
/// the operation is not atomic.
pub const RING_OP_TOPIC_DELETE: u16 = 53;
/// Moves each record of the dead-letter topic `partition` to topic `key` (empty: to the topic that
/// it came from), exactly once. `timeout_ns` applies to each batch. DONE: `a` is the number of
/// records moved. After a failure or a cancellation some records may have moved, and the operation
/// is safe to repeat. Argument: RING_ARG_PROC.
pub const RING_OP_REPLAY: u16 = 54;
/// Keeps the claim with token `key` open for at least `lease_ns` from now, 100 ms to 10 years.
/// DONE: `a` is the number of nanoseconds for which the claim is guaranteed to stay open, counted
/// from just before the host submitted the operation. Errors: RING_FENCED, RING_ACKED.
pub const RING_OP_EXTEND: u16 = 55;
/// Updates the single proc in `procs`. Options that are set replace the proc's current values, and
/// all other options stay unchanged. Errors: RING_NO_PROC, RING_WRONG_KIND.
pub const RING_OP_PROC_UPDATE: u16 = 56;
/// Moves proc `key` of topic `partition` to offset `value` (see ring_proc_t), which must not be
/// empty. The operation ends all open claims of the proc, and drops all its pending retries.
pub const RING_OP_PROC_SEEK: u16 = 57;
/// Creates the single proc in `procs`, or replaces the options that are set and keeps its others.
/// Unlike RING_OP_PROC_UPDATE, it works in a cluster of any release. DONE: if the proc existed,
/// `data` is its earlier state, as for RING_OP_PROC_INSPECT. Errors: RING_NAME_TAKEN,
/// RING_WRONG_KIND.
pub const RING_OP_PROC_APPLY: u16 = 68;

/// In `more_flags`. RING_OP_RANGE: excludes the records at `key`.
pub const RING_SKIP_START: u32 = 64;
/// RING_OP_RANGE: excludes the records at `value`.
pub const RING_SKIP_END: u32 = 128;
/// RING_OP_CLAIM: treats a disabled proc as if it had no records. See RING_EV_PROC_DISABLED.
pub const RING_SKIP_DISABLED: u32 = 256;
/// RING_OP_GC, RING_OP_RETAIN: removes records that are at least `age_ns` old.
pub const RING_BY_AGE: u32 = 512;
/// RING_OP_GC, RING_OP_RETAIN: removes the oldest records until at most `max_bytes` remain.
pub const RING_BY_BYTES: u32 = 1024;
/// RING_OP_GC, RING_OP_RETAIN: removes all but the newest `limit` records.
pub const RING_BY_COUNT: u32 = 2048;
/// RING_OP_RECLAIM, ring_write_options_t: applies the delay even if it is 0.
pub const RING_DELAYED: u32 = 8192;
/// RING_OP_RANGE, RING_OP_TAIL: a record that has headers arrives as RING_EV_RECORD. RING_OP_CLAIM:
/// DONE includes the headers. Read that event with ring_records() instead of ring_logs().
pub const RING_WITH_HEADERS: u32 = 16384;

/// A flag in the field `a` of a claim's DONE, above the 32 bits that ring_event_reclaims() returns.
/// It is set if RING_OP_CLAIM was submitted with RING_WITH_HEADERS.
pub const RING_CLAIM_HEADERS: u64 = 0x1_0000_0000;
/// Another flag in the field `a` of a claim's DONE, reported only with RING_WITH_HEADERS. It is set
/// if the proc itself delays the next delivery after a failure, so that the host need not pause.
pub const RING_CLAIM_BACKOFF: u64 = 0x2_0000_0000;

/// Appends the record `value` to topic `partition`. DONE has the ids, as for RING_OP_COMMIT.
pub const RING_STEP_APPEND: u16 = 6;
/// Acks the claim with token `key`. If the claim has ended, the transaction fails with RING_ACKED
/// or RING_FENCED.
pub const RING_STEP_ACK: u16 = 7;

/// A record of a range or a tail: its id is `a`-`b`, its body `data`. See ring_event_log().
pub const RING_EV_LOG: u32 = 32;
/// A RING_OP_CLAIM with RING_SKIP_DISABLED has found a disabled proc, which delivers no records
/// until it is resumed. `data`: the proc's name, `b` bytes long (ring_event_name()), then its
/// topic. Emitted once each time the proc is disabled.
pub const RING_EV_PROC_DISABLED: u32 = 34;
/// Like RING_EV_LOG, for a record with headers: see RING_WITH_HEADERS and ring_event_record().
/// `data` is the size of the headers (uint64_t), the headers as fields, and the body.
pub const RING_EV_RECORD: u32 = 37;
