//! Shared procs through the whole runtime: retries, schedules, dead letters, deletion.

use std::fmt::Debug;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::Position::Seq;
use libring::errors::TopicError::{
    self, Deleted, Fenced, InUse, NameTaken, NoProc, NoTopic, WrongKind,
};
use libring::{
    Bytes, Claim, CommitOptions, Data, Error, HandlerError, Headers, Limits, Node, Offset,
    OnMaxReclaims, Options, Proc, ProcSettings, ProcessorSettings, Refused, ScheduleId,
};
use tokio::sync::{Barrier, mpsc, watch};

use crate::common::{client, members, one, open_all, simulate};

const NOW: Duration = Duration::ZERO;
const SHORTEST: Duration = Duration::from_millis(100);
const MINUTE: Duration = Duration::from_secs(60);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// A shared proc whose claims do not time out during a test, and whose retries are due at once.
fn shared() -> ProcSettings {
    ProcSettings::new().shared().reclaim_timeout(MINUTE * 10).backoff(NOW, NOW)
}

/// Commits each character of `letters` as a record of the topic `jobs`. Returns the proc `work` of
/// that topic.
async fn queue(node: &Node, letters: &str, settings: ProcSettings) -> Proc {
    node.topic("jobs").commit_all(letters.chars().map(String::from)).await.unwrap();
    node.topic("jobs").proc_with("work", settings)
}

fn workers(settings: ProcSettings) -> ProcessorSettings {
    ProcessorSettings::new(&["jobs"]).to(&["done"]).proc(settings)
}

async fn claim(proc: &Proc) -> Claim {
    proc.claim(1, MINUTE).await.unwrap().unwrap()
}

async fn copy(claim: Claim) -> Result<Vec<Bytes>, HandlerError> {
    Ok(claim.records().iter().map(|log| log.body.clone()).collect())
}

async fn text(node: &Node, topic: &str) -> String {
    let logs = node.topic(topic).range(..).collect().await.unwrap();
    logs.iter().map(|log| str::from_utf8(&log.body).unwrap()).collect()
}

/// Waits for the record with this sequence number.
async fn record(node: &Node, topic: &str, seq: u64) -> (Bytes, Headers) {
    let offset = seq.checked_sub(1).map_or(Offset::All, |before| Offset::After(Seq(before)));
    let mut tail = node.topic(topic).tail(offset).await.unwrap();
    let (log, headers) = tail.next_with_headers().await.unwrap().unwrap();
    (log.body, headers)
}

fn traced() -> Headers {
    Headers::new([("trace", "17")]).unwrap()
}

fn header<'a>(headers: &'a Headers, name: &str) -> &'a str {
    str::from_utf8(headers.get(name).unwrap()).unwrap()
}

#[track_caller]
fn refused<T>(result: Result<T, Error>, error: TopicError) {
    assert_eq!(result.err(), Some(Error::Topic(error)));
}

#[track_caller]
fn invalid<T: Debug>(result: Result<T, Error>, part: &str) {
    let Err(Error::Refused(Refused::Invalid { what })) = result else { panic!("{result:?}") };
    assert!(what.contains(part), "{what}");
}

#[tokio::test]
async fn a_shared_proc_has_many_claims_and_reports_them() {
    let node = one(4).await;
    let proc = queue(&node, "abcd", shared().max_pending(3)).await;
    let (a, b, c) = (claim(&proc).await, claim(&proc).await, claim(&proc).await);
    assert!(proc.claim(1, NOW).await.unwrap().is_none(), "max_pending is reached");
    c.ack().await.unwrap();
    b.reclaim_with(Some(YEAR), None).await.unwrap();

    let status = proc.status().await.unwrap();
    assert_eq!((status.is_shared, status.max_pending), (true, Some(3)));
    assert_eq!((status.info.lag, status.pending, status.retries), (3, 1, 1));
    assert_eq!(status.oldest, Some(a.records()[0].id));
    assert_eq!(node.proc_statuses().await.unwrap(), [status]);
    let metrics = node.metrics().await.unwrap();
    assert_eq!(metrics.procs.oldest_ms, Some(a.records()[0].id.ms));
    for line in ["\nring_procs_pending_records 1\n", "\nring_procs_retry_records 1\n"] {
        assert!(metrics.to_prometheus().contains(line), "{line}");
    }

    a.reclaim().await.unwrap();
    let (again, d) = (claim(&proc).await, claim(&proc).await);
    assert_eq!((&again.records(), again.reclaims), (&a.records(), 1));
    assert_eq!(
        (&d.records()[0].body[..], d.reclaims),
        (&b"d"[..], 0),
        "a waiting retry blocks nothing"
    );
    refused(a.ack().await, Fenced);
}

