//! Tunnels: connections between a client and a member that run through another member.
//!
//! A client with [`Config::single_connection`] keeps one real connection, to its *gateway*
//! (`link/gateway.rs`), and reaches every other member through a tunnel. A tunnel has two *legs*:
//! a channel on the client's connection, and a channel on the gateway's link to the member.
//!
//! ```text
//! client ── channel 2 ── gateway ── channel 41 ── member
//! ```
//!
//! At its two ends, a tunnel is an ordinary connection with a `ConnId` and a handshake. Sessions,
//! retries, leases and the request protocol are therefore unaware of the gateway, which only
//! forwards messages and stores nothing. The rules:
//!
//! 1. *A tunnel ends when either leg ends,* and the other leg is then closed too. Both ends thus
//!    learn that messages may have been lost. Tunnels need no pings, because both legs have them.
//! 2. *A channel is never reused.* The numbers on a connection increase, so a late message cannot
//!    enter a later tunnel, and a repeated `Open` cannot revive a closed one.
//! 3. *A message for an unknown channel is answered with `Close`.* This repairs a lost `Close`.
//! 4. *A client opens tunnels only under its own id,* and has at most one to each member. The
//!    gateway's world checks the client's permission for each message (`rights.rs`).
//! 5. *Flow control is end to end.* A member learns that its responses were sent only when the
//!    client confirms them (`Flush`), so they do not pile up at the gateway.
//!
//! [`Config::single_connection`]: crate::Config::single_connection

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::ops::RangeInclusive;

use crate::ids::{ConnId, MemberId};
use crate::io::Output;
use crate::node::link::Links;
use crate::ordered::OrdMap;
use crate::wire::message::{Hello, Message};
use crate::wire::tunnel::Tunneled;

/// The tunnels that end at this node or pass through it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::node) struct Tunnels {
    legs: OrdMap<Leg, Exit>,
    ends: OrdMap<ConnId, End>,
    /// For each real connection, the highest channel that its peer has opened.
    opened: OrdMap<ConnId, u64>,
    /// The last number that was used for a channel, a `ConnId` or a `Flush`.
    counter: u64,
}

/// A channel on a real connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Leg {
    conn: ConnId,
    channel: u64,
}

/// The destination of the messages that arrive on a leg.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Exit {
    /// This node is an end of the tunnel.
    Here(ConnId),
    /// This node is the gateway.
    Onward(Leg),
}

/// This node's end of a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct End {
    leg: Leg,
    /// The member at the tunnel's far end, or this node if it is that member.
    member: MemberId,
    /// The number of the `Flush` that awaits its response.
    flush: Option<u64>,
}

/// What a tunnel's message means for this node, as an end of the tunnel.
#[derive(Debug)]
pub(in crate::node) enum TunnelEvent {
    /// A client has connected, with this handshake.
    Opened {
        conn: ConnId,
        hello: Box<Hello>,
    },
    Received {
        conn: ConnId,
        message: Box<Message>,
    },
    /// The client has received all that was sent before the last `Output::AwaitSent`.
    Sent {
        conn: ConnId,
    },
    /// The tunnel has ended. `response` goes out after the node has handled that.
    Closed {
        conn: ConnId,
        response: Option<Output>,
    },
    /// This peer has opened a tunnel against the rules.
    Invalid {
        from: MemberId,
    },
}

impl Tunnels {
    /// On a client, opens a tunnel to `member` through its gateway.
    pub(in crate::node) fn open(&mut self, gateway: ConnId, member: MemberId) -> ConnId {
        let leg = self.new_leg(gateway, false);
        self.add_end(leg, member)
    }

