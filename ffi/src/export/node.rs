//! Exports: nodes and their operations.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::mem::size_of;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use libring::Unready;
use ring_core::ids::len_usize;

use super::cq::{self, lend, ring_cq_t};
use super::options::read_request;
use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::{
    RING_DOWN, RING_UP, ring_bytes_t, ring_error_t, ring_event_t, ring_id_t, ring_op_t,
    ring_options_t,
};
use crate::node::Handle;
use crate::node::logger::Log;
use crate::node::opening::Opener;
use crate::op::Op;
use crate::sys::{guard, raw};

/// A member of a cluster, or a client of one; owns threads, sockets and files.
pub struct ring_node_t {
    /// Set once the node is up.
    handle: Arc<OnceLock<Arc<Handle>>>,
    opener: Option<Opener>,
    forks: u32,
    /// Dropped after the node has stopped, even if one of its threads hangs.
    log: Log,
}

impl ring_node_t {
    /// A reference that has the node from when it is up until it is freed.
    pub(crate) fn downgrade(&self) -> Result<Weak<OnceLock<Arc<Handle>>>, Fault> {
        guard::same_process(self.forks).map(|()| Arc::downgrade(&self.handle))
    }
}

/// Returns the node of a handle. Fails in a forked child and inside callbacks.
///
/// # Safety
/// `n` is NULL or came from ring_node_open() and was not freed.
pub(crate) unsafe fn node<'a>(n: *const ring_node_t) -> Result<&'a Arc<Handle>, Fault> {
    guard::outside_callbacks()?;
    raw::check_pointer(n, "ring_node_t")?;
    // SAFETY: the pointer is not NULL, and the caller guarantees that it is a valid handle.
    let node = unsafe { &*n };
    guard::same_process(node.forks)?;
    let not_up = || Fault::new(status::RING_CLOSED, "the node is not up; nothing happened");
    node.handle.get().ok_or_else(not_up)
}

/// Runs the body of an exported function on a node; a panic stops the node.
///
/// # Safety
/// As for [`node`], and `err` as in [`raw::write_error`].
pub(super) unsafe fn on_node(
    n: *const ring_node_t,
    err: *mut ring_error_t,
    body: impl FnOnce(&Arc<Handle>) -> Result<(), Fault>,
) -> ring_status_t {
    let defect = |text: &str| {
        // SAFETY: the caller passes a valid handle or NULL.
        if let Ok(handle) = unsafe { node(n) } {
            handle.defect(text);
        }
    };
    // SAFETY: the caller passes a valid handle or NULL.
    guard::run(err, defect, || body(unsafe { node(n)? }))
}

/// Fills `o` with the defaults. `size` is sizeof(ring_options_t) in the host's header.
/// Ownership: none.
/// Threads: any; never blocks.
/// Returns: nothing. ring_node_open() reports an invalid size.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_options_init(o: *mut ring_options_t, size: u32) {
    guard::run_or(drop, || {
        raw::check_pointer(o, "ring_options_t")?;
        let bytes = len_usize(u64::from(size));
        if bytes < size_of::<u32>() {
            return Err(Fault::invalid("ring_options_t: its size is too small"));
        }
        // SAFETY: the caller guarantees `size` writable bytes, and the check above ensures that a
        // u32 fits.
        unsafe {
            o.cast::<u8>().write_bytes(0, bytes);
            o.cast::<u32>().write(size);
        }
        Ok(())
    });
}

/// Opens a node and waits until it is up. Node events go to `events`, unless that is NULL.
/// Ownership: the caller owns *out and frees it with ring_node_free(). `o` is copied; the caller
/// keeps the queue.
/// Threads: any, but not in callbacks. Blocks until the node is up, `open_timeout_ns` has passed,
/// or ring_node_cancel_open() is called. A failing call also waits until the node has stopped,
/// which takes up to 5 s after a timeout. A member in memory that is joining a cluster first tries
/// for up to 10 s to leave it, because it may be a voter already.
/// Returns: RING_OK, RING_INVALID, RING_IO, RING_TIMEOUT, RING_CANCELLED, RING_HALTED, RING_FORKED,
/// RING_MISUSE, RING_PANICKED, RING_OUTCOME_UNKNOWN (such a member could not leave).
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_open(
    o: *const ring_options_t,
    events: *mut ring_cq_t,
    out: *mut *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let open = || {
        // SAFETY: the caller passes readable options, and a valid queue or NULL.
        let (request, _attached, log) = unsafe { read_request(o, events, out)? };
        let handle = Arc::new(OnceLock::from(request.open()?));
        let node = Box::new(ring_node_t { handle, opener: None, forks: guard::forks(), log });
        // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
        unsafe { raw::write(out, Box::into_raw(node), "out") }
    };
    guard::run(err, |_| {}, open)
}

