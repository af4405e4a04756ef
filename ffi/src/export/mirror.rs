//! Exports: the handle of a mirror, and its reads.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::ffi::c_void;
use std::sync::Arc;

use bytes::Bytes;
use libring::{Item, Mirror, MirrorError, MirrorItems, Revision};
use ring_core::ids::{len_u64, len_usize};
use ring_core::time::nanos;

use super::node::{on_node, ring_node_t};
use crate::error::Fault;
use crate::header::mirror::ring_mirror_item_t;
use crate::header::status::{RING_NOT_FOUND, RING_OK, ring_status_t};
use crate::header::types::{RING_PREFIX, RING_REVERSE, ring_bytes_t, ring_error_t, ring_id_t};
use crate::node::Handle;
use crate::op::mirror::range;
use crate::op::mirror::slot::Slot;
use crate::sys::{guard, raw};

/// A copy of a key range in memory, which follows the changes of its partition.
pub struct ring_mirror_t {
    pub(crate) slot: Arc<Slot>,
}

/// An iteration over one state of a mirror.
pub struct ring_mirror_iter_t {
    items: MirrorItems,
    /// The items whose views the host has.
    lent: Vec<Item>,
    forks: u32,
}

impl ring_mirror_t {
    pub(crate) fn new(handle: &Arc<Handle>) -> Result<Self, Fault> {
        Slot::new(handle).map(|slot| Self { slot })
    }
}

impl Drop for ring_mirror_t {
    fn drop(&mut self) {
        self.slot.free();
    }
}

/// Makes an empty mirror, for RING_OP_MIRROR_OPEN to load. Until then, its reads are RING_MISUSE.
/// Ownership: the caller owns *out and frees it with ring_mirror_free(), also if the open fails.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_CLOSED, RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_new(
    n: *mut ring_node_t,
    out: *mut *mut ring_mirror_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let new = |handle: &Arc<Handle>| {
        raw::check_pointer(out, "out")?;
        let mirror = Box::new(ring_mirror_t::new(handle)?);
        // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
        unsafe { raw::write(out, Box::into_raw(mirror), "out") }
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, err, new) }
}

/// Returns the `target` of the mirror's operations.
/// Ownership: none.
/// Threads: any; never blocks.
/// Returns: the id, or 0 for NULL.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_id(m: *const ring_mirror_t) -> ring_id_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { m.as_ref() }.map_or(0, |mirror| mirror.slot.id)
}

/// Looks up a key, and copies its value to `buf` if it fits in `cap` bytes. *revision receives the
/// revision of the key's last change. The lookup allocates nothing, and wakes no thread.
/// Ownership: none. `revision` and `err` may be NULL, and so may `buf` if `cap` is 0.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: the length of the value, or a negative code: RING_NOT_FOUND, which leaves `err`
/// unchanged; RING_INVALID (also for a key outside the range); or those of ring_mirror_size().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_get(
    m: *const ring_mirror_t,
    key: *const c_void,
    key_len: usize,
    buf: *mut c_void,
    cap: usize,
    revision: *mut u64,
    err: *mut ring_error_t,
) -> i64 {
    let get = || {
        // SAFETY: the caller guarantees that the key is readable.
        let key = unsafe { raw::bytes(ring_bytes_t { ptr: key.cast(), len: key_len }, "key")? };
        if buf.is_null() && cap != 0 {
            return Err(Fault::invalid("buf: NULL, but `cap` is not 0"));
        }
        let copy = |found: Option<&(Bytes, Revision)>| {
            let Some((value, changed)) = found else { return RING_NOT_FOUND.into() };
            if (1..=cap).contains(&value.len()) {
                // SAFETY: the caller guarantees `cap` writable bytes, and the value is not theirs.
                unsafe { buf.cast::<u8>().copy_from_nonoverlapping(value.as_ptr(), value.len()) };
            }
            // SAFETY: the caller passes a writable pointer or NULL.
            unsafe { raw::offer(revision, changed.0) };
            signed(len_u64(value.len()))
        };
        // SAFETY: the caller passes a valid handle or NULL.
        unsafe { read(m, |mirror| mirror.get_with(key, copy)) }
    };
    number_or_status(err, get)
}

