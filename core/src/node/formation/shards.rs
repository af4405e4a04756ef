//! The number of shards, and how the initial members agree on it when it is not configured.
//!
//! A handshake carries the number only inside a hash, so a node can test whether its peer uses a
//! given number but cannot read the peer's number. An initial member without a configured number
//! offers `SHARDS_DEFAULT`. A member of release 0.1.0 offers [`SHARDS_0_1`] instead, and any
//! genesis stored by that release keeps that number. An initial member with neither a configured
//! number nor a genesis therefore adapts:
//!
//! 1. It adopts the 0.1.0 default from a peer whose `Hello` or `Welcome` uses that default.
//! 2. A refusal does not state the peer's number, so the next `Hello` to that peer offers the 0.1.0
//!    default. Only a second refusal halts the member.
//! 3. On adopting the 0.1.0 default, the member closes its other connections. The cluster id does
//!    not depend on the number, so initial members may confirm a genesis only over links whose
//!    handshake agreed on that number.

use alloc::vec::Vec;

use super::{Context, Formation};
use crate::bootstrap::discovery::Discovery;
use crate::ids::ConnId;
use crate::io::Dial;
use crate::wire::message::Message;

/// The default of release 0.1.0.
const SHARDS_0_1: u32 = 64;

impl Formation {
    /// Whether this is an initial member that can still adopt the 0.1.0 default.
    pub(in crate::node) fn may_adopt_shards(&self, cx: &Context<'_>) -> bool {
        let is_unbound = match self.discovery.as_ref().map(Discovery::written) {
            Some(held) => held.is_none(),
            None => cx.peers.me().is_founder() && cx.cluster.genesis().is_none(),
        };
        is_unbound && cx.config.shards == 0 && cx.cluster.shards() != SHARDS_0_1
    }

    /// The number to offer in the `Hello` of a dial (rule 2).
    pub(super) fn shards_to_offer(&self, cx: &mut Context<'_>, dial: Option<Dial>) -> u32 {
        let is_second = self.may_adopt_shards(cx)
            && dial.is_some_and(|d| cx.peers.links_mut().has_disagreed(d));
        if is_second { SHARDS_0_1 } else { cx.cluster.shards() }
    }

    /// Adopts the 0.1.0 default if a peer's handshake uses it (rules 1 and 3). Runs before the
    /// handshake is validated. Returns the connections to close.
    pub(in crate::node) fn adopt_shards(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        message: &Message,
    ) -> Vec<ConnId> {
        // Ignore clients, because a read-only client must not influence the number.
        let theirs = if let Message::Hello(hello) = message
            && !hello.who.member.is_client()
        {
            hello.who.agreement
        } else if let Message::Welcome(welcome) = message {
            welcome.who.agreement
        } else {
            return Vec::new();
        };
        if !self.may_adopt_shards(cx)
            || theirs == 0
            || theirs != self.identity(cx, SHARDS_0_1).agreement
        {
            return Vec::new();
        }
        cx.cluster.assume_shards(SHARDS_0_1);
        if let Some(discovery) = &mut self.discovery {
            discovery.set_shards(SHARDS_0_1);
        }
        cx.peers.links().conns_except(conn)
    }
}