/// Like ring_node_open(), but does not wait: RING_EV_OPENED arrives in `events` with `tag`. Until
/// it has reported RING_OK, calls on the node return RING_CLOSED.
/// Ownership: the caller owns *out and frees it with ring_node_free(), also if the open fails. That
/// call ends an open in progress like a crash. `o` is copied; the caller keeps the queue.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, and exactly one RING_EV_OPENED follows. Otherwise RING_INVALID, RING_IO,
/// RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_start(
    o: *const ring_options_t,
    events: *mut ring_cq_t,
    tag: u64,
    out: *mut *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let start = || {
        // SAFETY: the caller passes readable options, and a valid queue or NULL.
        let (request, attached, log) = unsafe { read_request(o, events, out)? };
        let queue = request.events.clone().ok_or_else(|| Fault::invalid("events: NULL"))?;
        let handle = Arc::default();
        let opener = Some(request.start((queue, tag), Arc::clone(&handle), attached)?);
        let node = Box::new(ring_node_t { handle, opener, forks: guard::forks(), log });
        // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
        unsafe { raw::write(out, Box::into_raw(node), "out") }
    };
    guard::run(err, |_| {}, start)
}

/// Cancels every current and future ring_node_open() and ring_node_start() that has `events` as its
/// queue. Such an open ends with RING_CANCELLED once its port and data directory are free, or with
/// RING_OK if its node was up first; ring_node_open() describes how a join is undone. Open nodes
/// and other uses of the queue are not affected.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_cancel_open(events: *mut ring_cq_t) -> ring_status_t {
    guard::run(
        std::ptr::null_mut(),
        |_| {},
        || {
            // SAFETY: the handle is valid or NULL. The queue is cloned, because the opening thread
            // may free the handle as soon as its open is cancelled.
            let queue = Arc::clone(unsafe { cq::queue(events)? });
            queue.cancels_opens.set(true);
            Ok(())
        },
    )
}

/// Undoes an open that ring_node_cancel_open() came too late for: a member in memory that has
/// joined a cluster tries for up to 10 s to leave it. Other nodes do nothing. Then RING_EV_OPENED
/// arrives in `cq` with `tag`, and RING_CANCELLED or RING_OUTCOME_UNKNOWN (it could not leave).
/// Ownership: call ring_node_free() after that event.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_CLOSED (the node is not up), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_withdraw(
    n: *mut ring_node_t,
    cq: *mut ring_cq_t,
    tag: u64,
) -> ring_status_t {
    let withdraw = |handle: &Arc<Handle>| {
        // SAFETY: the caller passes a valid handle or NULL.
        handle.withdraw(Arc::clone(unsafe { cq::queue(cq)? }), tag);
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), withdraw) }
}

