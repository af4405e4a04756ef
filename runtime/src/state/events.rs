//! Node events. Each event is logged, delivered to the application, and applied to the node's
//! cached view.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_core::Stream;
use ring_core::event::{Event, Halt, Peer};
use ring_core::ids::MemberId;
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::registry::Table;
use ring_core::registry::genesis::Genesis;
use ring_core::ring::Placement;
use tokio::sync::broadcast;

use super::health::Health;
use super::obstacles::Obstacles;
use super::other_cluster::OtherCluster;
use crate::error::refusal::explain_refused;
use crate::logger::log_event;
use crate::security::{NoticeSource, Notices};
use crate::sys::coop::on_any_executor;
use crate::sys::locks::{Mutex, MutexGuard};
use crate::sys::stream::unfold;
use crate::sys::time;
use crate::sys::watched::Watched;

/// Publishes events and maintains the node's view of the cluster, which is derived from the events.
pub(crate) struct Publisher {
    /// The channel to the event streams. `None` once the node has stopped.
    listeners: Mutex<Option<broadcast::Sender<Event>>>,
    /// Suppresses repeated log output.
    notices: Notices,
    health: Arc<Health>,
    obstacles: Mutex<Obstacles>,
    pub(crate) other_cluster: OtherCluster,
    /// The cluster's bootstrap record, set when the node is up.
    genesis: OnceLock<Genesis>,
    /// The latest registry table: the members and the placement of shards.
    table: Mutex<Option<Arc<Table>>>,
    /// The replication factor, if it has changed since the bootstrap.
    replication: Mutex<Option<u32>>,
    /// The current hash ring.
    placement: Mutex<Arc<Placement>>,
    /// The failure detector's view of the other members.
    peers: Mutex<OrdMap<MemberId, Peer>>,
    /// The members and clients to which the node is connected.
    connected: Mutex<OrdSet<MemberId>>,
    /// Whether a majority is connected.
    is_ready: AtomicBool,
    /// Whether a majority has been connected at any time since the node was opened.
    has_had_majority: AtomicBool,
}

/// The lifecycle phase of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Not yet up. `refused` is the reason for a peer's rejection, if any.
    Opening {
        refused: Option<String>,
    },
    Up,
    Halted(Halt),
    Closed,
}

impl Publisher {
    pub(super) fn new(health: Arc<Health>) -> Self {
        Self {
            listeners: Mutex::new(Some(broadcast::Sender::new(EVENTS))),
            notices: Notices::default(),
            health,
            obstacles: Mutex::default(),
            other_cluster: OtherCluster::default(),
            genesis: OnceLock::new(),
            table: Mutex::new(None),
            replication: Mutex::new(None),
            placement: Mutex::new(Arc::new(Placement::new([]))),
            peers: Mutex::default(),
            connected: Mutex::default(),
            is_ready: AtomicBool::new(false),
            has_had_majority: AtomicBool::new(false),
        }
    }

    /// Subscribes to future events. Returns `None` if the node has stopped.
    pub(crate) fn subscribe(&self) -> Option<broadcast::Receiver<Event>> {
        self.listeners.lock().as_ref().map(broadcast::Sender::subscribe)
    }

    /// Logs and publishes an event. Only the node's own threads may call this.
    pub(crate) fn report(&self, event: Event) {
        if self.is_news(&event) {
            self.log(&event);
        }
        self.emit(event);
    }

    pub(crate) fn log(&self, event: &Event) {
        log_event(event, |member| self.name_of(member));
    }

    /// Whether to log the event. Repeated rejections and faults are suppressed.
    pub(crate) fn is_news(&self, event: &Event) -> bool {
        let (source, what) = if let Event::ChangeRefused { reason } = event {
            (None, reason.to_string())
        } else if let Event::PeerRefused { member, reason, by_us: true, older, .. } = event {
            (*member, explain_refused(reason, older.as_deref()))
        } else if let Event::PeerFault { member, what, .. } = event {
            (*member, (*what).to_owned())
        } else {
            return true;
        };
        self.notice(NoticeSource::Member(source), what).is_some()
    }

    /// Rate-limits a message about a peer. Returns `None` to suppress it, or else the number of
    /// repetitions suppressed since it was last logged.
    pub(crate) fn notice(
        &self,
        source: NoticeSource,
        what: impl Into<Cow<'static, str>>,
    ) -> Option<u64> {
        self.notices.admit(time::now(), source, what)
    }

    /// A member's name, or its id if the name is unknown.
    fn name_of(&self, member: MemberId) -> String {
        let table = self.table.lock().clone();
        let registered = table.as_ref().and_then(|table| table.member(member));
        registered.map_or_else(|| member.to_string(), |registered| registered.name.clone())
    }

