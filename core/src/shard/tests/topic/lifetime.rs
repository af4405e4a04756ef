//! What remains of a deleted topic, and the summary of a shard's procs.

use super::*;

fn latest() -> Bench {
    Bench { version: 7, ..Bench::new() }
}

#[test]
fn a_deleted_topic_takes_no_memory_and_continues_its_sequence() {
    let mut bench = latest();
    bench.commit(&["a", "b"]);
    assert_eq!(bench.news.topics, 1);
    bench.write(TopicCommand::Delete);
    assert_eq!((bench.news.topics, stored(&bench.worker, key::DORMANT).len()), (0, 1));
    assert_eq!(bench.commit(&["c"]).seq, 2);
    assert_eq!(bench.bodies(), ["c"]);
}

#[test]
fn an_upgrade_frees_the_topics_that_were_deleted_before_it() {
    let mut bench = Bench { version: 6, ..Bench::new() };
    bench.commit(&["a"]);
    bench.write(TopicCommand::Delete);
    assert_eq!(bench.news.topics, 1);
    bench.version = 7;
    bench.tick(1);
    assert_eq!(bench.news.topics, 0);
    assert_eq!(bench.commit(&["b"]).seq, 1);
}

#[test]
fn the_worst_procs_are_those_with_the_largest_lags_and_the_disabled_ones() {
    let mut bench = latest();
    for name in ["early", "middle", "late", "idle"] {
        let (offset, rules) = (Offset::Live, ProcRules::default());
        bench
            .transact(vec![change(name, ProcOp::Create { offset, rules, updates: false })])
            .unwrap();
        if name != "idle" {
            bench.commit(&["a"]);
        }
    }
    bench.transact(vec![change("idle", ProcOp::Disable)]).unwrap();
    let answer = bench.ask(TopicQuery::WorstProcs { limit: 2 });
    let TopicAnswer::Worst { procs, disabled, behind } = answer else { panic!("{answer:?}") };
    let mut names: Vec<Bytes> = procs.into_iter().map(|proc| proc.info.name).collect();
    names.sort();
    assert_eq!(names, ["early", "idle", "middle"]);
    assert_eq!((disabled, behind), (1, 3));
}
