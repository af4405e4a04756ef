//! Shared members: the processes of a machine open one data directory, and each gets a client. The
//! one that holds the directory's lock, the *host*, also runs the member.
//!
//! Invariants:
//! 1. The directory's lock alone decides who hosts, so any other member on it excludes a host.
//! 2. A takeover is an ordinary restart of the member.
//! 3. The program's node is always the client. Its leases, workers and mirrors outlast a
//!    takeover as they outlast any restart of a member.
//! 4. While a process has the node open, it hosts or keeps trying to, unless it has `client`.
//! 5. Without `listen`, only the directory's owner can connect, through a socket inside it.
//! 6. Only a process whose effective user owns the directory hosts.
//! 7. A process without `listen` never hosts a member that has peers.
//! 8. A process with a terminal hosts only until a candidate without one requests the member.
//! 9. The client uses only the directory's cluster. While a new directory has none, the client
//!    accepts any, and halts if the member then joins another.
//! 10. A process with `listen` and no secret cannot open beside a host with a secret. If it is
//!     already open, it replaces such a host only while the member has no peers.
//!
//! | module | contents |
//! |---|---|
//! | `takeover` | the decisions, without I/O |
//! | `handover` | those that keep the member away from a terminal |
//! | `candidate` | the thread `ring-host`, which carries them out |
//! | `tenure` | the member, while this process runs it |
//! | `loss` | the readiness and the calls of a process whose directory is lost |
//! | `roles` | the options of the client and of the member |
//! | `rehearsal` | tries `listen` before the first takeover |
//! | `place` | the directory's lock and files, real or simulated |
//! | `locate` | finds a member by its directory, for the command |

mod candidate;
mod handover;
pub(crate) mod locate;
mod loss;
mod place;
mod rehearsal;
mod roles;
mod takeover;
mod tenure;

use std::io::{self, IsTerminal};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ring_core::event::Event;

use self::candidate::Candidate;
use self::handover::Handover;
use self::place::Place;
pub(crate) use self::roles::Conditions;
use self::roles::Roles;
use super::Node;
use super::threads::{Role, Startup, Threads, validate};
use crate::error::open::OpenError;
use crate::logger::Logger;
use crate::options::{Data, Options};
use crate::state::Shared;
use crate::state::events::Events;
use crate::state::host_status::HostStatus;
use crate::sys::mailbox::{Closed, Mailbox};
use crate::sys::time::{block, disconnected};
use crate::sys::world;

/// A client's handle to its thread `ring-host`.
pub(crate) struct Hosting {
    mailbox: Arc<Mailbox<Stop>>,
    /// Disconnects when the thread has stopped the member and released the lock.
    gone: mpsc::Receiver<()>,
    /// `None` on a simulated host.
    thread: Option<JoinHandle<()>>,
}

/// The end of the hosting. Otherwise the mailbox is only nudged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Cleanly,
    AtOnce,
}

impl Node {
    /// Whether this process currently runs the member of a
    /// [shared](Options::shared) node. That can change at any time, so use an
    /// [election](Node::election) for work that must run in one process.
    #[must_use]
    pub fn is_host(&self) -> bool {
        self.inner.shared.host.as_ref().is_some_and(HostStatus::is_host)
    }

    /// Whether this node was opened as [shared](Options::shared).
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.inner.shared.host.is_some()
    }
}

