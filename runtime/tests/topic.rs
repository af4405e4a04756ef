//! Topics, procs and processors, through the whole runtime.

use std::future::{pending, poll_fn};
use std::ops::Bound::{Excluded, Unbounded};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::task::Poll;
use std::time::Duration;

use libring::Position::{Id, Ms, Seq};
use libring::diagnostics::ProcCounts;
use libring::errors::TopicError::{
    self, Acked, Disabled, Fenced, NameTaken, NoClaim, NoProc, NoTopic,
};
use libring::{
    Bytes, Claim, Data, Error, Event, Events, Failure, HandlerError, Log, Logs, Node, Offset,
    OnMaxReclaims, Options, Proc, ProcOptions, ProcSettings, ProcessorSettings, Prune, Refused,
};
use tokio::task::JoinSet;

use crate::common::log_capture::LogCapture;
use crate::common::{alone, members, one, open_all, quick};

const MINUTE: Duration = Duration::from_secs(60);
const NOW: Duration = Duration::ZERO;
const ALL: Prune = Prune { age: Some(NOW), bytes: None, count: None };

/// Commits each character of `letters` as a record.
async fn fill(node: &Node, topic: &str, letters: &str) {
    node.topic(topic).commit_all(letters.chars().map(String::from)).await.unwrap();
}

fn joined(logs: &[Log]) -> String {
    logs.iter().map(|log| str::from_utf8(&log.body).unwrap()).collect()
}

async fn text(logs: Logs) -> String {
    joined(&logs.collect().await.unwrap())
}

fn patient() -> ProcOptions {
    ProcOptions { reclaim_timeout: None, ..ProcOptions::default() }
}

async fn claim(proc: &Proc, count: u32) -> Claim {
    proc.claim(count, MINUTE).await.unwrap().unwrap()
}

#[track_caller]
fn refused<T>(result: Result<T, Error>, error: TopicError) {
    assert_eq!(result.err(), Some(Error::Topic(error)));
}

async fn copy(claim: Claim) -> Result<Vec<Bytes>, HandlerError> {
    Ok(claim.records().iter().map(|log| log.body.clone()).collect())
}

#[tokio::test]
async fn a_commit_over_many_topics_is_atomic_and_its_records_share_their_time() {
    let node = one(8).await;
    let names = ["a", "b", "a", "c", "{p}d", "e", "b"];
    let ids = node.commit(names.map(|name| (name, name))).await.unwrap();
    assert_eq!(ids.iter().map(|id| id.seq).collect::<Vec<_>>(), [0, 0, 1, 0, 0, 0, 1]);
    for (name, &id) in names.into_iter().zip(&ids) {
        assert!(id.ms == ids[0].ms && id.ms > 1_700_000_000_000);
        assert_eq!(text(node.topic(name).range(Id(id)..=Id(id))).await, name);
    }
    let bad = node.commit([("a", "x"), ("no name", "x")]).await;
    assert!(matches!(bad, Err(Error::Refused(Refused::Invalid { .. }))));
    let lengths: Vec<u64> =
        node.topic_statuses().await.unwrap().iter().map(|it| it.info.length).collect();
    assert_eq!(lengths, [2, 2, 1, 1, 1]);
}

#[tokio::test]
async fn ranges_take_every_form_of_bound() {
    let node = one(1).await;
    let topic = node.topic("t");
    refused(topic.length().await, NoTopic);
    refused(topic.range(..).next().await, NoTopic);
    let ids = topic.commit_all(["a", "b", "c", "d"]).await.unwrap();
    let ms = ids[0].ms;
    assert_eq!(text(topic.range(Ms(ms)..=Ms(ms))).await, "abcd");
    assert_eq!(text(topic.range(Id(ids[1])..Seq(3))).await, "bc");
    assert_eq!(text(topic.range((Excluded(Id(ids[1])), Unbounded))).await, "cd");
    assert_eq!(text(topic.revrange(..=Seq(2)).limit(2)).await, "cb");
    assert_eq!(text(topic.range(Seq(3)..=Seq(1))).await, "");
    assert_eq!(text(topic.range(Ms(ms + 1)..)).await, "");
}

