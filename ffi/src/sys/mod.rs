//! Building blocks over the host process and the operating system.
//!
//! | module | contents |
//! |---|---|
//! | `platform` | the system calls that differ between Linux and macOS |
//! | `raw` | reads and writes through the host's pointers |
//! | `error_text` | the text of a `ring_error_t`, and the whole of a long message |
//! | `guard` | protection against panics, forks, calls from callbacks, and signals |
//! | `wake` | the file descriptor that an event loop polls |
//! | `thread` | the threads of this layer; blocking on a future |
//! | `sync` | locks that ignore poisoning |

pub(crate) mod error_text;
pub(crate) mod guard;
pub(crate) mod platform;
pub(crate) mod raw;
pub(crate) mod sync;
pub(crate) mod thread;
pub(crate) mod wake;
