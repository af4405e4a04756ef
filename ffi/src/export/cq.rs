//! Exports: completion queues.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::ffi::c_void;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::ids::len_u64;

use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::{ring_bytes_t, ring_cq_options_t, ring_error_t, ring_event_t};
use crate::node::system;
use crate::queue::{Event, Queue, Take, Wake};
use crate::sys::{guard, raw};

/// A completion queue: filled by many threads, drained by one at a time.
pub struct ring_cq_t {
    queue: Arc<Queue>,
}

/// The host program's `wake` callback and its argument.
struct HostWake {
    wake: unsafe extern "C" fn(arg: *mut c_void),
    arg: *mut c_void,
}

// SAFETY: the header documents that `wake` is called from any thread.
unsafe impl Send for HostWake {}
// SAFETY: the header documents that `wake` may be called from any thread.
unsafe impl Sync for HostWake {}

impl HostWake {
    fn call(&self) {
        // SAFETY: the host keeps the callback and its argument valid until ring_cq_free() has
        // returned, and `Queue` never calls it after that.
        unsafe { (self.wake)(self.arg) };
    }
}

/// Returns the queue of a handle. Fails in a forked child and inside callbacks.
///
/// # Safety
/// `cq` is NULL or came from ring_cq_open() and was not freed.
pub(crate) unsafe fn queue<'a>(cq: *const ring_cq_t) -> Result<&'a Arc<Queue>, Fault> {
    guard::outside_callbacks()?;
    raw::check_pointer(cq, "ring_cq_t")?;
    // SAFETY: the pointer is not NULL, and the caller guarantees that it is a valid handle.
    let queue = unsafe { &(*cq).queue };
    queue.same_process()?;
    Ok(queue)
}

/// Creates a completion queue; `o` may be NULL.
/// Ownership: the caller owns *out and frees it with ring_cq_free().
/// Threads: any; does not block.
/// Returns: RING_OK, RING_INVALID, RING_IO (out of file descriptors), RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_open(
    o: *const ring_cq_options_t,
    out: *mut *mut ring_cq_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe { open(o, out, err, |wake| Queue::new(wake).map_err(system)) }
}

/// Like ring_cq_open(), but the queue has no file descriptor. Wait for its events with `wake`,
/// ring_cq_wait() or ring_cq_notify().
/// Ownership: the caller owns *out and frees it with ring_cq_free().
/// Threads: any; does not block.
/// Returns: RING_OK, RING_INVALID, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_open_without_fd(
    o: *const ring_cq_options_t,
    out: *mut *mut ring_cq_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe { open(o, out, err, |wake| Ok(Queue::without_fd(wake))) }
}

/// Returns a file descriptor for poll() that is readable while events are queued. Never read from
/// it.
/// Ownership: the queue owns the descriptor and closes it when freed.
/// Threads: any; never blocks.
/// Returns: the descriptor, or a negative code: RING_INVALID (also if the queue has none),
/// RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_fd(cq: *const ring_cq_t) -> i32 {
    // SAFETY: the caller passes a valid handle or NULL.
    guard::run_or(|fault| fault.code, || Ok(unsafe { queue(cq)? }.fd()))
}

/// Waits up to `timeout_ns` for events (negative: indefinitely; 0: only checks). Meanwhile it may
/// read a client's replies, and so call the `wake` of any queue of that node.
/// Ownership: none.
/// Threads: any, but not in callbacks; blocks. ring_cq_wakeup() and ring_cq_free() end the wait.
/// Returns: RING_OK, RING_TIMEOUT, RING_AGAIN (woken), RING_CLOSED, RING_INVALID, RING_FORKED,
/// RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_wait(cq: *mut ring_cq_t, timeout_ns: i64) -> ring_status_t {
    guard::run(
        std::ptr::null_mut(),
        |_| {},
        || {
            // SAFETY: the handle is valid or NULL. The queue is cloned, because another thread may
            // free the handle.
            let queue = Arc::clone(unsafe { queue(cq)? });
            queue.wait(u64::try_from(timeout_ns).ok().map(Duration::from_nanos))
        },
    )
}

/// Waits for the events of `cq` without blocking: adds one RING_EV_DONE with `tag` and the id 0 to
/// the queue `to`. Its status is RING_OK once `cq` may have events, which can be at once;
/// RING_AGAIN after ring_cq_wakeup(cq); or RING_CLOSED after ring_cq_free(cq).
/// Ownership: none. Either queue may be freed first.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, or a code after which no event follows: RING_AGAIN (65,536 such waits for `cq`
/// are pending), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_notify(
    cq: *mut ring_cq_t,
    to: *mut ring_cq_t,
    tag: u64,
) -> ring_status_t {
    guard::run(
        std::ptr::null_mut(),
        |_| {},
        || {
            // SAFETY: each handle is valid or NULL. The queues are cloned, because the thread that
            // receives the event may free the handles.
            let (cq, to) = unsafe { (Arc::clone(queue(cq)?), Arc::clone(queue(to)?)) };
            cq.notify(&to, tag)
        },
    )
}

