//! What the client of a shared member knows about that member and its host.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::data_dir::SOCKET;
use crate::error::open::OpenError;
use crate::options::address::unix_path;
use crate::sys::locks::Mutex;
use crate::sys::watched::Watched;

/// The thread `ring-host` writes this, and the client reads it.
pub(crate) struct HostStatus {
    /// Whether this process runs the member.
    pub(crate) is_host: AtomicBool,
    /// Whether a member's threads have failed to end, so that this process keeps the lock.
    pub(crate) is_stuck: AtomicBool,
    /// Where this process reaches the member.
    address: Mutex<String>,
    /// The address with which the client has started. It dials that one for as long as it runs.
    seed: String,
    /// Where other machines reach it, which may not work from here, and the local address of
    /// that port.
    advertised: Option<(String, String)>,
    /// The address of the socket in the directory.
    socket: String,
    /// Whether this process may use that socket for a member with `listen` too.
    has_socket: bool,
    /// The member's address in the registry.
    registered: Mutex<Option<String>>,
    /// Why the member is not reachable, if it is not.
    obstacle: Mutex<Option<String>>,
    is_decided: Watched<bool>,
    failure: Mutex<Option<OpenError>>,
}

impl HostStatus {
    pub(crate) fn new(
        address: String,
        advertised: Option<(String, String)>,
        socket: String,
        has_socket: bool,
    ) -> Self {
        Self {
            is_host: AtomicBool::new(false),
            is_stuck: AtomicBool::new(false),
            seed: address.clone(),
            address: Mutex::new(address),
            advertised,
            socket,
            has_socket,
            registered: Mutex::new(None),
            obstacle: Mutex::new(None),
            is_decided: Watched::new(false),
            failure: Mutex::new(None),
        }
    }

    pub(crate) fn is_host(&self) -> bool {
        self.is_host.load(Ordering::Relaxed)
    }

    pub(crate) fn address(&self) -> String {
        self.address.lock().clone()
    }

    /// Returns whether the address has changed.
    pub(crate) fn set_address(&self, address: &str) -> bool {
        std::mem::replace(&mut *self.address.lock(), address.into()) != address
    }

    /// The address to dial instead of `address`. The registered path of the socket may be
    /// shortened, or that of a directory that has since moved.
    pub(crate) fn route(&self, address: &str) -> String {
        if unix_path(address).is_some_and(|path| path.ends_with(SOCKET)) {
            self.socket.clone()
        } else if let Some((_, local)) = self.advertised.as_ref().filter(|it| it.0 == address) {
            local.clone()
        } else {
            address.into()
        }
    }

    pub(crate) fn has_socket(&self) -> bool {
        self.has_socket
    }

    pub(crate) fn set_registered(&self, address: Option<String>) {
        *self.registered.lock() = address;
    }

    /// The socket to try before `target`, if that is the `listen` address of this machine's member.
    /// The host may be in another network, but not every host or file system offers the socket.
    pub(crate) fn shortcut(&self, target: &str) -> Option<&str> {
        let is_own = self.seed == target || *self.address.lock() == target;
        let is_own = is_own || self.registered.lock().as_deref() == Some(target);
        (self.has_socket && is_own && target != self.socket).then_some(&self.socket)
    }

    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock() = obstacle;
    }

    /// Ends the open. Only the first decision counts.
    pub(crate) fn decide(&self, result: Result<(), OpenError>) {
        if !*self.is_decided.borrow() {
            *self.failure.lock() = result.err();
            self.is_decided.set(true);
        }
    }

    pub(crate) fn is_decided(&self) -> bool {
        *self.is_decided.borrow()
    }

    /// Waits for the result of the open.
    pub(crate) async fn decision(&self) -> Result<(), OpenError> {
        self.is_decided.until(|is_decided| is_decided.then_some(())).await;
        self.failure.lock().take().map_or(Ok(()), Err)
    }
}
