//! The runtime's locks: those of `parking_lot`, or with the feature `fork-safe` locks that also
//! work in a child of `fork()`. The C library, and so Node.js and Python, enables the feature.

#[cfg(not(feature = "fork-safe"))]
mod default;
#[cfg(feature = "fork-safe")]
mod fork_safe;

#[cfg(not(feature = "fork-safe"))]
pub(crate) use default::{Condvar, Mutex, MutexGuard, RwLock};
#[cfg(feature = "fork-safe")]
pub(crate) use fork_safe::{Condvar, Mutex, MutexGuard, RwLock};
