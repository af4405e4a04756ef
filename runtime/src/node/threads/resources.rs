//! What a node holds of its host: the runtime of its sockets, its ports and its data directory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};

use super::{runtime, simulated};
use crate::data_dir::Directory;
use crate::error::open::OpenError;
use crate::net::Port;
use crate::net::listen::{Listeners, listen};
use crate::net::poller::{Poller, StartCalls};
use crate::state::Base;
use crate::sys::fork::Exclusive;
use crate::sys::task::boxed;
use crate::sys::world::{self, lane::Lane};

/// Dropping it releases everything, so a start can fail at any step.
#[derive(Default)]
pub(super) struct Resources {
    /// `None` on a simulated host, and after the shutdown.
    pub(super) sockets: Option<Runtime>,
    /// The poller of the connections. It exists as long as `sockets`.
    pub(super) poller: Option<Arc<Poller>>,
    /// Takes the place of `sockets` and of all threads on a simulated host.
    pub(super) lane: Option<Arc<Lane>>,
    /// The node's ports, released after the sockets are closed.
    ports: Vec<Port>,
    /// Keeps the listening sockets from forked children.
    exclusive: Vec<Exclusive>,
    /// The locked data directory, released last. A shared member's host has it too.
    pub(super) directory: Option<Arc<Directory>>,
}

impl Resources {
    /// Starts the runtime that serves the sockets, or the node's lane, and binds the sockets.
    pub(super) fn bind(base: &Base) -> Result<(Self, Listeners), OpenError> {
        let mut resources = Self::default();
        let listeners = if let Some(process) = world::current() {
            let (lane, listeners) = simulated::bind(&process, base)?;
            resources.lane = Some(lane);
            listeners
        } else {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            let sockets = runtime("ring-net", (cores / 2).clamp(1, 4), &base.logger)?;
            let sockets = resources.sockets.insert(sockets);
            resources.poller = Some(start_poller(sockets, base).map_err(OpenError::System)?);
            sockets.block_on(listen(&base.options))?
        };
        let datagrams = listeners.datagrams.iter().filter_map(|it| Port::of_datagrams(&it.0));
        resources.ports.extend(datagrams);
        resources.ports.extend(listeners.scraped.iter().filter_map(Port::of_listener));
        resources.exclusive = listeners.make_exclusive();
        resources.exclusive.extend(resources.ports.iter().map(Port::make_exclusive));
        Ok((resources, listeners))
    }

    /// The runtime that serves the sockets, until it is released.
    pub(super) fn executor(&self) -> Option<Handle> {
        let lane = || self.lane.as_ref().map(|lane| &lane.handle);
        self.sockets.as_ref().map(Runtime::handle).or_else(lane).cloned()
    }

    /// Runs a task on that runtime.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(sockets) = &self.sockets {
            sockets.spawn(boxed(task));
        } else if let Some(lane) = &self.lane {
            lane.spawn(task);
        }
    }

    /// Closes the sockets, and then frees the ports and the directory.
    pub(super) fn release(&mut self) {
        self.poller.take().into_iter().for_each(|poller| poller.stop());
        if let Some(sockets) = self.sockets.take() {
            if Handle::try_current().is_ok() {
                sockets.shutdown_background();
            } else {
                sockets.shutdown_timeout(SOCKETS_TIME);
            }
        }
        self.ports.clear();
        self.exclusive.clear();
        self.directory = None;
    }
}

impl Drop for Resources {
    fn drop(&mut self) {
        if let Some(lane) = &self.lane {
            lane.end();
        }
        self.release();
    }
}

/// Only a client lends its sockets. Those of a member carry the calls of other programs, and every
/// hop of their replication would wait for this one.
fn start_poller(sockets: &Runtime, base: &Base) -> io::Result<Arc<Poller>> {
    let (handle, logger) = (sockets.handle(), base.logger.clone());
    if !base.options.client || base.options.transport.is_some() {
        return Poller::start(handle, logger, None);
    }
    let inbox = Arc::clone(&base.inbox);
    let start_calls: StartCalls = Box::new(move || inbox.start_held_calls());
    Poller::start(handle, logger, Some(start_calls)).inspect(|it| base.inbox.lender.offer(it))
}

const SOCKETS_TIME: Duration = Duration::from_secs(1);
