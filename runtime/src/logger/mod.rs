//! Routing of a node's log output.
//!
//! A node logs through `tracing`, to the current thread's subscriber. [`Options::logger`] replaces
//! that subscriber:
//!
//! 1. *The node's own threads* have the logger as their default subscriber for their whole lifetime
//!    ([`Logger::run`], [`Logger::enter`]). Without a logger no default is set, and there is no
//!    overhead.
//! 2. *Foreign threads* (all other threads) keep their own subscriber. Such a thread may run core
//!    right after submitting a call ([`crate::state::inbox`]). Core's log output is then queued,
//!    in order, for the core thread ([`crate::node::engine`]). A temporary default is not an
//!    option: setting it panics if the thread is inside a subscriber, because `tracing` has then
//!    borrowed the default.
//!
//! A thread-local id identifies the node whose logger is the default. One node's threads are
//! therefore foreign to every other node in the process.
//!
//! [`Options::logger`]: crate::Options::logger

use std::cell::{Cell, RefCell};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use ring_core::event::Event;
use ring_core::ids::MemberId;
use ring_core::ring::RingEvent;
use tracing::Dispatch;
use tracing::dispatcher::{DefaultGuard, set_default};
use tracing::field::display;
use tracing::subscriber::NoSubscriber;

use crate::error::proc_warnings::{explain_disabled, explain_ignored_offset, warn};
use crate::error::refusal::explain_refused;

/// The log destination that a node's threads share. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Logger {
    /// `None` uses the current thread's subscriber.
    to: Option<Dispatch>,
    /// An id that is unique within the process, or 0 if `to` is `None`.
    id: u64,
}

/// A guard that directs its thread's log output to one node's logger.
struct Entered {
    before: u64,
    /// Restores the thread's previous default when dropped.
    _default: DefaultGuard,
}

impl Logger {
    pub(crate) fn new(to: Option<Dispatch>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        if to.is_none() {
            return Self { to, id: 0 };
        }
        // With only one subscriber registered, the first thread to reach a callsite decides whether
        // `tracing` enables it. A thread without that subscriber would disable the callsite
        // permanently. With two subscribers registered, `tracing` consults both. Therefore,
        // register a second subscriber.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(NoSubscriber::default()));
        Self { to, id: NEXT.fetch_add(1, Ordering::Relaxed) }
    }

    /// Runs `act` with this node's logger. The thread must not be inside a subscriber.
    pub(crate) fn run<T>(&self, act: impl FnOnce() -> T) -> T {
        let _entered = self.entered();
        act()
    }

    /// Directs this thread's log output to the node's logger, until [`leave`] is called.
    pub(crate) fn enter(&self) {
        if let Some(entered) = self.entered() {
            THREAD.set(Some(entered));
        }
    }

    /// Whether this thread's log output reaches the node's logger.
    pub(crate) fn is_here(&self) -> bool {
        HERE.get() == self.id
    }

    fn entered(&self) -> Option<Entered> {
        let to = self.to.as_ref().filter(|_| !self.is_here())?;
        Some(Entered { before: HERE.replace(self.id), _default: set_default(to) })
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        HERE.set(self.before);
    }
}

/// Undoes `Logger::enter` before the thread exits.
pub(crate) fn leave() {
    drop(THREAD.take());
}

thread_local! {
    /// The id of the logger that is this thread's default, or 0 for none.
    static HERE: Cell<u64> = const { Cell::new(0) };
    static THREAD: RefCell<Option<Entered>> = const { RefCell::new(None) };
}