#[tokio::test]
async fn a_stream_spans_pages_and_reports_records_removed_before_it() {
    let node = one(1).await;
    let topic = node.topic("t");
    topic.commit_all(vec!["x"; 10_000]).await.unwrap();
    let tail = topic.tail(Offset::All).await.unwrap().limit(4096 + 5000);
    let mut streams = [topic.range(..), topic.revrange(..), tail];
    for stream in &mut streams {
        stream.next().await.unwrap().unwrap();
    }
    assert_eq!(topic.gc(Prune { count: Some(5000), ..Prune::default() }).await, Ok(5000));
    let forward: Vec<_> =
        (1..4096).map(Some).chain([None]).chain((5000..10_000).map(Some)).collect();
    let backward = (5000..9999).rev().map(Some).chain([None]).collect();
    for (mut stream, due) in streams.into_iter().zip([forward.clone(), backward, forward]) {
        let mut seen = Vec::new();
        while let Some(next) = stream.next().await.transpose() {
            assert!(matches!(next, Ok(_) | Err(Error::Topic(TopicError::Collected))));
            seen.push(next.ok().map(|log| log.id.seq));
        }
        assert!(seen == due);
    }
}

#[tokio::test]
async fn a_body_of_8_mib_is_replicated_and_claimed_and_one_byte_more_is_refused() {
    let nodes = open_all(&members(3, None)).await;
    let [here, there] = [0, 1].map(|at| nodes[at].topic("t").with_deadline(MINUTE));
    let more = here.commit(vec![7; (8 << 20) + 1]).await;
    assert!(matches!(more, Err(Error::Refused(Refused::TooLarge { what: "body", .. }))));
    here.commit_all([vec![7; 8 << 20], Vec::new()]).await.unwrap();
    for len in [8 << 20, 0] {
        let claim = claim(&there.proc_with("p", patient().into()), 10).await;
        assert!(claim.records().len() == 1 && claim.records()[0].body == vec![7; len]);
        nodes[2].ack(&claim.token).await.unwrap();
    }
}

#[tokio::test]
async fn a_proc_begins_after_its_offset() {
    let node = one(4).await;
    let topic = node.topic("t");
    let id = topic.commit_all(["a", "b", "c"]).await.unwrap()[1];
    let (before, later) = ((id.ms - 1).to_string(), (id.ms + 3_600_000).to_string());
    let offsets = [">", "$>", ":0", ":3", &id.to_string(), &before, &later];
    let procs = offsets.map(|offset| {
        topic.proc_with(offset, ProcOptions { offset: offset.parse().unwrap(), ..patient() }.into())
    });
    for proc in &procs {
        proc.create().await.unwrap();
    }
    fill(&node, "t", "de").await;
    for (proc, due) in procs.iter().zip(["abcde", "de", "bcde", "e", "cde", "abcde", ""]) {
        let logs = proc.claim(9, NOW).await.unwrap().map(|claim| claim.records().to_vec());
        assert_eq!(joined(&logs.unwrap_or_default()), due, "{}", proc.name());
    }
}

#[tokio::test]
async fn a_claim_has_one_holder_and_a_late_one_is_fenced() {
    let node = one(8).await;
    fill(&node, "t", "abc").await;
    let short = ProcOptions { reclaim_timeout: Some(Duration::from_millis(100)), ..patient() };
    let late = claim(&node.topic("t").proc_with("p", short.into()), 2).await;
    let proc = node.topic("t").proc_with("p", patient().into());
    proc.create().await.unwrap();
    let next = claim(&proc, 2).await;
    assert_eq!((late.left(), &next.records(), next.reclaims), (Some(NOW), &late.records(), 1));
    assert!(proc.claim(1, NOW).await.unwrap().is_none());
    refused(late.ack_commit([("out", "late")]).await, Fenced);
    refused(node.ack(&"1.3.p@t".parse().unwrap()).await, NoClaim);
    assert_eq!(next.ack_commit([("out", "ab")]).await.unwrap().len(), 1);
    assert_eq!(next.ack_commit([("out", "ab")]).await, Ok(Vec::new()));
    refused(next.reclaim().await, Acked);
    assert_eq!(text(node.topic("out").range(..)).await, "ab");
}

#[tokio::test]
async fn a_proc_is_disabled_resumed_and_destroyed_by_its_unique_name() {
    let node = one(8).await;
    fill(&node, "t", "a").await;
    node.topic("t")
        .proc_with("p", ProcOptions { max_reclaims: 2, ..patient() }.into())
        .create()
        .await
        .unwrap();
    let rival = node.topic("u").proc_with("p", patient().into());
    refused(rival.claim(1, NOW).await, NameTaken);
    let proc = node.find_proc("p").await.unwrap();
    for _ in 0..2 {
        claim(&proc, 1).await.reclaim().await.unwrap();
    }
    refused(proc.claim(1, MINUTE).await, Disabled);
    proc.resume().await.unwrap();
    let open = claim(&proc, 1).await;
    proc.disable().await.unwrap();
    open.ack().await.unwrap();
    let info = proc.status().await.unwrap().info;
    assert_eq!((info.is_disabled, info.next, info.lag, info.claim), (true, 1, 0, None));
    proc.destroy().await.unwrap();
    refused(node.find_proc("p").await, NoProc);
    rival.create().await.unwrap();
}

