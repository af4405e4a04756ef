use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::header::status::{
    RING_AGAIN, RING_CANCELLED, RING_CLOSED, RING_INVALID, RING_OK, RING_OUTCOME_UNKNOWN,
    ring_status_t,
};
use crate::header::types::{RING_EV_DONE, RING_EV_ITEM};
use crate::sys::thread::block_on;

struct Fixture {
    operations: Operations,
    queue: Arc<Queue>,
}

/// Counts how often its operation was undone.
#[derive(Default)]
struct Undone(AtomicUsize);

impl Cancel for Undone {
    fn on_cancelled(&self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// What another thread, or the work itself, can do to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Complete,
    Cancel,
    FreeQueue,
    Close,
    Stop,
}

const STEPS: [Step; 5] = [Step::Complete, Step::Cancel, Step::FreeQueue, Step::Close, Step::Stop];
const LASTING: Policy = Policy::lasting(Effect::None);

impl Fixture {
    fn new() -> Self {
        Self { operations: Operations::new(2, 0), queue: Arc::new(Queue::without_fd(None)) }
    }

    fn admit(&self) -> Result<Ticket, Fault> {
        let target = Target::Queue(Arc::clone(&self.queue));
        self.operations.admit(7, None, Operation::new("test"), target)
    }

    fn start(&self, policy: Policy) -> Result<u64, Fault> {
        self.operations.start(self.admit()?, policy, |_| Ok(Arc::new(())))
    }

    fn take(&self, step: Step, id: u64) {
        match step {
            Step::Complete => drop(self.operations.end(id, Ticket::done)),
            Step::Cancel => drop(self.operations.cancel(id)),
            Step::FreeQueue => self.operations.on_queue_freed(&self.queue),
            Step::Close => {
                self.operations.begin_close();
                self.operations.cancel_lasting();
            }
            Step::Stop => {
                self.operations.begin_close();
                for id in self.operations.seal() {
                    self.operations.fail(id, &Fault::closed());
                }
            }
        }
    }

    fn events(&self) -> Vec<(u32, ring_status_t)> {
        let events = std::iter::from_fn(|| self.queue.take_one().unwrap());
        events.inspect(|event| assert_eq!(event.tag, 7)).map(|it| (it.kind, it.status)).collect()
    }