/// Logs an event. `name_of` resolves a member's name.
pub(crate) fn log_event(event: &Event, name_of: impl FnOnce(MemberId) -> String) {
    match event {
        Event::Up { genesis } => {
            tracing::info!(cluster = %genesis.cluster, name = genesis.name, "up");
        }
        Event::DirectoryChanged { table } => tracing::info!(
            version = table.version,
            members = table.members.len(),
            moving = table.moving(),
            "the registry has changed"
        ),
        Event::RingChanged { placement } => {
            tracing::info!(members = placement.members().len(), "the hash ring has changed");
        }
        Event::Ring(RingEvent::Move { to, slots }) => {
            tracing::info!(to = to.map(display), slots = count(slots), "slots moved away");
        }
        Event::Ring(RingEvent::Steal { from, slots }) => {
            tracing::info!(from = from.map(display), slots = count(slots), "slots moved here");
        }
        Event::Ring(_) => {}
        Event::Member { peer, change } => {
            tracing::info!(member = %peer.id, name = peer.name, ?change, "member");
        }
        Event::ChangeRefused { reason } => tracing::warn!(%reason, "refused by the registry"),
        Event::ReplicationChanged { replicas } => tracing::info!(replicas, "replication is set"),
        Event::Left => tracing::info!("left: this member holds no replicas any more"),
        Event::Gathering { found, expect, missing } => {
            log_discovery(found, *expect, missing.as_deref());
        }
        Event::PeerConnected { member, address } => {
            tracing::info!(%member, address, "peer connected");
        }
        Event::PeerDisconnected { member, address } => {
            tracing::info!(%member, address, "peer disconnected");
        }
        Event::PeerReconnecting { member, address } => {
            tracing::debug!(%member, address, "peer is dialled again");
        }
        Event::PeerFailed { member, address } => {
            tracing::info!(member = member.map(display), address, "no response");
        }
        Event::Ready => tracing::info!("a majority is connected"),
        Event::NotReady => {
            // The `ring` command recognizes this line by its name.
            tracing::warn!(name: "majority lost", "no majority is connected: calls wait for one");
        }
        Event::Halted { reason } => tracing::error!(%reason, "halted"),
        Event::PeerRefused { member, address, reason, by_us: true, older } => {
            let member = member.map(display);
            let why = explain_refused(reason, older.as_deref());
            tracing::warn!(member, address, "it was refused, because: {why}");
        }
        // A rejection by a peer is logged where the peer's address is known.
        Event::PeerRefused { .. } => {}
        Event::LeaderChanged { group, term, leader } => {
            tracing::debug!(%group, %term, leader = leader.map(display), "leader changed");
        }
        Event::LeaseLost { name, holder, token } => {
            tracing::warn!(name, holder = %holder.escape_ascii(), %token, "lease lost");
        }
        Event::TopicAhead { topic, ms } => {
            tracing::warn!(topic, ms, "a topic's ids are ahead of this clock: check all clocks");
        }
        Event::ProcDisabled { topic, name } => warn(&explain_disabled(topic, name)),
        Event::OffsetIgnored { name, offset } => {
            tracing::warn!("{}", explain_ignored_offset(name, *offset));
        }
        Event::ScheduleStalled { queue, name, problem } => {
            tracing::warn!(queue, schedule = name, problem, "a schedule adds no jobs");
        }
        Event::LeaseRenewed { .. } => {}
        Event::PromiseLost { loss, groups } => {
            let name = loss.member().map_or_else(String::new, name_of);
            tracing::error!("{}", loss.explain(&name, groups));
        }
        Event::PeerFault { member, address, what } => {
            let member = member.map(name_of);
            tracing::warn!(member, address, what, "peer at fault");
        }
        _ => {}
    }
}

fn log_discovery(found: &[String], expect: u16, missing: Option<&str>) {
    tracing::info!(found = found.join(", "), expect, "discovering peers to bootstrap the cluster");
    if let Some(name) = missing {
        tracing::warn!(
            name,
            "all have agreed to bootstrap, and only the named member knows whether the cluster \
             exists: start that member. If its data directory is lost, empty the data directories \
             of the other members, which hold no other data yet"
        );
    }
}

/// Whether a character would end a line or change how a terminal displays it. The `ring` command
/// and the C library escape these characters.
#[must_use]
pub fn is_hidden(char: char) -> bool {
    let changes_direction = matches!(char, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    char.is_control() || changes_direction || matches!(char, '\u{2028}' | '\u{2029}')
}

/// The number of slots in the ranges.
fn count(slots: &[std::ops::Range<u32>]) -> usize {
    slots.iter().map(ExactSizeIterator::len).sum()
}

#[cfg(test)]
mod tests;