    pub(super) fn on_message(
        &mut self,
        (conn, channel): (ConnId, u64),
        item: Tunneled,
        (me, links): (MemberId, &mut Links),
        out: &mut Vec<Output>,
    ) -> Option<TunnelEvent> {
        let leg = Leg { conn, channel };
        let closed = |conn| TunnelEvent::Closed { conn, response: None };
        let exit = self.legs.get(&leg).copied();
        match (item, exit) {
            (Tunneled::Open { to, hello }, _) => {
                return self.on_open(leg, (to, hello), (me, links), out);
            }
            (Tunneled::Close | Tunneled::Unsupported, _) => {
                return self.close_leg(leg, out).map(closed);
            }
            (Tunneled::Overflow, _) => {
                let response = leg.send(Tunneled::Close);
                match self.close_leg(leg, out) {
                    Some(conn) => {
                        return Some(TunnelEvent::Closed { conn, response: Some(response) });
                    }
                    None => out.push(response),
                }
            }
            (_, None) => out.push(leg.send(Tunneled::Close)),
            (item, Some(Exit::Onward(next))) => out.push(next.send(item)),
            (Tunneled::Data(message), Some(Exit::Here(conn))) => {
                return Some(TunnelEvent::Received { conn, message });
            }
            (Tunneled::Flush(number), Some(Exit::Here(_))) => {
                out.push(leg.send(Tunneled::Flushed(number)));
            }
            (Tunneled::Flushed(number), Some(Exit::Here(conn))) => {
                let state = self.ends.get_mut(&conn).expect("a leg's end exists");
                if state.flush.take_if(|awaited| *awaited == number).is_some() {
                    return Some(TunnelEvent::Sent { conn });
                }
            }
        }
        None
    }

    /// Ends the tunnels on a real connection that has closed, up to the first that ends at this
    /// node, and returns that one. Call it until it returns `None`.
    pub(in crate::node) fn close_next_on(
        &mut self,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) -> Option<ConnId> {
        self.opened.remove(&conn);
        while let Some((&leg, _)) = self.legs.range(Leg::all_on(conn)).next() {
            if let Some(end) = self.close_leg(leg, out) {
                return Some(end);
            }
        }
        None
    }

    /// The real connection that carries a tunnel which ends at this node.
    pub(in crate::node) fn carrier(&self, tunnel: ConnId) -> Option<ConnId> {
        Some(self.ends.get(&tunnel)?.leg.conn)
    }

    /// Rewrites the outputs for tunnels into messages on real connections. The world ignores the
    /// outputs for a tunnel that has ended, as it does for any closed connection.
    pub(in crate::node) fn wrap(&mut self, outputs: &mut [Output]) {
        if self.ends.is_empty() {
            return;
        }
        for output in outputs {
            let (Output::Send { conn, .. }
            | Output::Disconnect { conn }
            | Output::AwaitSent { conn }) = *output
            else {
                continue;
            };
            let Some(end) = self.ends.get_mut(&conn) else { continue };
            let leg = end.leg;
            let item = if let Output::Send { message, .. } = output {
                let message = mem::replace(message, Message::Ping);
                if let Message::Hello(hello) = message {
                    Tunneled::Open { to: end.member, hello }
                } else {
                    Tunneled::Data(Box::new(message))
                }
            } else if let Output::AwaitSent { .. } = output {
                self.counter += 1;
                end.flush = Some(self.counter);
                Tunneled::Flush(self.counter)
            } else {
                self.ends.remove(&conn);
                self.legs.remove(&leg);
                Tunneled::Close
            };
            *output = leg.send(item);
        }
    }

    /// Repeats each unanswered `Flush`. If one were lost, the client would get no more responses.
    pub(in crate::node) fn repeat_flushes(&self, out: &mut Vec<Output>) {
        let repeat = |end: &End| Some(end.leg.send(Tunneled::Flush(end.flush?)));
        out.extend(self.ends.values().filter_map(repeat));
    }

