//! The structs of `ring.h`. Structs that the host program fills start with their size and grow only
//! at the end. Structs that the library fills are fixed for each ABI number.

use std::ffi::{c_char, c_void};

use super::status::ring_status_t;
use super::topic::ring_proc_t;

/// Identifies a node's operation, an incoming request, or the local end of a stream. A node never
/// reuses an id; 0 means none.
pub type ring_id_t = u64;

/// A view of borrowed bytes. `ptr` may be NULL if `len` is 0: that is an empty view.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct ring_bytes_t {
    /// The first byte.
    pub ptr: *const u8,
    /// The number of bytes.
    pub len: usize,
}

/// A name and a value: a header, or a tag of a member.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_pair_t {
    /// The name, in UTF-8.
    pub name: ring_bytes_t,
    /// The value: any bytes, but UTF-8 for a tag.
    pub value: ring_bytes_t,
}

/// A stream to open with a request or a response.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_stream_t {
    /// The stream's name: UTF-8, 1 to 255 bytes.
    pub name: ring_bytes_t,
    /// The stream's directions: RING_UP, RING_DOWN, or both.
    pub ways: u32,
    /// Must be 0.
    pub reserved: u32,
}

/// The stream direction from the caller of a request to its handler.
pub const RING_UP: u32 = 1;
/// The stream direction from the handler of a request to its caller.
pub const RING_DOWN: u32 = 2;

/// The cause of a failed call. The caller owns the struct and sets `size`; the library fills the
/// other fields on failure.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_error_t {
    /// sizeof(ring_error_t), set by the host.
    pub size: u32,
    /// The code that the call returned.
    pub code: ring_status_t,
    /// One of RING_UNREADY_* after ring_node_readiness() and ring_node_liveness(). A failed open,
    /// and a failed call on a mirror, may have one of RING_CAUSE_*. The manual of libring.h lists
    /// its other uses. Otherwise 0.
    pub detail: u64,
    /// The cause, location and remedy: UTF-8, NUL-terminated. An ellipsis replaces the middle of a
    /// message that does not fit; ring_error_message() returns all of it.
    pub text: [c_char; 240],
}

/// Options of a completion queue. Pass NULL for the defaults.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_cq_options_t {
    /// sizeof(ring_cq_options_t).
    pub size: u32,
    /// Must be 0.
    pub flags: u32,
    /// Called when the queue becomes non-empty, from any thread: a library thread, or a host thread
    /// that submits an operation, or that acts on a queue which notifies this one. It must return
    /// quickly and not block. Only ring_cq_wakeup() works inside it. May be NULL.
    pub wake: Option<unsafe extern "C" fn(arg: *mut c_void)>,
    /// The argument of `wake`. It must stay valid until ring_cq_free() has returned.
    pub wake_arg: *mut c_void,
}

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

