//! A reader that starts at an id warns if it skips removed records.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use libring::errors::TopicError;
use libring::{
    Data, LogId, Node, Offset, Options, Position, ProcSettings, ProcessorSettings, Prune, Topic,
};

use crate::common::log_capture::LogCapture;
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

struct Fixture {
    node: Node,
    log: LogCapture,
}

impl Fixture {
    async fn new() -> Self {
        let log = LogCapture::default();
        let options = Options { data: Data::Memory, logger: Some(log.dispatch()), ..quick() };
        Self { node: Node::open(options).await.unwrap(), log }
    }

    /// A topic with the records 0 to 9, of which it keeps the last `count`.
    async fn topic(&self, name: &str, count: u64) -> (Topic, Vec<LogId>) {
        let topic = self.node.topic(&name.replace(' ', "-"));
        let ids = topic.commit_all(["record"; 10]).await.unwrap();
        prune(&topic, count).await;
        (topic, ids)
    }

    async fn read(&self, way: &str, topic: &Topic, after: Position) {
        let offset = Offset::After(after);
        let settings = ProcSettings::new().offset(offset);
        let settings = if way.contains("shared") { settings.shared() } else { settings };
        let proc = topic.proc_with(topic.name(), settings.clone());
        match way {
            "subscribe" => drop(topic.subscribe(offset, 1).await.unwrap()),
            "create" | "create shared" => proc.create().await.unwrap(),
            "apply" => drop(proc.apply_options().await.unwrap()),
            "claim" | "claim shared" => drop(proc.claim(1, Duration::ZERO).await.unwrap()),
            "available" => {
                let other = self.node.topic("empty").proc_with("other", ProcSettings::new());
                drop(self.node.available(&[other, proc], 1, Duration::ZERO).await.unwrap());
            }
            "processor" | "shared processor" => {
                let settings = ProcessorSettings::new(&[topic.name()]).proc(settings);
                let started =
                    self.node.processor_with(topic.name(), settings, async |_| Ok(Vec::new()));
                started.await.unwrap().stop().await;
            }
            "seek" => {
                topic.proc_with(topic.name(), ProcSettings::new()).create().await.unwrap();
                proc.seek(offset).await.unwrap();
            }
            "range" => drop(topic.range((Excluded(after), Unbounded)).collect().await.unwrap()),
            _ => drop(topic.revrange((Excluded(after), Unbounded)).collect().await.unwrap()),
        }
    }

    /// The skipped records that each warning about the topic names.
    fn gaps(&self, topic: &Topic) -> Vec<String> {
        let start = format!("of topic {:?} skips the records ", topic.name());
        let gap = |line: &String| Some(line.split_once(&start)?.1.split_once(',')?.0.to_owned());
        self.log.lines("").iter().filter_map(gap).collect()
    }
}

async fn prune(topic: &Topic, count: u64) {
    topic.gc(Prune { count: Some(count), ..Prune::default() }).await.unwrap();
}

#[tokio::test]
async fn every_way_to_start_at_an_id_or_a_seq_warns_of_a_gap() {
    let fixture = Fixture::new().await;
    for way in WAYS {
        for is_id in [true, false] {
            let (topic, ids) = fixture.topic(&format!("{way} {is_id}"), 3).await;
            let after = if is_id { ids[2].into() } else { Position::Seq(2) };
            fixture.read(way, &topic, after).await;
            assert_eq!(fixture.gaps(&topic), [":3 to :6"], "{way} after {after}");
        }
    }
}

#[tokio::test]
async fn no_way_warns_unless_the_position_proves_a_gap() {
    let fixture = Fixture::new().await;
    for way in WAYS {
        for case in 0..5 {
            let (topic, ids) = fixture.topic(&format!("{way} {case}"), 3).await;
            let later = LogId { ms: ids[9].ms + 1, seq: 0 };
            let positions =
                [ids[6].into(), ids[8].into(), later.into(), Position::Seq(99), Position::Ms(1)];
            fixture.read(way, &topic, positions[case]).await;
            assert!(fixture.gaps(&topic).is_empty(), "{way} after {}", positions[case]);
        }
    }
}

#[tokio::test]
async fn an_empty_or_a_deleted_topic_has_a_gap_too() {
    let fixture = Fixture::new().await;
    for way in ["subscribe", "create", "processor", "seek", "range", "revrange"] {
        let (topic, ids) = fixture.topic(way, 0).await;
        fixture.read(way, &topic, ids[2].into()).await;
        assert_eq!(fixture.gaps(&topic), [":3 to :9"], "{way}");
    }
    let (topic, ids) = fixture.topic("deleted", 10).await;
    topic.delete().await.unwrap();
    fixture.read("subscribe", &topic, ids[2].into()).await;
    assert_eq!(fixture.gaps(&topic), [":3 to :9"]);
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
        fixture.read(way, &topic, ids[2].into()).await;
        assert!(fixture.gaps(&topic).is_empty(), "{way}");
    }

    let (topic, ids) = fixture.topic("other offset", 3).await;
    topic.proc_with(topic.name(), ProcSettings::new()).create().await.unwrap();
    fixture.read("claim", &topic, ids[2].into()).await;
    assert!(fixture.gaps(&topic).is_empty());
}

#[tokio::test]
async fn a_range_warns_only_of_the_records_that_it_would_have_read() {
    let fixture = Fixture::new().await;
    let (topic, _) = fixture.topic("t", 3).await;
    let at = |seq| Included(Position::Seq(seq));
    topic.range((at(5), at(4))).collect().await.unwrap();
    topic.revrange((at(1), Unbounded)).limit(2).collect().await.unwrap();
    assert!(fixture.gaps(&topic).is_empty());

    for _ in 0..2 {
        topic.range((at(2), at(4))).collect().await.unwrap();
    }
    assert_eq!(fixture.gaps(&topic), [":2 to :4"]);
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