/// Counts the keys of a mirror.
/// Ownership: none. `err` may be NULL.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: the number, or a negative code: RING_TIMEOUT (the mirror is too stale), or those of
/// ring_mirror_revision().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_size(m: *const ring_mirror_t, err: *mut ring_error_t) -> i64 {
    // SAFETY: the caller passes a valid handle or NULL.
    number_or_status(err, || unsafe { read(m, Mirror::len) }.map(len_u64).map(signed))
}

/// Returns the revision of a mirror's state: that of its last change, or of its load.
/// Ownership: none. `err` may be NULL.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: the revision, or a negative code: RING_INVALID, RING_FORKED, RING_MISUSE, or the one
/// that has ended the mirror, such as RING_CLOSED or RING_TOO_LARGE. `err->detail` is one of
/// RING_CAUSE_MIRROR_*, or 0.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_revision(
    m: *const ring_mirror_t,
    err: *mut ring_error_t,
) -> i64 {
    // SAFETY: the caller passes a valid handle or NULL.
    number_or_status(err, || unsafe { read(m, Mirror::revision) }.map(|it| signed(it.0)))
}

/// Returns a bound on staleness: the mirror has every write that was acknowledged longer ago. On a
/// healthy cluster it stays below about 5 s, or a third of RING_ARG_MAX_STALENESS.
/// Ownership: none. `err` may be NULL.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: the time in nanoseconds, or a negative code of ring_mirror_revision().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_staleness(
    m: *const ring_mirror_t,
    err: *mut ring_error_t,
) -> i64 {
    // SAFETY: the caller passes a valid handle or NULL.
    number_or_status(err, || unsafe { read(m, Mirror::staleness) }.map(nanos).map(signed))
}

/// Begins an iteration over the mirrored keys from `from` (inclusive) to `to` (exclusive; empty: no
/// end), in order. It sees the present state, however long it takes, and delays no change. `flags`
/// may have RING_REVERSE, and RING_PREFIX, which makes `from` a prefix. A `limit` of 0 means all.
/// Ownership: the caller owns *out and frees it with ring_mirror_iter_free(). It keeps the state in
/// memory, and may outlive the mirror and the node. `err` may be NULL.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: RING_OK, or a code of ring_mirror_size().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_scan(
    m: *const ring_mirror_t,
    from: ring_bytes_t,
    to: ring_bytes_t,
    flags: u32,
    limit: u64,
    out: *mut *mut ring_mirror_iter_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let begin = || {
        raw::check_pointer(out, "out")?;
        // SAFETY: the caller passes a valid handle or NULL, and readable views.
        let items =
            unsafe { scan(m, (raw::bytes(from, "from")?, raw::bytes(to, "to")?), flags, limit)? };
        let iter = Box::new(ring_mirror_iter_t { items, lent: Vec::new(), forks: guard::forks() });
        // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
        unsafe { raw::write(out, Box::into_raw(iter), "out") }
    };
    guard::run(err, |_| {}, begin)
}

/// Stores the next items of an iteration in `out`, at most `max`.
/// Ownership: their views are valid until the next call, or until the iterator is freed. `err` may
/// be NULL.
/// Threads: one at a time for each iterator; never blocks.
/// Returns: the number of items, 0 at the end, or a negative code: RING_INVALID, RING_FORKED.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_iter_next(
    it: *mut ring_mirror_iter_t,
    out: *mut ring_mirror_item_t,
    max: u32,
    err: *mut ring_error_t,
) -> i64 {
    let next = || {
        raw::check_pointer(it, "ring_mirror_iter_t")?;
        raw::check_pointer(out, "out")?;
        if max == 0 {
            return Err(Fault::invalid("max: at least 1"));
        }
        // SAFETY: not NULL; the caller passes a valid iterator that no other thread uses.
        let ring_mirror_iter_t { items, lent, forks } = unsafe { &mut *it };
        if *forks != guard::forks() {
            return Err(MirrorError::Forked.into());
        }
        lent.clear();
        lent.extend(items.take(len_usize(max.into())));
        for (index, item) in lent.iter().enumerate() {
            let (key, value) = (ring_bytes_t::lend(&item.key), ring_bytes_t::lend(&item.value));
            let item = ring_mirror_item_t { key, value, revision: item.revision.0 };
            // SAFETY: the caller guarantees `max` writable items, and `index` is less.
            unsafe { out.add(index).write(item) };
        }
        Ok(signed(len_u64(lent.len())))
    };
    number_or_status(err, next)
}

