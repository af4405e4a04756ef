//! Exports: nodes and their operations.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::ffi::c_void;
use std::mem::size_of;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use libring::{Data, Detector, OpenError, Options, Secret, Timers, Unready};
use ring_core::ConfigError;
use ring_core::ids::len_usize;

use super::cq::{self, lend, ring_cq_t};
use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::{
    RING_CLIENT, RING_DOWN, RING_HOLD, RING_INSECURE, RING_KEEP_ADMITTED, RING_MEMORY,
    RING_NO_GOSSIP, RING_NO_REPLACE_IF_DAMAGED, RING_PREVIOUS_FORMAT, RING_REFUSAL_CAUSES,
    RING_REPLACE_IF_DAMAGED, RING_SHARED_MEMBER, RING_SINGLE_CONNECTION, RING_START_ALONE, RING_UP,
    RING_ZERO_WEIGHT, ring_bytes_t, ring_error_t, ring_event_t, ring_id_t, ring_op_t,
    ring_options_t, ring_pair_t,
};
use crate::node::Handle;
use crate::node::logger::{Free, Log, LogFn};
use crate::node::opening::{Opener, Request};
use crate::node::transport::Opening;
use crate::op::{Op, nanos};
use crate::queue::target::Target;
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

/// The host program's callbacks for log output, and their argument.
#[derive(Clone, Copy)]
struct HostLog {
    log: Option<unsafe extern "C" fn(arg: *mut c_void, level: i32, line: ring_bytes_t)>,
    free: Option<unsafe extern "C" fn(arg: *mut c_void)>,
    arg: *mut c_void,
}

// SAFETY: the header documents that `log` is called from any thread, and `log_free` from the thread
// that frees the node, which may differ from the one that opened it.
unsafe impl Send for HostLog {}
// SAFETY: the header documents that several threads may call `log` at once.
unsafe impl Sync for HostLog {}

impl HostLog {
    fn of(o: &ring_options_t) -> Log {
        let host = Self { log: o.log, free: o.log_free, arg: o.log_arg };
        let write_line = host
            .log
            .map(|_| -> LogFn { Box::new(move |level, line| host.write_line(level, line)) });
        let free = host.free.map(|_| -> Free { Box::new(move || host.free()) });
        Log::new(write_line, free)
    }

    fn write_line(&self, level: i32, line: &str) {
        if let Some(log) = self.log {
            // SAFETY: the host keeps the callback and its argument valid until ring_node_free() or
            // a failing ring_node_open() has returned, and `Log` never calls it after that. The
            // view is valid during the call.
            unsafe { log(self.arg, level, ring_bytes_t::lend(line.as_bytes())) };
        }
    }

