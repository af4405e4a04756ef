//! Opens a node with the settings that the closed type [`Options`] lacks.

use std::fmt;
use std::future::pending;

use ring_core::event::Event;

use super::Node;
use super::opening::{OpenCause, Opening};
use super::threads::{Role, Startup};
use crate::error::open::OpenError;
use crate::options::Options;

/// The settings of an open, from [`Node::builder`].
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let path = directory.path().to_owned();
/// use libring::{Data, Node, Options};
///
/// // Usually each of these is in a process of its own.
/// let options = Options { data: Data::Dir(path), ..Options::default() };
/// let first = Node::builder(options.clone()).shared(true).open().await?;
/// let second = Node::builder(options).shared(true).open().await?;
///
/// first.partition("visits").increment("home", 1).await?;
/// first.close().await?;
/// assert_eq!(second.partition("visits").increment("home", 1).await?, 2);
/// assert!(second.is_host());
/// # Ok(second.close().await?) }
/// ```
#[must_use = "nothing starts until it is opened"]
pub struct NodeBuilder {
    options: Options,
    startup: Startup,
}

impl Node {
    /// Begins to open a node with further settings, such as [`NodeBuilder::shared`].
    pub fn builder(options: Options) -> NodeBuilder {
        NodeBuilder { options, startup: Startup::default() }
    }
}

impl NodeBuilder {
    /// Shares one member among all processes that open this data directory. Default: false.
    ///
    /// Each of them gets a client. The process that holds the directory's lock, the *host*, also
    /// runs the member in the background. When the host ends, another process restarts the member,
    /// and calls, leases, workers and mirrors continue. Without [`Options::listen`], the member
    /// uses a socket in the directory, to which only the directory's owner can connect.
    ///
    /// A shared node cannot be in memory, a `client`, or use a `transport`. It has no request
    /// handlers, and does not leave on close. A program that forks must call
    /// [`close_inherited`](crate::close_inherited) in the child.
    pub fn shared(mut self, is_shared: bool) -> Self {
        self.startup.role = if is_shared { Role::Shared } else { Role::Own };
        self
    }

    /// Lets a member that cannot start on its damaged files replace itself. Default: true for a
    /// [shared](Self::shared) node, and otherwise false.
    ///
    /// The member first checks, for up to [`Options::deadline`], that every shard commits without
    /// it. It then moves its files into the folder `replaced` of its data directory, joins through
    /// [`Options::join`] or [`Options::members`] as a new member of the same name, and deletes the
    /// folder once every shard has all its replicas. It does so at most once a day. If a check
    /// fails, no file is moved, and the open fails with an [`OpenError::Store`] that names both
    /// the damage and the check.
    pub fn replace_if_damaged(mut self, replaces: bool) -> Self {
        self.startup.replaces_if_damaged = Some(replaces);
        self
    }

    /// Passes every event to `listener`, as [`Node::open_listening`] does.
    pub fn listener(mut self, listener: impl FnMut(Event) + Send + 'static) -> Self {
        self.startup.listener = Some(Box::new(listener));
        self
    }

    /// Starts a new cluster with the format of the previous release. Only for the C library.
    #[doc(hidden)]
    pub fn previous_format(mut self, has_previous_format: bool) -> Self {
        self.startup.has_previous_format = has_previous_format;
        self
    }

    /// Starts the node and resolves when it is up, as [`Node::open`] does.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(self) -> Result<Node, OpenError> {
        self.start().await?.finish(pending(), None, false).await.map_err(|failure| failure.error)
    }

    /// Like [`NodeBuilder::open`], but stops the node and returns `None` if `cancelled` resolves
    /// first, as [`Node::open_until`] does.
    ///
    /// # Errors
    /// The same as [`Node::open_until`].
    pub async fn open_until(
        self,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Option<Node>, OpenError> {
        match self.start().await?.finish(cancelled, None, false).await {
            Ok(node) => Ok(Some(node)),
            Err(failure) if failure.cause == Some(OpenCause::Cancelled) => Ok(None),
            Err(failure) => Err(failure.error),
        }
    }

    /// Starts the node, which may not be up yet. Only for the C library.
    ///
    /// # Errors
    /// See [`OpenError`].
    #[doc(hidden)]
    pub async fn start(self) -> Result<Opening, OpenError> {
        Opening::begin(self.options, self.startup).await
    }
}

impl fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("options", &self.options)
            .field("is_shared", &matches!(self.startup.role, Role::Shared))
            .field("replace_if_damaged", &self.startup.replaces_if_damaged)
            .finish_non_exhaustive()
    }
}