/// Returns the revision of the state that an iteration sees.
/// Ownership: none.
/// Threads: one at a time for each iterator; never blocks.
/// Returns: the revision, or 0 for NULL.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_iter_revision(it: *const ring_mirror_iter_t) -> u64 {
    // SAFETY: the caller passes a valid iterator or NULL.
    unsafe { it.as_ref() }.map_or(0, |iter| iter.items.revision().0)
}

/// Frees an iterator.
/// Ownership: `it` must not be used afterwards. NULL is ignored.
/// Threads: any; never blocks.
/// Returns: nothing.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_iter_free(it: *mut ring_mirror_iter_t) {
    guard::run_or(drop, || {
        raw::check_pointer(it, "ring_mirror_iter_t")?;
        // SAFETY: from `Box::into_raw` in ring_mirror_scan(); the caller passes ownership.
        drop(unsafe { Box::from_raw(it) });
        Ok(())
    });
}

/// Ends a mirror, and releases its copy. Its pending operations and later reads fail with
/// RING_CLOSED. Closing or freeing a node does this to all of its mirrors.
/// Ownership: ring_mirror_free() is still required. NULL is ignored.
/// Threads: any, also during other calls on the mirror; does nothing in callbacks. Does not block.
/// Returns: nothing. In a child of fork() it does nothing.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_close(m: *const ring_mirror_t) {
    // SAFETY: the caller passes a valid handle or NULL.
    guard::run_or(drop, || unsafe { slot(m) }.map(Slot::close));
}

/// Closes and frees a mirror, before or after its node.
/// Ownership: `m` must not be used afterwards. NULL is ignored.
/// Threads: any; does nothing in callbacks. Does not block.
/// Returns: nothing. In a child of fork(), the copy stays allocated.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_mirror_free(m: *mut ring_mirror_t) {
    guard::run_or(drop, || {
        guard::outside_callbacks()?;
        raw::check_pointer(m, "ring_mirror_t")?;
        // SAFETY: from `Box::into_raw` in ring_mirror_new(); the caller passes ownership.
        drop(unsafe { Box::from_raw(m) });
        Ok(())
    });
}

/// Lends the mirror of a handle to `read`.
///
/// # Safety
/// As for [`slot`].
pub(crate) unsafe fn read<T>(
    m: *const ring_mirror_t,
    read: impl FnOnce(&Mirror) -> Result<T, MirrorError>,
) -> Result<T, Fault> {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { slot(m) }?.read(read)
}

/// Begins an iteration, with the arguments of ring_mirror_scan().
///
/// # Safety
/// As for [`slot`].
pub(crate) unsafe fn scan(
    m: *const ring_mirror_t,
    (from, to): (&[u8], &[u8]),
    flags: u32,
    limit: u64,
) -> Result<MirrorItems, Fault> {
    let known = u16::try_from(flags).ok().filter(|it| it & !(RING_PREFIX | RING_REVERSE) == 0);
    let flags = known.ok_or(Fault::invalid("flags: only RING_PREFIX and RING_REVERSE"))?;
    if flags & RING_PREFIX != 0 && !to.is_empty() {
        return Err(Fault::invalid("to: must be empty with RING_PREFIX"));
    }
    let range = range(flags, Bytes::copy_from_slice(from), Bytes::copy_from_slice(to))?;
    let range = if flags & RING_REVERSE == 0 { range } else { range.reverse() };
    let range = if limit == 0 { range } else { range.limit(limit) };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { read(m, |mirror| mirror.scan(range)) }
}

/// Fails inside callbacks.
///
/// # Safety
/// `m` is NULL, or is a handle that was not freed.
unsafe fn slot<'a>(m: *const ring_mirror_t) -> Result<&'a Slot, Fault> {
    guard::outside_callbacks()?;
    raw::check_pointer(m, "ring_mirror_t")?;
    // SAFETY: the pointer is not NULL, and the caller guarantees that it is a valid handle.
    Ok(unsafe { &(*m).slot })
}

/// Runs an export that returns a number or a negative status.
fn number_or_status(err: *mut ring_error_t, body: impl FnOnce() -> Result<i64, Fault>) -> i64 {
    let mut number = 0;
    let status = guard::run(err, |_| {}, || body().map(|result| number = result));
    if status == RING_OK { number } else { status.into() }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
