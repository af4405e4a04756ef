//! The step of a start that recovers the WAL and the store.

use std::path::PathBuf;
use std::sync::Arc;

use ring_core::node::Restored;
use ring_core::shard::Worker;
use ring_core::wal::Recovered;

use super::resources::Resources;
use crate::data_dir::{self, Directory, Segments, clean_shutdown, newest, quarantine, wal_end};
use crate::error::open::OpenError;
use crate::node::hosting::Conditions;
use crate::node::replacement::{Attempt, OnCheck};
use crate::options::preflight::{fits, has_store};
use crate::state::disk::Disk;
use crate::state::inbox::Item;
use crate::state::{Base, Shared};
use crate::store::{self, DiskStore, ScrubbedWal, Upkept, VolumeStore, store_error};
use crate::sys::fd_retry::FdRetry;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Mailbox;
use crate::sys::task::Task;
use crate::wal::{self, Files, Marker, WalTask, Writer};

pub(super) struct Recovery<'a> {
    pub(super) base: &'a Base,
    pub(super) resources: &'a Resources,
    /// The WAL thread's mailbox.
    pub(super) appends: &'a Arc<Mailbox<WalTask>>,
    /// Set on a shared member.
    pub(super) conditions: Option<Conditions>,
}

/// The recovered state, and the bodies of the WAL and store threads.
pub(super) struct Prepared {
    pub(super) restored: Restored,
    pub(super) disk: Option<Disk>,
    pub(super) log: Option<Body>,
    pub(super) store: Body,
}

/// The body of a thread that starts once the shared state exists.
pub(super) type Body = Box<dyn FnOnce(Arc<Shared>) -> Task>;

impl Recovery<'_> {
    pub(super) fn run(&self, on_check: Option<OnCheck>) -> Result<Prepared, OpenError> {
        match (&self.resources.directory, &self.resources.lane) {
            (Some(directory), _) => self.prepare_or_replace(directory, on_check),
            (None, Some(lane)) => self.prepare_simulated(lane),
            (None, None) => self.prepare_memory(VolumeStore::new(None)),
        }
    }

    /// Checks a shared member's WAL before anything is written.
    pub(super) fn check_conditions(&self, wal: &Recovered) -> Result<(), OpenError> {
        self.conditions.map_or(Ok(()), |conditions| conditions.check(wal))
    }

    /// Recovers the member, or else a new one that replaces it.
    fn prepare_or_replace(
        &self,
        directory: &Directory,
        on_check: Option<OnCheck>,
    ) -> Result<Prepared, OpenError> {
        // A replacement that has begun is finished even without the option.
        data_dir::replacement::resume(directory, DiskStore::make)?;
        let replaces = self.base.options.replace_if_damaged == Some(true);
        let (error, sockets) = match (self.prepare_disk(directory), &self.resources.sockets) {
            (Err(error), Some(sockets)) if replaces => (error, sockets),
            (prepared, _) => return prepared,
        };
        let (base, executor) = (self.base, sockets.handle());
        let has_left = self.conditions.is_some_and(|it| it.has_left);
        Attempt { base, directory, executor, has_left, on_check }.begin(error)?;
        data_dir::replacement::resume(directory, DiskStore::make)?;
        self.prepare_disk(directory)
    }

    /// Recovers the WAL and the store.
    fn prepare_disk(&self, directory: &Directory) -> Result<Prepared, OpenError> {
        let (dir, path) = (directory.log(), directory.store());
        let log = Segments::of(&dir)?.recover()?;
        self.check_conditions(&log)?;
        newest::check(directory.path(), &log.tail)?;
        let appends = Arc::clone(self.appends);
        let files = Files::of(&dir, FdRetry::until(move || appends.is_closed()));
        files.secure(&log.tail)?;
        let files = files.inside(directory.path(), &log.tail)?;
        let torn = |problem: String| OpenError::torn(directory.path(), problem);
        if !path.is_dir() {
            has_store(&log, directory.path(), &path)?;
            directory.make_store(DiskStore::make)?;
        }
        let (tasks, waited_for) = (Arc::clone(&self.base.tasks), Arc::clone(&self.base.tasks));
        let wake = Box::new(move || tasks.nudge());
        let fd_retry = FdRetry::until(move || waited_for.is_closed());
        let inbox = Arc::clone(&self.base.inbox);
        // The node may have stopped in the meantime.
        let compact =
            Box::new(move || inbox.put(Item::CompactWal { bytes_min: 0 }, 0).unwrap_or(()));
        let wal = ScrubbedWal { dir: dir.clone(), durable: Arc::clone(&files.durable), compact };
        let store = DiskStore::open_member(&path, wal, wake, fd_retry, &self.base.logger)?;
        let control = store.control();
        let (worker, states) =
            Worker::new(store, &self.base.options.limits).map_err(store_error(&path))?;
        fits(&log, &states).map_err(torn)?;
        let root = directory.path().to_path_buf();
        let has_sign = wal_end::check(&root, &log, &states)?;
        wal::space::check_room(&root, &log, &states)?;
        wal::torn_end::warn(&root, &log)?;
        if has_sign {
            wal_end::begin_doubt(&root)?;
        }
        let is_in_doubt = wal_end::is_in_doubt(&root);
        let marker = Marker::start(wal_end::open_mark(&root)?, self.base.logger.clone())?;
        let closed = clean_shutdown::take(&root, &log.tail)?;
        let forgotten =
            quarantine::read(&root).map_err(OpenError::read(&quarantine::path(&root)))?;
        let disk = Disk { root: root.clone(), store: control, replaced: Mutex::default() };
        let appends = Arc::clone(self.appends);
        let write: Body = Box::new(move |shared| {
            Box::pin(async move {
                if wal::run(Writer::new(files).with_marker(marker), appends, &shared).await
                    && shared.shutdown.is_sure()
                    && let Err(error) = clean_shutdown::mark(&root, &dir)
                {
                    tracing::warn!(
                        %error,
                        "cannot mark the directory as closed: the next start takes a second longer"
                    );
                }
            })
        });
        Ok(Prepared {
            restored: Restored { log, store: states, closed, forgotten, is_in_doubt },
            disk: Some(disk),
            log: Some(write),
            store: self.store_thread(worker, path),
        })
    }

    pub(super) fn prepare_memory(&self, store: VolumeStore) -> Result<Prepared, OpenError> {
        let limits = &self.base.options.limits;
        let place = PathBuf::from("memory");
        let worker = Worker::new(store, limits);
        let (worker, store) = worker.map_err(store_error(&place))?;
        Ok(Prepared {
            restored: Restored { store, ..Restored::default() },
            disk: None,
            log: None,
            store: self.store_thread(worker, place),
        })
    }

    fn store_thread<S: Upkept + Send + 'static>(&self, worker: Worker<S>, place: PathBuf) -> Body
    where
        S::Snapshot: Send,
    {
        let tasks = Arc::clone(&self.base.tasks);
        Box::new(move |shared| {
            Box::pin(async move { store::run(worker, place, tasks, &shared).await })
        })
    }
}
