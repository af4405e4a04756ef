//! The types and constants of `ring.h` for the options of writes, and for operations on many keys.
//! "DONE:" introduces the fields of an operation's completion event, RING_EV_DONE.

use super::types::ring_pair_t;

/// The options of one write, change in a batch, step in a transaction, or record for a topic: see
/// `write_options` of ring_op_t. A zeroed struct sets no option. Options that do not apply to the
/// element are refused.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct ring_write_options_t {
    /// For a put: RING_WHILE_UP or RING_KEEP_TTL. For an increment: RING_WHILE_UP. For a record:
    /// RING_DELAYED.
    pub flags: u32,
    /// Must be 0.
    pub reserved: u32,
    /// For a put, an increment or a change of an expiry: the key's TTL; 0: none.
    pub ttl_ns: i64,
    /// For a record: the delay after which the record is appended, at most 10 years. The delay is
    /// rounded up to milliseconds. 0: the record is not scheduled, unless RING_DELAYED is set.
    pub delay_ns: i64,
    /// A time in milliseconds since 1970, by the clock of the shard's leader; 0: none. A key
    /// expires then, and can have no other expiry. A record is due then, and can have no delay.
    pub at_ms: u64,
    /// For a record: its headers, at most 8 KiB. Names are UTF-8, distinct and not empty.
    pub headers: *const ring_pair_t,
    /// The number of headers.
    pub n_headers: usize,
}

/// Returns the remaining lifetime of `key`. DONE: `a` is the time in nanoseconds, or UINT64_MAX if
/// the key has no TTL; `b` is 1 for an ephemeral key; `data` is "evictable" for an evictable key,
/// and otherwise empty. RING_NOT_FOUND: the key does not exist.
pub const RING_OP_TTL: u16 = 58;
/// Adds `amount` to `key`, whose value is a decimal 64-bit integer. A missing key counts as 0, and
/// gets the expiry in `lease_ns` or RING_WHILE_UP; an existing key keeps its current expiry. DONE:
/// `a` is the revision, `b` the sum (see ring_event_sum()), `data` the sum in decimal. Errors:
/// RING_NOT_INTEGER, RING_OVERFLOW. A retry after RING_OUTCOME_UNKNOWN may add twice.
pub const RING_OP_INCREMENT: u16 = 59;
/// Reads `keys` from one snapshot of `partition`. DONE: `a` is the number of keys, and `data` has
/// an entry for each key, in order: see ring_value_next(). RING_TOO_LARGE: the values exceed
/// 12 MiB.
pub const RING_OP_GET_MANY: u16 = 60;
/// Removes a range of keys. `key`, `value` and RING_PREFIX define the range as for RING_OP_SCAN, so
/// that an empty `key` and `value` clear the partition. It works in batches and is not atomic;
/// `timeout_ns` applies to each batch. DONE: `a` is the number of keys. After a failure or a
/// cancellation some keys may have been removed, and the operation is safe to repeat.
pub const RING_OP_DELETE_RANGE: u16 = 61;
/// Lists up to `limit` (0: all) non-empty partitions whose names begin with `partition`. To get the
/// next page, set `key` to the name that ended the previous page. The order is stable, but not
/// alphabetical. DONE: `a` is the number of names, `data` a JSON array of them.
pub const RING_OP_PARTITIONS: u16 = 62;
/// Changes only the expiry of `key`, to the TTL in `lease_ns`, or to the TTL or time in
/// `write_options`. Without either, it removes the expiry. `expect` is the revision that the key
/// must have; 0: any. An evictable key stays evictable while it has an expiry. DONE: `a` is the
/// key's new revision. RING_CONFLICT: nothing changed, and `a` is the key's current revision, or 0
/// if it does not exist. RING_OLD_CLUSTER: the cluster does not have format 12 yet.
pub const RING_OP_EXPIRE: u16 = 103;

/// In `more_flags` of RING_OP_PUT and RING_OP_CAS, or in ring_write_options_t: the key keeps its
/// TTL, or stays ephemeral. A new key does not expire.
pub const RING_KEEP_TTL: u32 = 4096;
