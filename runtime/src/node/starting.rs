//! Node startup. It reads files and may be slow, so it runs on its own thread.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use tokio::sync::oneshot;

use super::Node;
use super::threads::{STOP_TIME, Startup};
use crate::error::open::OpenError;
use crate::options::Options;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;
use crate::sys::node_thread::is_node_thread;
use crate::sys::world;

/// A startup in progress. As with a [`Node`], dropping it stops the node and waits for the node's
/// threads.
pub(crate) struct Starting {
    result: oneshot::Receiver<Result<Node, OpenError>>,
    /// Disconnects once the startup thread has released its resources. The mutex is needed only to
    /// make the future `Sync`.
    thread: Mutex<mpsc::Receiver<()>>,
    /// Ends the checks of a replacement.
    is_dropped: Arc<AtomicBool>,
}

impl Starting {
    pub(crate) fn begin(options: Options, mut startup: Startup) -> Result<Self, OpenError> {
        let is_dropped = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_dropped);
        startup.on_check = Some(Box::new(move || match flag.load(Ordering::Relaxed) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }));
        let (done, result) = oneshot::channel();
        let (running, thread) = mpsc::channel();
        let start = move || {
            // If the caller is gone, the node is dropped here and stops.
            drop(done.send(Node::start(options, startup)));
            drop(running);
        };
        if world::is_active() {
            start();
        } else {
            let builder = std::thread::Builder::new().name("ring-open".into());
            builder.spawn(start).map_err(OpenError::System)?;
        }
        Ok(Self { result, thread: Mutex::new(thread), is_dropped })
    }

    /// Waits for the startup thread and returns the node, which may not be up yet.
    pub(crate) async fn node(mut self) -> Result<Node, OpenError> {
        on_any_executor(&mut self.result).await.map_err(|_| OpenError::Closed)?
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        // If the caller has taken the result, there is nothing to stop or wait for.
        if self.result.is_terminated() {
            return;
        }
        self.is_dropped.store(true, Ordering::Relaxed);
        self.result.close();
        drop(self.result.try_recv());
        if !is_node_thread() {
            let _: Result<(), _> = self.thread.get_mut().recv_timeout(STOP_TIME);
        }
    }
}
