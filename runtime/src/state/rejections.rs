//! Recent rejections of outgoing connections, used to explain timeouts.

use std::time::{Duration, Instant};

use ring_core::ordered::OrdMap;
use ring_core::wire::message::Refusal;

use crate::error::refusal::explain;
use crate::security::Fault;
use crate::sys::locks::Mutex;

/// The last rejection at each address. A node redials continually, so an entry that is not renewed
/// expires.
#[derive(Debug)]
pub(crate) struct Rejections {
    by_address: Mutex<OrdMap<String, (Instant, Rejection)>>,
    ttl: Duration,
    /// For each seed, the number of consecutive dials that found nothing listening.
    closed_dials: Mutex<OrdMap<String, u32>>,
}

/// Why a connection was not established.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) kind: Kind,
    /// The reason and the remedy.
    pub(crate) why: String,
    /// Whether the peer's certificate is from another CA or for another cluster.
    pub(crate) is_foreign: bool,
    /// Whether the peer's cluster has another name.
    pub(crate) has_other_name: bool,
    /// Whether the peer does not admit this node's user.
    pub(crate) is_other_user: bool,
    /// Whether the peer uses TLS, and this node does not.
    needs_tls: bool,
}

/// Which side rejected the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The peer rejected the connection because it belongs to another cluster of the same name.
    OtherCluster,
    /// The peer rejected the connection for any other reason.
    ByPeer,
    /// The TLS handshake failed for a reason other than the peer rejecting this node.
    Handshake,
}

impl Rejections {
    pub(crate) fn new(redial_max: Duration) -> Self {
        let ttl = redial_max.saturating_mul(2).max(TTL_MIN);
        Self { by_address: Mutex::default(), ttl, closed_dials: Mutex::default() }
    }

    pub(crate) fn record(&self, now: Instant, address: &str, rejection: Rejection) {
        let mut all = self.by_address.lock();
        all.retain(|_, (at, _)| now.duration_since(*at) < self.ttl);
        all.insert(address.to_owned(), (now, rejection));
    }

    /// Records whether the operating system refused a connection to a seed.
    pub(crate) fn record_dial(&self, seed: &str, is_closed: bool) {
        let mut all = self.closed_dials.lock();
        let count = all.entry(seed.to_owned()).or_default();
        *count = if is_closed { count.saturating_add(1) } else { 0 };
    }

    /// Whether nothing listens at any of these seeds.
    pub(crate) fn are_all_closed(&self, seeds: &[String]) -> bool {
        let all = self.closed_dials.lock();
        seeds.iter().all(|seed| all.get(seed).is_some_and(|count| *count >= CLOSED_DIALS_MIN))
    }

    /// Whether each of these addresses has a recent rejection that passes `check`.
    pub(crate) fn are_all(
        &self,
        now: Instant,
        addresses: &[String],
        check: fn(&Rejection) -> bool,
    ) -> bool {
        let recent = self.recent(now);
        addresses.iter().all(|address| recent.get(address).is_some_and(check))
    }

    /// The entries that have not expired, by address.
    pub(crate) fn recent(&self, now: Instant) -> OrdMap<String, Rejection> {
        let all = self.by_address.lock();
        let recent = all.iter().filter(|(_, (at, _))| now.duration_since(*at) < self.ttl);
        recent.map(|(address, (_, rejection))| (address.clone(), rejection.clone())).collect()
    }
}

impl From<&Refusal> for Rejection {
    fn from(refusal: &Refusal) -> Self {
        let is_other = matches!(refusal, Refusal::Cluster { .. });
        Self {
            kind: if is_other { Kind::OtherCluster } else { Kind::ByPeer },
            why: explain(refusal),
            is_foreign: false,
            has_other_name: matches!(refusal, Refusal::ClusterName { .. }),
            is_other_user: *refusal == Refusal::OtherUser,
            needs_tls: false,
        }
    }
}

impl Rejection {
    pub(crate) fn of_fault(fault: &Fault, why: String) -> Self {
        let by_peer = matches!(
            fault,
            Fault::RefusedExpired
                | Fault::RefusedForeign
                | Fault::RefusedMissing
                | Fault::RefusedOther { .. }
        );
        let is_foreign = matches!(fault, Fault::Foreign | Fault::OtherCluster { .. });
        Self {
            kind: if by_peer { Kind::ByPeer } else { Kind::Handshake },
            why,
            is_foreign,
            has_other_name: matches!(fault, Fault::OtherCluster { .. }),
            is_other_user: false,
            needs_tls: matches!(fault, Fault::WantsTls),
        }
    }

    /// Whether the cause is an option of one of the two nodes, so that no further dial succeeds.
    pub(crate) fn is_lasting(&self) -> bool {
        self.is_foreign || self.has_other_name || self.is_other_user || self.needs_tls
    }
}

const TTL_MIN: Duration = Duration::from_secs(3);
/// An address counts as closed after this many refused dials, which span about 0.7 s.
const CLOSED_DIALS_MIN: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_expires_unless_it_is_repeated() {
        let (rejections, start) = (Rejections::new(Duration::from_secs(1)), Instant::now());
        let rejection = Rejection::from(&Refusal::Full);
        rejections.record(start, "a", rejection.clone());
        rejections.record(start, "b", rejection.clone());
        rejections.record(start + Duration::from_secs(1), "b", rejection.clone());
        assert_eq!(rejections.recent(start + TTL_MIN), [("b".into(), rejection)].into());
    }
}
