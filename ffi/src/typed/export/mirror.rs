//! Exports: the reads of a mirror.

use super::{clear, no_error};
use crate::error::Fault;
use crate::export::mirror::{
    read, ring_mirror_close, ring_mirror_revision, ring_mirror_size, ring_mirror_staleness,
    ring_mirror_t, scan,
};
use crate::header::status::{RING_NOT_FOUND, ring_status_t};
use crate::header::types::{ring_bytes_t, ring_error_t};
use crate::sys::{guard, raw};
use crate::typed::arena::OwnedResult;
use crate::typed::arguments::view;
use crate::typed::decode::age_ms;
use crate::typed::types::libring_result_t;

/// Reads a key of a mirror, or fails with RING_NOT_FOUND. The result has `value` and `revision`.
/// `out` may be NULL. Like all reads of a mirror, it works on any thread and never waits for I/O.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_get(
    mirror: *const ring_mirror_t,
    key: ring_bytes_t,
    out: *mut *mut libring_result_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let get = || {
        // SAFETY: the caller passes a valid mirror or NULL, and a readable view.
        let found = unsafe { view(key, "key").and_then(|key| read(mirror, |it| it.get(key)))? };
        let missing = || Fault::new(RING_NOT_FOUND, "libring_mirror_get: there is no such key");
        let found = found.ok_or_else(missing)?;
        if out.is_null() {
            return Ok(());
        }
        let result = OwnedResult::build(|arena| {
            let mut result = libring_result_t { revision: found.revision.0, ..Default::default() };
            result.set_value(&found.value, arena);
            result
        });
        // SAFETY: the caller guarantees that `out` is writable.
        unsafe { raw::write(out, result.into_raw(), "out") }
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { clear(out, err) };
    guard::run(err, |_| {}, get)
}

/// Copies the mirrored keys from `from` (inclusive) to `to` (exclusive; empty: no end) out of one
/// state. `flags` may have RING_REVERSE, and RING_PREFIX, which makes `from` a prefix. A `limit` of
/// 0 means all. The result has `revision`, and `items` with `key`, `value` and `revision`.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_scan(
    mirror: *const ring_mirror_t,
    from: ring_bytes_t,
    to: ring_bytes_t,
    flags: u32,
    limit: u64,
    out: *mut *mut libring_result_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let copy = || {
        raw::check_pointer(out, "out")?;
        // SAFETY: the caller passes a valid mirror or NULL, and readable views.
        let items = unsafe { scan(mirror, (view(from, "from")?, view(to, "to")?), flags, limit)? };
        let result = OwnedResult::build(|arena| {
            let revision = items.revision().0;
            let mut result = libring_result_t { revision, ..Default::default() };
            result.set_items(items, arena, |copy, item, arena| {
                copy.set_key(&item.key, arena);
                copy.set_value(&item.value, arena);
                copy.revision = item.revision.0;
            });
            result
        });
        // SAFETY: the caller guarantees that `out` is writable.
        unsafe { raw::write(out, result.into_raw(), "out") }
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { clear(out, err) };
    guard::run(err, |_| {}, copy)
}

/// Returns the number of a mirror's keys, or a negative status.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_size(
    mirror: *const ring_mirror_t,
    err: *mut ring_error_t,
) -> i64 {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe {
        raw::offer(err, no_error());
        ring_mirror_size(mirror, err)
    }
}

/// Returns the revision of a mirror's state, or a negative status.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_revision(
    mirror: *const ring_mirror_t,
    err: *mut ring_error_t,
) -> i64 {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe {
        raw::offer(err, no_error());
        ring_mirror_revision(mirror, err)
    }
}

/// Returns a bound on staleness, or a negative status. The mirror has every write that was
/// acknowledged longer ago.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_staleness_ms(
    mirror: *const ring_mirror_t,
    err: *mut ring_error_t,
) -> i64 {
    // SAFETY: the caller passes valid pointers or NULL.
    let nanos = unsafe {
        raw::offer(err, no_error());
        ring_mirror_staleness(mirror, err)
    };
    u64::try_from(nanos).map_or(nanos, age_ms)
}

/// Ends a mirror before its result is freed: waits and reads on other threads then fail with
/// RING_CLOSED. Does not block. NULL is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_mirror_close(mirror: *const ring_mirror_t) {
    // SAFETY: the caller passes a valid mirror or NULL.
    unsafe { ring_mirror_close(mirror) }
}
