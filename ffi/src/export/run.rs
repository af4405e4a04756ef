//! Exports: the progress, the result and the claim of a running job.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::ptr;
use std::sync::Arc;

use super::node::{on_node, ring_node_t};
use crate::header::status::{RING_OK, ring_status_t};
use crate::header::types::{ring_bytes_t, ring_error_t, ring_id_t};
use crate::node::Handle;
use crate::op::topic::work;
use crate::sys::raw;

/// Sets the progress of a taken job's run, or of a run of RING_OP_QUEUE_WORK after
/// RING_OP_RUN_BEGIN. The queue receives the first value at once, and then the latest at most once
/// a second. A finished run ignores it.
/// Ownership: copies `progress`.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_INVALID (also above RING_PROGRESS_BYTES_MAX), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_run_set_progress(
    n: *mut ring_node_t,
    run: ring_id_t,
    progress: ring_bytes_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and a readable view.
    unsafe {
        on_node(n, err, |handle| work::set_progress(handle, run, raw::bytes(progress, "progress")?))
    }
}

/// Sets the result of a run, as for ring_run_set_progress(). It appears atomically with the job's
/// completion: by RING_OP_RUN_FINISH, or by a later ack from this process.
/// Ownership: copies `result`.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_INVALID (also above RING_RESULT_BYTES_MAX, and for a second, different
/// result), RING_FENCED (the run has finished), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_run_set_result(
    n: *mut ring_node_t,
    run: ring_id_t,
    result: ring_bytes_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and a readable view.
    unsafe {
        on_node(n, err, |handle| work::set_result(handle, run, raw::bytes(result, "result")?))
    }
}

/// Whether the node holds the job of a run: its claim cannot have timed out by the node's clock,
/// and is not known to be ended or cancelled. The answer can return to 1 after an outage.
/// Threads: any, but not in callbacks; does not block.
/// Returns: 1, 0 (also for a finished run), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_run_is_held(n: *mut ring_node_t, run: ring_id_t) -> i32 {
    let mut is_held = false;
    let look = |handle: &Arc<Handle>| work::is_held(handle, run).map(|answer| is_held = answer);
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, ptr::null_mut(), look) };
    if status == RING_OK { is_held.into() } else { status }
}
