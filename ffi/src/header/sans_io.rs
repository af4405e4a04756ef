//! The constants and structs of the sans-IO interface, in which the host program performs all I/O.

use super::limits::ring_limit_t;
use super::types::{ring_bytes_t, ring_event_t, ring_pair_t};

/// A sans-IO member keeps its data in files, and can restart from them. It emits RING_FX_WRITE,
/// RING_FX_SYNC and RING_FX_DELETE instead of RING_FX_STORE and RING_FX_DISCARD. The host must
/// complete each of these before it begins the next, and none after one has failed.
pub const RING_CORE_DURABLE: u32 = 128;
/// A sans-IO member also supports `join`, requests, tracked keys, ranges and tails of topics, and
/// generated holder names.
pub const RING_CORE_EXTENDED: u32 = 256;
/// The host confirms sent bytes with RING_IN_SENT, and holds at most 1 MiB of unconfirmed bytes for
/// each connection. A burst of large messages then waits in the member, where it is bounded.
pub const RING_CORE_FLOW_CONTROL: u32 = 4096;
/// With RING_CORE_DURABLE: a sans-IO member records its newest WAL file in a further small file,
/// and refuses to restart without that WAL file.
pub const RING_CORE_NEWEST: u32 = 8192;

/// A file of a sans-IO member.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_file_t {
    /// The `peer` of the effects that wrote it.
    pub number: u64,
    /// Its whole content.
    pub data: ring_bytes_t,
}

/// Options of a sans-IO member.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_core_options_t {
    /// sizeof(ring_core_options_t).
    pub size: u32,
    /// RING_CLIENT, RING_ZERO_WEIGHT, and the flags RING_CORE_*.
    pub flags: u32,
    /// As in ring_options_t.
    pub name: ring_bytes_t,
    /// As in ring_options_t.
    pub cluster: ring_bytes_t,
    /// As in ring_options_t; addresses come back in RING_FX_CONNECT as they are given here.
    pub members: *const ring_bytes_t,
    /// The number of members.
    pub n_members: usize,
    /// As in ring_options_t, with RING_CLIENT or RING_CORE_EXTENDED.
    pub join: *const ring_bytes_t,
    /// The number of addresses.
    pub n_join: usize,
    /// As in ring_options_t.
    pub shards: u32,
    /// As in ring_options_t.
    pub replication: u32,
    /// The seed of all random choices. Use a different one for each member and each restart.
    pub seed: u64,
    /// The current time on the host's monotonic clock, in nanoseconds.
    pub now_ns: u64,
    /// The address at which other nodes reach this member; empty: its address in `members`.
    pub address: ring_bytes_t,
    /// The numeric "ip:port" at which other members reach this one with datagrams. Empty: it sends
    /// none, and considers a member alive while that member is connected.
    pub gossip: ring_bytes_t,
    /// With RING_CORE_DURABLE: all files of this member, in any order.
    pub files: *const ring_file_t,
    /// The number of files; 0 for a new member.
    pub n_files: usize,
    /// As in ring_options_t.
    pub limits: *const ring_limit_t,
    /// The number of limits.
    pub n_limits: usize,
    /// As in ring_options_t.
    pub tags: *const ring_pair_t,
    /// The number of tags.
    pub n_tags: usize,
    /// As in ring_options_t.
    pub zone: ring_bytes_t,
    /// As in ring_options_t.
    pub weight: u32,
    /// As in ring_options_t.
    pub expect: u32,
    /// As in ring_options_t.
    pub timeout_ns: i64,
    /// As in ring_options_t.
    pub election_timeout_ns: i64,
    /// As in ring_options_t.
    pub probe_interval_ns: i64,
    /// As in ring_options_t.
    pub replace_after_ns: i64,
}

/// An input from the host to a sans-IO member. Zero the struct, then set the fields that the kind
/// needs.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_input_t {
    /// sizeof(ring_input_t).
    pub size: u32,
    /// One of RING_IN_*.
    pub kind: u32,
    /// The host's number for the connection: not 0, and never reused.
    pub peer: u64,
    /// Depends on `kind`.
    pub token: u64,
    /// Depends on `kind`.
    pub data: ring_bytes_t,
}