/// Starts a graceful shutdown. The node accepts no new operations. It cancels scans, watches,
/// handlers, key tracking, backup jobs, topic reads (ranges and tails), and any operation that
/// waits for a claim or for procs. Requests that the host has not drained go to other members, and
/// the callers of unanswered ones continue as after a crash; to answer those first, use
/// RING_OP_DRAIN. Other operations run to completion, or end with the node after `timeout_ns`
/// (negative: no limit beyond each operation's deadline). Then streams are reset, all data is
/// written, and RING_EV_CLOSED arrives in `cq` with `tag`; it is the node's last event in any
/// queue. A closed member is down until it is opened again. It leaves the cluster only with
/// `leave_on_close_ns`, a time that `timeout_ns` does not shorten. Mirrors are closed at the start.
/// Ownership: ring_node_free() is still required. Call it after RING_EV_CLOSED, or earlier to stop
/// the node at once.
/// Threads: any, but not in callbacks, and also during other calls on the node; does not block.
/// Later calls return RING_CLOSED. A ring_call() on another thread ends with its operation.
/// Returns: RING_OK, RING_CLOSED (already closed), RING_INVALID, RING_IO, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_close(
    n: *mut ring_node_t,
    cq: *mut ring_cq_t,
    tag: u64,
    timeout_ns: i64,
) -> ring_status_t {
    let close = |handle: &Arc<Handle>| {
        // SAFETY: the caller passes a valid handle or NULL.
        let queue = Arc::clone(unsafe { cq::queue(cq)? });
        let timeout = u64::try_from(timeout_ns).ok().map(std::time::Duration::from_nanos);
        handle.close(Some(queue), tag, timeout)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), close) }
}

/// Frees a node. A node that was not closed stops at once, as if the process had been killed; no
/// acknowledged write is lost. Every operation in flight ends, with its RING_EV_DONE in its queue.
/// Without a close, its locks and other leases stay held until they expire.
/// Ownership: `n` must not be used afterwards. NULL is ignored.
/// Threads: any; does nothing in callbacks. Blocks until the node's threads have exited and any
/// running `log` has returned, then calls `log_free`.
/// Returns: nothing. In a child of fork() it does nothing, and the memory stays allocated.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_free(n: *mut ring_node_t) {
    guard::run_or(drop, || {
        guard::outside_callbacks()?;
        raw::check_pointer(n, "ring_node_t")?;
        // SAFETY: the handle is not NULL, and the caller guarantees that it is valid.
        guard::same_process(unsafe { (*n).forks })?;
        // SAFETY: from `Box::into_raw` in ring_node_open(); the caller passes ownership.
        let node = unsafe { Box::from_raw(n) };
        let ring_node_t { handle, opener, log, .. } = *node;
        drop(opener);
        handle.get().cloned().into_iter().for_each(Handle::stop);
        drop(handle);
        drop(log);
        Ok(())
    });
}

/// Starts an operation, whose events arrive in `cq`. *id receives its id; `id` may be NULL.
/// Ownership: `op` and everything it points to are copied.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, and exactly one RING_EV_DONE follows, possibly before the call returns. After
/// any other status nothing happened: RING_AGAIN (too many operations), RING_CLOSED, RING_INVALID,
/// RING_CONFLICT (RING_OP_HANDLE), RING_HALTED, RING_FORKED, RING_MISUSE, RING_PANICKED.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_submit(
    n: *mut ring_node_t,
    cq: *mut ring_cq_t,
    op: *const ring_op_t,
    id: *mut ring_id_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid handles, a readable `op`, and a writable `id` or NULL.
    unsafe { ring_submit_explained(n, cq, op, id, std::ptr::null_mut()) }
}

/// Like ring_submit(), but `err` names the limit or argument for which an operation is refused.
/// Ownership: `op` and everything it points to are copied. `id` and `err` may be NULL.
/// Threads: any, but not in callbacks; does not block.
/// Returns: as ring_submit().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_submit_explained(
    n: *mut ring_node_t,
    cq: *mut ring_cq_t,
    op: *const ring_op_t,
    id: *mut ring_id_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let submit = |handle: &Arc<Handle>| {
        // SAFETY: the caller passes a valid handle or NULL.
        let queue = Arc::clone(unsafe { cq::queue(cq)? });
        // SAFETY: the caller's struct is readable for its `size`, and so are its views.
        let op = unsafe { Op::read(op) };
        let op = op.map_err(|fault| Fault { detail: status::RING_CAUSE_MALFORMED_OP, ..fault })?;
        let begun = handle.submit_to(op, &queue)?;
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::offer(id, begun) };
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, err, submit) }
}

/// Cancels an operation. Its RING_EV_DONE has RING_CANCELLED, or RING_OUTCOME_UNKNOWN for a write
/// that may have been applied. The operation may also complete before it is cancelled.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_INVALID (no such operation, or it has ended), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_cancel(n: *mut ring_node_t, id: ring_id_t) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), |handle| handle.cancel(id)) }
}