    fn is_settled(&self) -> bool {
        block_on(self.operations.settled(|| false), Some(Duration::ZERO)).is_some()
    }
}

/// Takes three steps: the first `early` before the registration, those up to `late` while the work
/// is being begun, and the others afterwards.
fn check_order(steps: [Step; 3], (early, late): (usize, usize), is_refused: bool) {
    let case = format!("{steps:?}, begun from {early} to {late}, refused: {is_refused}");
    let fixture = Fixture::new();
    let (ticket, work) = (fixture.admit().unwrap(), Arc::new(Undone::default()));
    steps[..early].iter().for_each(|&step| fixture.take(step, 0));
    let started = fixture.operations.start(ticket, LASTING, |id| {
        steps[early..late].iter().for_each(|&step| fixture.take(step, id));
        assert_eq!(work.0.load(Ordering::SeqCst), 0, "{case}: undone before it began");
        if is_refused { Err(Fault::invalid("refused")) } else { Ok(Arc::clone(&work)) }
    });
    steps[late..].iter().for_each(|&step| fixture.take(step, *started.as_ref().unwrap_or(&0)));

    let is_ended = early < steps.len() || steps.contains(&Step::Close);
    let events = fixture.events();
    assert_eq!(events.len(), usize::from(started.is_ok() && is_ended), "{case}");
    assert_eq!(fixture.is_settled(), started.is_err() || is_ended, "{case}");
    let was_cancelled = events == [(RING_EV_DONE, RING_CANCELLED)];
    assert_eq!(work.0.load(Ordering::SeqCst), usize::from(was_cancelled), "{case}");
}

#[test]
fn in_every_order_an_accepted_operation_has_one_done_and_a_refused_one_has_none() {
    let triples = STEPS.into_iter().flat_map(|first| {
        STEPS.into_iter().flat_map(move |second| STEPS.map(|third| [first, second, third]))
    });
    for steps in triples {
        for window in (0..=3).flat_map(|early| (early..=3).map(move |late| (early, late))) {
            check_order(steps, window, false);
            check_order(steps, window, true);
        }
    }
}

#[test]
fn a_refusal_is_reported_although_a_close_came_meanwhile() {
    let fixture = Fixture::new();
    let started = fixture.operations.start::<()>(fixture.admit().unwrap(), LASTING, |id| {
        fixture.take(Step::Close, id);
        Err(Fault::invalid("refused"))
    });
    assert_eq!(started.unwrap_err().code, RING_INVALID);
    assert_eq!(fixture.events(), []);
}

#[test]
fn a_close_cancels_lasting_operations_and_waits_for_short_ones() {
    let fixture = Fixture::new();
    let short = fixture.start(Policy::short(Effect::None)).unwrap();
    fixture.start(LASTING).unwrap();
    fixture.start(Policy::lasting(Effect::Write)).unwrap();

    fixture.take(Step::Close, 0);
    let cancelled = [(RING_EV_DONE, RING_CANCELLED), (RING_EV_DONE, RING_OUTCOME_UNKNOWN)];
    assert_eq!(fixture.events(), cancelled);
    assert_eq!(fixture.start(LASTING).unwrap_err().code, RING_CLOSED);
    assert!(!fixture.is_settled());

    fixture.take(Step::Complete, short);
    assert_eq!(fixture.events(), [(RING_EV_DONE, RING_OK)]);
    assert!(fixture.is_settled());
}

#[test]
fn a_limit_counts_only_its_open_operations() {
    let fixture = Fixture::new();
    let short = Policy::short(Effect::None);
    let first = fixture.start(short).unwrap();
    for policy in [LASTING, short.unlimited(), short] {
        fixture.start(policy).unwrap();
    }
    assert_eq!(fixture.start(short).unwrap_err().code, RING_AGAIN);

    fixture.take(Step::Complete, first);
    fixture.start(short).unwrap();
}

#[test]
fn a_freed_queue_cancels_only_its_own_operations_and_no_write() {
    let fixture = Fixture::new();
    let read = fixture.start(LASTING).unwrap();
    let write = fixture.start(Policy::lasting(Effect::Write)).unwrap();
    let open = || [read, write].map(|id| fixture.operations.is_open(id));

    fixture.operations.on_queue_freed(&Queue::without_fd(None));
    assert_eq!(open(), [true, true]);
    fixture.take(Step::FreeQueue, 0);
    assert_eq!(open(), [false, true]);
}

#[test]
fn no_event_follows_a_done() {
    let fixture = Fixture::new();
    let id = fixture.start(LASTING).unwrap();
    let item = || vec![Event { kind: RING_EV_ITEM, ..Event::default() }];

    fixture.operations.emit(id, item());
    fixture.take(Step::Cancel, id);
    fixture.operations.emit(id, item());
    assert_eq!(fixture.events(), [(RING_EV_ITEM, RING_OK), (RING_EV_DONE, RING_CANCELLED)]);
}

#[test]
fn the_last_event_waits_for_tickets_but_not_for_guests() {
    let fixture = Fixture::new();
    let (ticket, guest) = (fixture.admit().unwrap(), fixture.operations.admit_guest().unwrap());
    let has_ended = || block_on(fixture.operations.ended(), Some(Duration::ZERO)).is_some();
    fixture.take(Step::Stop, 0);
    assert!(!has_ended());

    ticket.succeed();
    assert!(has_ended() && !fixture.is_settled());
    drop(guest);
    assert!(fixture.is_settled());
}
