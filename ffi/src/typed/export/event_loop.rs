//! Exports: loops.

use std::ffi::c_void;
use std::ptr;
use std::sync::Arc;

use super::{clear, no_error, share};
use crate::error::Fault;
use crate::export::node::ring_node_t;
use crate::header::status::ring_status_t;
use crate::header::types::{ring_error_t, ring_id_t};
use crate::sys::{guard, raw};
use crate::typed::arena::OwnedResult;
use crate::typed::arguments::{borrow, take};
use crate::typed::event_loop::libring_loop_t;
use crate::typed::operation::libring_op_t;
use crate::typed::running::Progress;
use crate::typed::types::libring_result_t;

/// Receives a result, the end of an operation, or both; the other is NULL. Only the last call has
/// `end`, whose code is RING_OK with a single result, LIBRING_END after many, or a failure.
pub type libring_callback_t = Option<
    unsafe extern "C" fn(arg: *mut c_void, owned: *mut libring_result_t, end: *const ring_error_t),
>;

struct HostCallback {
    function: unsafe extern "C" fn(*mut c_void, *mut libring_result_t, *const ring_error_t),
    arg: *mut c_void,
}

// SAFETY: the header documents that callbacks run on the thread that dispatches.
unsafe impl Send for HostCallback {}
// SAFETY: one thread at a time dispatches.
unsafe impl Sync for HostCallback {}

impl HostCallback {
    fn call(&self, progress: Progress) {
        let result = progress.result.map_or(ptr::null_mut(), OwnedResult::into_raw);
        let end = progress.end.map(|fault| {
            let mut end = no_error();
            // SAFETY: `end` is a whole `ring_error_t`.
            unsafe { raw::write_error(&raw mut end, &fault) };
            end
        });
        // SAFETY: the program keeps the function and its argument valid until the last call.
        unsafe {
            (self.function)(self.arg, result, end.as_ref().map_or(ptr::null(), ptr::from_ref))
        };
    }
}

/// Creates a loop for a node, which may still be starting. Free *out with libring_loop_free().
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_open(
    node: *mut ring_node_t,
    out: *mut *mut libring_loop_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL.
    let open = || unsafe {
        clear(out, err);
        raw::check_pointer(out, "out")?;
        let opened = libring_loop_t::new(borrow(node, "ring_node_t")?.downgrade()?)?;
        raw::write(out, Arc::into_raw(Arc::new(opened)).cast_mut(), "out")
    };
    guard::run(err, |_| {}, open)
}

/// Returns a descriptor that is readable while callbacks may be due, or a negative status. Poll it
/// level-triggered; never read or close it.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_fd(event_loop: *const libring_loop_t) -> i32 {
    // SAFETY: the caller passes a valid loop or NULL.
    guard::run_or(|fault| fault.code, || Ok(unsafe { shared(event_loop) }?.queue.fd()))
}

/// Starts an operation, and returns its id. `callback` reports a refusal too. Any thread may call
/// it. Returns 0, and no callback follows, only for a NULL loop or callback, in a child of fork(),
/// or while the loop is being freed.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_start(
    event_loop: *mut libring_loop_t,
    owned: *mut libring_op_t,
    callback: libring_callback_t,
    arg: *mut c_void,
) -> ring_id_t {
    // SAFETY: the caller passes valid pointers or NULL, and ownership of the operation.
    let start = || unsafe {
        let op = take(owned);
        let host =
            HostCallback { function: callback.ok_or(Fault::invalid("callback: NULL"))?, arg };
        shared(event_loop)?.start(op, Arc::new(move |progress| host.call(progress)))
    };
    guard::run_or(|_| 0, start)
}

/// Stops an operation as libring_iter_stop() does, or cancels one that has a single result. Its
/// last callback follows. An operation that has ended is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_stop(event_loop: *mut libring_loop_t, id: ring_id_t) {
    // SAFETY: the caller passes a valid loop or NULL.
    guard::run_or(drop, || unsafe { shared(event_loop) }.map(|shared| shared.stop(id)));
}

/// As libring_iter_set_concurrency(). An operation that has ended is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_set_concurrency(
    event_loop: *mut libring_loop_t,
    id: ring_id_t,
    concurrency: u32,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes a writable `err` or NULL.
    unsafe { raw::offer(err, no_error()) };
    // SAFETY: the caller passes a valid loop or NULL.
    guard::run(err, |_| {}, || unsafe { shared(event_loop) }?.set_concurrency(id, concurrency))
}

/// Runs up to 256 callbacks that are due, without blocking. Returns their number, or a negative
/// status: RING_MISUSE if the loop is dispatching already.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_dispatch(event_loop: *mut libring_loop_t) -> i32 {
    // SAFETY: the caller passes a valid loop or NULL.
    guard::run_or(|fault| fault.code, || unsafe { shared(event_loop) }?.dispatch())
}

/// Cancels all operations and their jobs, runs their last callbacks, and frees the loop. Call it on
/// the thread that dispatches. Inside a callback, it acts when the callback has returned. NULL is
/// ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_loop_free(owned: *mut libring_loop_t) {
    // SAFETY: the caller passes its reference to a valid loop, or NULL.
    guard::run_or(drop, || unsafe {
        let shared = shared(owned)?;
        Arc::decrement_strong_count(owned);
        shared.close()
    });
}

/// # Safety
/// As for [`share`].
unsafe fn shared(event_loop: *const libring_loop_t) -> Result<Arc<libring_loop_t>, Fault> {
    // SAFETY: the caller passes a valid loop or NULL.
    let shared = unsafe { share(event_loop, "libring_loop_t")? };
    shared.queue.same_process().map(|()| shared)
}