    fn free(&self) {
        if let Some(free) = self.free {
            // SAFETY: the host keeps `free` and its argument valid until this call. `Log` makes it
            // once, after the last call of `log`.
            unsafe { free(self.arg) };
        }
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

/// Reads the arguments of an open. Dropping the `Log` calls `log_free`.
///
/// # Safety
/// `o` and its views are readable, and its transport and `events` are NULL or valid handles.
unsafe fn read_request(
    o: *const ring_options_t,
    events: *mut ring_cq_t,
    out: *mut *mut ring_node_t,
) -> Result<(Request, Option<Opening>, Log), Fault> {
    guard::outside_callbacks()?;
    guard::begin();
    // SAFETY: the caller's struct is readable for its `size`.
    let o = unsafe { raw::read(o, "ring_options_t")? };
    let log = HostLog::of(&o);
    raw::check_pointer(out, "out")?;
    // SAFETY: the caller passes readable views.
    let (mut options, keys_dir) = unsafe { read_options(&o)? };
    options.logger = log.dispatch(o.log_level)?;
    // SAFETY: the caller passes a valid handle or NULL.
    let events = (!events.is_null()).then(|| unsafe { cq::queue(events) }.cloned()).transpose()?;
    // SAFETY: the caller passes a valid handle or NULL.
    let attached = unsafe { crate::export::transport::attach(o.transport, &mut options)? };
    options.open_timeout = nanos(o.open_timeout_ns);
    let leave_limit = nanos(o.leave_on_close_ns).unwrap_or_default();
    options.leave_on_close = (o.leave_on_close_ns != 0).then_some(leave_limit);
    options.shared = o.flags & RING_SHARED_MEMBER != 0;
    options.replace_if_damaged =
        (o.flags & REPLACE_FLAGS != 0).then_some(o.flags & RING_REPLACE_IF_DAMAGED != 0);
    let keeps_admitted = o.flags & RING_KEEP_ADMITTED != 0;
    let has_causes = o.flags & RING_REFUSAL_CAUSES != 0;
    let has_previous_format = o.flags & RING_PREVIOUS_FORMAT != 0;
    let starts_alone = o.flags & RING_START_ALONE != 0;
    let request = Request {
        options,
        keys_dir,
        keeps_admitted,
        has_causes,
        has_previous_format,
        starts_alone,
        events,
    };
    Ok((request, attached, log))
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
        let begun = handle.submit(op, Target::Queue(queue))?;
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
    let mut is_host = false;
    let look = |handle: &Arc<Handle>| {
        is_host = handle.node.is_host();
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, std::ptr::null_mut(), look) };
    if status == status::RING_OK { is_host.into() } else { status }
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
    let mut format = 0;
    let look = |handle: &Arc<Handle>| {
        format = handle.node.format();
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    let status = unsafe { on_node(n, std::ptr::null_mut(), look) };
    if status == status::RING_OK { format.into() } else { status }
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

const REPLACE_FLAGS: u32 = RING_REPLACE_IF_DAMAGED | RING_NO_REPLACE_IF_DAMAGED;

/// Returns the options and the key directory.
///
/// # Safety
/// Every view in `o` meets the requirements of [`raw::bytes`].
pub(super) unsafe fn read_options(o: &ring_options_t) -> Result<(Options, Option<String>), Fault> {
    let known = RING_CLIENT | RING_MEMORY | RING_INSECURE | RING_NO_GOSSIP | RING_HOLD;
    let known = known | RING_SINGLE_CONNECTION | RING_ZERO_WEIGHT | RING_PREVIOUS_FORMAT;
    let known = known | RING_KEEP_ADMITTED | RING_REFUSAL_CAUSES | RING_SHARED_MEMBER;
    let unknown = o.flags & !(known | RING_START_ALONE | REPLACE_FLAGS);
    if unknown != 0 {
        return Err(Fault::invalid(format!("ring_options_t: unknown flags {unknown:#x}")));
    }
    if o.flags & REPLACE_FLAGS == REPLACE_FLAGS {
        let text = "set at most one of RING_REPLACE_IF_DAMAGED and RING_NO_REPLACE_IF_DAMAGED";
        return Err(Fault::invalid(text));
    }
    if [o.reserved, o.reserved2, o.reserved3, o.reserved4] != [0; 4] {
        return Err(Fault::invalid("ring_options_t: reserved: 0"));
    }
    let expect = u16::try_from(o.expect)
        .map_err(|_| Fault::invalid(format!("expect: {}; at most 65,535", o.expect)))?;
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) }.map(str::to_owned);
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    let defaults = Options::default();
    let client = o.flags & RING_CLIENT != 0;
    let data = read_data(o.flags, text(o.data_dir, "data_dir")?)?;
    let weight = match u16::try_from(o.weight) {
        Ok(0) if o.flags & RING_ZERO_WEIGHT == 0 => defaults.weight,
        Ok(weight) => weight,
        Err(_) => return Err(Fault::invalid(format!("weight: {}; at most 65,535", o.weight))),
    };
    let keys_dir = given(text(o.keys_dir, "keys_dir")?);
    let mut limits = defaults.limits.clone();
    if o.max_inflight != 0 {
        limits.calls = len_usize(u64::from(o.max_inflight));
        limits.requests = limits.calls;
    }
    let mut options = Options {
        timers: timers(o)?,
        detector: detector(o),
        name: given(text(o.name, "name")?).unwrap_or(defaults.name),
        cluster: given(text(o.cluster, "cluster")?).unwrap_or(defaults.cluster),
        client,
        // SAFETY: the caller passes a readable array of readable views.
        members: unsafe { read_members(o.members, o.n_members)? },
        // SAFETY: the caller passes a readable array of readable views.
        join: unsafe { read_texts(o.join, o.n_join, "join")? },
        listen: given(text(o.listen, "listen")?),
        advertise: given(text(o.advertise, "advertise")?),
        weight,
        zone: given(text(o.zone, "zone")?),
        // A library thread loads the keys.
        keys: None,
        // SAFETY: the caller guarantees that the views are readable.
        secret: unsafe { read_secrets(o)? },
        data,
        // SAFETY: the caller passes a readable array of readable views.
        tags: unsafe { read_tags(o.tags, o.n_tags)? },
        expect: Some(expect).filter(|expect| *expect != 0),
        metrics: given(text(o.metrics, "metrics")?),
        gossip: o.flags & RING_NO_GOSSIP == 0,
        single_connection: o.flags & RING_SINGLE_CONNECTION != 0,
        hold_requests: o.flags & RING_HOLD != 0,
        transport: None,
        // `ring_node_open` sets the logger afterwards.
        logger: None,
        insecure: o.flags & RING_INSECURE != 0,
        shards: o.shards,
        replication: if o.replication == 0 { defaults.replication } else { o.replication },
        limits,
        deadline: nanos(o.timeout_ns).unwrap_or(defaults.deadline),
        ..Options::default()
    };
    // SAFETY: the caller passes a readable array of readable views.
    unsafe { crate::export::limits::read(o.limits, o.n_limits, &mut options)? };
    Ok((options, keys_dir))
}

/// Decides where a node keeps its data. Flags of operations have the values of RING_MEMORY and
/// RING_CLIENT, so a contradiction may come from one of those.
fn read_data(flags: u32, dir: String) -> Result<Data, Fault> {
    let is_plain_client = flags & (RING_CLIENT | RING_SHARED_MEMBER) == RING_CLIENT;
    let stores_nothing = flags & RING_MEMORY != 0 || is_plain_client;
    if dir.is_empty() {
        let missing = || Fault::invalid("data_dir: empty; name a directory, or set RING_MEMORY");
        return stores_nothing.then_some(Data::Memory).ok_or_else(missing);
    }
    if flags & RING_MEMORY != 0 {
        return Err(Fault::invalid(
            "data_dir: conflicts with RING_MEMORY: remove one. RING_SHARED, a flag of locks, has \
             the same value; to share a member, set RING_SHARED_MEMBER",
        ));
    }
    if is_plain_client {
        return Err(Fault::invalid(
            "data_dir: conflicts with RING_CLIENT, which stores nothing: remove one. \
             RING_EXCLUSIVE and RING_REPLACE have the same value, and are no flags of a node",
        ));
    }
    Ok(Data::Dir(PathBuf::from(dir)))
}

/// Reads the shared secret, and the one that is also accepted.
///
/// # Safety
/// Both views meet the requirements of [`raw::bytes`].
unsafe fn read_secrets(o: &ring_options_t) -> Result<Option<Secret>, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let secret = unsafe { read_secret(o.secret, "secret")? };
    // An empty variable ends a rotation. Ignoring it is safe, unlike ignoring an empty main secret.
    if o.accept_secret.len == 0 {
        return Ok(secret);
    }
    // SAFETY: the caller guarantees that the view is readable.
    let accepted = unsafe { read_secret(o.accept_secret, "accept_secret")? };
    match (secret, accepted) {
        (Some(secret), Some(accepted)) => Ok(Some(secret.accepting(accepted))),
        (None, Some(_)) => Err(Fault::invalid("accept_secret: also set `secret`, the main secret")),
        (secret, None) => Ok(secret),
    }
}

