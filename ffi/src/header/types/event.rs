//! Events, and the constants of their contents.

use std::ffi::c_void;

use super::{ring_bytes_t, ring_id_t};
use crate::header::status::ring_status_t;

/// An event, filled by ring_cq_drain(). `data` is valid until ring_events_release().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_event_t {
    /// The operation's tag; 0 for an event of a node.
    pub tag: u64,
    /// The id of the operation, request or stream, or 0.
    pub id: ring_id_t,
    /// One of RING_EV_*. Ignore unknown kinds.
    pub kind: u32,
    /// The result.
    pub status: ring_status_t,
    /// A revision or another number, depending on `kind`.
    pub a: u64,
    /// A second number, depending on `kind`.
    pub b: u64,
    /// A value, or after a failure the error message in UTF-8.
    pub data: ring_bytes_t,
    /// Owns `data`; private to the library.
    pub owner: *mut c_void,
}

/// An operation has completed. Exactly one is emitted for each ring_submit() that returned RING_OK.
/// The only later events of the operation concern its streams and the requests that it delivered.
/// Each RING_OP_* describes the fields under "DONE".
pub const RING_EV_DONE: u32 = 1;
/// A scan found a key: `data` is the key and then its value, `a` the length of the key, `b` the
/// revision.
pub const RING_EV_ITEM: u32 = 2;
/// A connection to member `a` was established (`b` is 1) or lost (`b` is 0). `data` is the member's
/// address, if known.
pub const RING_EV_MEMBER: u32 = 3;
/// The leader of shard `a` is member `b` (0: no leader). This member has a replica of that shard.
pub const RING_EV_LEADER: u32 = 4;
/// The node has stopped; this is its last event. RING_OUTCOME_UNKNOWN: a disk is unresponsive, and
/// the data directory stays locked until the process exits.
pub const RING_EV_CLOSED: u32 = 5;
/// ring_node_start() has ended. `status` is what ring_node_open() would have returned, and `data`
/// explains a failure. `b` is one of RING_CAUSE_*, or 0.
pub const RING_EV_OPENED: u32 = 41;
/// Keys moved away from this member. `a` is their new owner (0: none), `b` the number of slots, and
/// `data` the ranges of slots, each a pair of uint32_t: start (inclusive), end (exclusive).
pub const RING_EV_MOVE: u32 = 6;
/// Keys moved to this member. `a` is their previous owner (0: none); the other fields are as in
/// RING_EV_MOVE.
pub const RING_EV_STEAL: u32 = 7;
/// This member has left the cluster as requested and holds no data. Close it and delete its data
/// directory.
pub const RING_EV_LEFT: u32 = 8;
/// The state of member `a`, as this node sees it, has changed. `b` is one of RING_MEMBER_*, and
/// `data` is the member's name.
pub const RING_EV_STATE: u32 = 9;
/// A request arrived for a handler. `id` identifies it until the host responds with
/// RING_OP_RESPOND, exactly once; `tag` is the handler's tag. `data` holds fields (RING_FIELD_*),
/// then the body from byte `a`. `b` is the attempt number. At attempt 1 the request has certainly
/// not been handled before. At a later attempt the request may have been handled. The count also
/// includes attempts that reached a member that was overloaded or not responsible.
pub const RING_EV_REQUEST: u32 = 10;
/// Bytes of stream `id` arrived in `data`, within the credit from ring_stream_credit(). `b` is 1 if
/// no more follow: this direction ended cleanly or, with RING_RESET, was reset. A reset needs no
/// credit, and drops the bytes that were waiting for credit.
pub const RING_EV_BODY: u32 = 11;
/// Stream `id`, for which ring_stream_write() returned RING_AGAIN, is writable again. With status
/// RING_RESET, the stream was reset and accepts no more bytes; this form of the event can occur at
/// any time, at most once.
pub const RING_EV_WRITABLE: u32 = 12;
/// The caller no longer waits for the response to request `id`. If `a` is 0, the caller cancelled
/// or is gone; the host must still respond to end the request. If `a` is 1, the deadline has passed
/// and the request has ended; a response in progress completes with RING_CANCELLED.
pub const RING_EV_GONE: u32 = 13;
/// A watch is established: every change after revision `a` will be reported. This is the first
/// event of each watch that does not fail at once.
pub const RING_EV_WATCHING: u32 = 14;
/// A watched key was set. `data` is the key and then its value, `a` the length of the key, `b` the
/// revision; the changes of one batch have one revision.
pub const RING_EV_CHANGED: u32 = 15;
/// A watched key was removed. `data` is the key, `a` its length, `b` the revision.
pub const RING_EV_REMOVED: u32 = 16;
/// For a key tracked with RING_NEXT: the owner's successor is now member `a`, and was `b` (0:
/// none).
pub const RING_EV_NEXT: u32 = 17;
/// The node has halted. The status is RING_HALTED if the node cannot continue safely, or
/// RING_PANICKED if it hit a bug in the library. `data` gives the cause and the remedy. The node's
/// operations end, and it accepts and writes nothing more. The host must still free the node.
/// `b` is one of RING_CAUSE_*, or 0.
pub const RING_EV_HALTED: u32 = 18;
/// Precedes the first key of a scan with RING_LOCAL: the scan sees every write acknowledged more
/// than `a` nanoseconds earlier. UINT64_MAX: the bound is unknown, because the replica has not
/// reached its leader since it started. Emitted again if the scan restarts before its first key.
pub const RING_EV_STALENESS: u32 = 19;
/// `b` is 1: a majority of the storing members, counting this one, is connected, so operations
/// that need a majority can proceed. `b` is 0: that majority is lost, and such operations wait.
pub const RING_EV_READY: u32 = 20;
/// The node makes its first attempt to reconnect to member `a`. `data` is the address.
pub const RING_EV_RECONNECTING: u32 = 21;
/// The address `data`, where member `a` is expected (0: unknown), is unreachable. The node keeps
/// retrying, and reports only the first of consecutive failures.
pub const RING_EV_UNREACHABLE: u32 = 22;
/// This node refused a connection from member `a` (0: not identified), for example for a wrong
/// cluster or version. `data` is the peer's address, `b` bytes long (0: unknown), followed by the
/// cause and the remedy.
pub const RING_EV_REFUSED: u32 = 23;
/// A peer refused this node's connection. The fields are as in RING_EV_REFUSED.
pub const RING_EV_REFUSED_BY: u32 = 24;
/// Member `a` (0: unknown) sent an invalid message, which was dropped. `data` is the sender's
/// address, `b` bytes long (0: unknown), followed by a description.
pub const RING_EV_FAULT: u32 = 25;
/// The cluster's registry of members refused to let this member leave or change its registration;
/// `data` gives the reason. The member continues unchanged.
pub const RING_EV_STAYS: u32 = 26;
/// Peer discovery while ring_node_open() waits to bootstrap the cluster (`expect`): `a` of `b`
/// members are present, including this one. `data` is a JSON array of their names.
pub const RING_EV_GATHERING: u32 = 27;
/// The disk of member `a` (0: no particular member) has lost acknowledged writes in `b` shards.
/// `data` describes the loss and the remedy.
pub const RING_EV_LOST: u32 = 28;

