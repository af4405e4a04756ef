//! The socket `METRICS.sock`, on which a member receives the tallies of its directory's processes.
//!
//! A process sends one byte with the file of its tally. The member responds with a byte for each of
//! its [ledger's files](Ledger::files). The connection then only shows that both still run.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::data_dir::{Directory, METRICS_SOCKET};
use crate::net::poller::Poller;
use crate::net::unix::{Connection, FileId, Listener};
use crate::state::ledger::Ledger;
use crate::state::tally::Tally;
use crate::sys::fd_limit::{Room, Shares};
use crate::sys::fork::Exclusive;
use crate::sys::task::boxed;
use crate::sys::time::timeout;

struct Collector {
    ledger: Arc<Ledger>,
    poller: Arc<Poller>,
    /// The task must not delay the release of the lock.
    directory: Weak<Directory>,
    socket: Option<(Exclusive, Listener)>,
    places: Arc<Semaphore>,
    is_failure_logged: bool,
}

/// Binds the socket, and serves up to `clients_max` processes until the runtime ends.
pub(in crate::node) fn start(
    executor: &Handle,
    poller: Arc<Poller>,
    ledger: Arc<Ledger>,
    directory: &Arc<Directory>,
    clients_max: usize,
) {
    let (directory, places) = (Arc::downgrade(directory), Arc::new(Semaphore::new(clients_max)));
    let mut collector =
        Collector { ledger, poller, directory, socket: None, places, is_failure_logged: false };
    let _entered = executor.enter();
    collector.check_socket();
    executor.spawn(boxed(collector.run()));
}

impl Collector {
    async fn run(mut self) {
        loop {
            match timeout(CHECK_INTERVAL, self.accept()).await {
                Ok(connection) => self.admit(connection),
                Err(_) => self.check_socket(),
            }
        }
    }

    /// Never completes after a failure, so that a pause follows.
    async fn accept(&self) -> Connection {
        if let Some((_, listener)) = &self.socket
            && let Ok(connection) = listener.accept(&self.poller).await
        {
            return connection;
        }
        std::future::pending().await
    }

    fn admit(&self, connection: Connection) {
        let descriptor = u64::try_from(connection.as_raw_fd()).unwrap_or(0);
        if Shares::now().room(descriptor) == Room::All
            && let Ok(place) = Arc::clone(&self.places).try_acquire_owned()
        {
            let ledger = Arc::clone(&self.ledger);
            tokio::spawn(boxed(async move {
                if let Err(error) = serve(connection, &ledger, place).await {
                    tracing::debug!(%error, "cannot collect the metrics of a process");
                }
            }));
        }
    }

    /// Binds the socket, unless its file is in place, or the path may belong to another member.
    fn check_socket(&mut self) {
        let Some(directory) = self.directory.upgrade() else { return };
        let path = directory.path().join(METRICS_SOCKET);
        let is_bound = |(_, listener): &(_, Listener)| FileId::of(&path) == Some(listener.file());
        if self.socket.as_ref().is_some_and(is_bound) || directory.has_lost_lock() {
            return;
        }
        match Listener::bind(&path) {
            Ok(listener) => {
                // Without this, only the owner's processes are counted.
                let _: io::Result<()> = admit_group(directory.path(), &path);
                self.socket = Some((Exclusive::new(&listener), listener));
                self.is_failure_logged = false;
            }
            Err(_) if std::mem::replace(&mut self.is_failure_logged, true) => {}
            Err(error) => tracing::info!(
                %error,
                "cannot bind {}, so the metrics omit the calls of processes that share this member",
                path.display()
            ),
        }
    }
}

/// Lets the directory's group connect, if it may write to the directory, and so is trusted. A
/// process that connects can change the counters.
fn admit_group(dir: &Path, socket: &Path) -> io::Result<()> {
    let dir = fs::metadata(dir)?;
    if dir.mode() & 0o020 == 0 {
        return Ok(());
    }
    lchown(socket, None, Some(dir.gid()))?;
    fs::set_permissions(socket, Permissions::from_mode(0o660))
}

async fn serve(
    mut connection: Connection,
    ledger: &Arc<Ledger>,
    _place: OwnedSemaphorePermit,
) -> io::Result<()> {
    let _exclusive = Exclusive::new(&connection);
    let passed = connection.expect_file();
    connection.read_u8().await?;
    let file = passed.lock().take().ok_or(io::ErrorKind::InvalidData)?;
    let _attachment = ledger.attach(Tally::map(file)?.without_file());
    for file in ledger.files() {
        connection.pass(file);
        connection.write_u8(0).await?;
    }
    // Only the end of the connection can follow.
    drop(connection.read_u8().await);
    Ok(())
}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
