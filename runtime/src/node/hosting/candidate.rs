//! The thread `ring-host`. It tries the lock, runs the member while it has the lock, and decides
//! the client's open. It is a thread of its own, so a disk that hangs cannot stall the client.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ring_core::event::Halt;
use ring_core::ids::ClusterId;
use tokio::sync::oneshot;

use super::Stop;
use super::handover::{HEAD_START, Handover, STAMP_INTERVAL};
use super::loss::Loss;
use super::place::{Lock, Place};
use super::rehearsal::check_listen;
use super::roles::{Conditions, Roles, has_peers_error};
use super::takeover::{
    AfterFailure, Cause, Held, LINKED_INTERVAL, Settings, Takeover, UNHOSTED_MAX,
};
use super::tenure::Tenure;
use crate::data_dir::affiliation::Affiliation;
use crate::data_dir::host_file::{HostFile, HostState, HostedMember, Protection};
use crate::error::open::{OpenError, UnreachableCause};
use crate::node::metrics::reporter::Reporter;
use crate::node::opening::has_peers;
use crate::node::replacement::OnCheck;
use crate::node::threads::Startup;
use crate::options::process_name;
use crate::state::Shared;
use crate::state::events::Phase;
use crate::state::host_status::HostStatus;
use crate::state::inbox::Item;
use crate::state::rejections::Rejection;
use crate::sys::mailbox::{Closed, Mailbox};
use crate::sys::{time, world};

pub(super) struct Candidate {
    client: Arc<Shared>,
    place: Place,
    roles: Roles,
    takeover: Takeover,
    handover: Handover,
    mailbox: Arc<Mailbox<Stop>>,
    has_previous_format: bool,
    /// The directory's cluster, once it is known. The client is restricted to it.
    cluster: Option<ClusterId>,
    /// The last content of the file `HOST` that this process has read or written.
    file: HostFile,
    /// Whether a start has found peers, although the options have no `listen`. They may leave once
    /// another process runs the member.
    has_found_peers: bool,
    /// Whether the open has tried `listen`.
    has_rehearsed: bool,
    is_removal_logged: bool,
    loss: Loss,
    reporter: Reporter,
    /// The member is dropped before the lock.
    hosted: Option<(Tenure, Lock)>,
}

impl Candidate {
    pub(super) fn new(
        client: Arc<Shared>,
        place: Place,
        roles: Roles,
        handover: Handover,
        mailbox: Arc<Mailbox<Stop>>,
        has_previous_format: bool,
        cluster: Option<ClusterId>,
    ) -> Self {
        let (options, file) = (roles.options(), place.host_file());
        let settings = Settings {
            hash: roles.hash(handover.has_terminal()),
            has_peers: has_peers(options),
            timeout: options.deadline,
        };
        Self {
            takeover: Takeover::new(time::now(), settings, file.as_ref()),
            file: file.unwrap_or_default(),
            loss: Loss::default(),
            reporter: Reporter::new(Arc::clone(&client.tally), place.path()),
            client,
            place,
            roles,
            handover,
            mailbox,
            has_previous_format,
            cluster,
            has_found_peers: false,
            has_rehearsed: false,
            is_removal_logged: false,
            hosted: None,
        }
    }

    pub(super) async fn run(mut self) {
        let mut stops = Vec::new();
        while stops.is_empty() {
            match self.step().await {
                Ok(until) => {
                    self.mailbox.idle(Some(until)).await;
                    self.mailbox.take_now(&mut stops);
                }
                Err(error) => return self.status().decide(Err(error)),
            }
        }
        if let Some(lock) = self.stop_member(stops[0]).await {
            self.publish(&lock, HostState::Stopped, String::new());
        }
    }

