//! Exports: transports of the host.

#![expect(unsafe_code, reason = "pointers of C")]

use std::io;
use std::sync::Arc;

use libring::Options;

use super::cq::{self, ring_cq_t};
use crate::error::Fault;
use crate::header::status::ring_status_t;
use crate::header::types::{ring_bytes_t, ring_error_t, ring_id_t};
use crate::node::transport::socket::Socket;
use crate::node::transport::{HostTransport, Opening};
use crate::sys::{guard, raw};

/// Connections that the host makes and accepts for one node, in place of the node's own sockets.
pub struct ring_transport_t {
    transport: Arc<HostTransport>,
}

/// Makes a transport for one call of ring_node_open(). Its events come to `cq` with `tag`.
/// The caller owns *out and ends it with ring_transport_free(). The queue is only used.
/// Any thread but a callback's; does not block.
/// RING_OK, RING_INVALID, RING_FORKED, RING_MISUSE.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_transport_open(
    cq: *mut ring_cq_t,
    tag: u64,
    out: *mut *mut ring_transport_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let open = || {
        // SAFETY: the caller's handle.
        let queue = Arc::clone(unsafe { cq::queue(cq)? });
        raw::check_pointer(out, "out")?;
        let transport = Arc::new(HostTransport::new(queue, tag));
        let handle = Box::into_raw(Box::new(ring_transport_t { transport }));
        // SAFETY: checked above; the caller's place for a pointer.
        unsafe { raw::write(out, handle, "out") }
    };
    guard::run(err, |_| {}, open)
}

/// Answers RING_EV_CONNECT with a connected stream socket.
/// `fd` is duplicated: the caller closes its own after the call, whatever the result. After RING_OK
/// it must not use the socket, which the node makes non-blocking and shuts down when it is done.
/// Any thread but a callback's; does not block.
/// RING_OK, RING_CLOSED (the attempt was answered or cancelled). After the others the attempt still
/// waits: RING_INVALID, RING_IO (no descriptor is left), RING_FORKED, RING_MISUSE.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_transport_connected(
    t: *mut ring_transport_t,
    id: ring_id_t,
    fd: i32,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller's handle.
    guard::run(err, |_| {}, || unsafe { transport(t)? }.answer(id, Ok(Socket::duplicate(fd)?)))
}

/// Answers RING_EV_CONNECT with a failure. The node logs `reason` and tries again later.
/// `reason` is copied, at most 255 bytes of it; it may be empty.
/// Any thread but a callback's; does not block.
/// RING_OK, RING_CLOSED (the attempt was answered or cancelled), RING_INVALID, RING_FORKED,
/// RING_MISUSE.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_transport_failed(
    t: *mut ring_transport_t,
    id: ring_id_t,
    reason: ring_bytes_t,
) -> ring_status_t {
    let fail = || {
        // SAFETY: the caller's handle and view.
        let (transport, reason) = unsafe { (transport(t)?, raw::bytes(reason, "reason")?) };
        transport.answer(id, Err(io::Error::other(log_text(reason, "the transport failed"))))
    };
    guard::run(std::ptr::null_mut(), |_| {}, fail)
}

/// Hands an incoming connection to the node, also before and during ring_node_open(). `from` names
/// the peer in the log and in events; it may be empty.
/// `fd` is duplicated, as by ring_transport_connected(). `from` is copied, at most 255 bytes of it.
/// Any thread but a callback's; does not block.
/// RING_OK, RING_AGAIN (128 connections wait for the node), RING_CLOSED (the node has ended, or
/// does not listen), RING_INVALID, RING_IO (no descriptor is left), RING_FORKED, RING_MISUSE.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_transport_accept(
    t: *mut ring_transport_t,
    fd: i32,
    from: ring_bytes_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let accept = || {
        // SAFETY: the caller's handle and view.
        let (transport, from) = unsafe { (transport(t)?, raw::bytes(from, "from")?) };
        transport.accept(Socket::duplicate(fd)?, &log_text(from, "transport"))
    };
    guard::run(err, |_| {}, accept)
}

/// Ends a transport, but not during the ring_node_open() that was given it. A node that still runs
/// keeps its connections and gets no new ones.
/// Afterwards `t` must not be used. NULL is ignored.
/// Any thread but a callback's, where it does nothing; does not block.
/// Nothing. In a child of fork() it does nothing.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_transport_free(t: *mut ring_transport_t) {
    guard::run_or(drop, || {
        // SAFETY: the caller's handle.
        unsafe { transport(t)? }.free();
        // SAFETY: from `Box::into_raw` in ring_transport_open(); the caller gives it up.
        drop(unsafe { Box::from_raw(t) });
        Ok(())
    });
}

/// Puts the transport of `ring_options_t`, if there is one, into `options`.
///
/// # Safety
/// As for [`transport`].
pub(crate) unsafe fn attach(
    t: *const ring_transport_t,
    options: &mut Options,
) -> Result<Option<Opening>, Fault> {
    if t.is_null() {
        return Ok(None);
    }
    // SAFETY: the caller's.
    unsafe { transport(t)? }.attach(options).map(Some)
}

/// The transport of a handle, in the process that made it, outside of callbacks.
///
/// # Safety
/// `t` is NULL or came from ring_transport_open() and was not freed.
unsafe fn transport<'a>(t: *const ring_transport_t) -> Result<&'a Arc<HostTransport>, Fault> {
    guard::outside_callbacks()?;
    raw::check_pointer(t, "ring_transport_t")?;
    // SAFETY: not NULL; the caller vouches for the rest.
    let transport = unsafe { &(*t).transport };
    transport.queue.same_process()?;
    Ok(transport)
}

/// A text of the host as one short line. It may quote a peer, so it is never refused.
fn log_text(bytes: &[u8], if_empty: &str) -> String {
    if bytes.is_empty() {
        return if_empty.to_owned();
    }
    String::from_utf8_lossy(bytes.get(..TEXT_BYTES_MAX).unwrap_or(bytes))
        .replace(char::is_control, " ")
}

const TEXT_BYTES_MAX: usize = 255;