/// Reads one secret; a NULL view means none. An empty secret is an error, because it usually
/// comes from an unset variable.
///
/// # Safety
/// The view meets the requirements of [`raw::bytes`].
unsafe fn read_secret(view: ring_bytes_t, field: &'static str) -> Result<Option<Secret>, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let bytes = unsafe { raw::bytes(view, field)? };
    let secret = (!view.ptr.is_null()).then(|| Secret::new(bytes));
    secret.transpose().map_err(|error| Fault::from(ConfigError { field, ..error }))
}

fn timers(o: &ring_options_t) -> Result<Timers, Fault> {
    let mut timers = Timers::default();
    if let Some(replace_after) = nanos(o.replace_after_ns) {
        timers.replace_after = replace_after;
    }
    if o.election_timeout_ns < 0 {
        let problem = format!("{} is negative; 0 selects the default", o.election_timeout_ns);
        return Err(OpenError::Config(ConfigError { field: "election_timeout", problem }).into());
    }
    if let Some(timeout) = nanos(o.election_timeout_ns) {
        timers.set_election_timeout(timeout).map_err(OpenError::Config)?;
    }
    Ok(timers)
}

fn detector(o: &ring_options_t) -> Detector {
    let defaults = Detector::default();
    let interval = nanos(o.probe_interval_ns).unwrap_or(defaults.probe_interval);
    let or = |given: u32, default| if given == 0 { default } else { given };
    Detector {
        sync_interval: nanos(o.sync_interval_ns).unwrap_or(defaults.sync_interval),
        suspicion_min: or(o.suspicion_min, defaults.suspicion_min),
        suspicion_max: or(o.suspicion_max, defaults.suspicion_max),
        ..Detector::paced(interval, nanos(o.probe_timeout_ns))
    }
}

