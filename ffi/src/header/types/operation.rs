//! Operations: their structs, codes and flags.

use super::{ring_bytes_t, ring_pair_t, ring_stream_t};
use crate::header::topic::ring_proc_t;

/// One change of a batch.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_change_t {
    /// RING_OP_PUT or RING_OP_DELETE.
    pub op: u32,
    /// Must be 0.
    pub reserved: u32,
    /// The key.
    pub key: ring_bytes_t,
    /// The key's new value; ignored for RING_OP_DELETE.
    pub value: ring_bytes_t,
}

/// One condition or change of a transaction. Initialize it with ring_step().
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_step_t {
    /// One of RING_STEP_*.
    pub kind: u16,
    /// RING_STEP_EXPECT: RING_IF_VALUE or 0. RING_STEP_EXPECT_RANGE: RING_PREFIX or 0. Else 0.
    pub flags: u16,
    /// RING_STEP_EXPECT_RANGE: how many keys the range must have.
    pub keys: u32,
    /// A revision; for RING_STEP_RELEASE and RING_STEP_EXPECT_HELD, the token.
    pub expect: u64,
    /// The name of the partition, semaphore, lock or election, UTF-8.
    pub partition: ring_bytes_t,
    /// The key, the first key of a range, or the holder.
    pub key: ring_bytes_t,
    /// The value, or the end of a range.
    pub value: ring_bytes_t,
}

/// A condition: `key` has revision `expect` (0: it does not exist). With RING_IF_VALUE: `key` has
/// the value `value`.
pub const RING_STEP_EXPECT: u16 = 1;
/// A condition: a range is unchanged since a scan. The range has `keys` keys, none with a revision
/// above `expect`. `key`, `value` and RING_PREFIX define the range as for RING_OP_SCAN.
pub const RING_STEP_EXPECT_RANGE: u16 = 2;
/// Sets `key` to `value`.
pub const RING_STEP_PUT: u16 = 3;
/// Removes `key`.
pub const RING_STEP_DELETE: u16 = 4;
/// Releases the lease of holder `key` with token `expect`. The step is also a condition: the holder
/// must still have the lease.
pub const RING_STEP_RELEASE: u16 = 5;
/// Adds RING_ARG_AMOUNT to `key`, as RING_OP_INCREMENT does. The shard computes the sum, so that
/// concurrent increments do not conflict. RING_ARG_MIN and RING_ARG_MAX bound the sum. A missing
/// key gets the expiry in `write_options`. Errors, with the step in `a`: RING_OUT_OF_BOUNDS,
/// RING_NOT_INTEGER, RING_OVERFLOW.
pub const RING_STEP_INCREMENT: u16 = 8;
/// A condition: holder `key` still has the lease with token `expect`, and keeps it.
pub const RING_STEP_EXPECT_HELD: u16 = 9;
/// Gives `key` the expiry in `write_options`, or none, as RING_OP_EXPIRE does. If the key does not
/// exist, the step does nothing.
pub const RING_STEP_EXPIRE: u16 = 11;