#[tokio::test]
async fn proc_options_that_contradict_each_other_are_refused() {
    let node = one(4).await;
    let (topic, new) = (node.topic("jobs"), ProcSettings::new);
    for (settings, part) in [
        (shared().reclaim_timeout(None), "without a reclaim timeout"),
        (shared().on_max_reclaims(OnMaxReclaims::Disable), "that failures disable"),
        (shared().on_max_reclaims(OnMaxReclaims::DeadLetter("jobs".into())), "own topic"),
        (shared().max_pending(0), "max_pending outside"),
        (new().max_pending(5), "not shared"),
        (new().backoff(MINUTE, SHORTEST), "a backoff"),
        (new().backoff(MINUTE, YEAR * 11), "a backoff"),
    ] {
        invalid(topic.proc_with("work", settings.clone()).create().await, part);
        invalid(node.processor_with("work", workers(settings), copy).await, part);
    }
    let long = node.topic(&"t".repeat(255)).proc_with("work", shared());
    invalid(long.create().await, "too long for the default dead-letter topic");
    for (settings, part) in [
        (workers(shared()).concurrency(0), "concurrency of 0"),
        (workers(shared()).concurrency(usize::MAX), "concurrency above"),
        (workers(shared()).max_run_time(NOW), "max_run_time of 0"),
    ] {
        invalid(node.processor_with("work", settings, copy).await, part);
    }
    assert_eq!(node.proc_statuses().await.unwrap(), []);
}

#[tokio::test]
async fn a_proc_keeps_its_kind_and_the_options_that_an_update_omits() {
    let node = one(4).await;
    let (topic, new) = (node.topic("jobs"), ProcSettings::new);
    let (pool, serial) = (topic.proc_with("pool", shared()), topic.proc_with("serial", new()));
    refused(pool.update(new().max_pending(7)).await, NoProc);
    pool.create().await.unwrap();
    serial.create().await.unwrap();

    refused(topic.proc_with("serial", shared()).claim(1, NOW).await, WrongKind);
    refused(serial.update(new().max_pending(7)).await, WrongKind);
    refused(pool.update(new().reclaim_timeout(None)).await, WrongKind);
    invalid(pool.update(new().offset(Offset::Live)).await, "use seek");
    refused(node.processor_with("pool", ProcessorSettings::new(&["jobs"]), copy).await, NameTaken);
    let pausing = workers(new().backoff(MINUTE, MINUTE));
    refused(node.processor_with("pool", pausing, copy).await, WrongKind);

    let mut expected = pool.status().await.unwrap();
    assert_eq!(expected.info.rules.on_max_reclaims, OnMaxReclaims::DeadLetter("jobs-dead".into()));
    pool.update(new().max_pending(7).max_reclaims(2)).await.unwrap();
    (expected.max_pending, expected.info.rules.max_reclaims) = (Some(7), 2);
    assert_eq!(pool.status().await.unwrap(), expected);
}

