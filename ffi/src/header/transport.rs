//! The event kinds of a transport that the host program provides.

/// The node that uses this transport requests a connection to the address in `data`. Complete
/// attempt `id` with ring_transport_connected() or ring_transport_failed().
pub const RING_EV_CONNECT: u32 = 35;
/// Connection attempt `id` of a transport no longer needs a response: it timed out after 5 s, or
/// the node has stopped.
pub const RING_EV_CONNECT_CANCELLED: u32 = 36;
