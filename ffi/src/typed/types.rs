//! The structs and constants of `libring.h`. The library allocates every struct, so all but the
//! elements of arrays may grow at the end.

use std::ffi::{c_char, c_void};

use crate::export::mirror::ring_mirror_t;

/// The value of a time or a limit that has no bound.
pub const LIBRING_FOREVER: i64 = -1;

/// A result. Each constructor names the fields that its results have; the others are 0 or NULL. All
/// data is NUL-terminated, and is valid until the result is freed.
#[repr(C)]
#[derive(Default)]
pub struct libring_result_t {
    /// A key.
    pub key: *const c_char,
    /// The length of `key`.
    pub key_len: usize,
    /// The value of a key or a leader, a child's result, or the body of a record, a response or a
    /// schedule.
    pub value: *const c_char,
    /// The length of `value`.
    pub value_len: usize,
    /// The revision of a key's last change.
    pub revision: u64,
    /// The id of a record, a scheduled record or a job.
    pub id: *const c_char,
    /// The name of a partition or a subscription.
    pub name: *const c_char,
    /// The value of a counter.
    pub sum: i64,
    /// The number of things that the operation has counted or changed.
    pub count: u64,
    /// The time that a key or a claim has left, or LIBRING_FOREVER.
    pub ttl_ms: i64,
    /// The read sees every write that is older than this time. LIBRING_FOREVER: unknown.
    pub staleness_ms: i64,
    /// The first due time, in milliseconds since 1970.
    pub due_ms: u64,
    /// A member; 0: none.
    pub member_id: u64,
    /// The cluster.
    pub cluster_id: u64,
    /// The fencing token of a leader; 0: no leader.
    pub token: u64,
    /// The operation found its object, and has changed or removed it.
    pub changed: bool,
    /// The watched key was deleted.
    pub deleted: bool,
    /// The key ends with its node.
    pub ephemeral: bool,
    /// The deduplication key or the ref was known, so nothing was added.
    pub duplicate: bool,
    /// The record that this one duplicates was cancelled.
    pub cancelled: bool,
    /// The deduplicated record was scheduled, so `id` is an id for libring_op_topic_cancel().
    pub scheduled: bool,
    /// The tracked key has a new owner.
    pub moved: bool,
    /// This is the result that LIBRING_REPORT_START requests.
    pub started: bool,
    /// The headers of a record or a response.
    pub headers: *const libring_header_t,
    /// The number of headers.
    pub header_count: usize,
    /// The elements of a list. They are freed with this result.
    pub items: *const *const libring_result_t,
    /// The number of items.
    pub item_count: usize,
    /// The LIBRING_CURSOR of the next page; NULL after the last page.
    pub cursor: *const c_char,
    /// The length of `cursor`.
    pub cursor_len: usize,
    /// An administrative report.
    pub json: *const c_char,
    /// A lease.
    pub lease: *const libring_lease_t,
    /// A claim, whose records are the items.
    pub claim: *const libring_claim_t,
    /// A job.
    pub job: *const libring_job_t,
    /// A request.
    pub request: *const libring_request_t,
    /// A member.
    pub member: *const libring_member_t,
    /// An event of the node.
    pub event: *const libring_event_t,
    /// The outcome of a child: "pending", "completed", "dead", "cancelled" or "removed".
    pub outcome: *const c_char,
    /// A mirror. Freeing the result closes it.
    pub mirror: *const ring_mirror_t,
    /// The key counts towards its partition's budget, and may be evicted before it expires.
    pub evictable: bool,
    /// The health of the cluster.
    pub verdict: *const libring_verdict_t,
}

/// A header, or a tag of a member.
#[repr(C)]
#[derive(Default)]
pub struct libring_header_t {
    /// The name.
    pub name: *const c_char,
    /// The value.
    pub value: *const c_char,
    /// The length of `value`.
    pub value_len: usize,
}

