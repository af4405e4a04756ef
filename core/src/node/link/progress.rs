//! Signs of life from bulk data. On a slow link, a ping or its response waits behind the data that
//! the kernel already holds, and one message may take longer than any timeout.
//!
//! 1. Bytes that arrive show that the peer is alive ([`Input::Progress`]).
//! 2. Bytes that are sent show nothing, because the kernel of a frozen peer accepts them too. The
//!    receiver therefore confirms them with [`Message::Receiving`], in the direction that is free.
//! 3. The confirmation also shows whether one message is taking long. The sender then postpones the
//!    retries of its writes, because their copies would occupy the link long after the original.
//!
//! [`Input::Progress`]: crate::io::Input::Progress
//! [`Message::Receiving`]: crate::wire::Message::Receiving

use super::{Links, Stage};
use crate::ids::ConnId;
use crate::time::Instant;
use crate::wire::Message;

impl Links {
    /// Rule 1. Returns the confirmation for the peer, if one is due.
    pub(crate) fn on_progress(&mut self, now: Instant, conn: ConnId) -> Option<Message> {
        let conn = self.conns.get_mut(&conn)?;
        conn.progressed = now;
        let is_midway = core::mem::replace(&mut conn.is_midway, true);
        let timeout = if is_midway { self.timers.retry } else { self.timers.election_max };
        let confirms = matches!(conn.stage, Stage::Up(_))
            && now.since(conn.acknowledged) >= timeout.min(self.timers.election_max) / 2;
        confirms.then(|| {
            conn.acknowledged = now;
            Message::Receiving { is_midway }
        })
    }
}