    /// Does all that is due, and returns the time of the next step.
    ///
    /// # Errors
    /// The open fails. The member is not running then.
    async fn step(&mut self) -> Result<Instant, OpenError> {
        let is_linked = self.check_link();
        self.takeover.set_linked(time::now(), is_linked);
        self.has_found_peers &= !is_linked;
        self.read_stamp();
        if self.hosted.is_some() && self.handover.must_yield() {
            self.hand_over().await;
        }
        if self.hosted.is_none() && self.takeover.next_check() <= time::now() {
            self.try_hosting()?;
        }
        let is_new = self.follow_affiliation() == Affiliation::New;
        if let Err(error) = self.check_member() {
            let lock = self.stop_member(Stop::AtOnce).await;
            self.on_failed(lock.as_ref(), error)?;
        }
        self.loss.check(&self.client, &mut self.place, &self.file);
        self.reporter.check(time::now(), is_linked);
        self.status().set_obstacle((!is_linked).then(|| self.describe_obstacle()));
        let is_client_up = *self.client.events.phase().borrow() == Phase::Up;
        // A link to the member shows its cluster too, and may precede the write of its WAL.
        let awaits_cluster = is_new && !is_linked && self.file.state != HostState::Failed;
        self.takeover.set_awaits_cluster(awaits_cluster);
        if self.takeover.ends_open(time::now(), is_client_up) {
            self.status().decide(self.check_cluster());
        }
        Ok(match self.hosted {
            Some(_) if self.handover.has_terminal() => time::now() + STAMP_INTERVAL,
            Some(_) => time::now() + LINKED_INTERVAL,
            None => self.takeover.next_check(),
        })
    }

    /// Restricts the client to the directory's cluster, as soon as that is known.
    fn follow_affiliation(&mut self) -> Affiliation {
        if let Some(cluster) = self.cluster {
            return Affiliation::Cluster(cluster);
        }
        let affiliation = self.place.affiliation();
        self.cluster = affiliation.cluster();
        if let Some(cluster) = self.cluster {
            let visit = move |node: &mut ring_core::Node, _| node.expect_cluster(cluster);
            // The client may be closing.
            let _: Result<(), Closed> = self.client.inbox.put(Item::Visit(Box::new(visit)), 0);
        }
        affiliation
    }

