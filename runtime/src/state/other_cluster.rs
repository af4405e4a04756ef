//! The last contact with a member of another cluster of the same name, for `ring status`.
//!
//! Each of two such clusters looks sound by itself, although one of them may lack the data.

use std::time::{Duration, Instant};

use ring_core::ids::ClusterId;
use ring_core::wire::message::{Message, Refusal};

use crate::sys::locks::Mutex;

#[derive(Debug, Default)]
pub(crate) struct OtherCluster(Mutex<Option<(Instant, String)>>);

impl OtherCluster {
    /// Notes a handshake with another cluster than `own`. `address` is that of the connection.
    pub(crate) fn on_handshake(
        &self,
        now: Instant,
        own: (&str, ClusterId),
        address: &str,
        message: &Message,
    ) {
        let contact = if let Message::Refuse(Refusal::Cluster { expected }) = message {
            format!("{expected}, at {address}")
        } else if let Message::Hello(hello) = message
            && !hello.who.member.is_client()
            && hello.who.cluster_name == own.0
            && let Some(theirs) = hello.who.cluster.filter(|theirs| *theirs != own.1)
        {
            let name: String = hello.who.name.chars().take(NAME_CHARS_MAX).collect();
            format!("{theirs}, with the member {name:?}")
        } else {
            return;
        };
        *self.0.lock() = Some((now, contact));
    }

    /// Runs when a member has connected, which may be the other cluster's on an empty directory.
    /// If that cluster still runs, its next dial is noted again.
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }

    /// The other cluster's id, and its member or its address.
    pub(crate) fn recent(&self, now: Instant) -> Option<String> {
        let last = self.0.lock().clone();
        last.filter(|(at, _)| now.saturating_duration_since(*at) < TTL).map(|(_, contact)| contact)
    }
}

/// Longer than the pause between two starts of a shared member that halts.
const TTL: Duration = Duration::from_secs(45);
const NAME_CHARS_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contact_is_reported_until_it_expires() {
        let (other, now, own) = (OtherCluster::default(), Instant::now(), ("ring", ClusterId(1)));
        other.on_handshake(now, own, "b:1", &Message::Refuse(Refusal::Full));
        assert_eq!(other.recent(now), None);

        let refusal = Refusal::Cluster { expected: ClusterId(2) };
        other.on_handshake(now, own, "b:1", &Message::Refuse(refusal));
        assert_eq!(other.recent(now).unwrap(), "cluster-2, at b:1");
        assert_eq!(other.recent(now + TTL), None);
    }
}
