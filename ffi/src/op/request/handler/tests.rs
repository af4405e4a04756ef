use ring_core::ids::{Boot, MemberId};

use super::*;
use crate::queue::Take;

fn hand_out(queue: &Arc<Queue>, places: &Arc<Semaphore>, id: u64) -> Arc<Session> {
    let head = RequestHead {
        route: "r".into(),
        target: None,
        headers: Vec::new(),
        streams: Vec::new(),
        name: libring::RequestName { caller: MemberId(1), boot: Boot(1), number: 1 },
        deadline: None,
        one_way: false,
        body: Bytes::new(),
    };
    let session = Arc::new(Session {
        id,
        tag: 0,
        route: 0,
        attempt: 1,
        places: Arc::clone(places),
        queue: Arc::clone(queue),
        handle: Weak::new(),
        streams: Vec::new(),
        is_gone: false.into(),
        state: Mutex::new(State { shown: Shown::No(Box::new(head)), answer: None }),
    });
    queue.announce(queue.line.push(Arc::clone(&session), queue));
    session
}

fn drain(queue: &Queue) -> Vec<u64> {
    let mut ids = Vec::new();
    let take = |event: &mut Event| {
        ids.push(event.id);
        Take::Took
    };
    queue.drain(take).unwrap();
    ids
}

/// However often callers cancel, an undrained queue never holds more of a handler's events than the
/// handler's limit (its number of *places*).
#[test]
fn a_request_that_ended_keeps_its_place_until_its_event_leaves_the_queue() {
    let queue = Arc::new(Queue::new(None).unwrap());
    let places = Arc::new(Semaphore::new(1));
    hand_out(&queue, &places, 1).abandon();
    let second = hand_out(&queue, &places, 2);
    assert_eq!(drain(&queue), [0; 0], "the first has ended, and the second had no place");
    assert_eq!(drain(&queue), [2]);
    assert!(matches!(lock(&second.state).shown, Shown::Yes));

    let left = [3, 4].map(|id| hand_out(&queue, &places, id));
    queue.free();
    assert_eq!(places.available_permits(), 1);
    assert_eq!(left.each_ref().map(Arc::strong_count), [1, 1]);
}

#[test]
fn a_request_does_not_pass_one_that_waits_for_a_place_of_another_handler() {
    let queue = Arc::new(Queue::new(None).unwrap());
    let (narrow, wide) = (Arc::new(Semaphore::new(1)), Arc::new(Semaphore::new(9)));
    for (id, places) in (1..).zip([&narrow, &wide, &narrow, &wide, &narrow, &wide]) {
        hand_out(&queue, places, id);
    }
    assert_eq!([drain(&queue), drain(&queue), drain(&queue)], [[1, 2], [3, 4], [5, 6]]);
}

#[test]
fn requests_that_ended_do_not_pile_up_behind_one_that_waits() {
    let queue = Arc::new(Queue::new(None).unwrap());
    let places = Arc::new(Semaphore::new(1));
    hand_out(&queue, &places, 1);
    hand_out(&queue, &places, 2);
    for id in 3..10_000 {
        hand_out(&queue, &places, id).abandon();
    }
    assert!(Arc::strong_count(&places) < 100, "ended requests must be pruned");
    assert_eq!([drain(&queue), drain(&queue), drain(&queue)], [vec![1], vec![2], vec![]]);
}
