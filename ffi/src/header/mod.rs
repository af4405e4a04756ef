//! The constants and structs of `include/ring.h`.
//!
//! `tests/header.rs` generates the header: cbindgen reads these modules and those of `export`, and
//! the test puts `guide.txt` (the introduction) before the result and `trailer.txt` (the inline
//! functions) after it. `make header` writes the file.
//!
//! | module | contents |
//! |---|---|
//! | `status`, `status_table` | status codes, and their names in each language |
//! | `typed_status` | the status codes that only `libring.h` has |
//! | `types` | options, operations and events |
//! | `args` | tagged arguments, and the description of an operation |
//! | `keys`, `topic`, `work`, `job`, `backup`, `limits`, `transport`, `sans_io` | their features |
//! | `mirror` | mirrors |
//! | `simulation` | faults, and the settings of a simulation |
//! | `layout` | compile-time assertions of struct sizes and field offsets |

pub(crate) mod args;
pub(crate) mod backup;
pub(crate) mod job;
pub(crate) mod keys;
mod layout;
pub(crate) mod limits;
pub(crate) mod mirror;
pub(crate) mod sans_io;
pub(crate) mod simulation;
pub(crate) mod status;
pub(crate) mod status_table;
pub(crate) mod topic;
pub(crate) mod transport;
pub(crate) mod typed_status;
pub(crate) mod types;
pub(crate) mod work;