/// Returns how long a holder may still rely on its permit, lock or leadership, by this node's
/// clock. `holder` is the name that RING_OP_ACQUIRE returned. Of several leases with one holder,
/// the one that was acquired or renewed last counts.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: the time in nanoseconds, 0 if the holder has no lease, or a negative code:
/// RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_lease_left(n: *mut ring_node_t, holder: ring_bytes_t) -> i64 {
    let mut left = 0;
    let look = |handle: &Arc<Handle>| {
        // SAFETY: the caller guarantees that the view is readable.
        let holder = unsafe { raw::bytes(holder, "holder")? };
        left = i64::try_from(handle.node.lease_left(holder).as_nanos()).unwrap_or(i64::MAX);
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, std::ptr::null_mut(), look) };
    if status == status::RING_OK { left } else { status.into() }
}

/// Checks whether the node is ready. Use it in a service's health endpoint. A client is ready while
/// it is connected to a majority of the members. On a member, all replicas must also have caught
/// up, so that another member can safely be restarted.
/// Ownership: none. `err` may be NULL.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_AGAIN (not ready: `err->detail` is one of RING_UNREADY_*, and `err->text`
/// explains it), RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_readiness(
    n: *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let check = |handle: &Arc<Handle>| {
        handle.node.liveness()?;
        // ring_node_close() waits for the operations in flight before it stops the node.
        if handle.operations.is_closing() || handle.draining.load(Ordering::SeqCst) {
            return Err(Unready::Stopping.into());
        }
        Ok(handle.node.readiness()?)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, err, check) }
}

/// Checks whether the node is running, whatever the state of the cluster: it has not halted, is not
/// closed, and its core thread makes progress.
/// Ownership: none. `err` may be NULL.
/// Threads: any, but not in callbacks; does not block.
/// Returns: as ring_node_readiness().
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_liveness(
    n: *mut ring_node_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, err, |handle| Ok(handle.node.liveness()?)) }
}

/// Checks whether this process currently runs the member of a node with RING_SHARED_MEMBER. That
/// can change at any time, so use an election for work that must run in one process.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: 1, 0, or a negative code: RING_CLOSED (the node is not up), RING_INVALID, RING_FORKED,
/// RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_is_host(n: *mut ring_node_t) -> i32 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { number_of(n, |handle| handle.node.is_host().into()) }
}

/// Returns the data format of the cluster, as far as this node knows it. It may be 1 for a moment
/// after the node has opened.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: the format, or a negative code: RING_CLOSED (the node is not up), RING_INVALID,
/// RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_format(n: *mut ring_node_t) -> i32 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { number_of(n, |handle| handle.node.format().into()) }
}

/// Returns 1 if another cluster of the same name answers in place of the node's, as after a
/// restore, and 0 otherwise. Calls then time out, and long waits end. A new client reaches the new
/// cluster.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: 1, 0, or a negative code: RING_CLOSED (the node is not up), RING_INVALID, RING_FORKED,
/// RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_node_is_cluster_replaced(n: *mut ring_node_t) -> i32 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { number_of(n, |handle| handle.node.is_cluster_replaced().into()) }
}

/// Returns a number that `read` takes from a node, or the negative status of the failure.
///
/// # Safety
/// `n` is a valid handle or NULL.
unsafe fn number_of(n: *mut ring_node_t, read: fn(&Handle) -> i32) -> i32 {
    let mut number = 0;
    let look = |handle: &Arc<Handle>| {
        number = read(handle);
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, std::ptr::null_mut(), look) };
    if status == status::RING_OK { number } else { status }
}

