//! Unix domain sockets: their files, paths of any length, and connections.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{self, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use socket2::{Domain, SockAddr, Type};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{UnixListener, UnixStream};

use super::poller::{Polled, Poller};
use crate::data_dir::{METRICS_SOCKET, SOCKET};
use crate::sys::locks::Mutex;
use crate::sys::platform::{self, DirectoryAlias};

/// A listening socket. Dropping it removes its file.
pub(crate) struct Listener {
    path: PathBuf,
    /// Another file may have replaced this one since.
    file: FileId,
    socket: UnixListener,
}

/// The device and the inode of a file. No other file gets those of a bound socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId(u64, u64);

pub(crate) struct Connection {
    socket: Polled<net::UnixStream>,
    /// A file that accompanies the first bytes written.
    to_pass: Option<Arc<OwnedFd>>,
    /// Receives a file that accompanies the first bytes read. Otherwise the system closes it.
    expected: Option<Passed>,
    /// The socket's file.
    path: PathBuf,
    /// The peer's effective user when it connected, or began to listen.
    user: Option<u32>,
    /// Bytes that the next reads return first.
    unread: Vec<u8>,
}

/// The file that a peer has passed, once its first bytes have arrived.
pub(crate) type Passed = Arc<Mutex<Option<OwnedFd>>>;

/// A path that fits into a socket's address, and leads to the same file as a longer one.
struct ShortPath {
    path: PathBuf,
    _alias: Option<DirectoryAlias>,
}

impl Listener {
    /// Listens at `path`, and replaces a file that a killed process has left there. Only its owner
    /// can connect to the socket of a shared member. It needs a tokio runtime.
    pub(crate) fn bind(path: &Path) -> io::Result<Self> {
        let short = ShortPath::of(path)?;
        let address = SockAddr::unix(&short.path)?;
        let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
        match socket.bind(&address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                check_abandoned(path, error)?;
                fs::remove_file(path)?;
                socket.bind(&address)?;
            }
            bound => bound?,
        }
        // No connection is possible before `listen`.
        if is_in_data_dir(path) {
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
        }
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        let socket = UnixListener::from_std(OwnedFd::from(socket).into())?;
        Ok(Self {
            path: path.to_owned(),
            file: FileId::of(path).ok_or(ErrorKind::NotFound)?,
            socket,
        })
    }

    pub(crate) fn file(&self) -> FileId {
        self.file
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) async fn accept(&self, poller: &Arc<Poller>) -> io::Result<Connection> {
        Connection::new(self.socket.accept().await?.0, &self.path, poller)
    }
}

impl AsRawFd for Listener {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

/// The file is removed before the socket closes, because another process may then reuse the path.
impl Drop for Listener {
    fn drop(&mut self) {
        if FileId::of(&self.path) == Some(self.file)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::debug!(path = %self.path.display(), %error, "cannot remove a socket");
        }
    }
}

impl FileId {
    pub(crate) fn of(path: &Path) -> Option<Self> {
        fs::symlink_metadata(path).ok().map(|file| Self(file.dev(), file.ino()))
    }
}

impl Connection {
    pub(crate) async fn open(path: &Path, poller: &Arc<Poller>) -> io::Result<Self> {
        let short = ShortPath::of(path)?;
        Self::new(UnixStream::connect(&short.path).await?, path, poller)
    }

    fn new(socket: UnixStream, path: &Path, poller: &Arc<Poller>) -> io::Result<Self> {
        let user = socket.peer_cred().ok().map(|peer| peer.uid());
        Ok(Self {
            socket: Polled::new(socket.into_std()?, poller)?,
            to_pass: None,
            expected: None,
            path: path.to_owned(),
            user,
            unread: Vec::new(),
        })
    }

    /// The data directory, if this is a connection through the socket of a shared member.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.path.parent().filter(|_| self.path.ends_with(SOCKET))
    }

    pub(crate) fn peer_user(&self) -> Option<u32> {
        self.user
    }

    /// Consumes the next bytes if they are `prefix`. Otherwise it returns them, and leaves them to
    /// be read.
    pub(crate) async fn strip_prefix<const N: usize>(
        &mut self,
        prefix: [u8; N],
    ) -> io::Result<Option<[u8; N]>> {
        let mut found = [0; N];
        self.read_exact(&mut found).await?;
        let other = (found != prefix).then_some(found);
        self.unread.extend(other.iter().flatten());
        Ok(other)
    }

    /// Passes a file to the peer. Call it before the first write.
    pub(crate) fn pass(&mut self, file: Arc<OwnedFd>) {
        self.to_pass = Some(file);
    }

    /// Accepts a file from the peer. Call it before the first read.
    pub(crate) fn expect_file(&mut self) -> Passed {
        Arc::clone(self.expected.insert(Passed::default()))
    }
}