/// An operation. Zero the struct, then set `size`, `op` and the fields that the operation needs.
/// Everything that it points to is copied before the call returns.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct ring_op_t {
    /// sizeof(ring_op_t).
    pub size: u32,
    /// One of RING_OP_*.
    pub op: u16,
    /// Flags such as RING_LOCAL. Flags that do not apply to the operation are refused.
    pub flags: u16,
    /// Returned in each event of this operation.
    pub tag: u64,
    /// The timeout; 0 or less: `timeout_ns` of the node's options. RING_OP_HANDLE, RING_OP_WATCH
    /// and RING_OP_TRACK last until they are cancelled. For RING_OP_WATCH, RING_OP_OBSERVE and
    /// RING_OP_TAIL: the longest outage to tolerate, at least 10 s for a watch or an observer; 0 or
    /// less: no limit.
    pub timeout_ns: i64,
    /// RING_OP_STATUS, RING_OP_LEAVE, RING_TO_MEMBER: the member; 0 is this one. RING_OP_RESPOND:
    /// the request. RING_OP_MIRROR_*: the mirror's ring_mirror_id().
    pub target: u64,
    /// RING_OP_CAS: the revision that the key must have; 0: it must not exist. RING_AFTER: the
    /// revision. RING_OP_RENEW, RING_OP_RELEASE: the token. RING_OP_EXPIRE: the revision; 0: any.
    pub expect: u64,
    /// RING_OP_SCAN: the maximum number of keys; 0: all. RING_OP_OWNERS: the maximum number of
    /// members; 0: 1. RING_OP_HANDLE: the maximum number of requests in the queue; 0: 1,024.
    /// RING_OP_CREATE, RING_OP_ACQUIRE, RING_OP_RESIZE: the semaphore's permits.
    /// RING_OP_SET_REPLICATION: the number of replicas. RING_OP_FINALIZE_UPGRADE: the format.
    pub limit: u64,
    /// The name of the partition, semaphore, lock or election, UTF-8. A semaphore, lock or election
    /// whose name begins with "{partition}" lives in the shard of that partition.
    pub partition: ring_bytes_t,
    /// The key. For a semaphore, lock or election: the holder. For a scan or a watch: the first
    /// key, or with RING_PREFIX the prefix.
    pub key: ring_bytes_t,
    /// The value. For RING_OP_JOIN: the address. For a scan or a watch: the end key (exclusive);
    /// empty: the end of the partition. For a request or a response: the body. For an error: its
    /// message, UTF-8.
    pub value: ring_bytes_t,
    /// RING_OP_CAS with RING_IF_VALUE: the value that the key must have.
    pub compare: ring_bytes_t,
    /// RING_OP_BATCH: the changes.
    pub changes: *const ring_change_t,
    /// The number of changes.
    pub n_changes: usize,
    /// RING_OP_REQUEST, RING_OP_HANDLE: the route, UTF-8, 1 to 255 bytes.
    pub route: ring_bytes_t,
    /// RING_OP_REQUEST, RING_OP_RESPOND: the headers.
    pub headers: *const ring_pair_t,
    /// The number of headers, at most 64.
    pub n_headers: usize,
    /// RING_OP_REQUEST, RING_OP_RESPOND: the streams to open. Their local ids follow the
    /// operation's id in this order: *id + 1 is the first.
    pub streams: *const ring_stream_t,
    /// The number of streams, at most 64.
    pub n_streams: usize,
    /// RING_OP_RESPOND with RING_ERROR: an error code that the host defines. Codes from 0xFFFFFFF0
    /// are reserved for the library (RING_CODE_*).
    pub code: u32,
    /// Must be 0.
    pub reserved: u32,
    /// Flags such as RING_EXCLUSIVE. Flags that do not apply to the operation are refused.
    pub more_flags: u32,
    /// Must be 0.
    pub reserved2: u32,
    /// RING_OP_ACQUIRE, RING_OP_RENEW: the duration of the lease, 100 ms to 24 hours; 0: 10 s.
    /// RING_OP_PUT, RING_OP_CAS, RING_OP_INCREMENT, RING_OP_EXPIRE: the key's TTL; 0: none.
    /// RING_OP_EXTEND: the time for which the claim stays open.
    pub lease_ns: i64,
    /// RING_OP_TRANSACT: the conditions and changes.
    pub steps: *const ring_step_t,
    /// The number of steps, at most 4,096.
    pub n_steps: usize,
    /// RING_OP_COMMIT, RING_OP_ACK: the records, each a topic name and a body. RING_OP_JOB_ADD: the
    /// jobs, each an empty name and a payload.
    pub logs: *const ring_pair_t,
    /// The number of records: at most 65,536 per topic, in at most 256 topics.
    pub n_logs: usize,
    /// RING_OP_CLAIM, RING_OP_PROC_CREATE, RING_OP_SUBSCRIBE, RING_OP_WAIT_FOR_PROCS: the procs.
    /// RING_OP_JOB_TAKE: the queues.
    pub procs: *const ring_proc_t,
    /// The number of procs, at most 1,024 for a claim.
    pub n_procs: usize,
    /// RING_OP_CLAIM: how long to wait for records; 0 or less: no wait. RING_OP_RETAIN: the maximum
    /// delay before an eligible record is removed. RING_OP_RECLAIM: the delay before the next
    /// delivery. RING_OP_JOB_TAKE: how long to wait for a job; 0: no wait; negative: no limit.
    pub wait_ns: i64,
    /// The limit of RING_BY_AGE.
    pub age_ns: i64,
    /// The limit of RING_BY_BYTES.
    pub max_bytes: u64,
    /// The options of each element of `changes`, `steps` or `logs`, in the same order. If this
    /// array has a single entry, that entry applies to every change, step or record, including a
    /// record that RING_OP_COMMIT takes from `value`, and the key of RING_OP_PUT, RING_OP_CAS,
    /// RING_OP_INCREMENT or RING_OP_EXPIRE.
    pub write_options: *const crate::header::keys::ring_write_options_t,
    /// The number of write options: 0, 1, or the number of changes, steps or records.
    pub n_write_options: usize,
    /// Further options of each of `procs`, in the same order.
    pub proc_options: *const crate::header::topic::ring_proc_options_t,
    /// The number of proc options: 0 or `n_procs`.
    pub n_proc_options: usize,
    /// RING_OP_GET_MANY: the keys.
    pub keys: *const ring_bytes_t,
    /// The number of keys, at most 4,096.
    pub n_keys: usize,
    /// RING_OP_COMMIT, RING_OP_JOB_ADD: the deduplication key, at most 255 bytes; empty: none.
    pub dedupe: ring_bytes_t,
    /// How long the topic remembers `dedupe`, at most 24 hours; 0: 10 min.
    pub dedupe_window_ns: i64,
    /// RING_OP_INCREMENT: the amount to add, which may be negative or 0.
    pub amount: i64,
    /// RING_OP_CLAIM: the number of claims that the node may prefetch from a shared proc, so that
    /// later operations complete at once. The node releases any such claim that is not used within
    /// 100 ms. Set this field only if the host processes each claim in less than 50 ms.
    pub ahead: u32,
    /// Must be 0.
    pub reserved3: u32,
    /// The tagged arguments, in any order. Later releases add arguments here instead of fields.
    pub args: *const crate::header::args::ring_arg_t,
    /// The number of arguments.
    pub n_args: usize,
}