/// The time from ring_core_deadline() has been reached.
pub const RING_IN_WAKEUP: u32 = 1;
/// Connection `peer` is established. `token` is the token of the RING_FX_CONNECT that requested the
/// connection, or 0 for an accepted connection.
pub const RING_IN_CONNECTED: u32 = 2;
/// The RING_FX_CONNECT with this `token` failed.
pub const RING_IN_CONNECT_FAILED: u32 = 3;
/// `data` arrived on connection `peer`: the next bytes of the stream, in a chunk of any size.
pub const RING_IN_BYTES: u32 = 4;
/// Connection `peer` is gone.
pub const RING_IN_DISCONNECTED: u32 = 5;
/// Everything up to the RING_FX_STORE with this `token` is durable.
pub const RING_IN_STORED: u32 = 6;
/// RING_FX_STORE or an effect on a file failed; `data` gives the cause. The member halts.
pub const RING_IN_STORE_FAILED: u32 = 7;
/// The wall clock is at `token` milliseconds since 1970. The member extrapolates later wall-clock
/// times with the monotonic clock. Pass this input after ring_core_open() and whenever the clock is
/// set. Record ids, timestamps, delays, schedules and expiry at a given time use the wall clock;
/// without this input, they use the monotonic clock.
pub const RING_IN_WALL_CLOCK: u32 = 8;
/// A datagram arrived. The first `token` bytes of `data` are the numeric "ip:port" of its sender,
/// and the others are its payload. A corrupt or foreign datagram is dropped.
pub const RING_IN_DATAGRAM: u32 = 9;
/// The RING_FX_SYNC with this `token`, and all earlier effects on files, have succeeded.
pub const RING_IN_SYNCED: u32 = 10;
/// Compacts the WAL if it has grown by at least `token` bytes since the last compaction. Without
/// this input, that happens at 256 MiB.
pub const RING_IN_COMPACT_WAL: u32 = 11;
/// With RING_CORE_FLOW_CONTROL: `token` more bytes have left the host's buffer for connection
/// `peer`.
pub const RING_IN_SENT: u32 = 12;

/// An action that a sans-IO member requests from the host. Views are valid until the next call of
/// ring_core_next().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_effect_t {
    /// sizeof(ring_effect_t), set by the library.
    pub size: u32,
    /// One of RING_FX_*.
    pub kind: u32,
    /// The connection, the file, or for RING_FX_STORE the WAL segment.
    pub peer: u64,
    /// Depends on `kind`.
    pub token: u64,
    /// Depends on `kind`.
    pub data: ring_bytes_t,
    /// RING_FX_EVENT: the event. Do not release its `data`.
    pub event: ring_event_t,
}

/// Nothing to do until the next input.
pub const RING_FX_NONE: u32 = 0;
/// Connect to the address in `data`, then pass RING_IN_CONNECTED or RING_IN_CONNECT_FAILED with
/// `token`.
pub const RING_FX_CONNECT: u32 = 1;
/// Send `data` on connection `peer`, in order.
pub const RING_FX_SEND: u32 = 2;
/// Close connection `peer` once everything is sent. No input confirms this.
pub const RING_FX_DISCONNECT: u32 = 3;
/// Append `data` to WAL segment `peer`, in order, then pass RING_IN_STORED with `token`.
pub const RING_FX_STORE: u32 = 4;
/// WAL segments before `token` are no longer needed.
pub const RING_FX_DISCARD: u32 = 5;
/// `event` happened.
pub const RING_FX_EVENT: u32 = 6;
/// The member has halted permanently; `data` gives the cause.
pub const RING_FX_HALT: u32 = 7;
/// Send a datagram, or drop it. The first `token` bytes of `data` are the numeric "ip:port" of its
/// destination, and the others are its payload.
pub const RING_FX_DATAGRAM: u32 = 8;
/// Write `data` at the offset `token` of file `peer`. Create the file if it does not exist.
pub const RING_FX_WRITE: u32 = 9;
/// Sync file `peer`, or the directory if `peer` is 0, then pass RING_IN_SYNCED with `token`.
pub const RING_FX_SYNC: u32 = 10;
/// Delete file `peer`.
pub const RING_FX_DELETE: u32 = 11;
