//! `libring.so`, `libring.a` and their headers: libring for C, and through it for every other
//! language.
//!
//! A module imports only from its own layer and from lower ones. The one exception is the opaque
//! type `ring_transport_t`, which `export` defines and `ring_options_t` points to.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 0 | [`header`] | the constants and structs of `include/ring.h` |
//! | 1 | [`error`] | the status code and message of a failed call |
//! | 2 | [`sys`] | the C program's pointers, guards against panics and forks, locks, wake-ups |
//! | 3 | [`queue`] | completion queues |
//! | 3 | [`node`] | a node: its life cycle and that of its operations, its events and log output |
//! | 3 | [`op`] | operations: from the header's structs to core's actions |
//! | 4 | [`export`] | the exported functions of `include/ring.h` |
//! | 5 | [`typed`] | the typed API of `include/libring.h` |
//!
//! `unsafe` code is denied except in these modules:
//!
//! - all of `export`, and `sys::raw`: they dereference the host's pointers;
//! - `op::input`, `op::args`, `op::keys`, `op::options`, `op::transaction`, `op::topic::commit` and
//!   each `read` under `op`: they read the byte views and arrays in an operation;
//! - `typed::export`, `typed::constructors`, `typed::arguments` and `typed::operation`: likewise;
//! - `sys::guard`, `sys::wake` and `node::transport::socket`: they make system calls.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)
)]
#![deny(unsafe_op_in_unsafe_fn, clippy::undocumented_unsafe_blocks)]
#![warn(clippy::disallowed_types)]
#![allow(unreachable_pub, reason = "cbindgen exports only `pub` items")]
#![allow(non_camel_case_types, reason = "types keep their C names")]

mod error;
mod export;
mod header;
mod node;
mod op;
mod queue;
mod sys;
mod typed;
