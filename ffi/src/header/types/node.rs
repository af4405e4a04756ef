//! The options of a node.

use std::ffi::c_void;

use super::{ring_bytes_t, ring_pair_t};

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