#[tokio::test]
async fn bad_options_of_a_commit_or_a_claim_are_refused() {
    let node = one(4).await;
    let (topic, new) = (node.topic("jobs"), CommitOptions::new);
    for (options, part) in [
        (new().delay(MINUTE).at(SystemTime::now()), "both delay and at"),
        (new().delay(YEAR * 11), "more than 10 years"),
        (new().delay(Duration::MAX), "more than 10 years"),
        (new().at(UNIX_EPOCH + YEAR * 50_000), "after the year 2999"),
        (new().dedupe_window(MINUTE), "without a key"),
    ] {
        invalid(topic.commit_with("x", options.clone()).await, part);
        invalid(node.commit_with([("jobs", "x", options)]).await, part);
    }
    invalid(topic.commit_with("x", new().dedupe("")).await, "an empty deduplication key");
    invalid(topic.commit_with("x", new().dedupe("k").dedupe_window(YEAR)).await, "above 24 h");
    invalid(node.transaction().append_with("jobs", "x", new().dedupe("k")), "in a transaction");

    assert!(matches!(Headers::new([("big", [0; 8 << 10])]), Err(Refused::TooLarge { .. })));
    assert!(matches!(Headers::new([("a", "1"), ("a", "2")]), Err(Refused::Invalid { .. })));
    let oversized = Headers::from_encoded(traced().encoded().repeat(2000).into());
    let result = topic.commit_with("x", new().headers(oversized)).await;
    assert!(matches!(result, Err(Error::Refused(Refused::TooLarge { .. }))), "{result:?}");
    refused(topic.length().await, NoTopic);

    let held = claim(&queue(&node, "a", shared()).await).await;
    invalid(held.extend(NOW).await, "an extension");
    invalid(held.extend(Duration::MAX).await, "an extension");
    invalid(held.reclaim_with(Some(YEAR * 11), None).await, "more than 10 years");
    held.ack().await.unwrap();
}

#[tokio::test]
async fn a_scheduled_record_appears_when_due_unless_it_is_cancelled() {
    let node = one(4).await;
    let (topic, new) = (node.topic("jobs"), CommitOptions::new);
    let far = topic.commit_all_with(["x", "y"], new().delay(YEAR * 9)).await.unwrap();
    assert_eq!((far.ids.len(), far.scheduled.len()), (0, 2));
    let schedule = topic.scheduled().await.unwrap();
    assert_eq!((schedule.records, schedule.next_due_ms), (2, Some(far.scheduled[0].due_ms)));

    let past = topic.commit_with("a", new().at(UNIX_EPOCH - YEAR)).await.unwrap();
    let soon = topic.commit_with("b", new().delay(SHORTEST).headers(traced())).await.unwrap();
    assert_eq!(record(&node, "jobs", 1).await, ("b".into(), traced()));
    assert!(topic.status().await.unwrap().info.last.ms >= soon.scheduled[0].due_ms);

    assert_eq!(topic.cancel(past.scheduled[0]).await, Ok(false));
    assert_eq!(topic.cancel(far.scheduled[1]).await, Ok(true));
    assert_eq!(topic.cancel(far.scheduled[1]).await, Ok(false));
    assert_eq!(topic.scheduled().await.unwrap().records, 1);
    assert_eq!(text(&node, "jobs").await, "ab");
}

#[tokio::test]
async fn an_ack_commits_headers_and_scheduled_records_once() {
    let node = one(4).await;
    let (held, new) = (claim(&queue(&node, "a", shared()).await).await, CommitOptions::new);
    let output = [
        ("out", "1", new()),
        ("out", "2", new().delay(YEAR)),
        ("other", "3", new().delay(YEAR)),
        ("out", "4", new().headers(traced())),
        ("out", "5", new()),
    ];
    let ids = held.ack_commit_with(output.clone()).await.unwrap();
    assert_eq!(held.ack_commit_with(output).await, Ok(Vec::new()));

    assert_eq!([ids[0].seq, ids[3].seq, ids[4].seq], [0, 1, 2]);
    assert_eq!(node.topic("out").cancel(ScheduleId::from(ids[1])).await, Ok(true));
    assert_eq!(node.topic("other").cancel(ScheduleId::from(ids[2])).await, Ok(true));
    assert_eq!(text(&node, "out").await, "145");
    let all = node.topic("out").proc_with("reader", ProcSettings::new()).claim(3, NOW).await;
    let (all, none) = (all.unwrap().unwrap(), Headers::default);
    assert_eq!([0, 1, 2, 3].map(|at| all.headers(at)), [none(), traced(), none(), none()]);
}

