//! Opens a node step by step, with a listener or a cancellation.

use std::fmt;
use std::future::pending;

use ring_core::event::Event;

use super::Node;
use super::opening::Opening;
use super::threads::Startup;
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
    /// Begins to open a node with further settings, such as [`NodeBuilder::listener`].
    pub fn builder(options: Options) -> NodeBuilder {
        NodeBuilder { options, startup: Startup::default() }
    }
}

impl NodeBuilder {
    /// Sets [`Options::shared`].
    pub fn shared(mut self, is_shared: bool) -> Self {
        self.options.shared = is_shared;
        self
    }

    /// Sets [`Options::replace_if_damaged`].
    pub fn replace_if_damaged(mut self, replaces: bool) -> Self {
        self.options.replace_if_damaged = Some(replaces);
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

    /// Lets the member create a cluster beside one that still dials its address. Only for the C
    /// library and `ring dev`.
    #[doc(hidden)]
    pub fn start_alone(mut self, starts_alone: bool) -> Self {
        self.startup.starts_alone = starts_alone;
        self
    }

    /// Sets whether a shared node counts as having a terminal. Only for tests, whose nodes stand
    /// for several processes.
    #[doc(hidden)]
    pub fn terminal(mut self, has_terminal: bool) -> Self {
        self.startup.has_terminal = Some(has_terminal);
        self
    }

    /// Starts the node and resolves when it is up, as [`Node::open`] does.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(self) -> Result<Node, OpenError> {
        self.start().await?.finish(pending(), false).await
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
        match self.start().await?.finish(cancelled, false).await {
            Err(OpenError::Cancelled) => Ok(None),
            opened => opened.map(Some),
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
        f.debug_struct("NodeBuilder").field("options", &self.options).finish_non_exhaustive()
    }
}
