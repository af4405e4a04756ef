//! Which thread waits for a node's sockets.
//!
//! Any thread may read at any time, because each connection has one reader, which is an errand.
//! The *duty* to read only decides which thread the system wakes. The thread that has it is the
//! *reader*, and that is the standby unless another thread has taken it.
//!
//! Invariants, which the tests check in every order of the steps:
//! 1. *Someone is woken.* The standby's gate is open exactly while the standby is the reader, and
//!    the event loop's gate exactly while the loop is.
//! 2. *A loan ends.* The alarm is set exactly while the program is the reader. It is set anew only
//!    after a read, or else the standby is called, so no message waits for longer than one loan.
//! 3. *No call is forgotten.* A call is held only during a loan to the event loop, whose bell has
//!    then rung. Whatever ends that loan starts the call.
//! 4. *No thread waits in vain.* A thread that loses its loan during its wait is interrupted.
//!
//! Two rules keep a program that does not read from waiting for the alarm again and again. A thread
//! loses its loan if another call is made before it waits. An event loop that has missed the alarm
//! gets no loan until it reads again.

/// The system's side of a duty.
pub(super) trait Signals {
    /// Makes a message wake the standby, or not.
    fn set_standby_gate(&mut self, is_open: bool);
    /// Makes a message wake the event loop, or not.
    fn set_loop_gate(&mut self, is_open: bool);
    /// Starts the time of a loan, after which the standby calls [`Duty::on_alarm`], or stops it.
    fn set_alarm(&mut self, is_set: bool);
    /// Makes the standby read once.
    fn call_standby(&mut self);
    /// Wakes the event loop.
    fn ring_loop(&mut self);
    /// Ends the wait of a borrowing thread.
    fn interrupt_thread(&mut self);
}

/// The state of the protocol. Each method is one atomic step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Duty<S> {
    reader: Reader,
    /// The number of loans to threads so far.
    loans: u64,
    /// Whether the event loop has missed an alarm, and has not read since.
    is_loop_away: bool,
    pub(super) signals: S,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Standby,
    /// A member's thread `ring-serve`, while it does not wait for the disk.
    Server,
    /// A thread of the program that has made a call, and waits for it or is about to.
    Thread {
        loan: LoanId,
        is_waiting: bool,
    },
    /// The program's event loop.
    Loop {
        holds_calls: bool,
    },
    /// The node has stopped.
    Nobody,
}

/// Identifies a loan to a thread, which may learn late that its loan has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoanId(u64);

impl<S: Signals> Duty<S> {
    /// The standby's gate must be open.
    pub(super) fn new(signals: S) -> Self {
        Self { reader: Reader::Standby, loans: 0, is_loop_away: false, signals }
    }

    /// Passes the duty between the standby and the server.
    pub(super) fn set_serving(&mut self, is_serving: bool) {
        if matches!(self.reader, Reader::Standby | Reader::Server) {
            self.pass(if is_serving { Reader::Server } else { Reader::Standby });
        }
    }

    /// Notes a call of a thread other than the event loop. If the thread `will_wait` for it, this
    /// lends it the sockets, unless they are lent already.
    pub(super) fn on_call(&mut self, will_wait: bool) -> Option<LoanId> {
        if let Reader::Thread { loan, is_waiting: false } = self.reader {
            self.release(loan, false);
        } else if will_wait && self.reader == Reader::Standby {
            self.loans += 1;
            let loan = LoanId(self.loans);
            self.pass(Reader::Thread { loan, is_waiting: false });
            return Some(loan);
        }
        None
    }

    /// A thread is about to wait for its gate. Returns false if its loan has ended.
    pub(super) fn begin_wait(&mut self, loan: LoanId) -> bool {
        let is_lent = self.is_lent(loan);
        if is_lent {
            self.reader = Reader::Thread { loan, is_waiting: true };
        }
        is_lent
    }

    /// Ends a thread's loan. The open gate does not suffice for a thread that has not read, because
    /// the next loan may close it before the standby runs.
    pub(super) fn release(&mut self, loan: LoanId, has_read: bool) {
        if self.is_lent(loan) {
            self.pass(Reader::Standby);
            if !has_read {
                self.signals.call_standby();
            }
        }
    }

    /// Lends the sockets to the event loop, unless they are lent already.
    pub(super) fn lend_to_loop(&mut self) {
        if self.reader == Reader::Standby && !self.is_loop_away {
            self.pass(Reader::Loop { holds_calls: false });
        }
    }

    /// Leaves a queued call to the event loop's next read. Returns false if the caller must start
    /// the call.
    pub(super) fn hold_call(&mut self) -> bool {
        self.lend_to_loop();
        let Reader::Loop { holds_calls } = &mut self.reader else { return false };
        if !std::mem::replace(holds_calls, true) {
            self.signals.ring_loop();
        }
        true
    }

    /// Ends the loan of an event loop that is under load. The caller must start the held calls.
    pub(super) fn relieve_loop(&mut self) {
        if matches!(self.reader, Reader::Loop { .. }) {
            self.pass(Reader::Standby);
            self.signals.call_standby();
        }
    }

    /// The event loop has read, and starts the held calls next. It keeps the sockets only for the
    /// replies to those.
    pub(super) fn on_loop_read(&mut self) {
        self.is_loop_away = false;
        match self.reader {
            Reader::Loop { holds_calls: true } => {
                self.reader = Reader::Loop { holds_calls: false };
                self.signals.set_alarm(true);
            }
            Reader::Loop { holds_calls: false } => self.pass(Reader::Standby),
            Reader::Standby | Reader::Server | Reader::Thread { .. } | Reader::Nobody => {}
        }
    }

    /// Ends any loan. The standby reads next, and starts the held calls. An alarm may belong to an
    /// earlier loan, and then only shortens this one.
    pub(super) fn on_alarm(&mut self) {
        if matches!(self.reader, Reader::Loop { .. }) {
            self.is_loop_away = true;
            self.signals.ring_loop();
        }
        if self.reader.is_program() {
            self.take_away(Reader::Standby);
        }
    }

    pub(super) fn stop(&mut self) {
        self.take_away(Reader::Nobody);
    }

    fn is_lent(&self, asked: LoanId) -> bool {
        matches!(self.reader, Reader::Thread { loan, .. } if loan == asked)
    }

    fn take_away(&mut self, next: Reader) {
        if matches!(self.reader, Reader::Thread { is_waiting: true, .. }) {
            self.signals.interrupt_thread();
        }
        self.pass(next);
    }

    fn pass(&mut self, next: Reader) {
        let before = std::mem::replace(&mut self.reader, next);
        let change = |is: fn(Reader) -> bool| (is(before) != is(next)).then_some(is(next));
        if let Some(is_open) = change(|reader| reader == Reader::Standby) {
            self.signals.set_standby_gate(is_open);
        }
        if let Some(is_open) = change(|reader| matches!(reader, Reader::Loop { .. })) {
            self.signals.set_loop_gate(is_open);
        }
        if let Some(is_set) = change(Reader::is_program) {
            self.signals.set_alarm(is_set);
        }
    }
}

impl Reader {
    fn is_program(self) -> bool {
        matches!(self, Self::Thread { .. } | Self::Loop { .. })
    }
}

#[cfg(test)]
mod tests;
