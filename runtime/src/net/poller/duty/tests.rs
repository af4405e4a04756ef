//! Explores every order of the steps of an event loop, two threads, the standby, the alarm and a
//! peer. The program may block between any two of its steps, so in each state the standby alone
//! must be able to read every message and to start every call.

use super::*;

/// What the system knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct System {
    is_standby_gate_closed: bool,
    is_loop_gate_open: bool,
    is_alarm_set: bool,
    is_standby_called: bool,
    is_loop_rung: bool,
    is_thread_interrupted: bool,
    /// Whether a message waits in a socket.
    has_message: bool,
    /// How often the alarm was set while that message has waited, with no read due.
    alarms_set: u8,
}

impl Signals for System {
    fn set_standby_gate(&mut self, is_open: bool) {
        assert_eq!(self.is_standby_gate_closed, is_open, "a needless system call");
        self.is_standby_gate_closed = !is_open;
    }

    fn set_loop_gate(&mut self, is_open: bool) {
        assert_ne!(self.is_loop_gate_open, is_open, "a needless system call");
        self.is_loop_gate_open = is_open;
    }

    fn set_alarm(&mut self, is_set: bool) {
        self.is_alarm_set = is_set;
        self.alarms_set += u8::from(is_set && self.has_message && !self.is_standby_called);
    }

    fn call_standby(&mut self) {
        self.is_standby_called = true;
    }

    fn ring_loop(&mut self) {
        self.is_loop_rung = true;
    }