#[tokio::test]
async fn a_claim_whose_future_is_dropped_is_released() {
    let node = one(1).await;
    fill(&node, "t", "a").await;
    let proc = node.topic("t").proc_with("p", patient().into());
    for steps in 0..8 {
        {
            let mut dropped = pin!(claim(&proc, 1));
            if let Poll::Ready(claim) = poll_fn(|cx| Poll::Ready(dropped.as_mut().poll(cx))).await {
                node.release_claim(&claim.token);
            }
            for _ in 0..steps {
                node.topic("t").length().await.unwrap();
            }
        }
        let again = claim(&proc, 1).await;
        assert_eq!(again.reclaims, 0);
        node.release_claim(&again.token);
    }
}

#[tokio::test]
async fn a_list_for_monitoring_has_all_pages_and_names_the_shards_that_are_down() {
    let mut nodes = open_all(&members(2, None)).await;
    let (topic, mut created) = (nodes[0].topic("{p}t").with_deadline(MINUTE), JoinSet::new());
    for number in 0..257 {
        let proc = topic.proc_with(&format!("{{p}}{number}"), patient().into());
        created.spawn(async move { proc.create().await.unwrap() });
    }
    created.join_all().await;
    let (procs, late) = nodes[0].proc_statuses_within(MINUTE).await.unwrap();
    assert_eq!((procs.len(), late.len()), (257, 0));

    nodes.remove(1).close().await.unwrap();
    let (procs, late) = nodes[0].proc_statuses_within(Duration::from_millis(50)).await.unwrap();
    assert_eq!((procs.len(), late.len()), (0, 4));
}

#[tokio::test]
async fn available_procs_take_turns() {
    let node = one(4).await;
    let procs =
        ["none", "a", "off", "b"].map(|name| node.topic(name).proc_with(name, patient().into()));
    for (proc, letters) in procs.iter().zip(["", "aaa", "x", "bb"]) {
        proc.create().await.unwrap();
        fill(&node, proc.name(), letters).await;
    }
    procs[2].disable().await.unwrap();
    let mut seen = String::new();
    while let Some(claim) = node.available(&procs, 1, NOW).await.unwrap() {
        seen += &joined(claim.records());
        claim.ack().await.unwrap();
    }
    assert_eq!(seen, "ababa");
}

#[tokio::test]
async fn one_transaction_puts_commits_acks_and_releases() {
    for shards in [1, 16] {
        let node = one(shards).await;
        fill(&node, "in", "a").await;
        let claim = claim(&node.topic("in").proc_with("p", patient().into()), 1).await;
        for (value, due) in [("first", Ok(())), ("again", Err(Error::Topic(Acked)))] {
            let (t, lease) = (node.transaction(), node.lock("l").exclusive().await.unwrap());
            t.put("kv", "k", value);
            t.append("out", value);
            t.ack(&claim.token);
            t.release(&lease);
            assert_eq!((t.commit().await, lease.is_held()), (due.clone(), due.is_err()));
        }
        assert_eq!(node.partition("kv").get("k").await.unwrap().unwrap().value, "first");
        assert_eq!(text(node.topic("out").range(..)).await, "first");
    }
}

#[tokio::test]
async fn subscriptions_follow_live_or_from_the_beginning_until_they_are_cancelled() {
    let node = one(4).await;
    let topic = node.topic("t");
    fill(&node, "t", "a").await;
    let all = topic.subscribe(Offset::All, 9).await.unwrap();
    let live = topic.subscribe(Offset::Live, 9).await.unwrap();
    let (next, ()) = tokio::join!(live.next(), fill(&node, "t", "b"));
    assert_eq!(joined(next.unwrap().records()), "b");
    assert_eq!(joined(all.next().await.unwrap().records()), "ab");
    assert_eq!(topic.gc(ALL).await, Ok(0));
    drop(all);
    live.cancel().await.unwrap();
    assert_eq!(topic.proc_statuses().await, Ok(Vec::new()));
}

