//! Datagrams that are recorded in transit and replayed, over real sockets.

use std::time::Duration;

use libring::diagnostics::{DatagramCounts, Metrics};
use libring::security::Role;
use libring::{Detector, Event, Events, MemberId, MemberState, Node, Options};
use tokio::time::timeout;

use crate::common::keys::Authority;
use crate::common::proxy::Proxy;
use crate::common::tap::Tap;
use crate::common::{free_addresses, members, open_all, until};

const LIMIT: Duration = Duration::from_secs(20);
/// The number of datagrams to replay: enough for several of each kind.
const MANY: usize = 30;

/// Two members, with a tap that records the datagrams from the first to the second.
struct Pair {
    nodes: Vec<Node>,
    tap: Tap,
    _proxy: Proxy,
}

impl Pair {
    async fn open(authority: Option<&Authority>) -> Self {
        let mut options = members(2, None);
        for options in &mut options {
            let keys = authority.map(|authority| authority.keys(Role::Member, &options.name));
            options.keys = keys;
            options.detector = Detector::paced(Duration::from_millis(100), None);
        }
        let (at, real) = (options[1].members[1].1.clone(), free_addresses(1).remove(0));
        let (proxy, tap) = (Proxy::new(&at, real.clone()).await, Tap::new(&at, &real).await);
        options[1] = Options { advertise: Some(at), listen: Some(real), ..options[1].clone() };
        let nodes = open_all(&options).await;
        let pair = Self { nodes, tap, _proxy: proxy };
        pair.wait_for_state(MemberState::Alive).await;
        pair.probe_succeeded().await;
        pair
    }

    /// Waits until the second member has had a fresh response from the first. Datagrams that were
    /// sent before that response may count as replays.
    async fn probe_succeeded(&self) {
        // The last probe may still be in flight.
        let succeeded = async || {
            let gossip = self.metrics().await.gossip.unwrap();
            gossip.probes > gossip.probes_failed + 1
        };
        until("a probe succeeds", LIMIT, succeeded).await;
    }

    async fn metrics(&self) -> Metrics {
        self.nodes.last().unwrap().metrics().await.unwrap()
    }

    async fn datagrams(&self) -> DatagramCounts {
        self.metrics().await.datagrams.unwrap()
    }

    /// The number of replays that the second member detected. With keys (`sealed`), they are
    /// counted when datagrams are authenticated. Without keys, the failure detector counts them.
    async fn replayed(&self, sealed: bool) -> u64 {
        let metrics = self.metrics().await;
        let (datagrams, gossip) = (metrics.datagrams.unwrap(), metrics.gossip.unwrap());
        if sealed { datagrams.replayed } else { gossip.replayed }
    }

    /// The state of the first member in the second's view.
    async fn thinks(&self) -> MemberState {
        let (member, state) = self.metrics().await.status.members[0];
        assert_eq!(member, MemberId(1));
        state
    }

    async fn wait_for_state(&self, state: MemberState) {
        until(&format!("the member is {state:?}"), LIMIT, async || self.thinks().await == state)
            .await;
    }

    /// Waits until the second member has received `more` datagrams since `before`.
    async fn receives(&self, before: DatagramCounts, more: usize) {
        let total = before.received + u64::try_from(more).unwrap();
        until("datagrams arrive", LIMIT, async || self.datagrams().await.received >= total).await;
    }
}

/// Asserts that the node has emitted none of the events that a datagram could cause.
async fn nothing_happened(events: &mut Events) {
    while let Ok(event) = timeout(Duration::ZERO, events.next()).await {
        let event = event.expect("the member is up");
        let is_of_a_datagram = matches!(event, Event::Member { .. } | Event::PeerFault { .. });
        assert!(!is_of_a_datagram, "{event:?}");
    }
}

/// Replays datagrams while both members are up, and again after the sender has died: its old
/// datagrams must not revive it. Each replay is detected and counted. With keys, a replay is
/// dropped before decryption. Without keys, the failure detector drops it, because the detector
/// trusts only fresh responses.
async fn what_is_sent_again_changes_nothing(authority: Option<Authority>) {
    let mut pair = Pair::open(authority.as_ref()).await;
    drop(pair.tap.take());
    let (first, sealed) = (pair.datagrams().await, authority.is_some());
    // The count may be above zero already: see `probe_succeeded`.
    let late = pair.replayed(sealed).await;
    until("datagrams go through the tap", LIMIT, async || pair.tap.kept() >= MANY).await;
    pair.receives(first, MANY).await;
    let before = pair.datagrams().await;
    assert_eq!(before.refused, first.refused, "each datagram is accepted once");

    assert_eq!(pair.replayed(sealed).await, late, "nothing has been replayed yet");
    let recorded = pair.tap.take();
    let many = u64::try_from(recorded.len()).unwrap();
    let mut events = pair.nodes[1].events();
    pair.tap.again(&recorded).await;
    pair.receives(before, recorded.len() + MANY).await;
    let after = pair.datagrams().await;
    assert_eq!(pair.replayed(sealed).await - late, many);
    assert_eq!(after.refused - before.refused, if sealed { many } else { 0 });
    assert_eq!(pair.thinks().await, MemberState::Alive);
    nothing_happened(&mut events).await;

    drop(pair.nodes.remove(0));
    pair.wait_for_state(MemberState::Dead).await;
    let before = pair.datagrams().await;
    let mut events = pair.nodes[0].events();
    pair.tap.again(&recorded).await;
    pair.receives(before, recorded.len()).await;
    assert_eq!(pair.replayed(sealed).await - late, 2 * many);
    assert_eq!(pair.thinks().await, MemberState::Dead);
    nothing_happened(&mut events).await;
    for node in pair.nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_replayed_datagram_is_not_opened() {
    what_is_sent_again_changes_nothing(Some(Authority::new())).await;
}

#[tokio::test]
async fn a_replayed_datagram_without_keys_changes_nothing() {
    what_is_sent_again_changes_nothing(None).await;
}
