//! The types and constants of `ring.h` for mirrors. "DONE:" introduces the fields of an operation's
//! completion event, RING_EV_DONE.

use super::types::ring_bytes_t;

/// A key of a mirror, filled by ring_mirror_iter_next().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_mirror_item_t {
    /// The key.
    pub key: ring_bytes_t,
    /// Its value.
    pub value: ring_bytes_t,
    /// The revision of its last change.
    pub revision: u64,
}

/// Loads a range of `partition` into mirror `target`, once for each mirror. `key`, `value` and
/// RING_PREFIX define the range as for RING_OP_SCAN. The timeout applies to each page. DONE: `a` is
/// the mirror's revision. If an operation on a mirror fails, `b` is one of RING_CAUSE_MIRROR_*, or
/// 0.
pub const RING_OP_MIRROR_OPEN: u16 = 97;
/// Waits until mirror `target` has every write that was acknowledged before this operation. DONE:
/// `a` is the mirror's revision. After a timeout, the mirror still works.
pub const RING_OP_MIRROR_REFRESH: u16 = 98;
/// Waits until the revision of mirror `target` exceeds its position, which is `a` of its open or of
/// the latest such wait. With RING_AFTER, it waits until the revision exceeds `expect`, and leaves
/// the position unchanged. Only `timeout_ns` limits the wait. DONE: `a` is the mirror's revision.
pub const RING_OP_MIRROR_CHANGED: u16 = 99;

/// RING_OP_MIRROR_OPEN: the mirror ends when its keys and values, plus 128 bytes for each key,
/// exceed this size. Default: 64 MiB.
///
/// RING_OP_PUT, RING_OP_CAS, RING_OP_BATCH, RING_OP_INCREMENT: the partition's budget, at least 1.
/// It makes the writes with a TTL or `at_ms` evictable, and leaves others as they are. A step of a
/// transaction takes it only if it is such a write. RING_TOO_LARGE: one key and its value, which
/// count as at least 1 KiB, exceed the budget. RING_OP_EXPIRE takes a budget too, but needs none
/// for a key that is evictable.
pub const RING_ARG_MAX_BYTES: u32 = 50;
/// RING_OP_MIRROR_OPEN: reads fail while the mirror's staleness exceeds these nanoseconds, at least
/// 1 s. By default a mirror serves through an outage.
pub const RING_ARG_MAX_STALENESS: u32 = 51;