#[tokio::test]
async fn a_duplicate_adds_nothing_and_returns_the_first_ids() {
    let node = one(4).await;
    let (topic, once) = (node.topic("jobs"), |key| CommitOptions::new().dedupe(key));
    let first = topic.commit_all_with(["a", "b"], once("k")).await.unwrap();
    let second = topic.commit_with("x", once("k").delay(YEAR)).await.unwrap();
    assert_eq!((first.is_duplicate, second.is_duplicate), (false, true));
    assert_eq!((second.ids, second.scheduled), (first.ids, Vec::new()));
    assert!(!topic.commit_with("c", once("other")).await.unwrap().is_duplicate);
    assert_eq!(text(&node, "jobs").await, "abc");
}

#[tokio::test]
async fn a_seek_fences_the_claims_of_both_kinds_of_proc() {
    for settings in [shared(), ProcSettings::new()] {
        let node = one(4).await;
        let proc = queue(&node, "abc", settings).await;
        let old = claim(&proc).await;
        proc.seek(Offset::After(Seq(1))).await.unwrap();
        refused(old.ack_commit([("out", "x")]).await, Fenced);
        refused(old.extend(MINUTE).await, Fenced);
        refused(node.topic("out").length().await, NoTopic);

        let next = claim(&proc).await;
        assert_eq!(next.records()[0].body, "c");
        next.ack().await.unwrap();
        proc.seek(Offset::All).await.unwrap();
        assert_eq!(claim(&proc).await.records()[0].body, "a");
    }
}

#[tokio::test]
async fn a_deletion_ends_claims_and_tails_and_reuses_no_id() {
    let node = one(4).await;
    let (topic, proc) = (node.topic("jobs"), queue(&node, "ab", shared()).await);
    let options = CommitOptions::new().delay(YEAR).dedupe("k");
    topic.commit_with("x", options.clone()).await.unwrap();
    let (old, subscription) = (claim(&proc).await, topic.subscribe(Offset::All, 1).await.unwrap());
    let mut unread = topic.tail(Offset::All).await.unwrap();
    let mut waiting = topic.tail(Offset::Live).await.unwrap();

    refused(topic.delete().await, InUse);
    let (read, deleted) = tokio::join!(waiting.next(), topic.force_delete());
    deleted.unwrap();
    refused(read, Deleted);
    refused(old.ack().await, NoProc);
    refused(subscription.next().await, NoProc);
    refused(topic.length().await, NoTopic);
    assert_eq!(node.topic_statuses().await.unwrap(), []);
    assert_eq!(topic.scheduled().await.unwrap().records, 0);
    let mut fresh = topic.tail(Offset::All).await.unwrap();

    assert!(!topic.commit_with("x", options).await.unwrap().is_duplicate);
    assert_eq!(topic.commit("c").await.unwrap().seq, 2);
    refused(unread.next().await, Deleted);
    assert_eq!(fresh.next().await.unwrap().unwrap().id.seq, 2);
    let new = claim(&proc).await;
    refused(old.ack().await, Fenced);
    assert_eq!((new.records()[0].id.seq, text(&node, "jobs").await), (2, "c".into()));

    node.topic("empty").proc_with("idle", shared()).create().await.unwrap();
    node.topic("empty").force_delete().await.unwrap();
    refused(node.topic("empty").force_delete().await, NoTopic);
}

#[tokio::test]
async fn a_worker_that_is_paused_past_its_claim_is_fenced() {
    let node = one(4).await;
    let proc = queue(&node, "a", shared()).await;
    let held = claim(&proc).await;
    held.clone().extend(MINUTE * 60).await.unwrap();
    held.extend(SHORTEST).await.unwrap();
    assert!(held.left().unwrap() > MINUTE * 30, "an extension never shortens a claim");

    node.topic("jobs").commit("b").await.unwrap();
    let hasty = node.topic("jobs").proc_with("work", shared().reclaim_timeout(SHORTEST * 5));
    let (paused, next) = (claim(&hasty).await, claim(&hasty).await);
    assert_eq!((next.records(), next.reclaims), (paused.records(), paused.reclaims + 1));
    assert_eq!(paused.left(), Some(NOW));
    refused(paused.extend(MINUTE).await, Fenced);
    refused(paused.ack_commit([("out", "x")]).await, Fenced);
    held.ack().await.unwrap();
}