/// Ends the current or the next ring_cq_wait() and each pending ring_cq_notify(), and makes the
/// descriptor readable.
/// Ownership: none.
/// Threads: any, also in callbacks; does not block.
/// Returns: nothing. NULL is ignored, as is a queue inherited through fork().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_wakeup(cq: *mut ring_cq_t) {
    guard::run_or(drop, || {
        raw::check_pointer(cq, "ring_cq_t")?;
        // SAFETY: the handle is not NULL, and the caller guarantees that it is valid. The queue is
        // cloned, because the thread that wakes may free the handle at once.
        let queue = Arc::clone(unsafe { &(*cq).queue });
        queue.same_process()?;
        queue.wakeup();
        Ok(())
    });
}

/// Removes up to `max` events from the queue, in the order in which they happened.
/// Ownership: pass every event to ring_events_release(); its data is valid until then.
/// Threads: one at a time, not in callbacks; does not block.
/// Returns: the number of events, or a negative code: RING_MISUSE (a second thread), RING_INVALID,
/// RING_FORKED.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_drain(
    cq: *mut ring_cq_t,
    out: *mut ring_event_t,
    max: u32,
) -> i32 {
    guard::run_or(
        |fault| fault.code,
        || {
            // SAFETY: the handle is valid or NULL. The queue is cloned, because the continuation of
            // a scan may outlive it.
            let queue = Arc::clone(unsafe { queue(cq)? });
            let max = i32::try_from(max).unwrap_or(i32::MAX);
            if max == 0 {
                return Ok(0);
            }
            raw::check_pointer(out, "out")?;
            let most = usize::try_from(max).unwrap_or(0);
            let mut next = 0;
            let taken = queue.drain(|event| {
                if next == most {
                    return Take::Full;
                }
                let event = lend(event);
                // SAFETY: the caller guarantees room for `max` events at `out`, and `next` is less
                // than `max`.
                unsafe { out.add(next).write(event) };
                next += 1;
                Take::Took
            })?;
            Ok(i32::try_from(taken).unwrap_or(i32::MAX))
        },
    )
}

/// Releases events from ring_cq_drain() or ring_call().
/// Ownership: the events' data must not be used afterwards. A second release does nothing.
/// Threads: any, also in callbacks; does not block.
/// Returns: nothing.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_events_release(ev: *mut ring_event_t, n: u32) {
    guard::run_or(drop, || {
        let n = usize::try_from(n).unwrap_or(0);
        if n == 0 {
            return Ok(());
        }
        raw::check_pointer(ev, "ev")?;
        // SAFETY: the caller guarantees that the array holds `n` events that a drain has filled.
        for event in unsafe { slice::from_raw_parts_mut(ev, n) } {
            event.data = ring_bytes_t::lend(&[]);
            let owner = std::mem::replace(&mut event.owner, std::ptr::null_mut());
            if !owner.is_null() {
                // SAFETY: `lend` created the box. It has not been released, because releasing sets
                // `owner` to NULL.
                drop(unsafe { Box::from_raw(owner.cast::<Bytes>()) });
            }
        }
        Ok(())
    });
}

/// Like ring_cq_drain(), for bindings: copies whole events into `buf`. Each event is tag u64, id
/// u64, kind u32, status i32, a u64, b u64, length u32, 0 u32, then the data, padded with zeros to
/// a multiple of 8 bytes. Numbers are in native byte order.
/// Ownership: the caller owns `buf`; there is nothing to release.
/// Threads: one at a time, not in callbacks; does not block.
/// Returns: the number of bytes written. A result of -48 or less means that `buf` is too small for
/// the first event; the result is then the negated size of that event. Other negative results are
/// codes: RING_MISUSE (a second thread), RING_INVALID, RING_FORKED.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_drain_packed(
    cq: *mut ring_cq_t,
    buf: *mut c_void,
    cap: usize,
) -> i64 {
    guard::run_or(
        |fault| i64::from(fault.code),
        || {
            // SAFETY: the handle is valid or NULL. The queue is cloned, because the continuation of
            // a scan may outlive it.
            let queue = Arc::clone(unsafe { queue(cq)? });
            if cap > 0 {
                raw::check_pointer(buf.cast::<u8>(), "buf")?;
            }
            let cap = cap.min(usize::try_from(isize::MAX).unwrap_or(usize::MAX));
            let mut written = 0;
            let mut needed = None;
            queue.drain(|event| {
                let size = packed_size(event);
                if size > cap - written {
                    if written == 0 {
                        needed = Some(size);
                    }
                    return Take::Full;
                }
                // SAFETY: the caller guarantees `cap` writable bytes at `buf`, and at least `size`
                // of those bytes are still unused.
                unsafe { pack(event, buf.cast::<u8>().add(written)) };
                written += size;
                Take::Took
            })?;
            let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
            Ok(needed.map_or_else(|| count(written), |needed| -count(needed)))
        },
    )
}