#[tokio::test]
async fn removal_spares_what_a_proc_needs_and_outlasts_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(alone(dir.path())).await.unwrap();
    fill(&node, "t", "abcdef").await;
    let topic = node.topic("t");
    assert_eq!(
        topic.gc(Prune { age: Some(MINUTE * 60), bytes: Some(5), count: None }).await,
        Ok(1)
    );
    let proc = topic.proc_with("p", patient().into());
    claim(&proc, 2).await.ack().await.unwrap();
    let token = claim(&proc, 9).await.token;
    assert_eq!(node.gc(ALL).await, Ok(2));
    topic.retain(ALL, Duration::from_millis(100)).await.unwrap();
    node.close().await.unwrap();

    let node = Node::open(alone(dir.path())).await.unwrap();
    let topic = node.topic("t");
    assert_eq!(text(topic.range(..)).await, "def");
    node.ack(&token).await.unwrap();
    let emptied = async { while topic.length().await.unwrap() > 0 {} };
    tokio::time::timeout(MINUTE, emptied).await.unwrap();
    assert_eq!(topic.commit("g").await.unwrap().seq, 6);
}

#[tokio::test]
async fn a_pipeline_on_three_members_passes_each_record_once() {
    let nodes = open_all(&members(3, None)).await;
    let mut processors = Vec::new();
    for node in &nodes {
        let merge = ProcessorSettings::new(&["a", "b"]).to(&["both"]).count(3);
        processors.push(node.processor_with("merge", merge, copy).await.unwrap());
        let split = ProcessorSettings::new(&["both"]).to(&["x", "y"]);
        processors.push(node.processor_with("split", split, copy).await.unwrap());
    }
    tokio::join!(fill(&nodes[0], "a", "abcdefgh"), fill(&nodes[1], "b", "12345678"));
    nodes[2].wait_for_procs(&["split", "merge__a", "merge__b"], MINUTE).await.unwrap();
    for name in ["x", "y"] {
        let through = text(nodes[0].topic(name).range(..)).await;
        let parts: (String, String) = through.chars().partition(char::is_ascii_digit);
        assert_eq!(parts, ("12345678".into(), "abcdefgh".into()));
    }
    processors[1].procs()[0].destroy().await.unwrap();
    assert_eq!(processors[3].ended().await, Error::Topic(NoProc));
}

#[tokio::test]
async fn records_on_which_a_handler_fails_panics_or_hangs_become_dead_letters() {
    let node = one(4).await;
    fill(&node, "in", "aEbPcHd").await;
    let proc = ProcOptions {
        offset: Offset::All,
        max_reclaims: 2,
        reclaim_timeout: Some(Duration::from_millis(700)),
        on_max_reclaims: OnMaxReclaims::DeadLetter("dead".into()),
    };
    let options = ProcessorSettings::new(&["in"]).to(&["out"]).count(9).proc(proc.into());
    let handler =
        async |claim: Claim| match joined(claim.records()).chars().find(char::is_ascii_uppercase) {
            Some('E') => Err(HandlerError::new(1, "an error")),
            Some('P') => panic!("a panic that the test asks for"),
            Some(_) => pending().await,
            None => copy(claim).await,
        };
    let processor = node.processor_with("p", options, handler).await.unwrap();
    node.wait_for_procs(&[], MINUTE).await.unwrap();
    processor.stop().await;
    assert_eq!(text(node.topic("out").range(..)).await, "abcd");
    assert_eq!(text(node.topic("dead").range(..)).await, "EPH");
}

#[tokio::test]
async fn a_stuck_processor_delays_no_other_and_concurrency_is_a_limit() {
    let node = one(4).await;
    let options = |from| ProcessorSettings::new(from).proc(patient().into());
    let _stuck = node.processor_with("stuck", options(&["a"]), |_| pending()).await.unwrap();
    let counts = Arc::new([AtomicU32::new(0), AtomicU32::new(0)]);
    let given = (Arc::clone(&counts), node.clone());
    let handler = move |_| {
        let (counts, node) = given.clone();
        async move {
            counts[1].fetch_max(counts[0].fetch_add(1, SeqCst) + 1, SeqCst);
            node.partition("work").put("k", "v").await?;
            counts[0].fetch_sub(1, SeqCst);
            Ok(Vec::new())
        }
    };
    let limited = options(&["a", "b"]).concurrency(1);
    let _free = node.processor_with("free", limited, handler).await.unwrap();
    node.commit([("a", "x"), ("b", "x")].repeat(20)).await.unwrap();
    node.wait_for_procs(&["free__a", "free__b"], MINUTE).await.unwrap();
    assert_eq!(counts[1].load(SeqCst), 1);
    let waited = node.wait_for_procs(&["stuck"], Duration::from_millis(50)).await;
    assert_eq!(waited, Err(Failure::Deadline.into()));
}