/// Reads a key. DONE: `data` is the value and `a` its revision; RING_NOT_FOUND if the key does not
/// exist. With RING_LOCAL, `b` bounds the staleness, also for a missing key: the read sees every
/// write acknowledged more than `b` nanoseconds earlier. UINT64_MAX: the bound is unknown, because
/// the replica has not reached its leader since it started. Time during which a hypervisor paused
/// the machine is not counted.
pub const RING_OP_GET: u16 = 1;
/// Sets a key. DONE: `a` is the revision of the change.
pub const RING_OP_PUT: u16 = 2;
/// Removes a key. DONE: `a` is the revision of the change, `b` is 1 if the key existed.
pub const RING_OP_DELETE: u16 = 3;
/// Compare-and-set: sets a key (with RING_REMOVE: removes it) if it is as expected. DONE: `a` is
/// the key's current revision, or 0 if it does not exist; RING_CONFLICT if it was not as expected.
pub const RING_OP_CAS: u16 = 4;
/// Applies several changes atomically, at one revision. DONE: `a` is the revision.
pub const RING_OP_BATCH: u16 = 5;
/// Reads a range of keys from one snapshot: one RING_EV_ITEM for each key, then DONE, whose `a` is
/// the snapshot's revision and `b` the number of keys. The next page of keys is requested when the
/// previous one is drained, so a queue holds at most one page of a scan. RING_INTERRUPTED: to
/// continue, start a new scan with `data` as its first key (with RING_REVERSE: as its end key).
/// `data` is empty if no key was delivered.
pub const RING_OP_SCAN: u16 = 6;
/// Returns a member's status. DONE: `data` is a JSON object, `a` the member.
pub const RING_OP_STATUS: u16 = 7;
/// Returns the owner of `key` and its successors, from this node's view of the ring. It needs no
/// majority and no other member. DONE: `a` is the owner (0: none), `b` the number of members,
/// `data` their ids, each a uint64_t. The operation completes before ring_submit() returns, and has
/// no id.
pub const RING_OP_OWNERS: u16 = 8;
/// Lists the registered members and their states. DONE: `data` is a JSON array of objects (id,
/// name, address, weight, zone, standing, state, tags, connected), `b` their number, `a` this
/// node's id.
/// RING_WITH_CLIENTS adds the clients connected to this node, as objects with an id and `client`
/// set to true. Completes immediately, like RING_OP_OWNERS.
pub const RING_OP_MEMBERS: u16 = 9;
/// Requests that a member leave the cluster; its replicas move to other members. DONE comes when
/// the member has received the request, with `data` and `a` as for RING_OP_STATUS. The member has
/// left when RING_OP_MEMBERS no longer lists it. The member itself emits RING_EV_LEFT or
/// RING_EV_STAYS. It stays if no other member could hold the data, or if no majority would remain
/// because other members are down. In the second case RING_FORCE makes the member leave anyway. The
/// members that are down are then removed too, which leaves their shards with too few replicas, at
/// worst a single replica. For a member that is down, the registry decides: DONE comes with its
/// decision, and `stays` in `data` gives the reason for a refusal.
pub const RING_OP_LEAVE: u16 = 10;
/// Sends a request to the owner of `key`. With RING_TO_MEMBER it goes to member `target` instead,
/// and with RING_TO_LEADER to the leader of the shard that holds `partition`. DONE has one of these
/// statuses:
///
/// - RING_OK: `data` holds fields (headers, and the streams that the response opens), then the body
///   from byte `a`.
/// - RING_HANDLER_ERROR: the handler returned an error; `a` is its code, `data` its message.
///   If one of the handler's own calls has failed, `a` is 0, and the message begins with the name
///   of that call's status and ": ". `b` is then the negated status, and otherwise 0.
/// - RING_NO_HANDLER, RING_TIMEOUT, RING_CANCELLED: the request was certainly not handled.
/// - RING_OUTCOME_UNKNOWN: the request may have been handled.
///
/// A request that may have been handled is retried at the owner's successor, unless it has
/// RING_ONCE or streams. A request's streams stay open if the request succeeds, and are reset if it
/// fails.
pub const RING_OP_REQUEST: u16 = 11;
/// Registers a handler for `route` (with RING_REST: for all routes without a handler). Each request
/// that this member is responsible for then arrives as RING_EV_REQUEST. At most `limit` requests
/// wait to be drained; further requests wait outside the queue until there is room or their
/// deadline passes. RING_CONFLICT: the route already has a handler. DONE comes after cancellation:
/// no more requests arrive, the library responds to the undrained requests, and the host must
/// respond to the drained ones. The requests of all handlers of one queue are delivered in arrival
/// order, and the first attempts of one node's requests arrive in submission order.
pub const RING_OP_HANDLE: u16 = 12;
/// Responds to request `target`, with an error if RING_ERROR is set. If the host has not yet
/// granted credit to an incoming stream of the request, that stream is reset; the other streams
/// stay open. DONE comes when the response is being sent; RING_CANCELLED: the caller was no longer
/// waiting. RING_MISUSE from ring_submit(): the host or the library has already responded.
pub const RING_OP_RESPOND: u16 = 13;
/// Watches a range of keys of `partition`. Reports every change exactly once, in commit order,
/// through RING_EV_WATCHING, RING_EV_CHANGED and RING_EV_REMOVED. It starts now, or with RING_AFTER
/// after revision `expect`. The next page of changes is requested when the previous one is drained.
/// DONE: `a` is the revision to resume after (0: none was reported). RING_COMPACTED: changes before
/// revision `b` have been compacted; scan, then watch after the scan's revision.
pub const RING_OP_WATCH: u16 = 14;
/// Waits until this member stops owning `key`. With RING_NEXT it also reports the current successor
/// and each later one. DONE: `a` is the new owner (0: none). RING_CONFLICT: this member does not
/// own the key.
pub const RING_OP_TRACK: u16 = 15;
/// Waits until this member becomes the owner of `key`. RING_CONFLICT: this member already owns the
/// key.
pub const RING_OP_REPLICA: u16 = 16;
/// Returns statistics of `partition`. It counts the keys, which is slow for a large partition.
/// DONE: `a` is the revision of its shard, `b` the number of keys, `data` a JSON object: shard,
/// replicas, voters, leader, keys, bytes, revision, applied, applied_term, budget. `budget` is null
/// if no key is evictable, and otherwise describes those keys: max_bytes, bytes, keys, evictions.
pub const RING_OP_INFO: u16 = 17;
/// Returns this node's metrics. DONE: `data` is in the Prometheus text format, version 0.0.4. See
/// `metrics` of ring_options_t.
pub const RING_OP_METRICS: u16 = 18;
/// Adds `value`, "host:port", to the addresses at which this node looks for members of its cluster,
/// or of the cluster that it is joining. The node dials it until it connects. DONE comes when the
/// address is recorded. RING_INVALID: the address is malformed. RING_AGAIN: there are too many
/// addresses.
pub const RING_OP_JOIN: u16 = 19;
/// Declares that all handlers are registered, which ends the effect of RING_HOLD. Completes
/// immediately, like RING_OP_OWNERS.
pub const RING_OP_SERVE: u16 = 20;
/// Prepares for ring_node_close(): this member leaves the hash ring, and the requests that the host
/// has not drained go to other members. All else works as before, so that the host can finish its
/// running handlers. There is no way back. DONE: at once.
pub const RING_OP_DRAIN: u16 = 63;

