//! Starts count through every change of a rate, wherever the rate is set.

use ring_core::format::SEEK_KEEPS_STATE;

use super::*;

#[test]
fn a_lowered_rate_allows_no_start_that_the_higher_one_forbids() {
    for set in SETTERS {
        let mut queue = limited(set, Rate::new(4, seconds(40)).burst(4));
        assert_eq!(queue.drain().len(), 4);

        queue.run(set(Rate::new(4, seconds(400)).burst(4)));
        next_starts_after(&mut queue, 100);
    }
}

#[test]
fn a_raised_rate_counts_from_the_last_start() {
    for set in SETTERS {
        let mut queue = limited(set, Rate::new(1, seconds(3600)));
        assert_eq!(queue.drain().len(), 1);
        queue.pass(40);

        queue.run(set(Rate::new(1, seconds(60))));
        next_starts_after(&mut queue, 20);
    }
}

#[test]
fn a_rate_outlasts_a_clear_and_a_seek() {
    for set in SETTERS {
        let mut queue = limited(set, Rate::new(1, seconds(30)));
        assert_eq!(queue.drain().len(), 1);
        for offset in [Offset::Live, Offset::All] {
            assert!(queue.seek(offset));
            queue.add(&["a"]);
            next_starts_after(&mut queue, 30);
        }
    }
}

/// A replica replays the entries of format 7 by the rules of that format.
#[test]
fn a_seek_of_format_7_resets_a_rate() {
    let mut queue = Queue::new();
    queue.0.shard.version = SEEK_KEEPS_STATE - 1;
    queue.run(SETTERS[0](Rate::new(1, seconds(30))));
    queue.add(&["a"; 2]);
    assert_eq!(queue.drain().len(), 1);

    assert!(queue.seek(Offset::Live));
    queue.add(&["a"]);
    assert_eq!(queue.drain().len(), 1);
}

#[test]
fn only_the_latest_claim_that_reached_no_handler_is_refunded() {
    for set in SETTERS {
        let mut queue = limited(set, Rate::new(1, seconds(4)));
        let (claim, _) = queue.take_one();
        queue.run(JobCommand::defer(claim, 0));
        let (claim, _) = queue.take_one();

        next_starts_after(&mut queue, 4);
        queue.run(JobCommand::defer(claim, 0));
        assert_eq!(queue.take(1), []);

        queue.pass(4);
        let (claim, _) = queue.take_one();
        queue.0.end(QUEUE, claim, Ending::Return).unwrap();
        next_starts_after(&mut queue, 4);
    }
}

type Setter = fn(Rate) -> JobCommand<Bytes>;

/// They set the rate of the queue, of all keys, and of one key.
const SETTERS: [Setter; 3] = [
    |rate| configure(QueueSettings::new().rate(rate)),
    |rate| configure(QueueSettings::new().per_key(KeySettings::new().rate(rate))),
    |rate| JobCommand::SetKey {
        key: "a".into(),
        settings: KeySettings::new().rate(rate),
        paused: None,
    },
];

fn configure(settings: QueueSettings) -> JobCommand<Bytes> {
    JobCommand::Configure { settings: settings.into(), paused: None, creates: true }
}

fn limited(set: Setter, rate: Rate) -> Queue {
    let mut queue = Queue::new();
    queue.configure(per_key(9));
    queue.run(set(rate));
    queue.add(&["a"; 9]);
    queue
}

fn next_starts_after(queue: &mut Queue, time: u64) {
    queue.pass(time - 1);
    assert_eq!(queue.drain(), []);
    queue.pass(1);
    assert_eq!(queue.drain().len(), 1);
}
