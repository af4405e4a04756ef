use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency};
use ring_core::event::Event;
use ring_core::wire::message::Refusal;

use tokio::sync::broadcast;

use super::*;
use crate::error::refusal::explain;
use crate::state::events::Phase;

const DEADLINE: Duration = Duration::from_secs(10);

fn put() -> Action {
    Action::Put { key: Bytes::new(), value: Bytes::from("v") }
}

fn get() -> Action {
    Action::Get { key: Bytes::new(), consistency: Consistency::Linearizable }
}

#[test]
fn the_end_answers_every_call_and_refuses_the_next() {
    for (halt, later) in [
        (None, Error::from(Failure::Closed { maybe: false })),
        (Some(Halt::Wiped), Error::from(Refused::Halted)),
    ] {
        let shared = Shared::detached(Options::default());
        let mut events = shared.events.subscribe().unwrap();
        let write = shared.calls.call("p", put(), DEADLINE).unwrap();
        let read = shared.calls.call("p", get(), DEADLINE).unwrap();
        shared.inbox.close();
        // The inbox is closed but the shutdown is not yet reported, so this call ends like the
        // earlier ones.
        let between = shared.calls.call("p", get(), DEADLINE).unwrap();
        shared.ended(halt.clone());
        assert_eq!(write.blocking_recv().unwrap(), Err(Failure::Closed { maybe: true }.into()));
        assert_eq!(read.blocking_recv().unwrap(), Err(Failure::Closed { maybe: false }.into()));
        assert_eq!(between.blocking_recv().unwrap(), Err(Failure::Closed { maybe: false }.into()));
        assert_eq!(shared.calls.call("p", get(), DEADLINE).unwrap_err(), later);
        if let Some(reason) = &halt {
            let halted = Event::Halted { reason: reason.clone() };
            assert_eq!(events.blocking_recv(), Ok(halted));
        }
        assert_eq!(events.blocking_recv(), Err(broadcast::error::RecvError::Closed));
        let phase = halt.map_or(Phase::Closed, Phase::Halted);
        assert_eq!(*shared.events.phase().borrow(), phase);
        // A stopped node stays stopped.
        shared.ended(Some(Halt::Agreement));
        assert_eq!(*shared.events.phase().borrow(), phase);
    }
}

#[test]
fn a_refusal_is_kept_for_the_caller_of_open() {
    let shared = Shared::detached(Options::default());
    let reason = Refusal::ClusterName { expected: "other".into() };
    let (member, address) = (None, None);
    shared.events.report(Event::PeerRefused {
        older: None,
        member,
        address,
        reason: reason.clone(),
        by_us: true,
    });
    assert_eq!(*shared.events.phase().borrow(), Phase::Opening { refused: None });
    shared.events.met_itself("it is this node itself");
    shared.events.refused(&explain(&reason));
    shared.events.met_itself("it is this node itself");
    let Phase::Opening { refused: Some(why) } = shared.events.phase().borrow().clone() else {
        panic!("opening")
    };
    assert!(why.contains("\"other\""), "{why}");
}
