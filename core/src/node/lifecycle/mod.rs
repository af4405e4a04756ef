//! This node's own standing in the cluster: whether it is registered, ready, or leaving.
//!
//! ```text
//! starting ─▶ up ─▶ leaving ─▶ left
//!              ▲───────┘ refused
//! ```
//!
//! None of this is durable. A member that restarts after it has left registers again.
//!
//! | file | what it does |
//! |---|---|
//! | `majority.rs` | reports the gain and the loss of a connected majority |
//! | `readiness.rs` | whether the node has a majority and has caught up |

mod majority;
mod readiness;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::vec::Vec;

use self::majority::Majority;
use super::cluster::Cluster;
use super::peers::Peers;
use super::replicas::Replicas;
use crate::config::Config;
use crate::event::Event;
use crate::ids::GroupId;
use crate::io::Output;
use crate::registry::{ChangeRefused, Registered, Standing};
use crate::time::Instant;
use crate::wire::message::Message;

pub use self::readiness::Unready;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lifecycle {
    /// Whether `Event::Up` has been emitted, in this start or an earlier one.
    is_up: bool,
    departure: Departure,
    /// The reason why this member's last request to leave was refused.
    refusal: Option<ChangeRefused>,
    majority: Majority,
    /// Whether a check of readiness has succeeded since this node started.
    has_been_ready: bool,
}

/// This member's progress in leaving the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Departure {
    /// The member is registered, or is requesting registration.
    Stays,
    /// The member has received a request to leave.
    Leaves {
        /// Leave even if that requires declaring unreachable members dead.
        force: bool,
        /// The time at which this member stopped being connected to a majority of the registry's
        /// voters.
        isolated_since: Option<Instant>,
    },
    /// The member holds no replicas and has emitted `Event::Left`. The member does not register
    /// again.
    Left,
}

/// What the lifecycle reads, and where its requests and events go.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) config: &'a Config,
    pub(super) cluster: &'a Cluster,
    pub(super) replicas: &'a Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) out: &'a mut Vec<Output>,
}

