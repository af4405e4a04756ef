//! Exports: calls, iterators and transactions.

use std::ffi::c_void;
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use super::{clear, no_error, share, wait_on_node};
use crate::error::Fault;
use crate::export::node::ring_node_t;
use crate::header::status::ring_status_t;
use crate::header::types::ring_error_t;
use crate::sys::{guard, raw};
use crate::typed::arguments::{borrow, take};
use crate::typed::iterator::libring_iter_t;
use crate::typed::operation::libring_op_t;
use crate::typed::running;
use crate::typed::transaction::{libring_txn_t, transact};
use crate::typed::types::{LIBRING_FOREVER, libring_result_t};

/// Runs an operation that has one result, and waits for it. `out` may be NULL, except for a new
/// lease, a claim, a take or a subscription. Any number of threads may call at once.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_call(
    node: *mut ring_node_t,
    owned: *mut libring_op_t,
    out: *mut *mut libring_result_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and ownership of the operation.
    unsafe {
        clear(out, err);
        let op = take(owned);
        wait_on_node(node, err, |handle| {
            let result = running::call(handle, &mut *op?, !out.is_null())?;
            result.map_or(Ok(()), |result| raw::write(out, result.into_raw(), "out"))
        })
    }
}

/// Starts an operation that has many results. It waits until a watch, a tail or a worker is
/// established. Free *out with libring_iter_free().
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_iter_open(
    node: *mut ring_node_t,
    owned: *mut libring_op_t,
    out: *mut *mut libring_iter_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and ownership of the operation.
    unsafe {
        clear(out, err);
        let op = take(owned);
        wait_on_node(node, err, |handle| {
            raw::check_pointer(out, "out")?;
            let iter = Arc::new(libring_iter_t::open(handle, &mut *op?)?);
            raw::write(out, Arc::into_raw(iter).cast_mut(), "out")
        })
    }
}

/// Waits for the next result. Returns RING_AGAIN if none came in time. After the last result,
/// every call returns LIBRING_END or the operation's failure. Threads may share an iterator.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_iter_next(
    iter: *mut libring_iter_t,
    timeout_ms: i64,
    out: *mut *mut libring_result_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let next = || {
        raw::check_pointer(out, "out")?;
        if timeout_ms < LIBRING_FOREVER {
            return Err(Fault::invalid("timeout_ms must be at least 0, or LIBRING_FOREVER"));
        }
        let timeout = u64::try_from(timeout_ms).ok().map(Duration::from_millis);
        // SAFETY: the caller passes a valid iterator or NULL, and a writable `out`.
        unsafe { raw::write(out, iterator(iter)?.next(timeout)?.into_raw(), "out") }
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { clear(out, err) };
    guard::run(err, |_| {}, next)
}

/// Ends an iterator with LIBRING_END, once its running jobs are answered. Does not block. Any
/// thread may call it, but not a signal handler. NULL is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_iter_stop(iter: *mut libring_iter_t) {
    // SAFETY: the caller passes a valid iterator or NULL.
    guard::run_or(drop, || unsafe { iterator(iter) }.map(|iter| iter.stop()));
}

/// Changes the concurrency of libring_op_queue_work(), 0 to 4,096. Jobs that were delivered are not
/// affected. Does not block. Any thread may call it, but not a signal handler.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_iter_set_concurrency(
    iter: *mut libring_iter_t,
    concurrency: u32,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes a writable `err` or NULL.
    unsafe { raw::offer(err, no_error()) };
    // SAFETY: the caller passes a valid iterator or NULL.
    guard::run(err, |_| {}, || unsafe { iterator(iter) }?.set_concurrency(concurrency))
}

/// Frees an iterator. It cancels running jobs, and fails unanswered requests. NULL is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_iter_free(owned: *mut libring_iter_t) {
    // SAFETY: the caller passes its reference to a valid iterator, or NULL.
    guard::run_or(drop, || unsafe {
        iterator(owned)?.close();
        Arc::decrement_strong_count(owned);
        Ok(())
    });
}

/// Runs `body` on this thread, and commits its steps if it returns RING_OK. Any other status, such
/// as LIBRING_ABORTED, aborts the transaction and is returned. `body` runs again if something that
/// it has read has changed, until the node's timeout. An exception that leaves `body` aborts the
/// process.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_transact(
    node: *mut ring_node_t,
    body: Option<
        unsafe extern "C" fn(txn: *mut libring_txn_t<'_>, arg: *mut c_void) -> ring_status_t,
    >,
    arg: *mut c_void,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL. The body only passes `txn` back.
    unsafe {
        raw::offer(err, no_error());
        wait_on_node(node, err, |handle| {
            let body = body.ok_or(Fault::invalid("body: NULL"))?;
            transact(handle, &|txn| body(ptr::from_ref(txn).cast_mut(), arg))
        })
    }
}

/// Adds a step to a transaction, or runs a get or a scan in it. A get has a `value`, and a scan has
/// `items` with `key` and `value`; *borrowed lasts until the body returns. `borrowed` may be NULL.
/// After any failure but RING_NOT_FOUND, libring_transact() commits nothing, and reports it.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_txn_call(
    txn: *mut libring_txn_t<'_>,
    owned: *mut libring_op_t,
    borrowed: *mut *const libring_result_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and ownership of the operation.
    let call = || unsafe {
        raw::offer(borrowed, ptr::null());
        let op = take(owned);
        raw::offer(borrowed, borrow(txn, "libring_txn_t")?.call(op)?);
        Ok(())
    };
    guard::run(ptr::null_mut(), |_| {}, call)
}

/// # Safety
/// As for [`share`].
unsafe fn iterator(iter: *const libring_iter_t) -> Result<Arc<libring_iter_t>, Fault> {
    // SAFETY: the caller passes a valid iterator or NULL.
    let iter = unsafe { share(iter, "libring_iter_t")? };
    iter.queue.same_process().map(|()| iter)
}