/// The handler runs until a second claim, which serves as a control, has timed out. That claim
/// begins after the handler's claim, has the same timeout, and is never extended.
#[test]
fn a_handler_that_outlasts_its_claim_is_extended_and_runs_once() {
    simulate(async || {
        let check = async |settings: ProcSettings| {
            let (node, settings) = (one(4).await, settings.reclaim_timeout(SHORTEST * 20));
            queue(&node, "a", settings.clone()).await;
            let control = node.topic("jobs").proc_with("control", settings.clone());
            let slow = move |job: Claim| {
                let control = control.clone();
                async move {
                    while claim(&control).await.reclaims == 0 {}
                    Ok(vec![format!("attempt {}", job.reclaims).into()])
                }
            };
            let settings = workers(settings).max_run_time(Duration::MAX);
            let _workers = node.processor_with("work", settings, slow).await.unwrap();
            node.wait_for_procs(&["work"], MINUTE).await.unwrap();
            assert_eq!(text(&node, "done").await, "attempt 0");
        };
        tokio::join!(check(shared()), check(ProcSettings::new()));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_is_cancelled_at_max_run_time() {
    let node = one(4).await;
    queue(&node, "a", shared()).await;
    let (running, mut runs) = mpsc::unbounded_channel();
    let hang = move |_| {
        let (alive, dropped) = watch::channel(());
        running.send(dropped).unwrap();
        async move {
            let _alive = alive;
            pending().await
        }
    };
    let settings = workers(shared().max_reclaims(1)).max_run_time(SHORTEST);
    let _workers = node.processor_with("work", settings, hang).await.unwrap();
    runs.recv().await.unwrap().changed().await.unwrap_err();
    let (_, headers) = record(&node, "jobs-dead", 0).await;
    assert!(header(&headers, Headers::DEAD_ERROR).contains("max_run_time"), "{headers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_names_its_origin_and_is_replayed_once() {
    let dead = OnMaxReclaims::DeadLetter("mail.out:eu-dead".into());
    for settings in [shared(), ProcSettings::new().on_max_reclaims(dead)] {
        let node = one(4).await;
        let (topic, dead) = (node.topic("mail.out:eu"), node.topic("mail.out:eu-dead"));
        let job = topic.commit_with("a", CommitOptions::new().headers(traced())).await.unwrap();
        let fail = |job: Claim| async move {
            Err(HandlerError::new(1, format!("failure {}", job.reclaims + 1)))
        };
        let settings = ProcessorSettings::new(&[topic.name()]).proc(settings.max_reclaims(3));
        let workers = node.processor_with("work", settings, fail).await.unwrap();
        node.wait_for_procs(&["work"], MINUTE).await.unwrap();
        workers.stop().await;

        let (body, headers) = record(&node, dead.name(), 0).await;
        let id = job.ids[0].to_string();
        let expected = [
            ("trace", "17"),
            ("dead.topic", "mail.out:eu"),
            ("dead.id", &id),
            ("dead.proc", "work"),
            ("dead.attempts", "3"),
            ("dead.error", "failure 3"),
        ];
        assert_eq!((body, headers), ("a".into(), Headers::new(expected).unwrap()));

        let (first, second) = tokio::join!(dead.replay(None), dead.replay(None));
        assert_eq!(first.unwrap() + second.unwrap(), 1);
        assert_eq!(text(&node, topic.name()).await, "aa");
        let again = claim(&topic.existing_proc("work")).await;
        let headers = Headers::new([("trace", "17"), (Headers::REPLAY_ID, &id)]).unwrap();
        assert_eq!((again.records()[0].id.seq, again.reclaims, again.headers(0)), (1, 0, headers));
    }
}

#[tokio::test]
async fn a_replay_stops_at_a_letter_without_a_source_until_it_has_a_destination() {
    let node = one(4).await;
    let dead = node.topic("dead");
    refused(dead.replay(None).await, NoTopic);
    let from_jobs = Headers::new([(Headers::DEAD_TOPIC, "jobs")]).unwrap();
    let from_jobs = CommitOptions::new().headers(from_jobs);
    dead.commit_all_with(vec!["a"; 300], from_jobs.clone()).await.unwrap();
    dead.commit("b").await.unwrap();
    dead.commit_with("c", from_jobs).await.unwrap();

    let Err(Error::Incomplete(partly)) = dead.replay(None).await else { panic!("not in part") };
    assert_eq!((partly.done, text(&node, "jobs").await), (300, "a".repeat(300)));
    invalid(Err::<(), _>(partly.cause), "without the header dead.topic");
    invalid(dead.replay(None).await, "without the header dead.topic");
    invalid(dead.replay(Some("dead")).await, "the same topic");
    invalid(dead.replay(Some("no name")).await, "a topic's name");
    assert_eq!(dead.replay(Some("other")).await, Ok(2));
    assert_eq!(dead.replay(Some("other")).await, Ok(0));
    assert_eq!(text(&node, "other").await, "bc");
}

#[tokio::test]
async fn the_largest_record_becomes_a_dead_letter() {
    let most = Limits::default().batch_bytes;
    let limits = Limits { value_bytes: most, ..Limits::default() };
    let options = Options { data: Data::Memory, limits, deadline: MINUTE, ..Options::default() };
    let node = Node::open(Options { shards: 4, ..options }).await.unwrap();
    let full = Headers::new([("h", [0; (8 << 10) - 4])]).unwrap();
    let body = Bytes::from(vec![7; most - full.encoded().len()]);
    let topic = node.topic("jobs");
    topic.commit_with(body.clone(), CommitOptions::new().headers(full.clone())).await.unwrap();

    let job = claim(&topic.proc_with("work", shared().max_reclaims(1))).await;
    job.reclaim_with(None, Some(&"€".repeat(1000))).await.unwrap();
    assert_eq!(node.topic("jobs-dead").length().await, Ok(1));
    let (letter, headers) = record(&node, "jobs-dead", 0).await;
    assert!(letter == body && headers.without_origin() == full);
    assert_eq!(header(&headers, Headers::DEAD_ERROR), "€".repeat(341));

    // This dead letter is too large to replay, because the replay's transaction also holds topic
    // and proc names. The test then seeks past it.
    let dead = node.topic("jobs-dead");
    let result = dead.replay(None).await;
    assert!(matches!(result, Err(Error::Refused(Refused::TooLarge { .. }))), "{result:?}");
    dead.commit_with(
        body.slice(..Limits::default().value_bytes),
        CommitOptions::new().headers(headers),
    )
    .await
    .unwrap();
    dead.existing_proc("replay:jobs-dead").seek(Offset::After(Seq(0))).await.unwrap();
    assert_eq!(dead.replay(None).await, Ok(1));

    // A dead letter that has not been replayed yet does not block `wait_for_procs`.
    dead.commit("later").await.unwrap();
    for proc in node.topic("jobs").proc_statuses().await.unwrap() {
        let name = str::from_utf8(&proc.info.name).unwrap();
        node.topic("jobs").existing_proc(name).destroy().await.unwrap();
    }
    node.wait_for_procs(&[], Duration::from_secs(30)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_waits_for_the_runs_and_their_acks() {
    let node = one(4).await;
    let proc = queue(&node, "abc", shared()).await;
    let barrier = Arc::new(Barrier::new(3));
    let inside = Arc::clone(&barrier);
    let handler = move |job: Claim| {
        let barrier = Arc::clone(&inside);
        async move {
            barrier.wait().await;
            barrier.wait().await;
            copy(job).await
        }
    };
    let settings = workers(shared()).concurrency(2);
    let workers = node.processor_with("work", settings, handler).await.unwrap();
    barrier.wait().await;
    tokio::join!(biased; workers.stop(), barrier.wait());
    assert_eq!(node.topic("done").length().await, Ok(2));
    let rest = claim(&proc).await;
    assert_eq!((&rest.records()[0].body[..], rest.reclaims), (&b"c"[..], 0));
}

/// In its first job, each worker waits until all other workers have a job too. Every tenth job
/// fails once.
#[tokio::test(flavor = "multi_thread")]
async fn sixty_four_workers_on_three_members_finish_each_job_once() {
    let nodes = open_all(&members(3, None)).await;
    let (barrier, mut all) = (Arc::new(Barrier::new(64)), Vec::new());
    for (node, concurrency) in nodes.iter().zip([22, 21, 21]) {
        let barrier = Arc::clone(&barrier);
        let handler = move |job: Claim| {
            let (barrier, seq) = (Arc::clone(&barrier), job.records()[0].id.seq);
            async move {
                if seq < 64 {
                    barrier.wait().await;
                } else if seq.is_multiple_of(10) && job.reclaims == 0 {
                    return Err(HandlerError::new(1, "not yet"));
                }
                copy(job).await
            }
        };
        let settings = workers(shared().backoff(SHORTEST, SHORTEST)).concurrency(concurrency);
        all.push(node.processor_with("work", settings, handler).await.unwrap());
    }
    let jobs: Vec<Bytes> = (0..500).map(|number| format!("{number:03}").into()).collect();
    for part in [&jobs[..64], &jobs[64..]] {
        nodes[0].topic("jobs").commit_all(part.to_vec()).await.unwrap();
        nodes[1].wait_for_procs(&["work"], MINUTE).await.unwrap();
    }

    let done = nodes[2].topic("done").range(..).collect().await.unwrap();
    let mut done: Vec<Bytes> = done.into_iter().map(|log| log.body).collect();
    done.sort();
    assert_eq!(done, jobs);
    for workers in all {
        workers.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_waits_for_its_shard_and_moves_once() {
    let dir = tempfile::tempdir().unwrap();
    let options = members(3, Some(dir.path())).into_iter();
    let options: Vec<_> = options.map(|it| Options { replication: 1, ..it }).collect();
    let mut nodes = open_all(&options).await;
    let (victim, node) = (nodes.pop().unwrap(), &nodes[0]);
    let lost = node.members().into_iter().find(|member| member.name == "n3").unwrap().id;
    let (mut jobs, mut dead) = (String::new(), String::new());
    for partition in (0..32).map(|number| format!("p{number}")) {
        match node.partition(&partition).info().await.unwrap().replicas == [lost] {
            true => dead = format!("{{{partition}}}dead"),
            false => jobs = format!("{{{partition}}}jobs"),
        }
    }
    let policy = OnMaxReclaims::DeadLetter(dead.clone().into());
    let settings = shared().max_reclaims(1).on_max_reclaims(policy).reclaim_timeout(SHORTEST * 20);
    let proc = node.topic(&jobs).proc_with("work", settings);
    proc.topic().commit("a").await.unwrap();
    let job = claim(&proc).await;
    let hasty = Node::open(Options { deadline: SHORTEST * 5, ..client(&options) }).await.unwrap();

    victim.close().await.unwrap();
    // Either this call fails the claim, or the claim times out.
    drop(hasty.reclaim(&job.token).await);
    assert_eq!(proc.status().await.unwrap().info.lag, 1);

    let _victim = Node::open(options[2].clone()).await.unwrap();
    tokio::select! {
        claim = proc.claim(1, MINUTE) => panic!("a dead record was delivered: {claim:?}"),
        waited = node.wait_for_procs(&["work"], MINUTE) => waited.unwrap(),
    }
    assert_eq!(text(node, &dead).await, "a");
}

#[tokio::test]
async fn a_handler_may_set_the_delay_of_its_retry() {
    let node = one(4).await;
    node.topic("jobs").commit("a").await.unwrap();
    let handler = |job: Claim| async move {
        if job.reclaims > 0 {
            return copy(job).await;
        }
        job.reclaim_with(Some(NOW), Some("busy")).await.unwrap();
        Ok(Vec::new())
    };
    let settings = workers(shared().backoff(MINUTE * 10, MINUTE * 10));
    let processor = node.processor_with("work", settings, handler).await.unwrap();
    assert_eq!(record(&node, "done", 0).await.0, "a");
    processor.stop().await;
}
