//! Exports: an event loop that reads the replies to its own calls.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::io::ErrorKind;
use std::os::fd::IntoRawFd;

use super::node::{on_node, ring_node_t};
use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::node::system;

/// Lets this thread's event loop read the replies to its calls, which saves a thread switch for
/// each. Poll the returned descriptor, level-triggered, and call ring_node_receive() when it is
/// readable. Events arrive in their queues as usual. If the loop is blocked, the node's threads
/// take over after 5 ms.
/// Ownership: the caller closes the descriptor, at the latest when the node has closed.
/// Threads: that of the event loop, not in callbacks; does not block.
/// Returns: the descriptor, or a negative code, after which the node's threads read as before:
/// RING_UNSUPPORTED (a member that is not shared, a custom transport, or a simulation), RING_IO
/// (out of descriptors), RING_CLOSED (the node is not up), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_attach_loop(n: *mut ring_node_t) -> i32 {
    let mut descriptor = None;
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe {
        on_node(n, std::ptr::null_mut(), |handle| {
            descriptor = Some(handle.node.attach_loop().map_err(|error| {
                if error.kind() == ErrorKind::Unsupported {
                    Fault::new(status::RING_UNSUPPORTED, "only this node's threads can read for it")
                } else {
                    system(error)
                }
            })?);
            Ok(())
        })
    };
    descriptor.map_or(status, IntoRawFd::into_raw_fd)
}

/// Completes the calls whose replies have arrived, and sends the concurrent calls that this thread
/// has made since the last time. It may call the `wake` of a queue. See ring_node_attach_loop().
/// Ownership: none.
/// Threads: that of the event loop, not in callbacks; does not block.
/// Returns: RING_OK, RING_CLOSED (the node is not up), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_receive(n: *mut ring_node_t) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe {
        on_node(n, std::ptr::null_mut(), |handle| {
            handle.node.receive();
            Ok(())
        })
    }
}
