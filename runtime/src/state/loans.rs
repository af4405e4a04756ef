//! On a client: which of the program's calls borrow the sockets ([`crate::net::poller`]).
//!
//! The loan begins before the call is sent, because the reply may arrive before the caller runs
//! again. It begins only there, so a hit in the read cache makes no system call.

use std::cell::Cell;
use std::sync::{Arc, OnceLock, Weak};

use crate::net::poller::{LoanId, Poller};

/// Lends the sockets of a node, if it is a client with real sockets.
#[derive(Default)]
pub(crate) struct Lender(OnceLock<Weak<Poller>>);

/// What a thread has announced for the call that it is making.
#[derive(Clone, Copy)]
enum Intent {
    None,
    /// It will wait for its reply. The address identifies the lender.
    Waits(*const Lender),
    Borrowed(LoanId),
}

thread_local! {
    static INTENT: Cell<Intent> = const { Cell::new(Intent::None) };
}

impl Lender {
    pub(crate) fn offer(&self, poller: &Arc<Poller>) {
        self.0.get_or_init(|| Arc::downgrade(poller));
    }

    /// `None` if the node does not lend, or has stopped.
    pub(crate) fn poller(&self) -> Option<Arc<Poller>> {
        self.0.get()?.upgrade()
    }

    /// Runs `begin`, and returns the loan that a call in it has obtained for this thread.
    pub(crate) fn borrowing<T>(&self, begin: impl FnOnce() -> T) -> (T, Option<LoanId>) {
        let _restore = Restore(INTENT.replace(Intent::Waits(self)));
        let begun = begin();
        match INTENT.get() {
            Intent::Borrowed(loan) => (begun, Some(loan)),
            Intent::None | Intent::Waits(_) => (begun, None),
        }
    }

    /// Notes a call that was just queued, beside `others` in flight. Returns true if the event loop
    /// will start it, together with the other calls of its iteration.
    pub(super) fn on_call(&self, others: usize) -> bool {
        let Some(poller) = self.poller() else { return false };
        let is_alone = others == 0;
        match INTENT.get() {
            Intent::None if poller.is_loop_here() && is_alone => poller.lend_to_loop(),
            Intent::None if poller.is_loop_here() && others < LOAD_MAX => {
                return poller.hold_call();
            }
            Intent::None if poller.is_loop_here() => poller.relieve_loop(),
            Intent::None => _ = poller.on_call(false),
            Intent::Waits(lender) => {
                if let Some(loan) = poller.on_call(is_alone && std::ptr::eq(lender, self)) {
                    INTENT.set(Intent::Borrowed(loan));
                }
            }
            Intent::Borrowed(_) => {}
        }
        false
    }
}

/// Restores the intent, also after a panic.
struct Restore(Intent);

impl Drop for Restore {
    fn drop(&mut self) {
        INTENT.set(self.0);
    }
}

/// With more calls in flight, an event loop is faster if the node's threads work beside it.
const LOAD_MAX: usize = 16;
