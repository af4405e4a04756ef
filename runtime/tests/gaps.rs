//! A reader that starts at removed records fails with `Collected`.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use libring::errors::TopicError;
use libring::{
    Bytes, Data, Error, LogId, Node, Offset, Options, Position, ProcSettings, ProcessorSettings,
    Prune, Topic,
};

use crate::common::quick;

const WAYS: [&str; 12] = [
    "subscribe",
    "create",
    "create shared",
    "apply",
    "claim",
    "claim shared",
    "available",
    "processor",
    "shared processor",
    "seek",
    "range",
    "revrange",
];
const WAIT: Duration = Duration::from_secs(30);
const COLLECTED: Result<(), Error> = Err(Error::Topic(TopicError::Collected));

struct Fixture {
    node: Node,
}

impl Fixture {
    async fn new() -> Self {
        Self { node: Node::open(Options { data: Data::Memory, ..quick() }).await.unwrap() }
    }

    /// A topic with the records 0 to 9, of which it keeps the last `count`.
    async fn topic(&self, name: &str, count: u64) -> (Topic, Vec<LogId>) {
        let topic = self.node.topic(&name.replace(' ', "-"));
        let ids = topic.commit_all(["record"; 10]).await.unwrap();
        prune(&topic, count).await;
        (topic, ids)
    }

    async fn read(&self, way: &str, topic: &Topic, after: Position) -> Result<(), Error> {
        let offset = Offset::After(after);
        let settings = ProcSettings::new().offset(offset);
        let settings = if way.contains("shared") { settings.shared() } else { settings };
        let proc = topic.proc_with(topic.name(), settings.clone());
        match way {
            "subscribe" => topic.subscribe(offset, 1).await.map(drop),
            "create" | "create shared" => proc.create().await,
            "apply" => proc.apply_options().await.map(drop),
            "claim" | "claim shared" => proc.claim(1, Duration::ZERO).await.map(drop),
            "available" => {
                let other = self.node.topic("empty").proc_with("other", ProcSettings::new());
                self.node.available(&[other, proc], 1, Duration::ZERO).await.map(drop)
            }
            "processor" | "shared processor" => {
                let settings = ProcessorSettings::new(&[topic.name()]).proc(settings);
                let started =
                    self.node.processor_with(topic.name(), settings, async |_| Ok(Vec::new()));
                started.await?.stop().await;
                Ok(())
            }
            "seek" => {
                let at_end = ProcSettings::new().offset(Offset::Live);
                topic.proc_with(topic.name(), at_end).create().await.unwrap();
                proc.seek(offset).await
            }
            "range" => topic.range((Excluded(after), Unbounded)).collect().await.map(drop),
            _ => topic.revrange((Excluded(after), Unbounded)).collect().await.map(drop),
        }
    }
}

async fn prune(topic: &Topic, count: u64) {
    topic.gc(Prune { count: Some(count), ..Prune::default() }).await.unwrap();
}

#[tokio::test]
async fn every_way_to_start_at_removed_records_fails_and_changes_nothing() {
    let fixture = Fixture::new().await;
    for way in WAYS {
        for is_id in [true, false] {
            let (topic, ids) = fixture.topic(&format!("{way} {is_id}"), 3).await;
            let after = if is_id { ids[5].into() } else { Position::Seq(5) };
            assert_eq!(fixture.read(way, &topic, after).await, COLLECTED, "{way} after {after}");
            let procs = topic.proc_statuses().await.unwrap();
            let positions = Vec::from_iter(procs.iter().map(|proc| proc.info.next));
            assert_eq!(positions, Vec::from_iter((way == "seek").then_some(10)), "{way}");
        }
    }
}

#[tokio::test]
async fn no_way_fails_unless_the_position_proves_a_gap() {
    let fixture = Fixture::new().await;
    for way in WAYS {
        for case in 0..6 {
            let (topic, ids) = fixture.topic(&format!("{way} {case}"), 3).await;
            let later = LogId { ms: ids[9].ms + 1, seq: 0 };
            let by_id = [ids[6], ids[8], later, LogId::default()].map(Position::Id);
            let after = [&by_id[..], &[Position::Seq(99), Position::Ms(1)]].concat()[case];
            assert_eq!(fixture.read(way, &topic, after).await, Ok(()), "{way} after {after}");
        }
    }
}

