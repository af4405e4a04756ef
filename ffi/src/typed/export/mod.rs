//! The exported functions of `libring.h`, apart from the constructors.
//!
//! | module | functions for |
//! |---|---|
//! | `node` | opening and closing a node |
//! | `values` | options, results, leases, jobs and requests |
//! | `blocking` | calls, iterators and transactions |
//! | `event_loop` | loops |
//! | `mirror` | the reads of a mirror |
//! | `sans_io` | a sans-IO member |

#![expect(unsafe_code, reason = "dereferences C pointers")]

mod blocking;
mod event_loop;
mod mirror;
mod node;
mod sans_io;
mod values;

use std::ptr;
use std::sync::Arc;

use crate::error::Fault;
use crate::export::node::ring_node_t;
use crate::header::status::{RING_OK, ring_status_t};
use crate::header::types::ring_error_t;
use crate::node::Handle;
use crate::sys::{guard, raw};

fn no_error() -> ring_error_t {
    let size = u32::try_from(size_of::<ring_error_t>()).unwrap_or(0);
    ring_error_t { size, code: RING_OK, detail: 0, text: [0; 240] }
}

/// Initializes the outputs of a function.
///
/// # Safety
/// Both pointers are writable or NULL.
unsafe fn clear<T>(out: *mut *mut T, err: *mut ring_error_t) {
    // SAFETY: the caller guarantees both pointers.
    unsafe {
        raw::offer(out, ptr::null_mut());
        raw::offer(err, no_error());
    }
}

/// Runs the body of a function that waits. Another thread may free the node meanwhile.
///
/// # Safety
/// `node` is valid or NULL, and `err` is initialized or NULL.
unsafe fn wait_on_node(
    node: *const ring_node_t,
    err: *mut ring_error_t,
    body: impl FnOnce(&Arc<Handle>) -> Result<(), Fault>,
) -> ring_status_t {
    // SAFETY: the caller passes a valid node or NULL.
    let handle = unsafe { crate::export::node::node(node) }.cloned();
    let defect = |text: &str| handle.iter().for_each(|handle| handle.defect(text));
    guard::run(err, defect, || body(handle.as_ref().map_err(Fault::clone)?))
}

/// Takes a reference to an iterator or a loop, so that it may be freed during the call.
///
/// # Safety
/// `shared` is NULL, or came from `Arc::into_raw` and was not freed.
unsafe fn share<T>(shared: *const T, what: &'static str) -> Result<Arc<T>, Fault> {
    guard::outside_callbacks()?;
    raw::check_pointer(shared, what)?;
    // SAFETY: the program still owns one reference, and this adds another.
    unsafe {
        Arc::increment_strong_count(shared);
        Ok(Arc::from_raw(shared))
    }
}