/// Runs an operation synchronously, and stores its RING_EV_DONE in *out. Operations that emit other
/// events need a queue, and are RING_INVALID here: RING_OP_SCAN, RING_OP_WATCH, RING_OP_HANDLE,
/// RING_OP_TRACK, RING_OP_REPLICA, RING_OP_RANGE, RING_OP_TAIL, and requests and responses with
/// streams or RING_STREAMS.
/// Ownership: pass *out to ring_events_release(). It is empty if the operation did not start.
/// Threads: any number at once, but not in callbacks. Blocks only the calling thread, at most until
/// the operation's deadline. The call drains no queue. A thread that drains a queue must therefore
/// not wait here for anything that needs that queue, such as a request to the thread's own handler.
/// ring_cancel() cannot cancel the call; ring_node_free() on another thread ends it.
/// Returns: the statuses of ring_submit(), or the operation's result, such as RING_NOT_FOUND,
/// RING_CONFLICT, RING_TIMEOUT, RING_HANDLER_ERROR, RING_NO_HANDLER, RING_OUTCOME_UNKNOWN.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_call(
    n: *mut ring_node_t,
    op: *const ring_op_t,
    out: *mut ring_event_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let call = |handle: &Arc<Handle>| {
        // SAFETY: `out` is writable or NULL. It is written first, so that releasing it is safe.
        unsafe { raw::write(out, EMPTY, "out")? };
        // SAFETY: the caller's struct is readable for its `size`, and so are its views.
        let op = unsafe { Op::read(op)? };
        // Cloned, because another thread may free the node meanwhile.
        let handle = Arc::clone(handle);
        let (mut event, fault) = handle.call(op)?;
        // SAFETY: `out` is writable, and the empty event that it holds owns nothing.
        unsafe { raw::write(out, lend(&mut event), "out")? };
        fault.map_or(Ok(()), Err)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, err, call) }
}

/// Writes as much of `chunk` to a stream as fits. If `fin` is 1 and all of `chunk` fits, it ends
/// the stream cleanly. *taken receives the number of bytes accepted; `taken` may be NULL.
/// Ownership: the accepted bytes are copied.
/// Threads: any, but not in callbacks; one at a time per stream to keep its order. Does not block.
/// Returns: RING_OK (all bytes accepted), RING_AGAIN (not all; RING_EV_WRITABLE follows),
/// RING_RESET, RING_CLOSED (the stream has ended), RING_INVALID (not a stream id of this node, or
/// not an outgoing stream), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_stream_write(
    n: *mut ring_node_t,
    s: ring_id_t,
    chunk: ring_bytes_t,
    fin: u32,
    taken: *mut usize,
) -> ring_status_t {
    let write = |handle: &Arc<Handle>| {
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::offer(taken, 0) };
        if fin > 1 {
            return Err(Fault::invalid("fin: 0 or 1"));
        }
        // SAFETY: the caller passes a readable view.
        let chunk = unsafe { raw::bytes(chunk, "chunk")? };
        let stream = handle.stream(s)?;
        let (took, written) = stream.write(chunk, fin == 1);
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::offer(taken, took) };
        written
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), write) }
}

/// Allows `bytes` more bytes of a stream to arrive as RING_EV_BODY. None arrive without credit.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_CLOSED (the stream has ended), RING_INVALID (not a stream id of this
/// node, or not an incoming stream), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_stream_credit(
    n: *mut ring_node_t,
    s: ring_id_t,
    bytes: u64,
) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), |handle| handle.stream(s)?.credit(bytes)) }
}

/// Resets a stream in the directions `ways` (RING_UP, RING_DOWN or both), and notifies the other
/// end. No further events are queued for these directions. To end a stream cleanly, use
/// ring_stream_write().
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_CLOSED (the stream has ended), RING_INVALID (not a stream id of this
/// node, or a direction that the stream lacks), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_stream_reset(
    n: *mut ring_node_t,
    s: ring_id_t,
    ways: u32,
) -> ring_status_t {
    let reset = |handle: &Arc<Handle>| {
        if ways == 0 || ways & !(RING_UP | RING_DOWN) != 0 {
            return Err(Fault::invalid("ways: must be RING_UP, RING_DOWN or both"));
        }
        handle.stream(s)?.abandon(ways & RING_UP != 0, ways & RING_DOWN != 0)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_node(n, std::ptr::null_mut(), reset) }
}

/// An event that owns nothing.
pub(crate) const EMPTY: ring_event_t = ring_event_t {
    tag: 0,
    id: 0,
    kind: 0,
    status: 0,
    a: 0,
    b: 0,
    data: ring_bytes_t { ptr: std::ptr::null(), len: 0 },
    owner: std::ptr::null_mut(),
};
