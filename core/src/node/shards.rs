//! The number of shards, and how founders that were given none agree on one.
//!
//! A handshake carries the number only inside a hash. Without a number a founder offers
//! [`SHARDS_DEFAULT`], and one of release 0.1.0 offers [`SHARDS_0_1`], which its genesis keeps. So
//! a founder with neither a number nor a genesis gives way:
//!
//! 1. It adopts 0.1.0's number from a peer whose hello or welcome has it.
//! 2. A refusal names no number. The next hello to that peer offers 0.1.0's, and only the second
//!    refusal halts the founder.
//! 3. When it adopts the number it closes its other connections. The cluster's id does not cover
//!    the number, so founders may confirm a genesis only over links that agreed on it.

use super::Node;
use crate::bootstrap::discovery::Discovery;
use crate::config::{Config, SHARDS_DEFAULT};
use crate::ids::ConnId;
use crate::io::{Dial, Output};
use crate::time::Instant;
use crate::wal::Recovered;
use crate::wire::message::Message;

/// The default of release 0.1.0.
const SHARDS_0_1: u32 = 64;

/// The number with which a member that starts would found a cluster.
pub(super) fn at_start(config: &Config, recovered: &Recovered) -> u32 {
    match config.shards {
        0 => recovered.genesis.as_ref().map_or(SHARDS_DEFAULT, |genesis| genesis.shards),
        given => given,
    }
}

impl Node {
    /// How many shards the cluster has, or would have if this member founded it now.
    pub(super) fn shards(&self) -> u32 {
        self.genesis.as_ref().map_or(self.bootstrap_shards, |genesis| genesis.shards)
    }

    /// Whether [`Self::shards`] is final.
    pub(super) fn knows_shards(&self) -> bool {
        self.genesis.is_some() || (self.me.is_founder() && self.config.shards != 0)
    }

    /// Whether this member is a founder that can still adopt 0.1.0's number.
    pub(super) fn may_adopt_shards(&self) -> bool {
        let is_unbound = match self.discovery.as_ref().map(Discovery::written) {
            Some(held) => held.is_none(),
            None => self.me.is_founder() && self.genesis.is_none(),
        };
        is_unbound && self.config.shards == 0 && self.bootstrap_shards != SHARDS_0_1
    }

    /// The number for the hello of a dial (rule 2).
    pub(super) fn shards_to_offer(&mut self, dial: Option<Dial>) -> u32 {
        let is_second =
            self.may_adopt_shards() && dial.is_some_and(|d| self.links.has_disagreed(d));
        if is_second { SHARDS_0_1 } else { self.shards() }
    }

    /// Looks at a handshake before it is judged (rules 1 and 3).
    pub(super) fn adopt_shards(&mut self, now: Instant, conn: ConnId, message: &Message) {
        // A client needs only the right to read, and must not decide anything.
        let theirs = if let Message::Hello(hello) = message
            && !hello.who.member.is_client()
        {
            hello.who.agreement
        } else if let Message::Welcome(welcome) = message {
            welcome.who.agreement
        } else {
            return;
        };
        if !self.may_adopt_shards() || theirs == 0 || theirs != self.identity(SHARDS_0_1).agreement
        {
            return;
        }
        self.bootstrap_shards = SHARDS_0_1;
        if let Some(discovery) = &mut self.discovery {
            discovery.set_shards(SHARDS_0_1);
        }
        for conn in self.links.conns_except(conn) {
            self.on_disconnected(now, conn);
            self.outputs.0.push(Output::Disconnect { conn });
        }
    }
}
