//! The worker loop on a whole node, and the rules that protect jobs from their workers.

mod attempts;
mod bridges;
mod fixture;
mod slots;

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::diagnostics::LastFailure;
use libring::raw::work::{Outcome, Run};
use libring::{
    Claim, CommitOptions, Data, Headers, Node, Offset, OnMaxReclaims, Options, ProcSettings,
    Processor, ProcessorSettings, Prune,
};
use tokio::sync::{Notify, mpsc};

use crate::common::log_capture::LogCapture;
use crate::common::{poll, simulate};

const NOW: Duration = Duration::ZERO;
const SHORTEST: Duration = Duration::from_millis(100);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

async fn open() -> (Node, LogCapture) {
    let log_output = LogCapture::default();
    let logger = Some(log_output.dispatch());
    let options = Options { data: Data::Memory, shards: 2, deadline: MINUTE, ..Options::default() };
    (Node::open(Options { logger, ..options }).await.unwrap(), log_output)
}

fn shared() -> ProcSettings {
    ProcSettings::new().shared().backoff(NOW, NOW)
}

fn workers(settings: ProcSettings) -> ProcessorSettings {
    ProcessorSettings::new(&["jobs"]).proc(settings)
}

/// Starts a loop, and returns its runs.
async fn runs_of(node: &Node, settings: ProcessorSettings) -> mpsc::UnboundedReceiver<Run> {
    let (offer, runs) = mpsc::unbounded_channel();
    let prepared = node.prepare_work("work", settings).await.unwrap();
    prepared.start(move |run| drop(offer.send(run)), drop);
    runs
}

async fn begin_next(runs: &mut mpsc::UnboundedReceiver<Run>) -> Run {
    loop {
        let run = runs.recv().await.unwrap();
        if run.begin(drop) {
            return run;
        }
    }
}

async fn claim(node: &Node, proc: &str, settings: ProcSettings) -> Claim {
    node.topic("jobs").proc_with(proc, settings).claim(1, MINUTE).await.unwrap().unwrap()
}

async fn first_headers(node: &Node, topic: &str) -> Headers {
    let mut tail = node.topic(topic).tail(Offset::All).await.unwrap();
    tail.next_with_headers().await.unwrap().unwrap().1
}

#[test]
fn a_job_that_waits_for_a_blocked_host_costs_no_attempt() {
    simulate(async || {
        let (node, log_output) = open().await;
        node.topic("jobs").commit("a").await.unwrap();
        let settings = shared().reclaim_timeout(SHORTEST * 30).max_reclaims(1);
        let mut runs = runs_of(&node, workers(settings).concurrency(1)).await;
        log_output.until("the processor \"work\" has started no handler for 3s").await;

        let run = begin_next(&mut runs).await;
        assert_eq!(run.claim().reclaims, 0);
        run.finish(Outcome::Succeeded(Vec::new()), drop);
        node.wait_for_procs(&["work"], MINUTE).await.unwrap();
        assert_eq!(node.topic_statuses().await.unwrap().len(), 1, "there is no dead letter");
    });
}

/// The claims of the first worker time out, as if it had died.
#[test]
fn jobs_whose_worker_died_run_alone_before_their_last_attempt() {
    simulate(async || {
        let (node, _) = open().await;
        node.topic("jobs").commit_all(["a", "b", "c"]).await.unwrap();
        let settings = shared().reclaim_timeout(SHORTEST * 20).max_reclaims(2);
        for _ in 0..3 {
            drop(claim(&node, "work", settings.clone()).await);
        }
        let proc = node.topic("jobs").existing_proc("work");
        let timed_out = async || (proc.status().await.unwrap().retries == 3).then_some(());
        poll("three timeouts", MINUTE, timed_out).await;

        let mut runs = runs_of(&node, workers(settings.reclaim_timeout(HOUR))).await;
        for _ in 0..3 {
            let run = begin_next(&mut runs).await;
            assert_eq!((run.delivery().runs_alone, run.claim().reclaims), (true, 1));
            assert_eq!(proc.status().await.unwrap().pending, 1);
            run.finish(Outcome::Succeeded(Vec::new()), drop);
        }
    });
}