impl AsRawFd for Connection {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.socket().as_raw_fd()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.unread.is_empty() {
            let len = this.unread.len().min(buffer.remaining());
            buffer.put_slice(this.unread.drain(..len).as_slice());
            return Poll::Ready(Ok(()));
        }
        if this.expected.is_none() {
            return Pin::new(&mut this.socket).poll_read(cx, buffer);
        }
        this.socket.poll_read_with(cx, buffer, |socket, room| {
            let (len, file) = platform::receive_with_file(socket, room)?;
            if let Some(passed) = this.expected.take() {
                *passed.lock() = file;
            }
            Ok(len)
        })
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        // The system limits the files in transit. The connection works without this one.
        if let Some(file) = this.to_pass.take()
            && let Ok(sent) = platform::send_with_file(this.socket.socket(), slices, file.as_fd())
        {
            return Poll::Ready(Ok(sent));
        }
        Pin::new(&mut this.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

impl ShortPath {
    fn of(path: &Path) -> io::Result<Self> {
        let is_long = SocketAddr::from_pathname(path).is_err();
        let Some((dir, name)) = path.parent().zip(path.file_name()).filter(|_| is_long) else {
            return Ok(Self { path: path.to_owned(), _alias: None });
        };
        let alias = DirectoryAlias::of(dir)?;
        Ok(Self { path: alias.path().join(name), _alias: Some(alias) })
    }
}

/// Fails if this system cannot fit `path` into a socket's address.
pub(crate) fn check_length(path: &Path) -> io::Result<()> {
    ShortPath::of(path).map(drop)
}

/// Connects to a socket without blocking, and closes the connection.
pub(crate) fn probe(path: &Path) -> io::Result<()> {
    connect(path).map(drop)
}

/// Returns a connection that never blocks.
pub(crate) fn connect(path: &Path) -> io::Result<socket2::Socket> {
    let short = ShortPath::of(path)?;
    let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(&short.path)?)?;
    Ok(socket)
}

fn is_in_data_dir(socket: &Path) -> bool {
    socket.ends_with(SOCKET) || socket.ends_with(METRICS_SOCKET)
}

/// Fails unless a file is a socket without a listener, or the empty file that some programs make of
/// a shared member's socket when they copy its directory.
fn check_abandoned(path: &Path, in_use: io::Error) -> io::Result<()> {
    let file = fs::symlink_metadata(path)?;
    if file.file_type().is_socket() {
        let is_refused = probe(path).is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused);
        if is_refused { Ok(()) } else { Err(in_use) }
    } else if is_in_data_dir(path) && file.is_file() && file.len() == 0 {
        Ok(())
    } else {
        Err(io::Error::new(ErrorKind::AlreadyExists, "a file that is not a socket has that name"))
    }
}

/// The kernel lowers this to its own limit.
const BACKLOG: i32 = 4096;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn a_connection_opens_on_a_path_of_any_length() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("d".repeat(200)).join("e".repeat(200));
        fs::create_dir_all(&dir).unwrap();
        let listener = Listener::bind(&dir.join(SOCKET)).unwrap();
        assert_eq!(fs::metadata(listener.path()).unwrap().mode() & 0o777, 0o600);
        let poller = Poller::for_test();
        let mut writer = Connection::open(listener.path(), &poller).await.unwrap();
        let mut accepted = listener.accept(&poller).await.unwrap();
        writer.write_u8(7).await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn a_file_arrives_with_the_first_bytes_and_is_ignored_unless_expected() {
        let dir = tempfile::tempdir().unwrap();
        let listener = Listener::bind(&dir.path().join(SOCKET)).unwrap();
        let file = Arc::new(OwnedFd::from(tempfile::tempfile().unwrap()));
        let poller = Poller::for_test();
        for expects in [true, false] {
            let mut dialled = Connection::open(listener.path(), &poller).await.unwrap();
            let passed = expects.then(|| dialled.expect_file());
            let mut accepted = listener.accept(&poller).await.unwrap();
            accepted.pass(Arc::clone(&file));
            accepted.write_all(b"first ").await.unwrap();
            accepted.write_all(b"second").await.unwrap();
            drop(accepted);
            let mut text = String::new();
            dialled.read_to_string(&mut text).await.unwrap();
            assert_eq!(text, "first second");
            let inode = |file: &OwnedFd| rustix::fs::fstat(file).unwrap().st_ino;
            let received = passed.and_then(|passed| passed.lock().as_ref().map(inode));
            assert_eq!(received, expects.then(|| inode(&file)));
        }
    }

    #[tokio::test]
    async fn a_listener_removes_only_its_own_file_and_replaces_only_an_abandoned_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let first = Listener::bind(&path).unwrap();
        let refused = Listener::bind(&path).map(drop).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::AddrInUse);

        fs::remove_file(&path).unwrap();
        let second = Listener::bind(&path).unwrap();
        drop(first);
        assert!(path.exists());
        drop(second);
        assert!(!path.exists());

        fs::write(&path, "").unwrap();
        assert_eq!(Listener::bind(&path).map(drop).unwrap_err().kind(), ErrorKind::AlreadyExists);
    }
}
