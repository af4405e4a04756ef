//! Exports: reads that the read cache answers, without an operation.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::sync::Arc;

use ring_core::call::{KeyRead, Reply};
use ring_core::shard::kv::query::MANY_KEYS_MAX;

use super::cq::lend;
use super::node::{on_node, ring_node_t};
use crate::error::Fault;
use crate::header::keys::{RING_OP_GET_MANY, RING_OP_TTL};
use crate::header::status::{RING_AGAIN, RING_OK, ring_status_t};
use crate::header::types::{RING_OP_GET, ring_bytes_t, ring_event_t};
use crate::node::Handle;
use crate::node::event::done;
use crate::sys::raw;

/// Answers a linearizable RING_OP_GET or RING_OP_TTL of one key, or a RING_OP_GET_MANY, if the
/// node's read cache can. `out` then receives a RING_EV_DONE for each key, as from RING_OP_GET or
/// RING_OP_TTL, whose status may be RING_NOT_FOUND. Operations use the cache too; this call saves
/// an event loop the way through its queue, and copies no value.
/// Ownership: `out` has room for `n_keys` events. After RING_OK, pass them to
/// ring_events_release(). Otherwise they are unchanged.
/// Threads: any number at once, but not in callbacks; never waits for I/O.
/// Returns: RING_OK; RING_AGAIN (submit the operation); RING_CLOSED, RING_INVALID, RING_FORKED,
/// RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cached(
    n: *mut ring_node_t,
    op: u16,
    partition: ring_bytes_t,
    keys: *const ring_bytes_t,
    n_keys: usize,
    out: *mut ring_event_t,
) -> ring_status_t {
    let mut is_hit = false;
    let look = |handle: &Arc<Handle>| {
        raw::check_pointer(out, "out")?;
        // SAFETY: it reads only the caller's views, which are readable.
        let bytes = |view, what| unsafe { raw::bytes(view, what) };
        // SAFETY: the caller guarantees that the array is readable.
        let views = unsafe { raw::array(keys, n_keys, MANY_KEYS_MAX, "keys")? };
        let partition = bytes(partition, "partition")?;
        let found = match (op, views) {
            (RING_OP_GET, &[key]) => handle.cached(partition, &KeyRead::Value(&bytes(key, "key")?)),
            (RING_OP_TTL, &[key]) => handle.cached(partition, &KeyRead::Ttl(&bytes(key, "key")?)),
            (RING_OP_GET_MANY, _) => {
                let keys = views.iter().map(|&key| bytes(key, "an element of keys"));
                handle.cached(partition, &KeyRead::Values(&keys.collect::<Result<Vec<_>, _>>()?))
            }
            _ => return Err(Fault::invalid("op, n_keys: not a read of single keys")),
        };
        let write = |(place, reply)| {
            // SAFETY: `out` is not NULL, and has room for an event for each key.
            unsafe { raw::write(out.add(place), lend(&mut done(0, 0, Ok(reply))), "out") }
        };
        is_hit = found.is_some();
        match found {
            Some(Reply::Values(all)) => {
                all.into_iter().map(Reply::Value).enumerate().try_for_each(write)
            }
            Some(reply) => write((0, reply)),
            None => Ok(()),
        }
    };
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, std::ptr::null_mut(), look) };
    if status == RING_OK && !is_hit { RING_AGAIN } else { status }
}