    /// Fails the open of a client that is about to halt, because it has adopted another cluster.
    fn check_cluster(&self) -> Result<(), OpenError> {
        let found = self.client.events.genesis().map(|genesis| genesis.cluster);
        match self.cluster.zip(found) {
            Some((expected, found)) if expected != found => {
                Err(OpenError::Halted(Halt::WrongCluster { expected, found }))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn read_stamp(&mut self) {
        if self.handover.has_terminal()
            && let Some(stamp) = self.place.stamp()
        {
            self.handover.on_stamp(stamp);
        }
    }

    /// Stops the member as a close does, and releases the lock. The client continues.
    async fn hand_over(&mut self) {
        tracing::info!(
            dir = %self.place.path().display(),
            "this process has a terminal, and hands the shared member over to one without"
        );
        if let Some(lock) = self.stop_member(Stop::Cleanly).await {
            self.publish(&lock, HostState::Stopped, String::new());
        }
        // A request that was repeated during the stop must not count as a new one.
        self.read_stamp();
    }

    fn try_hosting(&mut self) -> Result<(), OpenError> {
        match self.try_lock() {
            Ok(Attempt::Held) => self.on_held(),
            Ok(Attempt::Lost) => self.on_held().map(|()| self.request_member()),
            Ok(Attempt::Deferred) => Ok(()),
            Ok(Attempt::Unhosted(reason)) => match self.takeover.on_unhosted(time::now()) {
                true => Err(reason),
                false => Ok(()),
            },
            Ok(Attempt::Locked(lock)) => {
                if self.takeover.on_locked(time::now(), Some(&self.file)) {
                    return self.start_member(lock);
                }
                self.handover.on_failed(time::now());
                Ok(())
            }
            Err(error) => self.on_failed(None, error),
        }
    }

    /// Takes the lock if it is free, and this process may host.
    fn try_lock(&mut self) -> Result<Attempt, OpenError> {
        self.read_host_file();
        if let Some(reason) = self.reason_not_to_host()? {
            let is_held = self.place.is_locked()?;
            return Ok(if is_held { Attempt::Held } else { Attempt::Unhosted(reason) });
        }
        if self.handover.gives_head_start(&self.file)
            && let Some(attempt) = self.leave_lock_to_others(HEAD_START)?
        {
            return Ok(attempt);
        }
        let lock = match self.place.lock() {
            Ok(Some(lock)) => lock,
            Ok(None) => return Ok(Attempt::Lost),
            // Other processes may have a writable mount.
            Err(error) if is_read_only(&error) => {
                return self.leave_lock_to_others(UNHOSTED_MAX)?.ok_or(error);
            }
            Err(error) => return Err(error),
        };
        // Another host may have come and gone since the first read.
        self.read_host_file();
        Ok(self.reason_not_to_host()?.map_or(Attempt::Locked(lock), Attempt::Unhosted))
    }

    /// Only looks at the lock. Returns `None` once it has been free for `time`.
    fn leave_lock_to_others(&mut self, time: Duration) -> Result<Option<Attempt>, OpenError> {
        if self.place.is_locked()? {
            return Ok(Some(Attempt::Held));
        }
        Ok(self.takeover.waits_for_others(time::now(), time).then_some(Attempt::Deferred))
    }

    /// Requests the member from a host with a terminal. A process whose open may still fail does
    /// not, because a supervisor would restart it, and it would interrupt the member each time.
    fn request_member(&mut self) {
        let is_able = self.takeover.is_served() && self.roles.can_replace(&self.file);
        if is_able && self.handover.requests(time::now(), &self.file) {
            self.place.change_stamp();
        }
    }

    fn read_host_file(&mut self) {
        match self.place.host_file() {
            Some(file) => self.file = file,
            None => self.file.state = HostState::Stopped,
        }
    }

    fn reason_not_to_host(&mut self) -> Result<Option<OpenError>, OpenError> {
        if !self.roles.may_host() {
            let problem = self.file.explain_absence(self.place.path());
            return Ok(Some(OpenError::Host { problem }));
        }
        if let Some(removal) = self.place.check_presence(self.takeover.may_start_empty()) {
            if !std::mem::replace(&mut self.is_removal_logged, true) {
                tracing::error!(target: "libring::health", "{}", removal.problem);
            }
            return Ok(Some(OpenError::Config(removal)));
        }
        // Either source alone may be outdated. The start then looks at the WAL.
        let knows_peers = self.file.has_peers() && self.client.registered().len() > 1;
        let by_peers = (self.roles.is_local() && (knows_peers || self.has_found_peers))
            .then(|| has_peers_error(self.place.has_left()));
        // An open that finds no host may change the protection, as after a full stop.
        let has_secret = self.file.protection == Some(Protection::Secret);
        let by_secret = (has_secret && knows_peers && !self.takeover.is_opening())
            .then(|| self.roles.compare_protection(&self.file).err());
        Ok(self.place.check_owner()?.or(by_peers).or(by_secret.flatten()).map(OpenError::Config))
    }

    fn on_held(&mut self) -> Result<(), OpenError> {
        self.handover.on_held();
        if let Some(hosted) = self.file.member.clone().filter(|_| self.file.is_running()) {
            if self.takeover.is_opening() {
                self.roles.compare(&hosted).map_err(OpenError::Config)?;
                self.roles.compare_protection(&self.file).map_err(OpenError::Config)?;
                self.rehearse(&hosted)?;
            }
            self.follow(&hosted);
        }
        let rejection = self.rejection();
        if let Some(lasting) = rejection.as_ref().filter(|it| it.is_lasting())
            && self.takeover.is_opening()
        {
            return Err(self.rejected(lasting));
        }
        match (self.takeover.on_held(time::now(), self.file.state), rejection) {
            (Held::Wait, _) => {}
            (Held::Warn, _) => {
                tracing::warn!(target: "libring::health", "{}", self.describe_obstacle());
            }
            (Held::FailOpen, Some(rejection)) => return Err(self.rejected(&rejection)),
            (Held::FailOpen, None) => {
                return Err(OpenError::Host { problem: self.describe_obstacle() });
            }
        }
        Ok(())
    }

    /// Tries `listen` once, if the host has none.
    fn rehearse(&mut self, hosted: &HostedMember) -> Result<(), OpenError> {
        let adds_listen = hosted.address.is_none() && !self.roles.is_local();
        let is_due = adds_listen && self.roles.may_host() && !world::is_active();
        if !is_due || std::mem::replace(&mut self.has_rehearsed, true) {
            return Ok(());
        }
        let checked = check_listen(self.roles.options());
        // A new host may have bound the address meanwhile.
        if self.place.host_file().is_some_and(|file| file == self.file) { checked } else { Ok(()) }
    }

    fn start_member(&mut self, lock: Lock) -> Result<(), OpenError> {
        self.handover.on_starting();
        let last = self.file.member.as_ref();
        let (mut member, awaits_peers) = (self.roles.describe(last), self.file.has_peers());
        if self.cluster.is_some() {
            // The member corrects this as soon as it runs.
            member.has_peers = last.map_or(member.has_peers, |last| last.has_peers);
        }
        let (is_local, has_left) = (self.roles.is_local(), self.place.has_left());
        let conditions = Conditions { is_local, has_left, awaits_peers };
        let last_host = self.place.host_file().map(|file| file.process);
        let inheritance = self.reporter.inherit(last_host.as_deref());
        let last_protection = self.file.protection;
        self.publish(&lock, HostState::Starting, String::new());
        let (has_previous_format, on_check) = (self.has_previous_format, Some(self.on_check()));
        let startup = Startup { has_previous_format, on_check, inheritance, ..Startup::default() };
        let options = self.roles.member(&member.name);
        let started = Tenure::start(options, (&lock, conditions), startup, &self.mailbox);
        if self.status().is_decided() {
            self.takeover.on_opened();
        }
        let mut tenure = match started {
            Ok(tenure) => tenure,
            Err(OpenError::HasPeers(_)) => {
                self.has_found_peers = true;
                // The member has not run here, so it still has its secret.
                self.publish_with(&lock, HostState::Stopped, String::new(), last_protection);
                return Ok(());
            }
            Err(OpenError::Closed) => {
                self.publish(&lock, HostState::Stopped, String::new());
                return Ok(());
            }
            Err(error) => return self.on_failed(Some(&lock), error),
        };
        tracing::info!(dir = %self.place.path().display(), "this process hosts the shared member");
        if self.roles.address_of(&member) == self.place.socket() {
            tenure.adopt_socket(&self.place);
        }
        self.follow(&member);
        if self.file.member.as_ref() != Some(&member) {
            // After a power cut, only this says that a new member awaits its peers.
            self.file.member = Some(member);
            self.place.publish(&lock, &self.file, true);
        }
        self.takeover.on_started();
        self.status().is_host.store(true, Ordering::Relaxed);
        self.hosted = Some((tenure, lock));
        Ok(())
    }

    /// Keeps the checks of a damaged member from delaying the client's open or close. Such a
    /// member has peers, so the open would succeed whatever the checks find.
    fn on_check(&self) -> OnCheck {
        let (client, mailbox) = (Arc::clone(&self.client), Arc::clone(&self.mailbox));
        Box::new(move || {
            if *client.events.phase().borrow() == Phase::Up {
                client.host.iter().for_each(|status| status.decide(Ok(())));
            }
            if mailbox.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
    }

    /// Publishes the changes of a member that runs here, and restores the files that lead to it.
    ///
    /// # Errors
    /// It has halted.
    fn check_member(&mut self) -> Result<(), OpenError> {
        let has_socket = self.status().has_socket();
        let Some((tenure, lock)) = &mut self.hosted else { return Ok(()) };
        tenure.describe(&mut self.file)?;
        self.file.cluster_id = self.cluster;
        let has_lost_lock = tenure.check_lock(lock, &self.place);
        // Without the lock, the files may be those of another member.
        if !has_lost_lock {
            if has_socket {
                tenure.check_socket(&self.place);
            }
            let found = self.place.host_file();
            // In a directory that is being emptied, the file would prevent the next start.
            let is_emptied = found.is_none() && self.place.has_lost_marker();
            if !is_emptied && found.as_ref().map(HostFile::encode) != Some(self.file.encode()) {
                self.place.publish(lock, &self.file, found.is_none());
            }
            tenure.record_leave(&self.place);
        } else {
            // The directory may have been moved back, but the member still takes no writes.
            self.place.publish(lock, &self.file, false);
        }
        Ok(())
    }

    /// Returns the lock, if the member ran here and its threads have ended.
    async fn stop_member(&mut self, stop: Stop) -> Option<Lock> {
        let (mut tenure, lock) = self.hosted.take()?;
        if !lock.is_lost() {
            tenure.record_leave(&self.place);
        }
        let has_ended = tenure.stop(stop).await;
        self.status().is_host.store(false, Ordering::Relaxed);
        if !has_ended {
            self.status().is_stuck.store(true, Ordering::Relaxed);
            let problem = format!("its disk hangs, and process {} keeps the lock", process_name());
            self.publish(&lock, HostState::Failed, problem);
        }
        has_ended.then_some(lock)
    }

    fn on_failed(&mut self, lock: Option<&Lock>, error: OpenError) -> Result<(), OpenError> {
        self.handover.on_failed(time::now());
        let after = self.takeover.on_failed(time::now(), &process_name(), cause_of(&error));
        let AfterFailure::Report { failures, pause } = after else {
            // Another cluster concerns every process of the directory, whatever its options.
            let (state, problem) =
                match matches!(error, OpenError::Halted(Halt::OtherCluster { own: Some(_), .. })) {
                    true => (HostState::Failed, error.to_string()),
                    false => (HostState::Stopped, String::new()),
                };
            lock.inspect(|lock| self.publish(lock, state, problem));
            return if after == AfterFailure::FailOpen { Err(error) } else { Ok(()) };
        };
        tracing::error!(
            target: "libring::health",
            "the shared member cannot run, and is started again in {pause:?}: {error}"
        );
        (self.file.state, self.file.problem) = (HostState::Failed, error.to_string());
        self.file.failures = failures;
        lock.inspect(|lock| self.publish(lock, HostState::Failed, error.to_string()));
        Ok(())
    }

    fn publish(&mut self, lock: &Lock, state: HostState, problem: String) {
        self.publish_with(lock, state, problem, Some(Protection::of(self.roles.options())));
    }

    fn publish_with(
        &mut self,
        lock: &Lock,
        state: HostState,
        problem: String,
        protection: Option<Protection>,
    ) {
        let (process, settings) = (process_name(), self.roles.hash(self.handover.has_terminal()));
        self.file = HostFile { process, state, problem, settings, ..self.file.clone() };
        self.file.has_lost_files = false;
        self.file.has_terminal = self.handover.has_terminal();
        self.file.cluster_id = self.cluster;
        self.file.protection = protection;
        self.file.metrics.clone_from(&self.roles.options().metrics);
        self.place.publish(lock, &self.file, false);
    }

    /// Makes the client dial the member's address, which a host with other options may change.
    fn follow(&self, member: &HostedMember) {
        let address = self.roles.address_of(member);
        if self.status().set_address(&address) {
            let item = Item::Join { addresses: vec![address], answer: oneshot::channel().0 };
            let _: Result<(), Closed> = self.client.inbox.put(item, 0); // It may be closing.
        }
    }

    /// Whether the client is connected to this machine's member. Also notes its address.
    fn check_link(&self) -> bool {
        let name = self.roles.describe(self.file.member.as_ref()).name;
        let (connected, registered) = (self.client.events.connected(), self.client.registered());
        let own = || registered.iter().filter(|it| it.name == name);
        self.status().set_registered(own().next_back().map(|it| it.address.clone()));
        own().any(|it| connected.contains(&it.id))
    }

    /// The member's recent rejection of the client, if any.
    fn rejection(&self) -> Option<Rejection> {
        self.client.rejections.recent(time::now()).remove(&self.status().address())
    }

    fn rejected(&self, rejection: &Rejection) -> OpenError {
        let cause = match rejection.has_other_name {
            true => UnreachableCause::ClusterName,
            false => UnreachableCause::Rejected,
        };
        let join = vec![self.status().address()];
        OpenError::Unreachable { join, cause, detail: Some(rejection.why.clone()) }
    }

    /// Why the client may not reach the member.
    fn describe_obstacle(&self) -> String {
        let address = self.status().address();
        match (self.file.state, self.rejection()) {
            (HostState::Up, Some(Rejection { why, .. })) => {
                format!("the shared member at {address} refuses this process: {why}")
            }
            (HostState::Up, None) if self.hosted.is_some() => {
                String::from("this process has just started the shared member")
            }
            _ => self.file.explain_silence(&address, self.place.path()),
        }
    }

    fn status(&self) -> &HostStatus {
        self.client.host.as_ref().expect("the client of a shared member has a status")
    }
}

/// A panic must not leave the open waiting.
impl Drop for Candidate {
    fn drop(&mut self) {
        self.status().is_host.store(false, Ordering::Relaxed);
        self.status().decide(Err(OpenError::Closed));
    }
}

/// The result of a look at the lock.
enum Attempt {
    Locked(Lock),
    /// Another process has it, and this one has not tried to take it.
    Held,
    /// Another process has it, and this one would have taken it.
    Lost,
    /// It is free, and left to other processes for now.
    Deferred,
    /// It is free, but this process may not host.
    Unhosted(OpenError),
}

fn is_read_only(error: &OpenError) -> bool {
    let OpenError::Directory { source, .. } = error else { return false };
    source.kind() == ErrorKind::ReadOnlyFilesystem
}

fn cause_of(error: &OpenError) -> Cause {
    let wrong_paths = [ErrorKind::PermissionDenied, ErrorKind::NotADirectory];
    match error {
        OpenError::Listen { source, .. } if source.kind() == ErrorKind::AddrInUse => Cause::Port,
        OpenError::Directory { source, .. } if wrong_paths.contains(&source.kind()) => {
            Cause::Configuration
        }
        OpenError::HasPeers(_)
        | OpenError::Config(_)
        | OpenError::Listen { .. }
        | OpenError::NotLoopback { .. }
        | OpenError::Foreign { .. }
        | OpenError::Format { .. }
        | OpenError::Unfinished { .. }
        | OpenError::Halted(Halt::Agreement | Halt::OtherCluster { .. }) => Cause::Configuration,
        OpenError::InUse { .. }
        | OpenError::Directory { .. }
        | OpenError::Log { .. }
        | OpenError::Torn { .. }
        | OpenError::Store { .. }
        | OpenError::Unreadable { .. }
        | OpenError::NotReplaced { .. }
        | OpenError::DiskFull { .. }
        | OpenError::System(_)
        | OpenError::Unreachable { .. }
        | OpenError::Host { .. }
        | OpenError::TimedOut { .. }
        | OpenError::Cancelled
        | OpenError::NotLeft
        | OpenError::Halted(_)
        | OpenError::Closed => Cause::Storage,
    }
}