/// A permit, a lock or a leadership. Freeing its result does not release it.
#[repr(C)]
#[derive(Default)]
pub struct libring_lease_t {
    /// The name of the semaphore, lock or election.
    pub name: *const c_char,
    /// The name of the holder.
    pub holder: *const c_char,
    /// The length of `holder`.
    pub holder_len: usize,
    /// The fencing token, which is greater than that of every earlier holder.
    pub token: u64,
    /// How long the lease lasts without a renewal, from the delivery of the result.
    pub ttl_ms: i64,
}

/// A claim of records.
#[repr(C)]
#[derive(Default)]
pub struct libring_claim_t {
    /// The token for libring_op_ack() and its relatives.
    pub token: *const c_char,
    /// The topic of the records.
    pub topic: *const c_char,
    /// The name of the proc.
    pub proc_name: *const c_char,
    /// The number of earlier claims of these records that have failed.
    pub failures: u32,
}

/// A job of a queue, or a run of a processor with its first record.
#[repr(C)]
#[derive(Default)]
pub struct libring_job_t {
    /// The id.
    pub id: *const c_char,
    /// The payload.
    pub payload: *const c_char,
    /// The length of `payload`.
    pub payload_len: usize,
    /// The key, or NULL.
    pub key: *const c_char,
    /// The length of `key`.
    pub key_len: usize,
    /// The headers.
    pub headers: *const libring_header_t,
    /// The number of headers.
    pub header_count: usize,
    /// The number of attempts that have failed.
    pub failures: u32,
    /// The priority.
    pub priority: i32,
    /// "delayed", "waiting", "running", "retrying", "dead" or "completed".
    pub state: *const c_char,
    /// The error of the last failed attempt, or NULL.
    pub last_error: *const c_char,
    /// When a delayed or retrying job is due, in milliseconds since 1970; otherwise 0.
    pub due_ms: u64,
    /// The schedule that added the job, or NULL.
    pub schedule: *const c_char,
    /// The occurrence of that schedule, in milliseconds since 1970.
    pub occurrence_ms: u64,
    /// Private to the library.
    pub internal: *const c_void,
    /// The ref, or NULL.
    pub r#ref: *const c_char,
    /// The length of `ref`.
    pub ref_len: usize,
    /// The id of the parent, or NULL.
    pub parent: *const c_char,
    /// The outcomes of a parent's children, or NULL.
    pub children: *const libring_children_t,
    /// The job was cancelled. A worker uses libring_job_cancelled() instead.
    pub cancelled: bool,
    /// The progress of the running attempt, or NULL.
    pub progress: *const c_char,
    /// The length of `progress`.
    pub progress_len: usize,
    /// The result of the attempt that completed the job, or NULL. Lists omit it.
    pub result: *const c_char,
    /// The length of `result`.
    pub result_len: usize,
    /// The node of the attempt that is running or has ended the job; NULL if it is unknown.
    pub worker: *const c_char,
    /// When that attempt began, in milliseconds since 1970; otherwise 0.
    pub started_ms: u64,
    /// When the job completed or died, in milliseconds since 1970; otherwise 0.
    pub ended_ms: u64,
    /// The last three failed attempts, oldest first. Lists and workers omit them.
    pub last_failures: *const libring_failure_t,
    /// The number of those attempts.
    pub last_failure_count: usize,
    /// A program may have worked on this job before. Only workers and takes report it.
    pub was_delivered: bool,
    /// The queue of a taken job; otherwise NULL.
    pub queue: *const c_char,
    /// The index of that queue in libring_op_job_take_any().
    pub queue_index: usize,
}

/// The number of a job's children with each outcome.
#[repr(C)]
#[derive(Default)]
pub struct libring_children_t {
    /// They have not ended.
    pub pending: u32,
    /// They have succeeded.
    pub completed: u32,
    /// They have no attempts left.
    pub dead: u32,
    /// They were cancelled.
    pub cancelled: u32,
    /// They were removed before they ended.
    pub removed: u32,
}

/// A failed attempt of a job. An unknown value is 0 or NULL.
#[repr(C)]
#[derive(Default)]
pub struct libring_failure_t {
    /// The number of the attempt, from 1.
    pub attempt: u64,
    /// The type of the error, or "stall" if the claim timed out.
    pub error_type: *const c_char,
    /// The first KiB of the error.
    pub error: *const c_char,
    /// The stack, which loses its middle above 4 KiB.
    pub stack: *const c_char,
    /// The name of the worker's node.
    pub worker: *const c_char,
    /// When the attempt began, in milliseconds since 1970.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
}

