//! The runtime's locks. The default is `parking_lot`. The feature `fork-safe` selects locks that
//! also work in a child of `fork()`. The C library enables that feature, and so do the Node.js and
//! Python packages.

#[cfg(not(feature = "fork-safe"))]
mod default;
#[cfg(feature = "fork-safe")]
mod fork_safe;

#[cfg(not(feature = "fork-safe"))]
pub(crate) use default::{Condvar, Mutex, MutexGuard, RwLock};
#[cfg(feature = "fork-safe")]
pub(crate) use fork_safe::{Condvar, Mutex, MutexGuard, RwLock};
