//! The header's part about topics and procs.

use super::types::ring_bytes_t;

/// A proc and its options. Begin with ring_proc(). An option that is 0 or empty is not given: a new
/// proc and RING_OP_PROC_CREATE use its default, and RING_OP_CLAIM leaves it as the proc has it.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_proc_t {
    /// RING_PROC_EXISTING, RING_PROC_CONTINUE.
    pub flags: u32,
    /// After how many failed claims in a row the proc is disabled; 0: 10.
    pub max_reclaims: u32,
    /// When a claim fails by itself, 100 ms or more; 0: 10 s; negative: never.
    pub reclaim_timeout_ns: i64,
    /// The name of its topic.
    pub topic: ring_bytes_t,
    /// Its own name, unique in the cluster.
    pub name: ring_bytes_t,
    /// Where it begins. Empty or ">": at the first log. "$>": at the next commit. "MS-SEQ", "MS",
    /// ":SEQ": after that place. It applies only to a new proc.
    pub offset: ring_bytes_t,
    /// If not empty, a log that has failed `max_reclaims` times moves to this topic, and the proc
    /// goes on.
    pub dead_letter: ring_bytes_t,
}

/// RING_OP_CLAIM does not make the proc: it must exist.
pub const RING_PROC_EXISTING: u32 = 1;
/// Logs that fail are handed out again without a limit.
pub const RING_PROC_CONTINUE: u32 = 2;

/// Adds the log `value` to topic `partition`. With an empty `partition` it adds `logs`, to any
/// topics, all or none. Commits to a single topic keep the order in which they were submitted.
/// DONE: ring_event_log_id() has the id of each log.
pub const RING_OP_COMMIT: u16 = 29;
/// Reads the logs of topic `partition` from `key` to `value`, both included, `limit` at most (0:
/// all). A bound is "MS-SEQ", "MS", ":SEQ" or empty. RING_REVERSE: the same logs, the newest first.
/// One RING_EV_LOG for each, page by page as with RING_OP_SCAN. RING_NO_TOPIC, RING_COLLECTED.
pub const RING_OP_RANGE: u16 = 30;
/// As RING_OP_RANGE from offset `key` on (see ring_proc_t), and waits for logs to come. Its first
/// event is RING_EV_WATCHING. The topic need not exist. A tail keeps no log from being removed.
pub const RING_OP_TAIL: u16 = 31;
/// Numbers about topic `partition`. DONE: `a` is how many logs it keeps, `b` their bytes, `data` a
/// JSON object: topic, length, bytes, last, retention. With an empty name a JSON array of all.
pub const RING_OP_TOPICS: u16 = 32;
/// Removes the logs of topic `partition` (empty: of all topics) that pass RING_BY_AGE,
/// RING_BY_BYTES or RING_BY_COUNT, unless a proc has yet to ack them. DONE: `a` is their number.
pub const RING_OP_GC: u16 = 33;
/// Lets the cluster remove such logs of topic `partition` from now on, each within `wait_ns` (100
/// ms or more; 0: 30 s). Without a limit the rule is taken away.
pub const RING_OP_RETAIN: u16 = 34;
/// Makes the one proc of `procs`. One that exists keeps its place, and takes the other options.
/// RING_NAME_TAKEN.
pub const RING_OP_PROC_CREATE: u16 = 35;
/// Makes the one proc of `procs`, whose name is empty, as a subscription. It lasts until
/// RING_OP_PROC_DESTROY or ring_node_close(), or a minute longer than a node that has died.
/// DONE: `data` is its name, to claim with.
pub const RING_OP_SUBSCRIBE: u16 = 36;
/// Claims up to `limit` logs (0: 1) of one of `procs`, which take turns. It waits for `wait_ns`,
/// and may take `timeout_ns` longer. DONE: see ring_event_claim() and ring_logs(). RING_NOT_FOUND:
/// there was nothing to claim. RING_DISABLED, RING_NO_PROC, RING_NAME_TAKEN. After a failure the
/// host holds nothing. A claim that lies in a queue when that is freed is given back. Options that
/// are given also apply to a proc that exists.
pub const RING_OP_CLAIM: u16 = 37;
/// Acks the claim with token `key` and commits `logs`, if there are any, in one atomic step. DONE
/// as with RING_OP_COMMIT. A claim that was acked before is RING_OK without ids, and nothing is
/// added: it is safe to repeat after RING_OUTCOME_UNKNOWN. RING_FENCED: the claim has ended.
pub const RING_OP_ACK: u16 = 38;
/// The claim with token `key` has failed: its logs are handed out again. RING_FENCED, RING_ACKED.
pub const RING_OP_RECLAIM: u16 = 39;
/// As RING_OP_RECLAIM, for logs that nobody has tried: it counts as no failure.
pub const RING_OP_GIVE_BACK: u16 = 40;
/// The state of proc `key` of topic `partition` (empty: of whichever topic). DONE: `a` is how many
/// logs are not acked, `data` a JSON object: topic, name, offset, max_reclaims, reclaim_timeout_ms,
/// on_max_reclaims, dead_letter, disabled, next, lag, claimed, reclaims, created_ms, claimed_ms,
/// acked_ms, and token: that of the open claim, or null. RING_NO_PROC.
pub const RING_OP_PROC_INSPECT: u16 = 41;
/// Proc `key` of topic `partition` hands out no more logs. An open claim goes on.
pub const RING_OP_PROC_DISABLE: u16 = 42;
/// Proc `key` of topic `partition` hands out logs again, and counts failures from 0.
pub const RING_OP_PROC_RESUME: u16 = 43;
/// Removes proc or subscription `key` of topic `partition`, and ends its claim.
pub const RING_OP_PROC_DESTROY: u16 = 44;
/// The procs and subscriptions of topic `partition` (empty: of all topics). DONE: `a` is their
/// number, `data` a JSON array of the objects of RING_OP_PROC_INSPECT.
pub const RING_OP_PROCS: u16 = 45;
/// Waits until each of `procs` (none: every proc) has acked the last log of its topic, is disabled
/// or does not exist. Only their names are read. Without `timeout_ns` it waits without a limit.
pub const RING_OP_WAIT_FOR_PROCS: u16 = 46;