/// A request for a handler.
#[repr(C)]
#[derive(Default)]
pub struct libring_request_t {
    /// An id that is unique in the cluster, and the same in every attempt.
    pub id: *const c_char,
    /// The route.
    pub route: *const c_char,
    /// The key to whose owner it was sent, or NULL.
    pub key: *const c_char,
    /// The length of `key`.
    pub key_len: usize,
    /// The partition to whose leader it was sent, or NULL.
    pub partition: *const c_char,
    /// The body.
    pub body: *const c_char,
    /// The length of `body`.
    pub body_len: usize,
    /// The headers.
    pub headers: *const libring_header_t,
    /// The number of headers.
    pub header_count: usize,
    /// The node that sent it.
    pub caller_id: u64,
    /// How long the caller still waits.
    pub timeout_ms: i64,
    /// The attempt, from 1. After the first, the request may have been handled before.
    pub attempt: u64,
    /// The caller expects no response.
    pub one_way: bool,
    /// Private to the library.
    pub internal: *const c_void,
}

/// A member, or a client, which has only an id.
#[repr(C)]
#[derive(Default)]
pub struct libring_member_t {
    /// The id.
    pub id: u64,
    /// The name.
    pub name: *const c_char,
    /// The address.
    pub address: *const c_char,
    /// The zone, or NULL.
    pub zone: *const c_char,
    /// "alive", "suspect", "failed", "left" or "unknown", as this node sees it.
    pub state: *const c_char,
    /// "Active", "Leaving" or "Lost", as the registry has it.
    pub standing: *const c_char,
    /// The weight.
    pub weight: u64,
    /// The tags.
    pub tags: *const libring_header_t,
    /// The number of tags.
    pub tag_count: usize,
    /// This node has a connection to it.
    pub connected: bool,
    /// It is a client.
    pub client: bool,
}

/// The health of a whole cluster. The texts are for people, and may change between releases.
#[repr(C)]
#[derive(Default)]
pub struct libring_verdict_t {
    /// One of RING_VERDICT_*.
    pub level: u32,
    /// One sentence with the level, the members that respond, and the worst problem.
    pub summary: *const c_char,
    /// Each problem with its remedy, the worst first.
    pub problems: *const *const c_char,
    /// The number of problems.
    pub problem_count: usize,
    /// Advice that does not affect the level.
    pub notes: *const *const c_char,
    /// The number of notes.
    pub note_count: usize,
}

/// An event of a node. Fields that do not apply to its kind are 0 or NULL.
#[repr(C)]
#[derive(Default)]
pub struct libring_event_t {
    /// One of RING_EV_*. Ignore unknown kinds.
    pub kind: u32,
    /// RING_EV_MEMBER: the connection is up. RING_EV_READY: a majority is connected.
    pub up: bool,
    /// The member that the event concerns.
    pub member_id: u64,
    /// RING_EV_STATE: one of RING_MEMBER_*.
    pub change: u64,
    /// RING_EV_LEADER: the shard.
    pub shard: u64,
    /// The name of the member, the proc or the schedule.
    pub name: *const c_char,
    /// The topic or the queue.
    pub topic: *const c_char,
    /// The address of the peer.
    pub address: *const c_char,
    /// The cause and the remedy of a problem.
    pub message: *const c_char,
    /// RING_EV_LEASE_LOST: the lease.
    pub lease: *const libring_lease_t,
    /// RING_EV_MOVE, RING_EV_STEAL: the ranges of slots.
    pub slots: *const libring_slots_t,
    /// The number of those ranges.
    pub range_count: usize,
    /// The number of events that were dropped so far, because the program did not keep up.
    pub missed: u64,
}

/// A range of the slots of ring_slot().
#[repr(C)]
#[derive(Default)]
pub struct libring_slots_t {
    /// The first slot.
    pub start: u32,
    /// The slot after the last.
    pub end: u32,
}
