//! A shared member, while this process runs it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ring_core::event::Event;
use ring_core::registry::Standing;
use ring_core::remedy::Remedy;

use super::place::{Lock, Place};
use super::roles::Conditions;
use super::{Stop, nudge_on_changes};
use crate::data_dir::host_file::{HostFile, HostState};
use crate::error::open::OpenError;
use crate::net::unix::FileId;
use crate::node::Node;
use crate::node::opening::reason_of_wait;
use crate::node::threads::{Role, Startup};
use crate::options::Options;
use crate::state::events::Phase;
use crate::state::inbox::Item;
use crate::sys::mailbox::{Closed, Mailbox};
use crate::sys::world;

pub(super) struct Tenure {
    member: Node,
    /// Whether the member has emitted [`Event::Left`].
    has_left: Arc<AtomicBool>,
    /// Whether the directory should have the file `LEFT`.
    is_leave_recorded: bool,
    has_lost_lock: bool,
    /// The file of the socket in the directory, as the member has last bound it.
    socket: Option<FileId>,
    /// Whether that socket is the member's only address.
    needs_socket: bool,
    is_socket_failure_logged: bool,
}

impl Tenure {
    /// Starts the member, which includes the recovery of its files.
    pub(super) fn start(
        options: Options,
        (lock, conditions): (&Lock, Conditions),
        startup: Startup,
        mailbox: &Arc<Mailbox<Stop>>,
    ) -> Result<Self, OpenError> {
        let has_left = Arc::new(AtomicBool::new(false));
        let (left, mut nudge) = (Arc::clone(&has_left), nudge_on_changes(mailbox));
        let listener = move |event: Event| {
            left.fetch_or(event == Event::Left, Ordering::Relaxed);
            nudge(event);
        };
        let role = Role::SharedMember { directory: lock.0.clone(), conditions };
        let member =
            Node::start(options, Startup { listener: Some(Box::new(listener)), role, ..startup })?;
        member.warn_while_waiting(None);
        Ok(Self {
            member,
            has_left,
            is_leave_recorded: conditions.has_left,
            has_lost_lock: false,
            socket: None,
            needs_socket: false,
            is_socket_failure_logged: false,
        })
    }

    /// Notes that the start has bound the socket in the directory, as the member's address.
    pub(super) fn adopt_socket(&mut self, place: &Place) {
        (self.socket, self.needs_socket) = (FileId::of(&place.socket_path()), true);
    }

    /// Binds the socket in the directory, unless its file is in place. A member with `listen` has
    /// it too, for the processes that share the directory but not the network.
    pub(super) fn check_socket(&mut self, place: &Place) {
        let path = place.socket_path();
        if self.socket.is_some() && FileId::of(&path) == self.socket {
            return;
        }
        let threads = self.member.inner.threads.lock();
        let Some(bound) = threads.as_ref().and_then(|it| it.listen_at_socket(&path)) else {
            return;
        };
        let path = path.display();
        match bound {
            Ok(file) => {
                self.is_socket_failure_logged = false;
                if self.socket.replace(file).is_some() {
                    tracing::warn!(
                        "the socket {path} was removed or replaced, and is restored: exclude the \
                         data directory from programs that clean up files"
                    );
                }
            }
            Err(_) if std::mem::replace(&mut self.is_socket_failure_logged, true) => {}
            Err(source) if self.needs_socket => {
                let error = OpenError::Listen { address: place.socket(), source };
                tracing::error!(target: "libring::health", "no new process can connect: {error}");
            }
            // Some file systems have no sockets.
            Err(error) => tracing::debug!(%path, %error, "cannot bind the socket"),
        }
    }

    /// Updates the state, the problems and the peers in `file`. A member that has lost files
    /// becomes unready.
    ///
    /// # Errors
    /// The member has halted.
    pub(super) fn describe(&self, file: &mut HostFile) -> Result<(), OpenError> {
        let shared = &self.member.inner.shared;
        file.has_lost_files = shared.last_turn.has_lost_directory();
        shared.health.set_lost_directory(file.has_lost_files);
        let phase = shared.events.phase().borrow().clone();
        (file.state, file.problem) = match phase {
            Phase::Opening { .. } => (HostState::Waiting, reason_of_wait(shared)),
            Phase::Up => (HostState::Up, String::new()),
            Phase::Halted(halt) => return Err(OpenError::Halted(halt)),
            Phase::Closed => return Err(OpenError::Closed),
        };
        if let (Some(member), Some(has_peers)) = (&mut file.member, shared.has_peers()) {
            member.has_peers = has_peers;
        }
        Ok(())
    }

    /// Records that the member leaves. Otherwise the next host would register it again.
    pub(super) fn record_leave(&mut self, place: &Place) {
        let table = self.member.registry();
        let listed = table.as_ref().and_then(|table| table.member(self.member.whoami()));
        let leaves = match listed.map(|listed| listed.standing) {
            _ if self.has_left.load(Ordering::Relaxed) => true,
            Some(Standing::Leaving) => true,
            Some(Standing::Active) => false,
            Some(Standing::Lost) | None => self.is_leave_recorded,
        };
        if leaves == place.has_left() {
            self.is_leave_recorded = leaves;
            return;
        }
        match place.set_left(leaves) {
            Ok(()) => self.is_leave_recorded = leaves,
            Err(error) => self.member.inner.shared.cannot("cannot record a leave", &error),
        }
    }

    /// Returns whether the lock is lost. The member then stops taking writes, as it does when its
    /// other files are removed, because a second one may start in the directory.
    pub(super) fn check_lock(&mut self, lock: &Lock, place: &Place) -> bool {
        if !self.has_lost_lock && lock.is_lost() {
            self.has_lost_lock = true;
            tracing::error!(
                "the file LOCK in {} was removed or replaced, so another process may start a \
                 second member there: {}",
                place.path().display(),
                Remedy::BackUpAndRestart
            );
            let inbox = &self.member.inner.shared.inbox;
            let _: Result<(), Closed> = inbox.put(Item::DirectoryLost, 0); // It may have halted.
        }
        self.has_lost_lock
    }

    /// Stops the member. Returns false if its threads do not end, which keeps the directory locked.
    pub(super) async fn stop(self, stop: Stop) -> bool {
        if world::is_active() && stop == Stop::Cleanly {
            self.member.close().await.is_ok()
        } else {
            self.member.shut_down(stop == Stop::Cleanly)
        }
    }
}