/// A node whose topic `jobs` has two records.
async fn with_jobs() -> (Node, LogCapture) {
    let log_output = LogCapture::default();
    let options = Options {
        data: Data::Memory,
        deadline: MINUTE,
        logger: Some(log_output.dispatch()),
        ..quick()
    };
    let node = Node::open(options).await.unwrap();
    node.topic("jobs").commit_all(["a", "b"]).await.unwrap();
    (node, log_output)
}

async fn next_disabled(events: &mut Events) -> String {
    loop {
        let event = tokio::time::timeout(MINUTE, events.next()).await.unwrap();
        if let Event::ProcDisabled { name, .. } = event.unwrap() {
            return name;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_proc_is_reported_to_each_kind_of_consumer() {
    let (node, log_output) = with_jobs().await;
    let mut events = node.events();
    let options = ProcessorSettings::new(&["jobs"]).proc(ProcSettings::new().max_reclaims(1));
    // The first processor disables the proc, and the second starts while it is disabled.
    for _ in 0..2 {
        let fail = |_| async { Err(HandlerError::from(std::fmt::Error)) };
        let processor = node.processor_with("work", options.clone(), fail).await.unwrap();
        assert_eq!(next_disabled(&mut events).await, "work");
        processor.stop().await;
    }
    log_output.wait(
        "proc \"work\" of topic \"jobs\" is disabled and delivers no records. `ring topic procs \
         jobs` shows its last error: fix the cause, then run `ring topic resume work`",
    );

    let subscription = node.topic("jobs").subscribe(Offset::Live, 1).await.unwrap();
    subscription.proc().disable().await.unwrap();
    tokio::select! {
        claim = subscription.next() => panic!("{claim:?}"),
        name = next_disabled(&mut events) => assert_eq!(name, subscription.proc().name()),
    }
    let counts = node.metrics().await.unwrap().procs;
    assert_eq!(counts, ProcCounts { procs: 2, disabled: 2, lag: 2, lag_max: 2, ..counts });
}

#[tokio::test(flavor = "multi_thread")]
async fn processors_and_claims_keep_the_options_that_they_do_not_give() {
    let (node, log_output) = with_jobs().await;
    let (topic, default) = (node.topic("idle"), ProcOptions::default);
    let on_max_reclaims = OnMaxReclaims::DeadLetter("dead".into());
    let mut expected = ProcOptions { on_max_reclaims, reclaim_timeout: None, ..default() };
    let proc = topic.proc_with("work", expected.clone().into());
    proc.create().await.unwrap();

    let proc_options = ProcOptions { max_reclaims: 3, offset: Offset::Live, ..default() };
    let options = ProcessorSettings::new(&["idle"]).proc(proc_options.into());
    let processor =
        node.processor_with("work", options, |_| async { Ok(Vec::new()) }).await.unwrap();
    processor.stop().await;
    expected.max_reclaims = 3;
    assert_eq!(proc.status().await.unwrap().info.rules, expected.clone().into());
    assert_eq!(log_output.lines("proc \"work\" exists and keeps its position").len(), 1);

    let offset = Offset::After(Seq(7));
    let timed = ProcOptions { reclaim_timeout: Some(MINUTE), offset, ..default() };
    let procs = [topic.proc_with("other", default().into()), topic.proc_with("work", timed.into())];
    assert!(node.available(&procs, 1, Duration::ZERO).await.unwrap().is_none());
    expected.reclaim_timeout = Some(MINUTE);
    assert_eq!(proc.status().await.unwrap().info.rules, expected.into());
    log_output.wait("proc \"work\" exists and keeps its position, so the offset :7 is ignored");

    topic.proc_with("work", default().into()).create().await.unwrap();
    assert_eq!(proc.status().await.unwrap().info.rules, default().into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_ack_is_no_failure_of_the_handler() {
    let (node, log_output) = with_jobs().await;
    let options = ProcessorSettings::new(&["jobs"]).proc(ProcSettings::new().reclaim_timeout(None));
    // The claim is marked as failed through its token. The processor does not notice this, so it
    // still sends its ack.
    let other = node.clone();
    let lose_first_claim = move |claim: Claim| {
        let other = other.clone();
        async move {
            if claim.reclaims == 0 {
                other.reclaim(&claim.token).await.unwrap();
            }
            Ok(Vec::new())
        }
    };
    let processor = node.processor_with("work", options, lose_first_claim).await.unwrap();
    node.wait_for_procs(&["work"], MINUTE).await.unwrap();
    processor.stop().await;
    assert_eq!(log_output.lines("a handler succeeded, but its ack did not").len(), 2);
    assert_eq!(
        [log_output.lines("a processor failed"), log_output.lines("the wait")],
        [[""; 0]; 2]
    );
}
