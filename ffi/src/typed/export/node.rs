//! Exports: opening and closing a node.

use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;

use super::{clear, wait_on_node};
use crate::error::Fault;
use crate::export::node::{ring_node_free, ring_node_open, ring_node_t};
use crate::header::status::{RING_OK, ring_status_t};
use crate::header::types::{RING_CLIENT, ring_bytes_t, ring_error_t, ring_options_t};
use crate::node::{Handle, would_block};
use crate::sys::{guard, raw};
use crate::typed::arguments::string;

/// Opens a client of the members at `addresses`, "host:port,host:port", and waits until it is
/// connected. `options` may be NULL. Close *out with libring_close().
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_connect(
    addresses: *const c_char,
    options: *const ring_options_t,
    out: *mut *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let mut all = ring_options_t::default();
    let mut join = Vec::new();
    let read = || {
        if !options.is_null() {
            // SAFETY: the caller's struct is readable for its `size`.
            all = unsafe { raw::read(options, "ring_options_t")? };
        }
        if all.n_join != 0 || all.n_members != 0 || all.data_dir.len != 0 {
            let text = "options: `join`, `members` and `data_dir` need libring_open";
            return Err(Fault::invalid(text));
        }
        // SAFETY: the caller passes a string or NULL.
        let addresses = unsafe { string(addresses, "addresses")? }.split(|&byte| byte == b',');
        let addresses = addresses.map(<[u8]>::trim_ascii).filter(|address| !address.is_empty());
        join.extend(addresses.map(ring_bytes_t::lend));
        if join.is_empty() {
            return Err(Fault::invalid("addresses: empty; write host:port,host:port"));
        }
        Ok(())
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { clear(out, err) };
    let status = guard::run(err, |_| {}, read);
    if status != RING_OK {
        return status;
    }
    all.size = u32::try_from(size_of::<ring_options_t>()).unwrap_or(0);
    all.flags |= RING_CLIENT;
    all.join = join.as_ptr();
    all.n_join = join.len();
    // SAFETY: the options point to the caller's memory and to `join`.
    unsafe { libring_open(&raw const all, out, err) }
}

/// Opens a member or a client, and waits until it is up. Initialize `options` with
/// ring_options_init(). Close *out with libring_close().
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_open(
    options: *const ring_options_t,
    out: *mut *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe {
        clear(out, err);
        ring_node_open(options, ptr::null_mut(), out, err)
    }
}

/// Closes and frees a node. It ends iterators and waits, gives other operations the node's timeout
/// to finish, and releases the leases that the node renews. Results, iterators and loops may
/// outlive their node. NULL is ignored. It blocks, so a simulation needs ring_node_close().
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_close(owned: *mut ring_node_t) {
    let close = |handle: &Arc<Handle>| {
        let begun = handle.close(None, 0, Some(handle.deadline));
        if handle.is_simulated && begun.is_ok() {
            return Err(would_block("libring_close()", "ring_node_close() or ring_node_free()"));
        }
        // An earlier ring_node_close() may still be releasing the leases.
        handle.await_close();
        begun
    };
    // SAFETY: the caller passes ownership of a valid node, or NULL. A node that cannot be closed
    // stops as if it had been killed.
    unsafe {
        wait_on_node(owned, ptr::null_mut(), close);
        ring_node_free(owned);
    }
}