impl Lifecycle {
    pub(super) fn new(is_client: bool, is_up: bool) -> Self {
        Self {
            is_up,
            departure: Departure::Stays,
            refusal: None,
            majority: Majority::new(is_client),
            has_been_ready: false,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up
    }

    pub(super) fn has_left(&self) -> bool {
        self.departure == Departure::Left
    }

    pub(super) fn refusal(&self) -> Option<ChangeRefused> {
        self.refusal
    }

    pub(super) fn come_up(&mut self) {
        self.is_up = true;
        self.on_members_changed();
    }

    /// See [`Node::leave`](crate::Node::leave).
    pub(super) fn leave(&mut self, force: bool, out: &mut Vec<Output>) {
        match self.departure {
            // Repeat the event, in case the caller missed it.
            Departure::Left => out.push(Output::Event(Event::Left)),
            Departure::Leaves { force: forced, isolated_since } => {
                self.departure = Departure::Leaves { force: force || forced, isolated_since };
            }
            Departure::Stays => {
                self.departure = Departure::Leaves { force, isolated_since: None };
                self.refusal = None;
            }
        }
    }

    /// Handles the registry's refusal of a request of this member.
    pub(super) fn on_refused(&mut self, reason: ChangeRefused, out: &mut Vec<Output>) {
        // A request to leave is refused only with `LastMember` or `NoMajority`; any other reason
        // refers to an earlier request. If the request to leave has since been forced, `NoMajority`
        // is ignored.
        let ends_departure = match self.departure {
            Departure::Leaves { force, .. } => {
                reason == ChangeRefused::LastMember
                    || (reason == ChangeRefused::NoMajority && !force)
            }
            Departure::Stays => false,
            // A member that has left no longer reports refusals.
            Departure::Left => return,
        };
        if ends_departure {
            self.departure = Departure::Stays;
            self.refusal = Some(reason);
        }
        out.push(Output::Event(Event::ChangeRefused { reason }));
    }

    /// Completes a requested leave once this member is not registered and its replicas are deleted.
    ///
    /// An earlier registration request may still be in flight, or may have succeeded without this
    /// member's knowledge. The member therefore sends `Leave`, and repeats the message whenever a
    /// table still lists the member. A member that has left accepts no replicas. If it exits while
    /// still registered, the cluster later declares it dead and loses no data.
    pub(super) fn note_departure(&mut self, cx: &mut Context<'_>) {
        let is_gone = cx.cluster.table().is_some_and(|table| table.member(cx.peers.me()).is_none());
        let holds = cx.replicas.holds_data();
        let leaves = matches!(self.departure, Departure::Leaves { .. });
        if leaves && !cx.config.client && is_gone && !holds {
            self.departure = Departure::Left;
            cx.send_to_registry(Message::Leave { force: false });
            cx.event(Event::Left);
        }
    }

    /// Requests registration if this member's table entry is missing or out of date. A leaving
    /// member requests its removal instead.
    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>) {
        if !cx.cluster.is_bootstrapped() {
            return;
        }
        let listed = cx.cluster.listed(cx.peers.me());
        let leaves = match self.departure {
            Departure::Stays => None,
            Departure::Leaves { force, .. } => Some(force),
            // A delayed registration request may have registered this member after all.
            Departure::Left => Some(false),
        };
        if let Some(force) = leaves {
            let must_request = listed.is_some_and(|listed| listed.standing != Standing::Leaving);
            // Initial members belong to the cluster before they have a table.
            if (must_request
                || (cx.cluster.table().is_none() && cx.cluster.is_initial_member(cx.peers.me())))
                && self.is_isolated(cx)
            {
                let reason = ChangeRefused::NoMajority;
                (self.departure, self.refusal) = (Departure::Stays, Some(reason));
                return cx.event(Event::ChangeRefused { reason });
            }
            if must_request {
                cx.send_to_registry(Message::Leave { force });
            }
            return self.note_departure(cx);
        }
        // An initial member waits for the first table before it sends a request.
        if cx.cluster.table().is_none() && cx.cluster.is_initial_member(cx.peers.me()) {
            return;
        }
        let (address, weight) = (own_address(cx), cx.config.weight);
        let zone = cx.config.zone.as_ref();
        let is_as_configured = |listed: &Registered| {
            listed.standing == Standing::Active
                && listed.weight == weight
                && cx.cluster.zones().of(cx.peers.me()) == zone.map(String::as_str)
                && (address.is_empty() || listed.address == address)
        };
        if !listed.is_some_and(is_as_configured) {
            cx.send_to_registry(match zone.cloned() {
                Some(zone) => Message::RegisterInZone { address, weight, zone },
                None => Message::Register { address, weight },
            });
        }
    }

    /// Whether this member has lacked connections to a majority of the registry's voters for two
    /// election timeouts. A request to leave then fails. If the request stayed pending, the member
    /// would leave unexpectedly, much later, when the voters return.
    fn is_isolated(&mut self, cx: &mut Context<'_>) -> bool {
        let voters = cx.cluster.voters(GroupId::DIRECTORY);
        let here = voters.iter().filter(|voter| cx.peers.is_reached(voter.member)).count();
        let has_majority = here * 2 > voters.len();
        let Departure::Leaves { isolated_since, .. } = &mut self.departure else { return false };
        *isolated_since = if has_majority { None } else { isolated_since.or(Some(cx.now)) };
        isolated_since.is_some_and(|since| cx.now.since(since) >= cx.config.timers.election_max * 2)
    }
}

impl Context<'_> {
    fn send_to_registry(&mut self, message: Message) {
        self.cluster.send_to_registry(&message, self.peers, self.out);
    }

    fn event(&mut self, event: Event) {
        self.out.push(Output::Event(event));
    }
}

fn own_address(cx: &Context<'_>) -> String {
    if !cx.config.address.is_empty() {
        return cx.config.address.clone();
    }
    // The currently configured address takes precedence over an address from an earlier start.
    let named = cx.config.members.iter().find(|(name, _)| *name == cx.config.name);
    let known = || cx.peers.addresses().get(&cx.peers.me()).map(|(_, address)| address.clone());
    named.map(|(_, address)| address.clone()).or_else(known).unwrap_or_default()
}
