//! The message by which members read each other's wall clocks. `node/wall_clock/mod.rs` describes
//! the protocol.

use serde::{Deserialize, Serialize};

use crate::extensions::Extensions;
use crate::time::Instant;

/// A request for the receiver's wall clock, the response to one, or both. Since version 12.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClockMessage {
    /// The sender's monotonic time, if it requests a reading.
    pub request: Option<Instant>,
    /// The sender's response to a request.
    pub response: Option<ClockResponse>,
    /// Later fields.
    pub extensions: Extensions,
}

/// A reading of the sender's wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClockResponse {
    /// The [`ClockMessage::request`] that it responds to.
    pub requested_at: Instant,
    /// The uncorrected clock in milliseconds since 1970, or 0 if the sender has none.
    pub wall_ms: u64,
}
