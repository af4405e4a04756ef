//! The event kinds of a transport that the host provides.

/// Of a transport: its node wants a connection to the address in `data`. Answer `id` with
/// ring_transport_connected() or ring_transport_failed().
pub const RING_EV_CONNECT: u32 = 35;
/// Of a transport: the attempt `id` needs no answer any more. It timed out after 5 s, or the node
/// has ended.
pub const RING_EV_CONNECT_CANCELLED: u32 = 36;
