//! Two starts of one member that speak at the same time: the one that is connected and answers stays.
//!
//! A machine that was cloned, or a copy of a data directory that was started beside the original, introduces itself
//! as the next start of its member. Let in, it would take the original's place with an older state. A process that
//! died closes its connections, so a real restart finds no rival. After a power cut the old connection is silent: it
//! is asked once, and given up an election time-out later; the newcomer gets in at its next dial.
//!
//! Only the pong to that question is an answer. Anything else may have been sent by a start that is dead: a bad network
//! brings it seconds later.

use super::{Links, Stage};
use crate::ids::{Boot, ConnId, MemberId};
use crate::time::Instant;

/// How a newcomer stands to the link that its member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DuplicateCheck {
    /// No other start of this member is connected.
    Free,
    /// Another one is. Whether it lives is open: the newcomer may come again, and this connection is to be asked for
    /// a sign of life, unless it was asked already.
    Open(Option<ConnId>),
    /// The other one has answered: the newcomer runs on a copy.
    Lost,
    /// The other one did not answer in time: its connection is to be given up.
    Won(ConnId),
}

impl Links {
    /// A start of this member wants to be let in.
    pub(crate) fn check_duplicate(
        &mut self,
        now: Instant,
        peer: MemberId,
        boot: Boot,
    ) -> DuplicateCheck {
        let patience = self.timers.election_max;
        let link = self.up.get(&peer).copied().filter(|_| !peer.is_client());
        let Some((link, state)) = link.and_then(|link| Some((link, self.conns.get_mut(&link)?)))
        else {
            return DuplicateCheck::Free;
        };
        if state.boot == boot {
            return DuplicateCheck::Free;
        }
        match state.asked {
            Some((_, pings)) if state.pongs >= pings => {
                // The next newcomer may come much later: then its word is old.
                state.asked = None;
                DuplicateCheck::Lost
            }
            Some((asked, _)) if now.since(asked) >= patience => DuplicateCheck::Won(link),
            Some(_) => DuplicateCheck::Open(None),
            None => {
                state.asked = Some((now, state.pings + 1));
                DuplicateCheck::Open(Some(link))
            }
        }
    }

    /// Whether another start of this member is connected: one that came while this one waited to be believed.
    pub(super) fn has_rival(&self, conn: ConnId, peer: MemberId) -> bool {
        let link = self.up.get(&peer).and_then(|link| self.conns.get(link));
        link.is_some_and(|link| link.stage == Stage::Up(peer) && link.boot != self.boot_of(conn))
    }
}