    fn interrupt_thread(&mut self) {
        self.is_thread_interrupted = true;
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct World {
    duty: Duty<System>,
    threads: [Option<Borrower>; 2],
    event_loop: Loop,
    /// Whether the alarm has rung, and the standby has yet to notice.
    has_alarm_rung: bool,
    /// Whether the standby has ended a loan, and has yet to read and to start the calls.
    is_taking_over: bool,
    /// Whether a call waits for a turn.
    has_call: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Borrower {
    loan: LoanId,
    has_read: bool,
    is_waiting: bool,
}

/// The event loop's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loop {
    Any,
    HoldCall,
    Report,
    StartCalls,
}

impl World {
    fn system(&mut self) -> &mut System {
        &mut self.duty.signals
    }

    fn read(&mut self) {
        let system = self.system();
        (system.has_message, system.alarms_set) = (false, 0);
    }

    fn after(&self, step: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        step(&mut next);
        // A read that is due bounds the wait, whatever loans follow.
        if next.is_taking_over || next.has_alarm_rung || next.system().is_standby_called {
            next.system().alarms_set = 0;
        }
        next
    }

    fn steps_of_standby(&self) -> Vec<Self> {
        let system = &self.duty.signals;
        let mut next = Vec::new();
        if system.is_alarm_set && !self.has_alarm_rung {
            next.push(self.after(|it| it.has_alarm_rung = true));
        }
        if self.is_taking_over {
            next.push(self.after(|it| {
                it.read();
                (it.is_taking_over, it.has_call) = (false, false);
            }));
        } else if self.has_alarm_rung {
            next.push(self.after(|it| {
                (it.has_alarm_rung, it.is_taking_over) = (false, true);
                it.duty.on_alarm();
            }));
        }
        if system.is_standby_called || (system.has_message && !system.is_standby_gate_closed) {
            next.push(self.after(|it| {
                it.system().is_standby_called = false;
                it.read();
            }));
        }
        next
    }

    fn steps_of_loop(&self) -> Vec<Self> {
        let step = |then, act: fn(&mut Self)| Self { event_loop: then, ..self.after(act) };
        match self.event_loop {
            Loop::Any => vec![
                step(Loop::Any, |it| it.duty.lend_to_loop()),
                step(Loop::StartCalls, |it| it.duty.relieve_loop()),
                step(Loop::HoldCall, |it| it.has_call = true),
                step(Loop::Report, |it| {
                    it.system().is_loop_rung = false;
                    it.read();
                }),
            ],
            Loop::HoldCall => vec![step(Loop::Any, |it| it.has_call &= it.duty.hold_call())],
            Loop::Report => vec![step(Loop::StartCalls, |it| it.duty.on_loop_read())],
            Loop::StartCalls => vec![step(Loop::Any, |it| it.has_call = false)],
        }
    }

    fn steps_of_thread(&self, thread: usize) -> Vec<Self> {
        let Some(own) = self.threads[thread] else {
            let call = |will_wait: bool| {
                self.after(|it| {
                    let loan = it.duty.on_call(will_wait && it.duty.loans < LOANS_MAX);
                    it.threads[thread] =
                        loan.map(|loan| Borrower { loan, has_read: false, is_waiting: false });
                    it.system().is_thread_interrupted &= loan.is_none();
                })
            };
            return vec![call(false), call(true)];
        };
        let wait_or_read = self.after(|it| {
            it.threads[thread] = Some(if own.is_waiting {
                it.read();
                Borrower { has_read: true, is_waiting: false, ..own }
            } else {
                Borrower { is_waiting: it.duty.begin_wait(own.loan), ..own }
            });
        });
        let release = self.after(|it| {
            it.duty.release(own.loan, own.has_read);
            it.threads[thread] = None;
        });
        vec![wait_or_read, release]
    }

    fn steps(&self) -> Vec<Self> {
        let arrival = self.after(|it| it.system().has_message = true);
        let threads = (0..self.threads.len()).flat_map(|thread| self.steps_of_thread(thread));
        threads
            .chain(self.steps_of_loop())
            .chain(self.steps_of_standby())
            .chain([arrival])
            .collect()
    }

    fn check(&self) {
        let (reader, system) = (self.duty.reader, &self.duty.signals);
        assert_eq!(system.is_standby_gate_closed, reader != Reader::Standby, "{self:?}");
        assert_eq!(system.is_loop_gate_open, matches!(reader, Reader::Loop { .. }), "{self:?}");
        assert_eq!(system.is_alarm_set, reader.is_program(), "{self:?}");
        // A message may arrive between a read and its report, which gives it a second loan.
        assert!(system.alarms_set <= 2, "a message can wait for ever: {self:?}");
        if reader == (Reader::Loop { holds_calls: true }) {
            assert!(system.is_loop_rung || self.event_loop == Loop::Report, "{self:?}");
        }
        // Only the bell makes a loop that is no longer blocked read again.
        assert!(!self.duty.is_loop_away || system.is_loop_rung || self.event_loop == Loop::Report);
        let newest = LoanId(self.duty.loans);
        if self.threads.iter().flatten().any(|it| it.loan == newest && it.is_waiting) {
            assert!(self.duty.is_lent(newest) || system.is_thread_interrupted, "{self:?}");
        }

        let mut alone = self.clone();
        while let Some(next) = alone.steps_of_standby().pop() {
            alone = next;
        }
        assert!(!alone.duty.signals.has_message, "a message is never read: {self:?}");
        // The library's own code runs between these steps of the loop, so it cannot block there.
        let is_in_library = self.event_loop != Loop::Any;
        assert!(!alone.has_call || is_in_library, "a call never starts: {self:?}");
    }
}

#[test]
fn no_order_of_steps_strands_a_message_or_a_call() {
    let first = World {
        duty: Duty::new(System::default()),
        threads: [None; 2],
        event_loop: Loop::Any,
        has_alarm_rung: false,
        is_taking_over: false,
        has_call: false,
    };
    let mut seen = ring_core::ordered::OrdSet::new();
    let mut open = vec![first];
    while let Some(world) = open.pop() {
        if seen.insert(format!("{world:?}")) {
            world.check();
            open.extend(world.steps());
        }
    }
    assert!(seen.len() > 1000, "only {} states were reached", seen.len());
}

#[test]
fn the_server_and_a_stop_exclude_loans() {
    let mut duty = Duty::new(System::default());
    duty.set_serving(true);
    duty.on_alarm();
    assert!(duty.on_call(true).is_none() && !duty.hold_call());
    assert_eq!(duty.signals, System { is_standby_gate_closed: true, ..System::default() });
    duty.set_serving(false);
    assert_eq!(duty.signals, System::default());

    let loan = duty.on_call(true).unwrap();
    assert!(duty.begin_wait(loan));
    duty.stop();
    duty.release(loan, true);
    duty.set_serving(false);
    assert!(duty.signals.is_thread_interrupted && !duty.signals.is_alarm_set);
    assert!(duty.on_call(true).is_none() && !duty.hold_call());
}

#[test]
fn a_program_that_does_not_read_delays_one_call_at_most() {
    let mut duty = Duty::new(System::default());
    let unused = duty.on_call(true).unwrap();
    assert_eq!(duty.on_call(true), None);
    assert!(!duty.signals.is_standby_gate_closed && !duty.begin_wait(unused));

    assert!(duty.hold_call());
    duty.on_alarm();
    duty.lend_to_loop();
    assert!(!duty.hold_call() && !duty.signals.is_standby_gate_closed);
    duty.on_loop_read();
    assert!(duty.hold_call());
}

/// Enough for a stale loan of each thread beside a current one.
const LOANS_MAX: u64 = 3;