/// In `more_flags`. RING_OP_RANGE: without the logs at `key`.
pub const RING_SKIP_START: u32 = 64;
/// RING_OP_RANGE: without the logs at `value`.
pub const RING_SKIP_END: u32 = 128;
/// RING_OP_CLAIM: a disabled proc counts as one without logs. See RING_EV_PROC_DISABLED.
pub const RING_SKIP_DISABLED: u32 = 256;
/// RING_OP_GC, RING_OP_RETAIN: logs that are at least `age_ns` old.
pub const RING_BY_AGE: u32 = 512;
/// RING_OP_GC, RING_OP_RETAIN: the oldest logs, until the others have `max_bytes` at most.
pub const RING_BY_BYTES: u32 = 1024;
/// RING_OP_GC, RING_OP_RETAIN: all but the newest `limit` logs.
pub const RING_BY_COUNT: u32 = 2048;

/// Adds the log `value` to topic `partition`. DONE has the ids as that of RING_OP_COMMIT does.
pub const RING_STEP_APPEND: u16 = 6;
/// Acks the claim with token `key`. If it has ended the transaction is RING_ACKED or RING_FENCED.
pub const RING_STEP_ACK: u16 = 7;

/// A range or a tail has a log: its id is `a`-`b`, its body `data`. See ring_event_log().
pub const RING_EV_LOG: u32 = 32;
/// A claim with RING_SKIP_DISABLED has met a disabled proc, which delivers no records until it is
/// resumed. `data`: the proc's name, `b` bytes long (ring_event_name()), then its topic. Emitted
/// once each time the proc is disabled.
pub const RING_EV_PROC_DISABLED: u32 = 34;
