//! What a shard retains, in rows and in memory, depends on its live data and not on its past.

use ring_core::shard::topic::command::{Dedupe, OnMaxReclaims, ProcRules, Publish};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::*;

/// The replica restarts while it collects the rows of the old round, one in each step.
#[test]
fn a_restart_finds_the_rows_of_an_old_round() {
    let rows_after = |restarts| {
        let mut queue = Queue::with(|cap| (cap == Cap::GarbageKeys).then_some(1));
        queue.configure(per_key(1));
        for _ in 0..5 {
            queue.add(&["a", "b", "c", "d", "e", "f", "g", "h"]);
        }
        assert_eq!(queue.take(8).len(), 8);
        assert!(queue.seek(Offset::Live));
        queue.0.shard.fail_over(false).unwrap();
        queue.0.shard.fail_over(restarts).unwrap();
        queue.0.shard.job_rows().unwrap()
    };
    assert_eq!(rows_after(true), rows_after(false));
}

/// The topic has no record, so only the key keeps its head in memory, also after a restart.
#[test]
fn the_key_of_a_cancelled_record_is_removed_after_its_window() {
    let mut shard = Shard::new(&Caps::default());
    let due = Some(Due::After(60_000));
    let records = Publish { bodies: vec!["body".into()], headers: Vec::new(), due };
    let dedupe = Some(Dedupe { key: "key".into(), window: 5 * SECOND });
    let outcome = write(&mut shard, TopicCommand::Publish { records, dedupe });
    let TopicOutcome::Published(receipt) = outcome else { panic!("{outcome:?}") };
    write(&mut shard, TopicCommand::Cancel(receipt.first.into()));
    shard.fail_over(false).unwrap();
    shard.fail_over(true).unwrap();
    assert_ne!(shard.dedupe_rows(), 0);

    shard.pass(seconds(3600));
    shard.apply(None).unwrap();

    assert_eq!(shard.dedupe_rows(), 0);
}

/// Procs that have recovered do not take the places of those that are disabled now.
#[test]
fn the_worst_procs_are_those_that_are_disabled_now() {
    let (mut shard, mut rng) = (Shard::new(&Caps::default()), Rng::new(0));
    let mut topics = ["a", "b", "c", "d"].map(|topic| (topic, false));
    for (topic, _) in topics {
        let on_max_reclaims = OnMaxReclaims::Continue;
        let rules = ProcRules { max_reclaims: 1, reclaim_timeout: None, on_max_reclaims };
        change(&mut shard, topic, ProcOp::Create { offset: Offset::All, rules, updates: false });
    }

    for _ in 0..40 {
        let (topic, is_disabled) = &mut topics[usize::try_from(rng.below(4)).unwrap()];
        change(&mut shard, topic, if *is_disabled { ProcOp::Resume } else { ProcOp::Disable });
        *is_disabled ^= true;

        let answer = shard.leader.query(TopicQuery::WorstProcs { limit: 2 });
        let TopicAnswer::Worst { procs, .. } = answer else { panic!("{answer:?}") };
        let disabled = topics.iter().filter(|(_, is_disabled)| *is_disabled).count();
        assert!(procs.iter().all(|proc| proc.info.is_disabled), "{procs:?}");
        assert_eq!(procs.len(), disabled.min(2), "{topics:?}");
    }
}

fn write(shard: &mut Shard, command: TopicCommand<Bytes>) -> TopicOutcome {
    let outcome = shard.apply(Some(&Command::Topic { topic: TOPIC, command }));
    let Ok(Some(Outcome::Topic(outcome))) = outcome else { panic!("{outcome:?}") };
    outcome
}

fn change(shard: &mut Shard, topic: &'static str, op: ProcOp<Bytes>) {
    let ops = vec![Op::Topic { topic: topic.into(), op: TopicOp::Proc { name: "p".into(), op } }];
    let command = Command::Transaction(TransactionCommand::Transact { ops });
    shard.apply(Some(&command)).expect("every check passes");
}
