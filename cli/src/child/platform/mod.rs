//! Everything in the command that differs between operating systems.
//!
//! The modules `linux` and `portable` have the same functions. macOS uses `portable`. The tests of
//! `portable` also run on Linux.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;
