//! Checks the state that a node derives from other state, after every turn and under all faults
//! (check DERIVED). Each value is recomputed from its sources in the same node, so these checks
//! need no agreement between nodes.
//!
//! 1. The live members are the registered members that the failure detector considers present. For
//!    a member that the detector does not know, the link decides. A member that shuts down has
//!    announced its departure, but may still count itself.
//! 2. The peers that the application sees as present are the other live members.
//! 3. The hash ring consists of the live members that are not leaving, with their weights.
//! 4. A node that reports its ring has reported the current one.
//!
//! Three other checks cover derived state. `oracle/model/summary.rs` checks the next expiry and the
//! counters that a store reports after each entry. `Worker::check_changed` compares a shard's
//! indexes with its rows, and its rows with the store. `Node::check` covers the node's timers and
//! counters.

use ring_core::Node;
use ring_core::ids::MemberId;
use ring_core::node::View;
use ring_core::registry::{Registered, Standing};
use ring_core::ring::Placement;

use super::{Oracle, name};

impl Oracle {
    /// Checks a node after a turn. If the node is configured to report its ring, `reported` holds
    /// the last ring that it reported, if any.
    pub(crate) fn check_derived(
        &mut self,
        machine: usize,
        (node, is_closing): (&Node, bool),
        reported: Option<Option<&Placement>>,
    ) {
        let view = node.view();
        // A node computes neither value until its start is durable and the cluster exists.
        if view.is_halted() || view.alive_version() == 0 {
            return;
        }
        let founders;
        let registered = match view.directory() {
            Some(table) => &table.members,
            None => {
                founders = view.registered();
                &founders
            }
        };
        let found = check_alive(view, registered, is_closing)
            .and_then(|()| check_ring(view, registered, reported));
        if let Err(problem) = found {
            self.fail("DERIVED", format!("{problem}, on {}", name(machine)));
        }
    }
}

fn check_alive(view: View<'_>, registered: &[Registered], is_closing: bool) -> Result<(), String> {
    let is_wrong = |id: MemberId| {
        let expected = should_be_alive(view, id).filter(|_| !is_closing || id != view.me());
        expected.is_some_and(|expected| expected != is_alive(view, id))
    };
    let stranger = view.alive().find(|id| registered.iter().all(|member| member.id != *id));
    if let Some(id) = stranger.or(registered.iter().map(|it| it.id).find(|id| is_wrong(*id))) {
        let alive: Vec<MemberId> = view.alive().collect();
        return Err(format!("the live members are wrong about {id}: {alive:?}"));
    }
    let present = view.peers().filter(|peer| peer.state.is_present()).map(|peer| peer.id);
    if !present.eq(view.alive().filter(|id| *id != view.me())) {
        let (peers, alive): (Vec<_>, Vec<_>) = (view.peers().collect(), view.alive().collect());
        return Err(format!("the peers differ from the live members: {peers:?}, {alive:?}"));
    }
    Ok(())
}

fn check_ring(
    view: View<'_>,
    registered: &[Registered],
    reported: Option<Option<&Placement>>,
) -> Result<(), String> {
    let active = registered.iter().filter(|it| it.standing == Standing::Active && it.weight > 0);
    let expected = active.filter(|it| is_alive(view, it.id)).map(|it| (it.id, it.weight));
    let check = |what: &str, ring: Option<&Placement>| {
        let members = || ring.into_iter().flat_map(Placement::members);
        if members().eq(expected.clone()) {
            return Ok(());
        }
        let (found, expected): (Vec<_>, Vec<_>) = (members().collect(), expected.clone().collect());
        Err(format!("the {what} is stale: {found:?}, expected {expected:?}"))
    };
    // A ring that is marked for recomputation is checked after the turn that recomputes it.
    if let Some(ring) = view.computed_ring() {
        check("ring", Some(ring.placement()))?;
    }
    reported.map_or(Ok(()), |ring| check("reported ring", ring))
}

fn is_alive(view: View<'_>, id: MemberId) -> bool {
    view.alive().any(|alive| alive == id)
}

/// Returns `None` if a disconnected member may be within its grace period.
fn should_be_alive(view: View<'_>, id: MemberId) -> Option<bool> {
    if let Some(gossip) = view.gossip()
        && let Some((_, state)) = gossip.thought(id)
        && (gossip.has_profile(id) || !state.is_present())
    {
        return Some(state.is_present());
    }
    let is_linked = id == view.me() || view.connected().any(|peer| peer == id);
    (is_linked || view.gossip().is_none()).then_some(is_linked)
}
