//! Exports: the progress and the result of a running job.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use super::node::{on_node, ring_node_t};
use crate::header::status::ring_status_t;
use crate::header::types::{ring_bytes_t, ring_error_t, ring_id_t};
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