/// This node has lost, or is about to lose, the permit, lock or leadership with token `a`. Work
/// that relies on the lease must stop now. `data` is the name of the semaphore, lock or election,
/// `b` bytes long, followed by the holder's name. An empty name stands for the lease of the
/// ephemeral keys (RING_WHILE_UP): those keys have expired and must be put again.
pub const RING_EV_LEASE_LOST: u32 = 29;
/// RING_OP_OBSERVE: the current leader has token `a` (0: no leader) and publishes `data`.
pub const RING_EV_ELECTED: u32 = 30;
/// The timestamps in the record ids of topic `data` are `a` milliseconds ahead of the clock of this
/// member, which leads the topic's shard. The `ms` part of new ids does not advance until the clock
/// has caught up. Emitted every 10 minutes.
pub const RING_EV_TOPIC_AHEAD: u32 = 31;

/// RING_HANDLER_ERROR: the response was larger than the handler's node allows.
pub const RING_CODE_TOO_LARGE: u32 = 0xFFFF_FFFF;
/// RING_HANDLER_ERROR: the handler panicked.
pub const RING_CODE_PANICKED: u32 = 0xFFFF_FFFE;
/// RING_HANDLER_ERROR: the handler dropped the request without a response, because its host, queue
/// or node is shutting down. The request may have been partly handled.
pub const RING_CODE_DROPPED: u32 = 0xFFFF_FFFD;

/// A request's route.
pub const RING_FIELD_ROUTE: u32 = 1;
/// The key to whose owner the request was sent, or the key of a job.
pub const RING_FIELD_KEY: u32 = 2;
/// The partition to whose leader the request was sent.
pub const RING_FIELD_PARTITION: u32 = 3;
/// A header; ring_field_next() returns its name and value.
pub const RING_FIELD_HEADER: u32 = 4;
/// A stream; ring_field_next() returns its name, local id and directions.
pub const RING_FIELD_STREAM: u32 = 5;
/// The cluster-wide id of a request, the same in every attempt. It consists of three uint64_t: the
/// calling member, that member's boot number (different for each start), and its request number.
pub const RING_FIELD_REQUEST: u32 = 6;
/// The time left until the caller's deadline when the event was created: a uint64_t, in
/// nanoseconds.
pub const RING_FIELD_TIME_LEFT: u32 = 7;
/// Present if the caller expects no response.
pub const RING_FIELD_ONE_WAY: u32 = 8;

/// The member has joined or rejoined.
pub const RING_MEMBER_JOINED: u64 = 1;
/// The member failed to answer a probe. It may still refute the suspicion.
pub const RING_MEMBER_SUSPECT: u64 = 2;
/// The member was a suspect and has refuted the suspicion.
pub const RING_MEMBER_RECOVERED: u64 = 3;
/// The member was declared dead because it did not respond in time.
pub const RING_MEMBER_FAILED: u64 = 4;
/// The member left or was removed.
pub const RING_MEMBER_LEFT: u64 = 5;
/// The member restarted before a failure was detected, or its metadata changed.
pub const RING_MEMBER_UPDATED: u64 = 6;
