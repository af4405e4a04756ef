//! The structs of `ring.h`. Structs that the host program fills start with their size and grow only
//! at the end. Structs that the library fills are fixed for each ABI number.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | ids, views, errors, and the options of a queue |
//! | `event.rs` | events |
//! | `node.rs` | the options of a node |
//! | `operation.rs` | operations |

mod event;
mod node;
mod operation;

use std::ffi::{c_char, c_void};

pub use self::event::*;
pub use self::node::*;
pub use self::operation::*;
use super::status::ring_status_t;

/// Identifies a node's operation, an incoming request, or the local end of a stream. A node never
/// reuses an id; 0 means none.
pub type ring_id_t = u64;

/// A view of borrowed bytes. `ptr` may be NULL if `len` is 0: that is an empty view.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct ring_bytes_t {
    /// The first byte.
    pub ptr: *const u8,
    /// The number of bytes.
    pub len: usize,
}

/// A name and a value: a header, or a tag of a member.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_pair_t {
    /// The name, in UTF-8.
    pub name: ring_bytes_t,
    /// The value: any bytes, but UTF-8 for a tag.
    pub value: ring_bytes_t,
}

/// A stream to open with a request or a response.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_stream_t {
    /// The stream's name: UTF-8, 1 to 255 bytes.
    pub name: ring_bytes_t,
    /// The stream's directions: RING_UP, RING_DOWN, or both.
    pub ways: u32,
    /// Must be 0.
    pub reserved: u32,
}

/// The stream direction from the caller of a request to its handler.
pub const RING_UP: u32 = 1;
/// The stream direction from the handler of a request to its caller.
pub const RING_DOWN: u32 = 2;

/// The cause of a failed call. The caller owns the struct and sets `size`; the library fills the
/// other fields on failure.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_error_t {
    /// sizeof(ring_error_t), set by the host.
    pub size: u32,
    /// The code that the call returned.
    pub code: ring_status_t,
    /// One of RING_UNREADY_* after ring_node_readiness() and ring_node_liveness(). A failed open,
    /// and a failed call on a mirror, may have one of RING_CAUSE_*. The manual of libring.h lists
    /// its other uses. Otherwise 0.
    pub detail: u64,
    /// The cause, location and remedy: UTF-8, NUL-terminated. An ellipsis replaces the middle of a
    /// message that does not fit; ring_error_message() returns all of it.
    pub text: [c_char; 240],
}

/// Options of a completion queue. Pass NULL for the defaults.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ring_cq_options_t {
    /// sizeof(ring_cq_options_t).
    pub size: u32,
    /// Must be 0.
    pub flags: u32,
    /// Called when the queue becomes non-empty, from any thread: a library thread, or a host thread
    /// that submits an operation, or that acts on a queue which notifies this one. It must return
    /// quickly and not block. Only ring_cq_wakeup() works inside it. May be NULL.
    pub wake: Option<unsafe extern "C" fn(arg: *mut c_void)>,
    /// The argument of `wake`. It must stay valid until ring_cq_free() has returned.
    pub wake_arg: *mut c_void,
}