/// Options of a node. Initialize them with ring_options_init().
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct ring_options_t {
    /// sizeof(ring_options_t), set by ring_options_init().
    pub size: u32,
    /// RING_CLIENT, RING_MEMORY, RING_INSECURE, RING_NO_GOSSIP, RING_HOLD, RING_SINGLE_CONNECTION,
    /// RING_ZERO_WEIGHT, RING_KEEP_ADMITTED, RING_REFUSAL_CAUSES, RING_PREVIOUS_FORMAT,
    /// RING_SHARED_MEMBER, RING_REPLACE_IF_DAMAGED, RING_NO_REPLACE_IF_DAMAGED, RING_START_ALONE.
    pub flags: u32,
    /// This member's own name, one of `members`; empty: "one". A client may have any name; empty:
    /// its host name and process id.
    pub name: ring_bytes_t,
    /// The cluster's name; empty: "ring".
    pub cluster: ring_bytes_t,
    /// The listen address, "host:port" or "unix:/path"; empty: this member's address in `members`.
    pub listen: ring_bytes_t,
    /// The data directory, created if it does not exist. Empty with RING_MEMORY or RING_CLIENT,
    /// and otherwise required.
    pub data_dir: ring_bytes_t,
    /// Every member as "name=host:port" or "name=unix:/path", in the same list on all members. An
    /// empty list gives a cluster of one.
    pub members: *const ring_bytes_t,
    /// The number of members.
    pub n_members: usize,
    /// Addresses of members, "host:port", for a client or for a member that joins an existing
    /// cluster. `members` is then empty, and other nodes reach this one at `listen`.
    pub join: *const ring_bytes_t,
    /// The number of addresses.
    pub n_join: usize,
    /// The number of shards; 0: the existing cluster's number, or 16 for a new cluster.
    pub shards: u32,
    /// Replicas of each shard of a new cluster; 0: 3.
    pub replication: u32,
    /// The maximum number of operations in flight, beyond which ring_submit() returns RING_AGAIN;
    /// 0: 65,536.
    pub max_inflight: u32,
    /// Must be 0.
    pub reserved: u32,
    /// The timeout of operations that set none; 0: 10 s.
    pub timeout_ns: i64,
    /// The timeout of ring_node_open(); 0 or less: none for a member, `timeout_ns` for a client.
    /// It also limits each wait of a worker loop for a member's first majority.
    pub open_timeout_ns: i64,
    /// The directory with this node's keys, as `ring keys` creates it. Every connection is then
    /// encrypted and mutually authenticated. Empty: no keys.
    pub keys_dir: ring_bytes_t,
    /// The address at which other nodes reach this member, "host:port"; empty: its address in
    /// `members`, or `listen`.
    pub advertise: ring_bytes_t,
    /// This member's share of the shards and keys, relative to the other members' weights, up to
    /// 65,535; 0: 1, unless RING_ZERO_WEIGHT is set.
    pub weight: u32,
    /// Must be 0.
    pub reserved2: u32,
    /// Metadata about this member that other nodes can read with RING_OP_MEMBERS: at most 32 tags
    /// with distinct names, and about 480 bytes including the member's name.
    pub tags: *const ring_pair_t,
    /// The number of tags.
    pub n_tags: usize,
    /// The number of members that bootstrap the cluster if there is no `members` list. Members
    /// discover each other through `join`. When this number of members is present, they create the
    /// cluster together; later members join it. Use the same number and addresses on all members.
    /// 0: with `join`, this member only joins an existing cluster.
    pub expect: u32,
    /// Must be 0.
    pub reserved3: u32,
    /// The address on which to serve Prometheus metrics, "host:port": `GET /metrics` over
    /// unencrypted HTTP. Empty: none. RING_OP_METRICS returns the same text.
    pub metrics: ring_bytes_t,
    /// The time for which a member must be down before its replicas move to other members; 0: 5
    /// min.
    pub replace_after_ns: i64,
    /// Gossip: the interval between probes, 10 ms to 1 hour; 0: 1 s. Each probe targets one other
    /// member. All gossip settings may differ between members.
    pub probe_interval_ns: i64,
    /// Gossip: the time after which an unanswered probe makes its target a suspect, at most
    /// `probe_interval_ns`; 0: three quarters of the probe interval.
    pub probe_timeout_ns: i64,
    /// Gossip: the interval between full exchanges of membership state with another member,
    /// `probe_interval_ns` to 1 day; 0: 30 s.
    pub sync_interval_ns: i64,
    /// Gossip: the suspicion timeout, in probe intervals, once other members confirm the suspicion,
    /// 1 to 100; 0: 5.
    pub suspicion_min: u32,
    /// Gossip: the multiplier for the suspicion timeout while no other member confirms the
    /// suspicion, 1 to 100; 0: 6.
    pub suspicion_max: u32,
    /// Receives the node's log output; may be NULL. `level` is one of RING_LOG_*. `line` is one
    /// line of UTF-8 without a line ending, at most 4096 bytes, with control characters escaped:
    /// the message, then `key=value` pairs, then the location in the library. `line` is valid only
    /// during the call. Library threads call the function, possibly concurrently, from the start of
    /// ring_node_open() until ring_node_free(). The function must return quickly and not block;
    /// only ring_cq_wakeup() works inside it.
    pub log: Option<unsafe extern "C" fn(arg: *mut c_void, level: i32, line: ring_bytes_t)>,
    /// The argument of `log` and `log_free`. It must stay valid until ring_node_free(), or a
    /// failing ring_node_open(), has returned.
    pub log_arg: *mut c_void,
    /// Called once, after the last call of `log` has returned: inside ring_node_free(), or inside a
    /// failing ring_node_open(). It is not called in three cases: after RING_MISUSE; if these
    /// options cannot be read (NULL, a wrong `size`, unknown fields); and in a child of fork().
    /// Like `log`, it must not block. May be NULL.
    pub log_free: Option<unsafe extern "C" fn(arg: *mut c_void)>,
    /// The most verbose level that `log` receives; 0: RING_LOG_INFO.
    pub log_level: i32,
    /// Must be 0.
    pub reserved4: u32,
    /// Limits that differ from their defaults, each at most once. "calls" and "requests" override
    /// `max_inflight`.
    pub limits: *const crate::header::limits::ring_limit_t,
    /// The number of limits.
    pub n_limits: usize,
    /// A secret that all members and clients share, in place of `keys_dir`: 16 to 4,096 bytes. A
    /// leading byte order mark and any trailing CR and LF are removed. A NULL `ptr` means none; any
    /// other empty view is RING_INVALID.
    pub secret: ring_bytes_t,
    /// Carries all connections of this node: see TRANSPORTS above. NULL: the node's own sockets.
    pub transport: *mut crate::export::transport::ring_transport_t,
    /// A follower starts an election after one to two times this long without a message from its
    /// leader, 100 ms to 5 s; 0: 500 ms. Members may differ by a factor of at most 2.
    pub election_timeout_ns: i64,
    /// This member's zone: a name for the members that may fail together. Each shard's replicas are
    /// spread over the zones. Empty: the member is a zone of its own.
    pub zone: ring_bytes_t,
    /// A second secret that peers may use while the secret is rotated. It needs `secret`, and has
    /// the same form. Empty: none.
    pub accept_secret: ring_bytes_t,
    /// A closing member first tries for this long to leave its cluster, so that its replicas move
    /// to other members. 0: 8 s with RING_MEMORY, and otherwise as if negative. Negative: the
    /// member does not leave.
    pub leave_on_close_ns: i64,
}