/// Frees a queue. Queued events are dropped, as are events that a node adds later. The queue's jobs
/// (ring_backup_start()) are cancelled.
/// Ownership: `cq` must not be used afterwards, and `wake` is no longer called. NULL is ignored.
/// Threads: any; does nothing in callbacks. Blocks until a running `wake` has returned and the jobs
/// have cleaned up.
/// Returns: nothing. In a child of fork() it does nothing, and the memory stays allocated.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cq_free(cq: *mut ring_cq_t) {
    guard::run_or(drop, || {
        // SAFETY: the caller passes a valid handle or NULL.
        unsafe { queue(cq)? };
        // SAFETY: from `Box::into_raw` in ring_cq_open(); the caller passes ownership.
        let handle = unsafe { Box::from_raw(cq) };
        handle.queue.free();
        Ok(())
    });
}

/// # Safety
/// The pointers meet the requirements of ring_cq_open().
unsafe fn open(
    o: *const ring_cq_options_t,
    out: *mut *mut ring_cq_t,
    err: *mut ring_error_t,
    new: fn(Option<Wake>) -> Result<Queue, Fault>,
) -> ring_status_t {
    guard::run(
        err,
        |_| {},
        || {
            guard::outside_callbacks()?;
            guard::begin();
            raw::check_pointer(out, "out")?;
            let mut wake: Option<Wake> = None;
            if !o.is_null() {
                // SAFETY: the caller's struct is readable for its `size`.
                let options = unsafe { raw::read(o, "ring_cq_options_t")? };
                if options.flags != 0 {
                    return Err(Fault::invalid("ring_cq_options_t: unknown flags"));
                }
                if let Some(function) = options.wake {
                    let host = HostWake { wake: function, arg: options.wake_arg };
                    wake = Some(Box::new(move || host.call()));
                }
            }
            let handle = Box::into_raw(Box::new(ring_cq_t { queue: Arc::new(new(wake)?) }));
            // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
            unsafe { raw::write(out, handle, "out") }
        },
    )
}

/// Converts an event to its C form without copying its data.
pub(crate) fn lend(event: &mut Event) -> ring_event_t {
    let data = std::mem::take(&mut event.data);
    let (view, owner) = if data.is_empty() {
        (ring_bytes_t::lend(&[]), std::ptr::null_mut())
    } else {
        let owner = Box::new(data);
        (ring_bytes_t::lend(&owner), Box::into_raw(owner).cast::<c_void>())
    };
    ring_event_t {
        tag: event.tag,
        id: event.id,
        kind: event.kind,
        status: event.status,
        a: event.a,
        b: event.b,
        data: view,
        owner,
    }
}

fn packed_size(event: &Event) -> usize {
    PACKED_HEAD + event.data.len().next_multiple_of(8)
}

/// # Safety
/// `packed_size` bytes are writable at `to`.
unsafe fn pack(event: &Event, to: *mut u8) {
    let mut head = [0; PACKED_HEAD];
    let len = u32::try_from(event.data.len()).unwrap_or(u32::MAX);
    let fields: [&[u8]; 7] = [
        &event.tag.to_ne_bytes(),
        &event.id.to_ne_bytes(),
        &event.kind.to_ne_bytes(),
        &event.status.to_ne_bytes(),
        &event.a.to_ne_bytes(),
        &event.b.to_ne_bytes(),
        &len.to_ne_bytes(),
    ];
    for (to, from) in head.iter_mut().zip(fields.into_iter().flatten()) {
        *to = *from;
    }
    let padding = packed_size(event) - PACKED_HEAD - event.data.len();
    // SAFETY: the three parts are contiguous and total `packed_size` bytes. The caller guarantees
    // that this many bytes are writable. The destination is the host's memory, so it does not
    // overlap the library's memory.
    unsafe {
        to.copy_from_nonoverlapping(head.as_ptr(), PACKED_HEAD);
        to.add(PACKED_HEAD).copy_from_nonoverlapping(event.data.as_ptr(), event.data.len());
        to.add(PACKED_HEAD + event.data.len()).write_bytes(0, padding);
    }
    debug_assert!(
        len_u64(event.data.len()) <= u64::from(u32::MAX),
        "an event's length fits in a u32"
    );
}

const PACKED_HEAD: usize = 48;
const _: () = assert!(PACKED_HEAD == 4 * 8 + 2 * 4 + 2 * 4);
// ring_cq_drain_packed() returns a code or a negated size; the two must not overlap.
const _: () = assert!(status::RING_RESET == -20 && PACKED_HEAD > 20);
