//! Connection counters.

use std::sync::atomic::{AtomicUsize, Ordering};

use ring_core::ids::len_u64;

/// A node's connection counters since it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Connections {
    /// Connections accepted.
    pub accepted: u64,
    /// Connections closed immediately because a connection or descriptor limit was reached.
    pub turned_away: u64,
    /// Connections closed because the peer sent malformed data.
    pub garbage: u64,
    /// Connections closed because the peer did not read fast enough.
    pub overflows: u64,
    /// Connections closed because this node rejected the peer's certificate, or the peer had none.
    pub refused: u64,
    /// Connections that could not be secured for another reason: the peer does not use TLS, the
    /// handshake timed out, the peer rejected this node's certificate, or it runs as another user.
    pub unsecured: u64,
}

/// The live counters behind [`Connections`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) accepted: AtomicUsize,
    /// Connections closed immediately because a limit was reached.
    pub(crate) turned_away: AtomicUsize,
    /// Connections closed because the peer sent malformed data.
    pub(crate) garbage: AtomicUsize,
    /// Connections closed because the peer did not read fast enough.
    pub(crate) overflows: AtomicUsize,
    /// Connections closed because the peer's certificate was rejected.
    pub(crate) refused: AtomicUsize,
    /// Connections that could not be secured for another reason.
    pub(crate) unsecured: AtomicUsize,
    /// Open connections whose peer uses the accepted secret.
    pub(crate) with_accepted_secret: AtomicUsize,
}

impl Counters {
    /// Returns the current values.
    pub(crate) fn read(&self) -> Connections {
        let read = |counter: &AtomicUsize| len_u64(counter.load(Ordering::Relaxed));
        Connections {
            accepted: read(&self.accepted),
            turned_away: read(&self.turned_away),
            garbage: read(&self.garbage),
            overflows: read(&self.overflows),
            refused: read(&self.refused),
            unsecured: read(&self.unsecured),
        }
    }
}
