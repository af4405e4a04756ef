//! Outstanding queries: datagrams that await a response.

use alloc::collections::VecDeque;
use core::net::SocketAddr;

use crate::ids::MemberId;
use crate::time::Instant;

/// A datagram that awaits a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Query {
    /// The expected responder; `None` accepts any member at the address.
    pub(super) to: Option<MemberId>,
    pub(super) why: Why,
    pub(super) sent: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Why {
    /// A ping of the current or an earlier probe.
    Probe,
    /// A request to another member to ping the probe's target.
    Indirect { target: MemberId, nacked: bool },
    /// A ping on behalf of another member.
    Relay { origin: SocketAddr, echo: u64, due: Instant },
    /// A replay-protection challenge, a notification to a suspect, or a probe of a dead member.
    Other,
    /// A join request to a seed.
    Seed(SocketAddr),
}

/// Queries by the sequence number of their datagram. Numbers increase, so the list is sorted. The
/// list is short, and responses mostly concern the latest queries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Queries {
    list: VecDeque<(u64, Query)>,
}

impl Queries {
    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    pub(super) fn oldest(&self) -> Option<&(u64, Query)> {
        self.list.front()
    }

    pub(super) fn get(&self, seq: u64) -> Option<&Query> {
        self.place(seq).map(|place| &self.list[place].1)
    }

    pub(super) fn get_mut(&mut self, seq: u64) -> Option<&mut Query> {
        self.place(seq).map(|place| &mut self.list[place].1)
    }

    pub(super) fn remove(&mut self, seq: u64) -> Option<Query> {
        let place = self.place(seq)?;
        self.list.remove(place).map(|(_, query)| query)
    }

    /// Adds the query for the datagram just sent.
    pub(super) fn push(&mut self, seq: u64, query: Query) {
        let last = self.list.back().map(|(last, _)| *last);
        assert!(last.is_none_or(|last| last < seq), "sequence numbers increase");
        self.list.push_back((seq, query));
    }

    fn place(&self, seq: u64) -> Option<usize> {
        self.list.binary_search_by_key(&seq, |(seq, _)| *seq).ok()
    }
}
