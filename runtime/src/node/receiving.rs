//! Lets the program's thread or event loop read the replies to its own calls.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Instant;

use tokio::net::unix::pipe;

use super::Node;
use crate::net::poller::{LoanId, Poller, consume};
use crate::state::Shared;
use crate::state::inbox::{Inbox, Runner};

/// A thread's right to read a client's connections while it waits for its call. The node takes it
/// back after 5 ms, or when it is dropped.
#[doc(hidden)]
#[derive(Debug)]
pub struct Loan {
    id: LoanId,
    inbox: Weak<Inbox>,
    has_read: bool,
}

impl Node {
    /// Returns a task that makes its runtime read the replies of a client, or of a shared node.
    ///
    /// That saves a thread switch for each call from the thread that runs the task, so it pays on a
    /// current-thread runtime whose program makes one call at a time. If the runtime is blocked,
    /// the node's own threads take over after 5 ms. The task ends when the node stops, and at once
    /// on a member, with a custom transport, or in a simulation. It does not keep the node open.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
    /// # let node = libring::Node::open(options).await?;
    /// tokio::spawn(node.receive_here());
    /// # Ok(node.close().await?) }
    /// ```
    ///
    /// # Panics
    /// The task panics outside a tokio runtime with I/O.
    pub fn receive_here(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let shared = Arc::clone(&self.inner.shared);
        async move {
            let gate = attach_loop(&shared).and_then(pipe::Receiver::from_owned_fd_unchecked);
            let Ok(gate) = gate else { return };
            let receive = async {
                while gate.readable().await.is_ok() {
                    consume(&gate, || receive(&shared));
                }
            };
            tokio::select! {
                biased;
                () = shared.events.is_over() => {}
                () = receive => {}
            }
        }
    }

    /// Makes this thread the node's event loop, whose calls borrow the connections. Returns a
    /// descriptor that is readable when the loop must call [`Node::receive`].
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the node does not lend its connections.
    #[doc(hidden)]
    pub fn attach_loop(&self) -> io::Result<OwnedFd> {
        attach_loop(&self.inner.shared)
    }

    /// Completes the calls whose replies have arrived, and starts the calls that the event loop has
    /// made since the last time. It does not block.
    #[doc(hidden)]
    pub fn receive(&self) {
        receive(&self.inner.shared);
    }

    /// Runs `begin`, which starts a call that this thread will wait for. The result has a loan if
    /// the thread should read the reply itself.
    #[doc(hidden)]
    pub fn borrowing<T>(&self, begin: impl FnOnce() -> T) -> (T, Option<Loan>) {
        let inbox = &self.inner.shared.inbox;
        let (begun, id) = inbox.lender.borrowing(begin);
        (begun, id.map(|id| Loan { id, inbox: Arc::downgrade(inbox), has_read: false }))
    }
}

impl Loan {
    /// Reads and completes calls until `is_done`, the time `until`, or the end of the loan.
    /// `is_done` must keep its argument, and wake it when another thread changes the result.
    pub fn receive_until(
        mut self,
        until: Option<Instant>,
        mut is_done: impl FnMut(&Waker) -> bool,
    ) {
        let Some((inbox, poller)) = self.lender() else { return };
        let (id, waker) = (self.id, poller.interrupter());
        while poller.wait_here(until, || is_done(&waker) || !poller.begin_wait(id)) {
            poller.read_here();
            self.has_read = true;
            inbox.work_here(Runner::Borrower);
            if until.is_some_and(|until| Instant::now() >= until) {
                return;
            }
        }
    }

    fn lender(&self) -> Option<(Arc<Inbox>, Arc<Poller>)> {
        let inbox = self.inbox.upgrade()?;
        inbox.lender.poller().map(|poller| (inbox, poller))
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some((_, poller)) = self.lender() {
            poller.release(self.id, self.has_read);
        }
    }
}

fn attach_loop(shared: &Shared) -> io::Result<OwnedFd> {
    shared.inbox.lender.poller().ok_or(io::ErrorKind::Unsupported)?.attach_loop()
}

fn receive(shared: &Shared) {
    if let Some(poller) = shared.inbox.lender.poller() {
        poller.read_in_loop();
        shared.inbox.work_here(Runner::Borrower);
    }
}
