//! Jobs keep their places and their marks through an upgrade and a restore, with bounded work.

use ring_core::format;
use ring_core::shard::PAYLOAD_VERSION;

use super::*;

/// The oracle checks the mark of each grant.
#[test]
fn a_restore_keeps_places_and_marks() {
    for (reshards, key) in [(false, ""), (true, ""), (true, "a")] {
        let mut queue = Queue::new();
        queue.configure(per_key(9));
        let jobs = queue.add(&[key; 6]);
        let claims = queue.take(4);
        queue.0.end(QUEUE, claims[3].0, Ending::Return).unwrap();
        queue.run(JobCommand::defer(claims[1].0, 0));

        queue.0.restore(reshards).unwrap();

        let step = ProcStep::Take { holder: 0, claims: 6, count: 1 };
        let outcome = queue.0.run(&Command::Proc { topic: TOPIC, name: QUEUE.into(), step });
        let Ok(Some(Outcome::Topic(TopicOutcome::Granted(grant)))) = outcome else {
            panic!("{outcome:?}")
        };
        let granted = queue.0.shard.leader.granted(QUEUE, grant);
        let found = granted.iter().map(|it| (it.claim.page.logs[0].id, it.is_marked));
        let expected = jobs.into_iter().zip([true, false, true, true, false, false]);
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}

#[test]
fn claims_from_before_the_finalization_return_in_order() {
    for key in ["", "a"] {
        let mut queue = Queue::new();
        queue.0.shard.version = format::PREVIOUS;
        queue.configure(per_key(9));
        let jobs = queue.add_with([(); 4].map(|()| job(key, 1, None)));
        let claims = queue.take(3);

        queue.0.shard.version = PAYLOAD_VERSION;
        for (claim, _) in claims.into_iter().rev() {
            queue.run(JobCommand::defer(claim, 0));
        }

        assert_eq!(queue.drain(), jobs);
    }
}

#[test]
fn a_return_among_many_touches_few_rows() {
    let mut queue = Queue::new();
    let jobs = queue.add(&[""; 200]);

    for (claim, _) in queue.take(200).into_iter().rev() {
        queue.run(JobCommand::defer(claim, 0));
        assert!(queue.0.shard.touched() <= 24, "{} rows", queue.0.shard.touched());
    }

    assert_eq!(queue.drain(), jobs);
}