/// Starts the client of a shared member, and its attempts to host.
pub(super) fn start(options: Options, startup: Startup) -> Result<Node, OpenError> {
    let mut options = options.without_blanks();
    Roles::check(&options).map_err(OpenError::Config)?;
    let may_host = !options.client;
    if may_host {
        // A process must fail for a wrong option now, and not at its first takeover.
        validate(&Options { single_connection: false, ..options.clone() })?;
    }
    let Data::Dir(path) = &mut options.data else { unreachable!("`Roles::check` refuses memory") };
    let place = Logger::new(options.logger.clone()).run(|| Place::find(path, may_host))?;
    place.path().clone_into(path);
    let file = place.host_file();
    let last = file.as_ref().and_then(|file| file.member.as_ref());
    let roles = Roles::new(options, place.socket(), last);
    let own = roles.describe(last);
    let expected = last.filter(|_| roles.is_local()).unwrap_or(&own);
    let needs_socket = roles.is_local() && (may_host || expected.address.is_none());
    let has_socket = match place.check_socket() {
        Err(error) if needs_socket => return Err(error),
        checked => checked.is_ok() && !world::is_active(),
    };
    let address = roles.address_of(expected);
    let advertised = roles.options().reached_at().map(|it| (it.into(), roles.address_of(&own)));
    let options = roles.client(&address);
    let status = HostStatus::new(address, advertised, place.socket(), has_socket);
    let role = Role::SharedClient(Box::new(status));
    let handover = Handover::new(startup.has_terminal.unwrap_or_else(has_terminal));
    let has_previous_format = startup.has_previous_format;
    let cluster = place.affiliation().cluster();
    let client = Node::start(options, Startup { role, cluster, ..startup })?;

    let (shared, mailbox) = (&client.inner.shared, Arc::new(Mailbox::new()));
    let candidate = Candidate::new(
        Arc::clone(shared),
        place,
        roles,
        handover,
        Arc::clone(&mailbox),
        has_previous_format,
        cluster,
    );
    if let Some(threads) = &mut *client.inner.threads.lock() {
        threads.hosting = Some(Hosting::begin(threads, shared, mailbox, candidate)?);
    }
    Ok(client)
}

/// Whether a standard stream is a terminal. A simulation must not depend on that.
fn has_terminal() -> bool {
    !world::is_active()
        && (io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal())
}

impl Hosting {
    fn begin(
        threads: &Threads,
        client: &Shared,
        mailbox: Arc<Mailbox<Stop>>,
        candidate: Candidate,
    ) -> Result<Self, OpenError> {
        threads.listen(Events::of(&client.events), Box::new(nudge_on_changes(&mailbox)));
        let (running, gone) = mpsc::channel();
        let body = async move {
            candidate.run().await;
            drop(running);
        };
        if client.lane.is_some() {
            threads.spawn(body);
            return Ok(Self { mailbox, gone, thread: None });
        }
        // It is not marked as a node's thread, because it waits for the member's threads.
        let logger = client.logger.clone();
        let thread = std::thread::Builder::new().name("ring-host".into());
        let thread = thread.spawn(move || logger.run(|| block(body))).map_err(OpenError::System)?;
        Ok(Self { mailbox, gone, thread: Some(thread) })
    }

    /// Stops the member if it runs here, and then releases the lock. Returns false if a disk that
    /// does not respond prevents that.
    pub(super) async fn stop(mut self, client: &Shared, in_order: bool) -> bool {
        let stop = if in_order { Stop::Cleanly } else { Stop::AtOnce };
        let _: Result<(), Closed> = self.mailbox.push(stop, 0);
        let has_ended = disconnected(&mut self.gone, STOP_TIME).await;
        if let Some(thread) = self.thread.take().filter(|_| has_ended) {
            let _: Result<(), _> = thread.join(); // It is about to exit, or has panicked.
        }
        has_ended && !client.host.as_ref().is_some_and(|host| host.is_stuck.load(Ordering::Relaxed))
    }
}

/// A listener that wakes the thread when a node's standing or connections may have changed.
fn nudge_on_changes(mailbox: &Arc<Mailbox<Stop>>) -> impl FnMut(Event) + Send + use<> {
    let mailbox = Arc::clone(mailbox);
    move |event| {
        let is_link = matches!(
            &event,
            Event::PeerConnected { member, .. } | Event::PeerDisconnected { member, .. }
                if !member.is_client()
        );
        let is_phase = matches!(event, Event::Up { .. } | Event::Halted { .. } | Event::Left);
        if is_link || is_phase || matches!(event, Event::DirectoryChanged { .. }) {
            mailbox.nudge();
        }
    }
}

/// Allows for the rest of a recovery, and then for the member's own limits.
const STOP_TIME: Duration = Duration::from_secs(120);