#[test]
fn a_timeout_and_an_error_leave_their_cause() {
    simulate(async || {
        let (node, _) = open().await;
        node.topic("jobs").commit("a").await.unwrap();
        let hasty = shared().reclaim_timeout(SHORTEST * 10).max_reclaims(1);
        drop(claim(&node, "work", hasty.clone()).await);
        let _runs = runs_of(&node, workers(hasty)).await;
        let error =
            first_headers(&node, "jobs-dead").await.get(Headers::DEAD_ERROR).map(<[u8]>::to_vec);
        assert_eq!(error, Some(LastFailure::TimedOut.to_string().into_bytes()));

        let failing = claim(&node, "serial", ProcSettings::new().max_reclaims(1)).await;
        failing.reclaim_with(None, Some("no route")).await.unwrap();
        let proc = node.topic("jobs").existing_proc("serial");
        let (status, failure) = proc.diagnose().await.unwrap();
        assert!(status.info.is_disabled);
        assert_eq!(failure, Some(LastFailure::Error("no route".into())));
        proc.resume().await.unwrap();
        assert_eq!(proc.diagnose().await.unwrap().1, None);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_may_stop_its_processor() {
    let (node, _) = open().await;
    let slot: Arc<Mutex<Option<Processor>>> = Arc::default();
    let inside = Arc::clone(&slot);
    let handler = move |_| {
        let processor = inside.lock().unwrap().take().unwrap();
        async move {
            processor.stop().await;
            Ok(Vec::new())
        }
    };
    let processor = node.processor_with("work", workers(shared()), handler).await.unwrap();
    *slot.lock().unwrap() = Some(processor);
    node.topic("jobs").commit("a").await.unwrap();
    node.wait_for_procs(&["work"], MINUTE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_with_a_limit_releases_the_jobs_that_still_run() {
    let (node, _) = open().await;
    node.topic("jobs").commit("a").await.unwrap();
    let (begun, settings) = (Arc::new(Notify::new()), shared().reclaim_timeout(HOUR));
    let inside = Arc::clone(&begun);
    let hang = move |_| {
        inside.notify_one();
        pending()
    };
    let processor = node.processor_with("work", workers(settings.clone()), hang).await.unwrap();
    begun.notified().await;
    processor.stop_within(SHORTEST).await;
    assert_eq!(claim(&node, "work", settings).await.reclaims, 0);
}

#[tokio::test]
async fn a_processor_that_acks_and_also_returns_output_stops_with_an_error() {
    for settings in [ProcSettings::new(), shared()] {
        let (node, _) = open().await;
        node.topic("jobs").commit_all(["returns nothing", "returns output"]).await.unwrap();
        let own = node.clone();
        let handler = move |claim: Claim| {
            let transaction = own.transaction();
            async move {
                transaction.ack(&claim.token);
                transaction.commit().await.unwrap();
                let record = &claim.records()[0];
                Ok(Vec::from_iter((record.id.seq == 1).then(|| record.body.clone())))
            }
        };
        let settings = workers(settings).to(&["out"]).concurrency(1);
        let mut processor = node.processor_with("work", settings, handler).await.unwrap();
        let error = processor.ended().await;
        assert!(error.to_string().contains("Append it in the transaction that acks"), "{error}");
        assert_eq!(processor.procs()[0].status().await.unwrap().info.lag, 0);
    }
}

#[test]
fn a_rule_for_finished_records_keeps_jobs_that_no_proc_has_read() {
    simulate(async || {
        let (node, _) = open().await;
        let (jobs, control) = (node.topic("jobs"), node.topic("control"));
        let all = Prune { age: Some(NOW), ..Prune::default() };
        let error = jobs.retain(all, SHORTEST).await.unwrap_err();
        assert!(error.to_string().contains("a topic that has no proc"), "{error}");
        node.topic("unread").commit("a").await.unwrap();
        let error = node.topic("unread").gc(all).await.unwrap_err();
        assert!(error.to_string().contains("a count of 0"), "{error}");
        assert_eq!(node.gc(all).await, Ok(0));
        jobs.retain_finished(all, SHORTEST).await.unwrap();
        let proc = control.proc_with("control", ProcSettings::new());
        proc.create().await.unwrap();
        control.retain(all, SHORTEST * 3).await.unwrap();
        proc.destroy().await.unwrap();

        for topic in [&jobs, &control] {
            topic.commit("a").await.unwrap();
        }
        poll("a removal", MINUTE, async || (control.length().await == Ok(0)).then_some(())).await;
        claim(&node, "work", shared()).await.ack().await.unwrap();
        poll("a removal", MINUTE, async || (jobs.length().await == Ok(0)).then_some(())).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_record_keeps_its_key_unless_the_key_is_freed() {
    let (node, log_output) = open().await;
    let (jobs, later) = (node.topic("jobs"), |key| CommitOptions::new().delay(HOUR).dedupe(key));
    let kept = jobs.commit_with("a", later("kept")).await.unwrap();
    assert!(!jobs.commit_with("a", later("kept")).await.unwrap().is_cancelled);
    assert_eq!(jobs.cancel(kept.scheduled[0]).await, Ok(true));
    let again = jobs.commit_with("a", later("kept")).await.unwrap();
    assert!(again.is_duplicate && again.is_cancelled);
    log_output.wait("nothing is scheduled in topic \"jobs\"");

    let freed = jobs.commit_with("b", later("freed")).await.unwrap();
    assert_eq!(jobs.cancel_and_free_key(freed.scheduled[0]).await, Ok(true));
    assert!(!jobs.commit_with("b", later("freed")).await.unwrap().is_duplicate);

    let listed = node.topic_statuses().await.unwrap();
    assert_eq!((listed[0].scheduled, listed[0].is_only_scheduled()), (1, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_can_select_a_proc_and_warns_of_the_other_procs() {
    let (node, log_output) = open().await;
    let name = "d".repeat(255);
    node.topic("jobs").commit("a").await.unwrap();
    let policy = OnMaxReclaims::DeadLetter(name.clone().into());
    for proc in ["first", "second"] {
        let settings = shared().max_reclaims(1).on_max_reclaims(policy.clone());
        claim(&node, proc, settings).await.reclaim().await.unwrap();
    }
    let letters = node.topic(&name);
    assert_eq!(letters.replay_of("second", None).await, Ok(1));
    assert!(
        log_output.lines("").iter().any(|line| line.contains("replay.id")),
        "{:?}",
        log_output.lines("")
    );
    assert_eq!(letters.replay_of("second", None).await, Ok(0));
    assert_eq!(letters.replay(None).await, Ok(1));
    assert_eq!(node.topic("jobs").length().await, Ok(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gc_of_all_topics_keeps_letters_that_were_never_replayed() {
    let (node, _) = open().await;
    node.topic("jobs").commit("a").await.unwrap();
    node.topic("plain-dead").commit("a").await.unwrap();
    for name in ["kept", "orphaned", "replayed"] {
        let policy = OnMaxReclaims::DeadLetter(name.into());
        let settings = shared().max_reclaims(1).on_max_reclaims(policy);
        claim(&node, name, settings).await.reclaim().await.unwrap();
        first_headers(&node, name).await;
    }
    node.topic("jobs").existing_proc("orphaned").destroy().await.unwrap();
    assert_eq!(node.topic("replayed").replay(None).await, Ok(1));

    assert_eq!(node.gc(Prune { age: Some(HOUR), ..Prune::default() }).await, Ok(0));
    let all = Prune { count: Some(0), ..Prune::default() };
    assert_eq!(node.gc(all).await, Ok(3));
    for name in ["kept", "orphaned"] {
        assert_eq!(node.topic(name).gc(all).await, Ok(1), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_starting_processor_keeps_a_concurrent_update() {
    let (node, _) = open().await;
    let proc = node.topic("jobs").proc_with("work", ProcSettings::new());
    proc.create().await.unwrap();
    for round in 1..20 {
        let start =
            node.prepare_work("work", workers(ProcSettings::new().reclaim_timeout(HOUR * round)));
        let (started, updated) =
            tokio::join!(start, proc.update(ProcSettings::new().max_reclaims(round)));
        assert!(started.is_ok() && updated.is_ok());
        assert_eq!(proc.status().await.unwrap().info.rules.max_reclaims, round);
    }
}