#[tokio::test]
async fn an_empty_or_a_deleted_topic_has_a_gap_too() {
    let fixture = Fixture::new().await;
    for way in WAYS {
        let (topic, ids) = fixture.topic(way, 0).await;
        assert_eq!(fixture.read(way, &topic, ids[2].into()).await, COLLECTED, "{way}");
    }
    let (topic, ids) = fixture.topic("deleted", 10).await;
    topic.delete().await.unwrap();
    assert_eq!(fixture.read("subscribe", &topic, ids[2].into()).await, COLLECTED);
}

#[tokio::test]
async fn an_existing_proc_skips_nothing() {
    let fixture = Fixture::new().await;
    for way in ["create", "create shared", "claim", "processor", "shared processor"] {
        let (topic, ids) = fixture.topic(way, 10).await;
        let settings = ProcSettings::new().offset(Offset::After(ids[2].into()));
        let settings = if way.contains("shared") { settings.shared() } else { settings };
        let proc = topic.proc_with(topic.name(), settings);
        for _ in 3..8 {
            proc.claim(1, WAIT).await.unwrap().unwrap().ack().await.unwrap();
        }
        prune(&topic, 2).await;
        assert_eq!(fixture.read(way, &topic, ids[2].into()).await, Ok(()), "{way}");
    }

    let (topic, ids) = fixture.topic("other offset", 3).await;
    topic.proc_with(topic.name(), ProcSettings::new()).create().await.unwrap();
    assert_eq!(fixture.read("claim", &topic, ids[2].into()).await, Ok(()));
}

#[tokio::test]
async fn a_queue_that_would_start_at_removed_records_is_not_moved() {
    let fixture = Fixture::new().await;
    let (topic, ids) = fixture.topic("jobs", 3).await;
    let queue = fixture.node.queue::<Bytes>(topic.name());
    queue.pause().await.unwrap();
    assert_eq!(queue.proc().seek(Offset::After(ids[2].into())).await, COLLECTED);
    assert_eq!(queue.proc().seek(Offset::After(ids[6].into())).await, Ok(()));
}

#[tokio::test]
async fn a_range_fails_only_for_records_that_it_would_have_read() {
    let fixture = Fixture::new().await;
    let (topic, ids) = fixture.topic("t", 3).await;
    let at = |seq| Included(Position::Seq(seq));
    assert_eq!(topic.range((at(5), at(4))).collect().await, Ok(Vec::new()));
    assert_eq!(topic.range((at(0), Unbounded)).collect().await.unwrap().len(), 3);
    assert_eq!(topic.revrange((at(1), Unbounded)).limit(3).collect().await.unwrap().len(), 3);

    assert_eq!(topic.range((at(2), at(4))).collect().await.map(drop), COLLECTED);
    assert_eq!(topic.range(Position::Id(ids[0])..).collect().await.map(drop), COLLECTED);
}

#[tokio::test]
async fn a_range_reports_its_gap_in_order_and_can_continue() {
    let fixture = Fixture::new().await;
    let (topic, _) = fixture.topic("t", 2).await;
    let (bounds, gap) = (Position::Seq(1).., Err(TopicError::Collected.into()));
    let forward = [gap.clone(), Ok(Some(8)), Ok(Some(9)), Ok(None)];
    let reverse = [Ok(Some(9)), Ok(Some(8)), gap, Ok(None)];
    let reads = [(topic.range(bounds.clone()), forward), (topic.revrange(bounds), reverse)];
    for (mut records, results) in reads {
        for expected in results {
            assert_eq!(records.next().await.map(|it| it.map(|record| record.id.seq)), expected);
        }
    }
}

#[tokio::test]
async fn a_tail_that_opens_on_a_deleted_topic_reports_exactly_the_gaps() {
    let fixture = Fixture::new().await;
    for (case, kept) in (0..6).flat_map(|case| [(case, 1), (case, 2)]) {
        let (topic, ids) = fixture.topic(&format!("t {case} {kept}"), 10).await;
        topic.delete().await.unwrap();
        let after = [Position::Ms(1), Position::Seq(9), ids[9].into(), ids[2].into()];
        let mut offsets = [Offset::All, Offset::Live].into_iter().chain(after.map(Offset::After));
        let offset = offsets.nth(case).unwrap();
        let mut tail = topic.tail(offset).await.unwrap();
        topic.commit_all(["record"; 2]).await.unwrap();
        prune(&topic, kept).await;

        if kept == 1 || offset == Offset::After(ids[2].into()) {
            assert_eq!(tail.next().await, Err(TopicError::Collected.into()), "{offset}");
        }
        assert_eq!(tail.next().await.unwrap().unwrap().id.seq, 12 - kept, "{offset}");
    }
}
