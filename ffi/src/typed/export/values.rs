//! Exports: options, results, leases, jobs and requests.

use std::ffi::{c_char, c_void};

use libring::Token;

use super::no_error;
use crate::error::Fault;
use crate::export::node::ring_node_t;
use crate::header::status::ring_status_t;
use crate::header::types::{ring_bytes_t, ring_error_t};
use crate::node::Handle;
use crate::op::topic::work;
use crate::sys::{guard, raw};
use crate::typed::arena::OwnedResult;
use crate::typed::arguments::{adopt, borrow, delivery, holder, string, take, view};
use crate::typed::operation::libring_op_t;
use crate::typed::options::{
    BYTES_SETTINGS, INT_SETTINGS, Setting, libring_bytes_option_t, libring_int_option_t,
};
use crate::typed::types::{libring_job_t, libring_lease_t, libring_request_t, libring_result_t};

/// Returns a view of `len` bytes. ring_text() does that for a string.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub extern "C" fn libring_bytes(data: *const c_void, len: usize) -> ring_bytes_t {
    ring_bytes_t { ptr: data.cast(), len }
}

/// Sets a numeric option, or a switch to 0 or 1.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_set_int(
    op: *mut libring_op_t,
    option: libring_int_option_t,
    value: i64,
) {
    // SAFETY: the caller passes a valid operation or NULL.
    unsafe { change(op, |op| op.set_int(find(INT_SETTINGS, option, "libring_set_int")?, value)) }
}

/// Sets an option whose value is bytes or text.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_set_bytes(
    op: *mut libring_op_t,
    option: libring_bytes_option_t,
    value: ring_bytes_t,
) {
    // SAFETY: the caller passes a valid operation or NULL, and a readable view.
    unsafe {
        change(op, |op| {
            let setting = find(BYTES_SETTINGS, option, "libring_set_bytes")?;
            op.set_bytes(setting, view(value, setting.name)?)
        });
    }
}

/// Adds a header to a record, a job, a request or a response.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_set_header(
    op: *mut libring_op_t,
    name: *const c_char,
    value: ring_bytes_t,
) {
    // SAFETY: the caller passes a valid operation and string or NULL, and a readable view.
    unsafe {
        change(op, |op| op.set_header(string(name, "a header's name")?, view(value, "a header")?));
    }
}

/// Gives the job of a libring_op_job_add() up to 999 children, which are such operations on the
/// same queue. The job is delayed until all of them have ended. A further call adds children.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_set_children(
    op: *mut libring_op_t,
    owned: *const *mut libring_op_t,
    count: usize,
) {
    // SAFETY: the caller passes a valid operation or NULL, and ownership of those in the array.
    unsafe { change(op, |op| adopt(op, owned, count).and_then(|()| op.make_parent())) }
}

/// Frees an operation that will not run. NULL is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_op_free(owned: *mut libring_op_t) {
    // SAFETY: the caller passes ownership of a valid operation, or NULL.
    guard::run_or(drop, || unsafe { take(owned) }.map(drop));
}

/// Frees a result. An unanswered job or request then fails, once no operation refers to it; a taken
/// job is released instead. NULL is ignored.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_result_free(owned: *mut libring_result_t) {
    guard::run_or(drop, || {
        raw::check_pointer(owned, "libring_result_t")?;
        // SAFETY: from `OwnedResult::into_raw`; the caller passes ownership.
        drop(unsafe { Box::from_raw(owned.cast::<OwnedResult>()) });
        Ok(())
    });
}

/// Whether this node may still rely on a lease, by its own clock. Does not block. False for NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_lease_held(
    node: *mut ring_node_t,
    lease: *const libring_lease_t,
) -> bool {
    // SAFETY: the caller passes valid pointers or NULL.
    let check = || unsafe {
        let handle = crate::export::node::node(node)?;
        let lease = borrow(lease, "lease")?;
        let name = string(lease.name, "lease")?;
        Ok(handle.node.is_lease_held(name, holder(lease)?, Token(lease.token)))
    };
    guard::run_or(|_| false, check)
}

/// Whether the work on a running job should stop, because the job was cancelled or may run
/// elsewhere. Does not block. True for NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_job_cancelled(job: *const libring_job_t) -> bool {
    // SAFETY: the caller passes a valid job or NULL.
    guard::run_or(
        |_| true,
        || Ok(unsafe { delivery(borrow(job, "job")?.internal) }?.is_cancelled()),
    )
}

/// Whether the node holds a running job: its claim cannot have timed out by the node's clock, and
/// is not known to be ended or cancelled. Does not block. False for NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_job_held(job: *const libring_job_t) -> bool {
    // SAFETY: the caller passes a valid job or NULL.
    guard::run_or(|_| false, || Ok(unsafe { delivery(borrow(job, "job")?.internal) }?.is_held()))
}

/// Sets the progress of a running job, up to 1 KiB, from any thread. Does not block. The queue
/// receives the first value at once, and then the latest at most once a second.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_job_set_progress(
    job: *const libring_job_t,
    progress: ring_bytes_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and a readable view.
    unsafe {
        on_run(job, err, |node, run| work::set_progress(node, run, view(progress, "progress")?))
    }
}

/// Sets the result of a running job, up to 64 KiB, from any thread. Does not block. It appears with
/// the job's completion. A second, different result is RING_INVALID, and a late one RING_FENCED.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn libring_job_set_result(
    job: *const libring_job_t,
    result: ring_bytes_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and a readable view.
    unsafe { on_run(job, err, |node, run| work::set_result(node, run, view(result, "result")?)) }
}

/// Whether the caller of a request no longer waits. Does not block. True for NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_request_cancelled(request: *const libring_request_t) -> bool {
    // SAFETY: the caller passes a valid request or NULL.
    let check = || Ok(unsafe { delivery(borrow(request, "request")?.internal) }?.is_cancelled());
    guard::run_or(|_| true, check)
}

/// # Safety
/// `op` is NULL, or is a valid operation that no other thread uses.
unsafe fn change(op: *mut libring_op_t, how: impl FnOnce(&mut libring_op_t) -> Result<(), Fault>) {
    guard::run_or(drop, || {
        raw::check_pointer(op, "libring_op_t")?;
        // SAFETY: not NULL and aligned; the caller guarantees the rest.
        unsafe { &mut *op }.attempt(how);
        Ok(())
    });
}

/// # Safety
/// `job` is valid or NULL, and `err` is writable or NULL.
unsafe fn on_run(
    job: *const libring_job_t,
    err: *mut ring_error_t,
    body: impl FnOnce(&Handle, u64) -> Result<(), Fault>,
) -> ring_status_t {
    // SAFETY: the caller guarantees both pointers.
    let delivery = unsafe {
        raw::offer(err, no_error());
        borrow(job, "job").and_then(|job| delivery(job.internal))
    };
    let run = guard::outside_callbacks().and(delivery).and_then(|it| Ok((it.node()?, it.id())));
    let defect = |text: &str| run.iter().for_each(|(handle, _)| handle.defect(text));
    guard::run(err, defect, || run.clone().and_then(|(handle, id)| body(&handle, id)))
}

fn find(among: &[&'static Setting], number: u32, setter: &str) -> Result<&'static Setting, Fault> {
    among.iter().copied().find(|setting| setting.number == number).ok_or_else(|| {
        let other = INT_SETTINGS.iter().chain(BYTES_SETTINGS).find(|it| it.number == number);
        let name = other.map_or_else(|| number.to_string(), |setting| setting.name.into());
        Fault::invalid(format!("{name} is not an option of {setter}"))
    })
}