/// Acquires a permit of semaphore `partition`. With RING_EXCLUSIVE or RING_SHARED it acquires a
/// lock instead, and with RING_LEAD the leadership of an election. The operation waits up to
/// `timeout_ns`. A missing semaphore is created with `limit` permits; if `limit` is 0, the
/// semaphore must exist. The node renews the lease until RING_OP_RELEASE, unless RING_BY_HAND is
/// set.
///
/// `key` names the holder; empty: the library generates a name. A holder that acquires again gets
/// its existing lease, so two tasks must not share a name. `value` is metadata that other nodes can
/// read.
///
/// DONE: `a` is a fencing token, greater than the token of any earlier holder; `b` is the number of
/// nanoseconds for which the lease is valid without renewal; `data` is the holder's name.
/// RING_TAKEN: the wait timed out. A call that fails or is cancelled does not change the holder's
/// leases.
pub const RING_OP_ACQUIRE: u16 = 21;
/// Extends the lease of holder `key` with token `expect` to `lease_ns` from now. A renewal never
/// shortens a lease. DONE is as for RING_OP_ACQUIRE. RING_NOT_HELD or RING_FENCED: the lease has
/// ended.
pub const RING_OP_RENEW: u16 = 22;
/// Releases the lease of holder `key` with token `expect` (0: any token). RING_NOT_HELD: the holder
/// has no lease. RING_FENCED: its lease expired, and another holder has since been granted a lease.
pub const RING_OP_RELEASE: u16 = 23;
/// Creates semaphore `partition` with `limit` permits. RING_CONFLICT: the semaphore exists with a
/// different number of permits, `a`.
pub const RING_OP_CREATE: u16 = 24;
/// Changes the number of permits of semaphore `partition` to `limit`. Shrinking takes no permit
/// away, and admits no waiter until there is room. Acquires that give an earlier number still work,
/// under the new one. DONE: `a` is the previous number. RING_NOT_FOUND: the semaphore does not
/// exist; see RING_ARG_CREATE. RING_CONFLICT: the name is that of a lock or an election.
/// RING_OLD_CLUSTER: the cluster does not have format 12 yet.
pub const RING_OP_RESIZE: u16 = 104;
/// Removes a semaphore. Waiters are notified, and held permits still count until they are released
/// or expire.
pub const RING_OP_DESTROY: u16 = 25;
/// Returns the holders of a semaphore, lock or election. DONE: `a` is the number of holders, `b`
/// the number of waiters, `data` a JSON object: name, kind, permits, active, waiting, holders. With
/// an empty name, `data` is a JSON array of such objects for the semaphores with the most waiters.
/// If a holder's name or value is not UTF-8, `holder_hex` or `value_hex` has its exact bytes.
pub const RING_OP_HOLDERS: u16 = 26;
/// Reports the current leader of election `partition`, and every change, as RING_EV_ELECTED until
/// the operation is cancelled.
pub const RING_OP_OBSERVE: u16 = 27;
/// Commits `steps` atomically, across any partitions. All conditions are checked first; then the
/// changes are applied in order. RING_CONFLICT: the condition of step `a`, counted from 0, does not
/// hold; `data` is a message that names the step's partition and key. RING_LOCKED: other
/// transactions held the required locks until the timeout. After RING_OUTCOME_UNKNOWN, do not rely
/// on a lease that a step releases.
pub const RING_OP_TRANSACT: u16 = 28;
/// Returns the cluster's replication factor: the target number of replicas per shard. DONE: `a` is
/// the number.
pub const RING_OP_REPLICATION: u16 = 47;
/// Sets the replication factor to `limit`, 1 to 9. DONE comes when the setting is durable; replicas
/// move afterwards.
pub const RING_OP_SET_REPLICATION: u16 = 48;
/// Finalizes an upgrade: switches the cluster to the data format `limit`, after which no member can
/// return to a release without it. RING_OLD_CLUSTER: a member's release lacks the format.
/// RING_TIMEOUT: a member is unreachable, or replicas are moving. Both change nothing.
pub const RING_OP_FINALIZE_UPGRADE: u16 = 96;
/// Waits until the node is ready, as ring_node_readiness() reports it. Without `timeout_ns`, the
/// wait has no limit. RING_TIMEOUT: `data` gives the reason why the node is not ready. The wait
/// also ends if the node closes, halts or has left, or if its cluster is replaced.
pub const RING_OP_WAIT_UNTIL_READY: u16 = 100;
/// Returns the cluster's id, which is generated at bootstrap and never changes. DONE: `a` is the
/// id, or 0 for a sans-IO member that is not up. Completes immediately, like RING_OP_OWNERS.
pub const RING_OP_CLUSTER_ID: u16 = 49;
/// As RING_OP_OWNERS, for the keys of slot `target`, 0 to 65,535.
pub const RING_OP_SLOT_OWNERS: u16 = 50;
/// Queries all members, and returns the verdict of `ring status`. DONE: `a` is one of
/// RING_VERDICT_*, and `data` is JSON with `level`, `summary`, `problems` and `notes`. An outage is
/// a verdict, not a failure. `timeout_ns` is 6 s by default and counts as at most 60 s; a member
/// that does not respond within half of it is unreachable. A close cancels the operation.
pub const RING_OP_VERDICT: u16 = 105;