    fn on_open(
        &mut self,
        leg: Leg,
        (to, hello): (MemberId, Box<Hello>),
        (me, links): (MemberId, &Links),
        out: &mut Vec<Output>,
    ) -> Option<TunnelEvent> {
        // The peer may consider the link up while this member is still persisting the peer's start.
        let Some(from) = links.member_of(leg.conn) else {
            out.push(leg.send(Tunneled::Close));
            return None;
        };
        let client = hello.who.member;
        let is_valid = match from.is_client() {
            true => client == from && !to.is_client(),
            false => client.is_client() && to == me,
        };
        let is_theirs = (leg.channel % 2 == 1) == (from < me);
        if !is_valid || !is_theirs || me.is_client() {
            return Some(TunnelEvent::Invalid { from });
        }
        let last = self.opened.entry(leg.conn).or_default();
        if leg.channel <= *last {
            if !self.legs.contains_key(&leg) {
                out.push(leg.send(Tunneled::Close));
            }
            return None;
        }
        *last = leg.channel;
        if from.is_client() {
            self.extend(leg, (to, hello), (me, links), out);
            return None;
        }
        Some(TunnelEvent::Opened { conn: self.add_end(leg, to), hello })
    }

    /// On a gateway, continues a client's new tunnel to the member `to`.
    fn extend(
        &mut self,
        leg: Leg,
        (to, hello): (MemberId, Box<Hello>),
        (me, links): (MemberId, &Links),
        out: &mut Vec<Output>,
    ) {
        let Some(conn) = links.conn_of(to) else {
            return out.push(leg.send(Tunneled::Close));
        };
        let mut others = self.legs.range(Leg::all_on(leg.conn));
        let is_same = |exit: &Exit| matches!(exit, Exit::Onward(next) if next.conn == conn);
        if let Some((&earlier, _)) = others.find(|(_, exit)| is_same(exit)) {
            self.close_leg(earlier, out);
        }
        let next = self.new_leg(conn, me < to);
        self.legs.insert(leg, Exit::Onward(next));
        self.legs.insert(next, Exit::Onward(leg));
        out.push(next.send(Tunneled::Open { to, hello }));
    }

    /// Ends a tunnel whose leg has ended. Returns the tunnel if it ends at this node.
    fn close_leg(&mut self, leg: Leg, out: &mut Vec<Output>) -> Option<ConnId> {
        match self.legs.remove(&leg)? {
            Exit::Here(end) => {
                self.ends.remove(&end);
                Some(end)
            }
            Exit::Onward(next) => {
                self.legs.remove(&next);
                out.push(next.send(Tunneled::Close));
                None
            }
        }
    }

    /// Returns a new channel on `conn`. Both members of a link open channels on it, so the node
    /// with the lower id uses the odd numbers. A client has a higher id than any member.
    fn new_leg(&mut self, conn: ConnId, has_lower_id: bool) -> Leg {
        self.counter += 1;
        Leg { conn, channel: 2 * self.counter + u64::from(has_lower_id) }
    }

    fn add_end(&mut self, leg: Leg, member: MemberId) -> ConnId {
        self.counter += 1;
        let conn = ConnId::of_tunnel(self.counter);
        self.legs.insert(leg, Exit::Here(conn));
        self.ends.insert(conn, End { leg, member, flush: None });
        conn
    }

    /// The numbers of legs and of ends.
    #[cfg(test)]
    pub(in crate::node) fn counts(&self) -> (usize, usize) {
        (self.legs.len(), self.ends.len())
    }

    pub(super) fn check(&self) {
        for (leg, exit) in &self.legs {
            let back = match exit {
                Exit::Here(end) => self.ends.get(end).map(|end| Exit::Onward(end.leg)),
                Exit::Onward(next) => self.legs.get(next).copied(),
            };
            assert_eq!(back, Some(Exit::Onward(*leg)), "a tunnel leads back the way it came");
        }
    }
}

impl Leg {
    fn all_on(conn: ConnId) -> RangeInclusive<Self> {
        Self { conn, channel: 0 }..=Self { conn, channel: u64::MAX }
    }

    fn send(self, item: Tunneled) -> Output {
        Output::Send { conn: self.conn, message: Message::Tunnel { channel: self.channel, item } }
    }
}