/// The node cannot continue, or has lost data.
pub const RING_LOG_ERROR: i32 = 1;
/// A condition that needs an operator's attention.
pub const RING_LOG_WARN: i32 = 2;
/// Lifecycle events of the node and the cluster.
pub const RING_LOG_INFO: i32 = 3;
/// Details for diagnosis.
pub const RING_LOG_DEBUG: i32 = 4;
/// The most verbose level.
pub const RING_LOG_TRACE: i32 = 5;

/// Opens a client: a node that connects to the cluster and submits operations, but holds no data
/// and owns no keys.
pub const RING_CLIENT: u32 = 1;
/// Keeps the data in memory; it is lost when the node stops.
pub const RING_MEMORY: u32 = 2;
/// Admits other machines and users without keys or a secret, and allows a weak secret.
pub const RING_INSECURE: u32 = 4;
/// Disables UDP gossip: a member counts as alive while it is connected. Must be the same on all
/// members.
pub const RING_NO_GOSSIP: u32 = 8;
/// Until RING_OP_SERVE, this member rejects any request that has no handler, and reports itself as
/// overloaded. Callers then retry at this member or at the next member in line for the key. This
/// helps after a restart, when requests can arrive before the host has submitted RING_OP_HANDLE.
pub const RING_HOLD: u32 = 16;
/// With RING_CLIENT: the client connects to only one member, which forwards its messages to the
/// other members. The client moves to another member if that one fails or is slow.
pub const RING_SINGLE_CONNECTION: u32 = 32;
/// A `weight` of 0 means 0: the member gets no share of the shards and keys.
pub const RING_ZERO_WEIGHT: u32 = 64;
/// A cancellation or a timeout ends the open only if the node is not up yet, and thus holds no
/// replicas. Otherwise the open succeeds. The node never leaves by itself.
pub const RING_KEEP_ADMITTED: u32 = 512;
/// The `id` of RING_EV_REFUSED and RING_EV_REFUSED_BY is one of RING_CAUSE_*, or 0.
pub const RING_REFUSAL_CAUSES: u32 = 1024;
/// A cluster that this node creates starts with the data format of the previous release, so that
/// members of that release can join it. Set it on every initial member.
pub const RING_PREVIOUS_FORMAT: u32 = 2048;
/// All processes that open `data_dir` with this flag share one member, and each gets a client. The
/// one that holds the directory's lock runs the member; when it ends, another takes over. Without
/// `listen`, only the directory's owner can connect. With RING_CLIENT, the process never runs the
/// member, and its open fails if no other one does. The flag conflicts with RING_MEMORY,
/// `transport`, `leave_on_close_ns` and RING_OP_HANDLE.
pub const RING_SHARED_MEMBER: u32 = 4096;
/// A member that cannot start on its damaged files replaces itself, at most once a day: if every
/// shard commits without it, it moves them aside, and joins through `join` or `members` as a new
/// member of the same name. RING_SHARED_MEMBER implies this flag.
pub const RING_REPLACE_IF_DAMAGED: u32 = 8192;
/// Turns RING_REPLACE_IF_DAMAGED off for a shared member. The two flags conflict.
pub const RING_NO_REPLACE_IF_DAMAGED: u32 = 16384;
/// An initial member creates its cluster at once, and keeps serving it although members of
/// another cluster of the same name dial its address. Only for a host that merges clusters itself.
/// It conflicts with RING_SHARED_MEMBER.
pub const RING_START_ALONE: u32 = 32768;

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
    /// revision. RING_OP_RENEW, RING_OP_RELEASE: the token.
    pub expect: u64,
    /// RING_OP_SCAN: the maximum number of keys; 0: all. RING_OP_OWNERS: the maximum number of
    /// members; 0: 1. RING_OP_HANDLE: the maximum number of requests in the queue; 0: 1,024.
    /// RING_OP_CREATE, RING_OP_ACQUIRE: the semaphore's permits. RING_OP_SET_REPLICATION: the
    /// number of replicas. RING_OP_FINALIZE_UPGRADE: the format.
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
    /// RING_OP_PUT, RING_OP_CAS, RING_OP_INCREMENT: the key's TTL; 0: none. RING_OP_EXTEND: the
    /// time for which the claim stays open.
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
    pub procs: *const ring_proc_t,
    /// The number of procs, at most 1,024 for a claim.
    pub n_procs: usize,
    /// RING_OP_CLAIM: how long to wait for records; 0 or less: no wait. RING_OP_RETAIN: the maximum
    /// delay before an eligible record is removed. RING_OP_RECLAIM: the delay before the next
    /// delivery.
    pub wait_ns: i64,
    /// The limit of RING_BY_AGE.
    pub age_ns: i64,
    /// The limit of RING_BY_BYTES.
    pub max_bytes: u64,
    /// The options of each element of `changes`, `steps` or `logs`, in the same order. If this
    /// array has a single entry, that entry applies to every change, step or record, including a
    /// record that RING_OP_COMMIT takes from `value`, and the key of RING_OP_PUT, RING_OP_CAS or
    /// RING_OP_INCREMENT.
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
/// replicas, voters, leader, keys, bytes, revision, applied, applied_term.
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