/// A level of a verdict: there are no problems.
pub const RING_VERDICT_HEALTHY: u32 = 1;
/// All data can be read and written, but there are problems.
pub const RING_VERDICT_AT_RISK: u32 = 2;
/// Some data cannot be written, or no member responds.
pub const RING_VERDICT_NOT_WORKING: u32 = 3;

/// In `more_flags`. RING_OP_ACQUIRE: an exclusive lock.
pub const RING_EXCLUSIVE: u32 = 1;
/// RING_OP_ACQUIRE: a shared lock.
pub const RING_SHARED: u32 = 2;
/// RING_OP_ACQUIRE: the leadership of an election. The node campaigns until it is elected, or for
/// `timeout_ns` if that is set.
pub const RING_LEAD: u32 = 4;
/// RING_OP_ACQUIRE: does not wait for other holders.
pub const RING_TRY: u32 = 8;
/// RING_OP_ACQUIRE: the host renews the lease.
pub const RING_BY_HAND: u32 = 16;
/// RING_OP_PUT, RING_OP_CAS, RING_OP_INCREMENT, ring_write_options_t: an ephemeral key. It is
/// removed when this node is closed, or has been dead or cut off for 10 s.
pub const RING_WHILE_UP: u32 = 32;

/// RING_OP_SCAN, RING_OP_WATCH, RING_OP_DELETE_RANGE, RING_OP_MIRROR_OPEN: the keys that begin with
/// `key`.
pub const RING_PREFIX: u16 = 1;
/// RING_OP_SCAN: from the end of the range to its beginning.
pub const RING_REVERSE: u16 = 2;
/// RING_OP_GET, RING_OP_SCAN: reads from any replica. The result may be stale; no majority is
/// needed.
pub const RING_LOCAL: u16 = 4;
/// RING_OP_CAS: the key must have the value `compare`, whatever its revision.
pub const RING_IF_VALUE: u16 = 8;
/// RING_OP_CAS: removes the key instead of setting it.
pub const RING_REMOVE: u16 = 16;
/// RING_OP_REQUEST: to member `target`, which may be this one.
pub const RING_TO_MEMBER: u16 = 32;
/// RING_OP_REQUEST: to the leader of `partition`.
pub const RING_TO_LEADER: u16 = 64;
/// RING_OP_REQUEST: handled at most once, without a response or streams. DONE comes when the
/// request is passed to the connection.
pub const RING_ONE_WAY: u16 = 128;
/// RING_OP_REQUEST: handled at most once.
pub const RING_ONCE: u16 = 256;
/// RING_OP_RESPOND: the response is an error with `code` and the message `value`.
pub const RING_ERROR: u16 = 512;
/// RING_OP_HANDLE: all routes without a handler of their own; `route` is empty.
pub const RING_REST: u16 = 1024;
/// RING_OP_WATCH, RING_OP_MIRROR_CHANGED: starts after revision `expect`.
pub const RING_AFTER: u16 = 2048;
/// RING_OP_TRACK: also reports the owner's successor.
pub const RING_NEXT: u16 = 4096;
/// RING_OP_LEAVE: leaves even if no majority would remain because other members are down.
/// RING_OP_TOPIC_DELETE: destroys the topic's procs and subscriptions first.
pub const RING_FORCE: u16 = 16384;
/// RING_OP_MEMBERS: includes clients.
pub const RING_WITH_CLIENTS: u16 = 32768;
/// RING_OP_REQUEST: accepts the streams that the response adds. Without this flag they are reset.
pub const RING_STREAMS: u16 = 8192;
