//! Status codes. They are constants, not an enum, because the host program may pass any integer.
//! Each has a row in `status_table.rs`.

/// The result of a call or an operation: RING_OK or a negative code. See ring_status_name().
pub type ring_status_t = i32;

/// Success.
pub const RING_OK: ring_status_t = 0;
/// No capacity, or nothing available yet: try again later. Nothing happened.
pub const RING_AGAIN: ring_status_t = -1;
/// The node, queue or stream is closed. Nothing happened.
pub const RING_CLOSED: ring_status_t = -2;
/// The operation was cancelled. It had no effect.
pub const RING_CANCELLED: ring_status_t = -3;
/// The operation timed out. It had no effect.
pub const RING_TIMEOUT: ring_status_t = -4;
/// An argument is invalid: NULL, a wrong size, bad UTF-8, or beyond a limit. Nothing happened.
pub const RING_INVALID: ring_status_t = -5;
/// The call is not allowed here: it was made inside a callback, concurrently where only one thread
/// is allowed, or as a second response to a request.
pub const RING_MISUSE: ring_status_t = -6;
/// This member is not the leader. Only calls that require the leader return this.
pub const RING_NOT_LEADER: ring_status_t = -7;
/// The operation conflicts with the current state, and nothing changed.
///
/// - RING_OP_CAS, in its completion event (DONE): the key is not as expected. The event's `a` is
///   its revision, or 0 if it does not exist.
/// - RING_OP_HANDLE, from ring_submit(): the route already has a handler on this node.
/// - RING_OP_TRACK, in its DONE: this member does not own the key.
/// - RING_OP_REPLICA, in its DONE: this member already owns the key.
/// - RING_OP_CREATE, RING_OP_ACQUIRE: the semaphore has a different number of permits, `a`; the
///   name is in use for another kind of object; or the holder of a shared lock requests the
///   exclusive lock.
/// - RING_OP_TRANSACT: the condition of step `a` does not hold.
/// - RING_BACKUP_RECOVER: two directories belong to different clusters, or to the same member.
pub const RING_CONFLICT: ring_status_t = -8;
/// The write may have been applied, or may still be. Retrying it may apply it twice.
pub const RING_OUTCOME_UNKNOWN: ring_status_t = -9;
/// An operating system error on a file, socket, thread or disk.
pub const RING_IO: ring_status_t = -10;
/// The handle was created before fork(), and this is the child process. Nothing happened.
pub const RING_FORKED: ring_status_t = -11;
/// A bug in this library. The node has stopped and writes nothing more.
pub const RING_PANICKED: ring_status_t = -12;
/// The buffer is too small for the result.
pub const RING_TOO_SMALL: ring_status_t = -13;
/// The key or semaphore does not exist, or there are no records to claim. For a restore: the
/// backup lacks the partition, or a directory is not a member's data directory.
pub const RING_NOT_FOUND: ring_status_t = -14;
/// The member has halted because it cannot continue safely. Nothing happened.
pub const RING_HALTED: ring_status_t = -15;
/// A scan's snapshot is gone: scan again from the key in the event. For a backup: a shard's
/// snapshot is gone; start the backup again.
pub const RING_INTERRUPTED: ring_status_t = -16;

/// A request's handler responded with an error. The event's `a` is the error code.
pub const RING_HANDLER_ERROR: ring_status_t = -17;
/// The target member has no handler for the route. Nothing happened.
pub const RING_NO_HANDLER: ring_status_t = -18;
/// A watch cannot continue: changes before the event's revision `b` have been compacted.
pub const RING_COMPACTED: ring_status_t = -19;
/// A stream was reset: its other end, its request or its connection is gone. It is unknown how much
/// the reader received.
pub const RING_RESET: ring_status_t = -20;

/// This kind of member never supports the operation. Nothing happened. A sans-IO member
/// (ring_core_t) does not support:
///
/// - without RING_CORE_EXTENDED: requests, tracked keys, and ranges and tails of topics;
/// - byte streams, subscriptions, mirrors and metrics;
/// - operations of several steps: RING_OP_DELETE_RANGE, RING_OP_PARTITIONS, RING_OP_REPLAY,
///   RING_OP_PROC_APPLY, and RING_OP_TOPIC_DELETE with RING_FORCE;
/// - listing procs, inspecting a proc without naming its topic, and waiting for procs;
/// - worker loops, and the operations on job queues other than additions;
/// - operations on all topics or all semaphores at once.
///
/// For a backup, this code means that a later release wrote the file.
pub const RING_UNSUPPORTED: ring_status_t = -21;

/// The wait for other holders timed out. The caller acquired nothing.
pub const RING_TAKEN: ring_status_t = -22;
/// The lease expired and another holder has since been granted a lease, or the claim has ended.
/// Nothing happened.
pub const RING_FENCED: ring_status_t = -23;
/// The holder has no lease: the lease was already released, or it expired. Nothing happened.
pub const RING_NOT_HELD: ring_status_t = -24;
/// The cluster still has members of an older release that lacks this feature. Nothing happened.
pub const RING_OLD_CLUSTER: ring_status_t = -25;
/// A transaction kept a key locked for too long: try again later. Nothing happened.
pub const RING_LOCKED: ring_status_t = -26;