    /// Updates the cached view and delivers the event to the application.
    pub(crate) fn emit(&self, event: Event) {
        if self.genesis.get().is_none() {
            self.obstacles().on_event(&event);
        }
        match &event {
            Event::Up { genesis } => {
                let _: Result<(), Genesis> = self.genesis.set(genesis.clone());
                self.advance(Phase::Up);
            }
            Event::DirectoryChanged { table } => {
                // Forget members that are no longer registered.
                self.peers.lock().retain(|id, _| table.member(*id).is_some());
                *self.table.lock() = Some(Arc::new((**table).clone()));
            }
            Event::ReplicationChanged { replicas } => *self.replication.lock() = Some(*replicas),
            Event::RingChanged { placement } => *self.placement.lock() = Arc::clone(placement),
            Event::Member { peer, .. } => {
                self.peers.lock().insert(peer.id, (**peer).clone());
            }
            Event::PeerConnected { member, .. } => {
                self.connected.lock().insert(*member);
                if !member.is_client() {
                    self.other_cluster.forget();
                }
            }
            Event::PeerDisconnected { member, .. } => {
                self.connected.lock().remove(member);
            }
            // Lease renewals concern only the holder and are not published.
            Event::LeaseRenewed { .. } => return,
            Event::Ready => {
                self.is_ready.store(true, Ordering::Relaxed);
                self.has_had_majority.store(true, Ordering::Relaxed);
                self.health.notify();
            }
            Event::NotReady => self.is_ready.store(false, Ordering::Relaxed),
            Event::Ring(_)
            | Event::LeaseLost { .. }
            | Event::TopicAhead { .. }
            | Event::ProcDisabled { .. }
            | Event::OffsetIgnored { .. }
            | Event::ScheduleStalled { .. }
            | Event::ChangeRefused { .. }
            | Event::Left
            | Event::Gathering { .. }
            | Event::PeerReconnecting { .. }
            | Event::PeerFailed { .. }
            | Event::Halted { .. }
            | Event::PeerRefused { .. }
            | Event::LeaderChanged { .. }
            | Event::PromiseLost { .. }
            | Event::PeerFault { .. } => {}
            _ => {}
        }
        if let Some(listeners) = &*self.listeners.lock() {
            let _ = listeners.send(event); // Fails only if there is no subscriber.
        }
    }

    /// Reports that the node has halted or closed. Event streams stay open until
    /// [`Publisher::close`].
    pub(crate) fn end(&self, halt: Option<Halt>) {
        match halt {
            Some(halt) => {
                self.report(Event::Halted { reason: halt.clone() });
                self.advance(Phase::Halted(halt));
            }
            None => {
                tracing::info!("closed");
                self.advance(Phase::Closed);
            }
        }
        self.health.notify();
    }

    /// Ends the event streams.
    pub(crate) fn close(&self) {
        self.listeners.lock().take();
    }

    pub(crate) fn genesis(&self) -> Option<&Genesis> {
        self.genesis.get()
    }

    pub(crate) fn replication(&self) -> Option<u32> {
        self.replication.lock().or_else(|| Some(self.genesis()?.replication))
    }

    pub(crate) fn table(&self) -> Option<Arc<Table>> {
        self.table.lock().clone()
    }

    pub(crate) fn placement(&self) -> Arc<Placement> {
        Arc::clone(&self.placement.lock())
    }

    pub(crate) fn peers(&self) -> MutexGuard<'_, OrdMap<MemberId, Peer>> {
        self.peers.lock()
    }

    pub(crate) fn connected(&self) -> OrdSet<MemberId> {
        self.connected.lock().clone()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Relaxed)
    }

    pub(crate) fn has_had_majority(&self) -> bool {
        self.has_had_majority.load(Ordering::Relaxed)
    }

    pub(crate) fn obstacles(&self) -> MutexGuard<'_, Obstacles> {
        self.obstacles.lock()
    }

    pub(crate) fn phase(&self) -> &Watched<Phase> {
        &self.health.phase
    }

    /// Resolves when the node has halted or closed.
    pub(crate) async fn is_over(&self) {
        let is_over = |phase: &Phase| matches!(phase, Phase::Halted(_) | Phase::Closed);
        self.phase().until(|phase| is_over(phase).then_some(())).await;
    }

    /// Records why this node was rejected by a peer that it dialled. The error of `Node::open`
    /// includes the reason if the node never comes up.
    pub(crate) fn refused(&self, why: &str) {
        self.advance(Phase::Opening { refused: Some(why.to_owned()) });
    }

    /// Records that the node dialled itself. A rejection by a peer takes precedence.
    pub(crate) fn met_itself(&self, why: &str) {
        if *self.phase().borrow() == (Phase::Opening { refused: None }) {
            self.refused(why);
        }
    }

    fn advance(&self, to: Phase) {
        self.phase().set_if(to, |phase, to| match (phase, to) {
            (Phase::Opening { .. }, _) | (Phase::Up, Phase::Halted(_) | Phase::Closed) => true,
            (Phase::Up | Phase::Halted(_) | Phase::Closed, _) => false,
        });
    }
}

/// A stream of a node's events, starting at its creation. The buffer is bounded: a slow reader
/// misses the oldest events.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let mut events = node.events();
/// let printer = tokio::spawn(async move {
///     while let Some(event) = events.next().await {
///         println!("{event:?}");
///     }
/// });
/// node.close().await?;
/// printer.await?; // The events end with the node.
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Events {
    receiver: Option<broadcast::Receiver<Event>>,
    missed: u64,
}

impl Events {
    pub(crate) fn of(publisher: &Publisher) -> Self {
        Self { receiver: publisher.subscribe(), missed: 0 }
    }

    /// Waits for the next event. Returns `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            match on_any_executor(self.receiver.as_mut()?.recv()).await {
                Ok(event) => return Some(event),
                Err(broadcast::error::RecvError::Lagged(missed)) => self.missed += missed,
                Err(broadcast::error::RecvError::Closed) => self.receiver = None,
            }
        }
    }

    /// Converts the reader to a [`Stream`].
    pub fn into_stream(self) -> impl Stream<Item = Event> + Send + Unpin + 'static {
        unfold(self, |mut events| async move { (events.next().await, events) })
    }

    /// The number of events dropped because they were not read in time.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.missed
    }
}

pub(crate) type Listener = Box<dyn FnMut(Event) + Send>;

/// The number of events buffered per listener. When the buffer is full, the oldest events are
/// dropped.
const EVENTS: usize = 1024;