/// # Safety
/// The views and the bytes they point to are readable.
pub(crate) unsafe fn read_texts(
    first: *const ring_bytes_t,
    len: usize,
    what: &'static str,
) -> Result<Vec<String>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let views = unsafe { raw::array(first, len, MEMBERS_MAX, what)? };
    // SAFETY: it reads only the caller's views, which are readable.
    views.iter().map(|view| unsafe { raw::text(*view, what) }.map(str::to_owned)).collect()
}

/// # Safety
/// The views and the bytes they point to are readable.
pub(crate) unsafe fn read_members(
    first: *const ring_bytes_t,
    len: usize,
) -> Result<Vec<(String, String)>, Fault> {
    // SAFETY: the caller passes a readable array of readable views.
    let texts = unsafe { read_texts(first, len, "members")? };
    let pair = |text: String| match text.split_once('=') {
        Some((name, address)) => Ok((name.to_owned(), address.to_owned())),
        None => Err(Fault::invalid(format!("members: \"{text}\" is not name=host:port"))),
    };
    texts.into_iter().map(pair).collect()
}

/// # Safety
/// The tags and the bytes they point to are readable.
unsafe fn read_tags(first: *const ring_pair_t, len: usize) -> Result<Vec<(String, String)>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let pairs = unsafe { raw::array(first, len, TAGS_MAX, "tags")? };
    let tag = |pair: &ring_pair_t| {
        // SAFETY: the caller guarantees that both views are readable.
        let (name, value) =
            unsafe { (raw::text(pair.name, "a tag's name")?, raw::text(pair.value, "a tag")?) };
        Ok((name.to_owned(), value.to_owned()))
    };
    pairs.iter().map(tag).collect()
}

/// A sanity bound on the length of `tags`. Core enforces the actual limit.
const TAGS_MAX: usize = 4096;
/// A sanity bound on the length of `members`, `join` and `dirs`.
const MEMBERS_MAX: usize = 4096;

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

#[cfg(test)]
mod tests {
    use std::mem::MaybeUninit;

    use super::*;

    /// Reads options, and returns the election timers in milliseconds.
    fn election_timers(election_timeout_ns: i64) -> [u128; 3] {
        // SAFETY: the struct is valid for every bit pattern.
        let zeroed: ring_options_t = unsafe { MaybeUninit::zeroed().assume_init() };
        let size = u32::try_from(size_of::<ring_options_t>()).unwrap();
        let given = ring_options_t { size, flags: RING_MEMORY, election_timeout_ns, ..zeroed };
        // SAFETY: `given` has at least `size` bytes.
        let given = unsafe { raw::read(&raw const given, "ring_options_t") }.unwrap();
        // SAFETY: all views are empty.
        let timers = unsafe { read_options(&given) }.unwrap().0.timers;
        [timers.election_min, timers.election_max, timers.heartbeat].map(|time| time.as_millis())
    }

    #[test]
    fn the_election_timeout_sets_the_timers() {
        assert_eq!(election_timers(150_000_000), [150, 300, 30]);
        assert_eq!(election_timers(0), [500, 1000, 100]);
    }

    #[test]
    fn a_negative_election_timeout_is_refused() {
        // SAFETY: the struct is valid for every bit pattern.
        let zeroed: ring_options_t = unsafe { MaybeUninit::zeroed().assume_init() };
        let fault = timers(&ring_options_t { election_timeout_ns: -1, ..zeroed }).unwrap_err();
        assert!(format!("{fault:?}").contains("election_timeout: -1 is negative"), "{fault:?}");
    }
}