/// No record was ever committed to the topic.
pub const RING_NO_TOPIC: ring_status_t = -27;
/// There is no such proc, or the subscription has ended. Nothing happened.
pub const RING_NO_PROC: ring_status_t = -28;
/// A proc of another topic has this name. Nothing happened.
pub const RING_NAME_TAKEN: ring_status_t = -29;
/// The proc is disabled: resume it. Nothing happened.
pub const RING_DISABLED: ring_status_t = -30;
/// The claim was already acked. This call had no effect.
pub const RING_ACKED: ring_status_t = -31;
/// The proc never issued this claim. Nothing happened.
pub const RING_NO_CLAIM: ring_status_t = -32;
/// Records were removed before a range or a tail reached them, or before a proc started at them.
pub const RING_COLLECTED: ring_status_t = -33;

/// The client's certificate does not grant the required permission. Nothing happened.
pub const RING_DENIED: ring_status_t = -34;

/// The file is not a backup, or is truncated or corrupt. Nothing happened.
pub const RING_BAD_BACKUP: ring_status_t = -35;
/// The file, directory or partition contains data that would be lost. Nothing happened.
pub const RING_EXISTS: ring_status_t = -36;

/// The topic was deleted while a tail followed it.
pub const RING_DELETED: ring_status_t = -37;
/// The topic has procs or subscriptions. Nothing happened.
pub const RING_IN_USE: ring_status_t = -38;
/// The options are for the wrong kind of proc: a proc is either serial (one open claim at a time)
/// or shared (many open claims). Nothing happened.
pub const RING_WRONG_KIND: ring_status_t = -39;
/// The value to increment is not a decimal 64-bit integer. Nothing happened.
pub const RING_NOT_INTEGER: ring_status_t = -40;
/// The sum does not fit in a signed 64-bit integer. Nothing happened.
pub const RING_OVERFLOW: ring_status_t = -41;
/// The requested values are too large for one response: get fewer keys. Or a mirror has outgrown
/// its maximum size. Or an evictable write exceeds its partition's budget, and nothing happened.
pub const RING_TOO_LARGE: ring_status_t = -42;
/// The sum of an increment is outside its bounds. Nothing happened.
pub const RING_OUT_OF_BOUNDS: ring_status_t = -43;
/// The write would add data, and the disk of the member that the message names is full. Nothing
/// happened.
pub const RING_DISK_FULL: ring_status_t = -44;
/// A worker is running the job. Nothing happened.
pub const RING_RUNNING: ring_status_t = -45;
/// The job queue was not created, because its topic has another shared proc and every job would run
/// twice. Name the proc with RING_ARG_PROC. Nothing happened.
pub const RING_HAS_WORKERS: ring_status_t = -46;
/// The call would add data, but files such as LOCK were removed from the directories of running
/// members. Nothing happened. Take a backup, and then restart all processes.
pub const RING_DIRECTORY_LOST: ring_status_t = -47;

/// The cluster has not formed yet, or has not admitted the node yet.
pub const RING_UNREADY_STARTING: u64 = 1;
/// The node is not connected to a majority of the members.
pub const RING_UNREADY_NO_MAJORITY: u64 = 2;
/// One of the member's replicas does not hear from a leader.
pub const RING_UNREADY_NO_LEADER: u64 = 3;
/// One of the member's replicas has not caught up.
pub const RING_UNREADY_CATCHING_UP: u64 = 4;
/// One of the member's replicas is quarantined, because its group has lost committed writes.
pub const RING_UNREADY_QUARANTINED: u64 = 5;
/// The member has left the cluster.
pub const RING_UNREADY_LEFT: u64 = 6;
/// The node is shutting down, or is closed.
pub const RING_UNREADY_STOPPING: u64 = 7;
/// The node has halted because it cannot continue safely.
pub const RING_UNREADY_HALTED: u64 = 8;
/// The node's core thread or disk makes no progress, or its data directory is lost.
pub const RING_UNREADY_STALLED: u64 = 9;

/// Nothing listens at a client's seeds: the last five connections to each were refused.
pub const RING_CAUSE_CONNECTION_REFUSED: u64 = 1;
/// The peer, or each of a client's seeds, belongs to a cluster of another name.
pub const RING_CAUSE_CLUSTER_NAME: u64 = 2;
/// The peer belongs to another cluster of the same name.
pub const RING_CAUSE_OTHER_CLUSTER: u64 = 3;
/// A data directory is older than what a peer has seen of it.
pub const RING_CAUSE_ROLLED_BACK: u64 = 4;
/// A listening address cannot be bound.
pub const RING_CAUSE_CANNOT_LISTEN: u64 = 5;
/// An address beyond loopback needs a secret, keys or RING_INSECURE.
pub const RING_CAUSE_UNPROTECTED: u64 = 6;
/// With RING_TOO_LARGE: the mirror has outgrown RING_ARG_MAX_BYTES, and has ended.
pub const RING_CAUSE_MIRROR_TOO_LARGE: u64 = 7;
/// With RING_TIMEOUT: the mirror exceeds RING_ARG_MAX_STALENESS. It serves again once it reaches
/// its shard.
pub const RING_CAUSE_MIRROR_STALE: u64 = 8;
/// With RING_CLOSED: the mirror has ended, because another cluster has replaced its cluster.
pub const RING_CAUSE_MIRROR_REPLACED: u64 = 9;
/// With RING_CLOSED: the mirror or its node was closed.
pub const RING_CAUSE_MIRROR_CLOSED: u64 = 10;
/// With RING_FORKED: the mirror belongs to the parent of this process.
pub const RING_CAUSE_MIRROR_FORKED: u64 = 11;
/// With RING_INVALID: the key or the scan is outside the mirrored range. The mirror still works.
pub const RING_CAUSE_MIRROR_OUT_OF_RANGE: u64 = 12;
/// ring_submit_explained() could not read the operation, so the message does not name it.
pub const RING_CAUSE_MALFORMED_OP: u64 = 13;
