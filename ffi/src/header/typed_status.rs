//! The status codes that only `libring.h` has.

use super::status::ring_status_t;

/// An operation with many results has ended without a failure.
pub const LIBRING_END: ring_status_t = -1000;
/// The body of a transaction has aborted it. Nothing happened.
pub const LIBRING_ABORTED: ring_status_t = -1001;
