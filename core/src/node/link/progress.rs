//! Signs of life from bulk data. On a slow link, a ping or its response waits behind the data that
//! the kernel already holds, and one message may take longer than any timeout.
//!
//! 1. Bytes that arrive show that the peer is alive ([`Input::Progress`]).
//! 2. Bytes that are sent show nothing, because the kernel of a frozen peer accepts them too. The
//!    receiver therefore confirms them with [`Message::Receiving`], in the direction that is free.
//!
//! [`Input::Progress`]: crate::io::Input::Progress
//! [`Message::Receiving`]: crate::wire::Message::Receiving

use super::{Links, Stage};
use crate::ids::ConnId;
use crate::time::Instant;

impl Links {
    /// Rule 1. Returns whether to confirm the progress to the peer.
    pub(crate) fn on_progress(&mut self, now: Instant, conn: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(&conn) else { return false };
        conn.progressed = now;
        let confirms = matches!(conn.stage, Stage::Up(_))
            && conn.version >= RECEIVING_SINCE
            && now.since(conn.acknowledged) >= self.timers.election_max / 2;
        if confirms {
            conn.acknowledged = now;
        }
        confirms
    }
}

/// The protocol version that introduced `Receiving`.
const RECEIVING_SINCE: u16 = 7;
