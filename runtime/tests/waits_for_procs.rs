//! A wait never succeeds while a record that its names stand for is unfinished.

use std::time::{Duration, SystemTime};

use libring::errors::TopicError;
use libring::{
    Bytes, Data, Error, ErrorKind, JobOptions, Node, Options, Proc, ProcSettings,
    ProcessorSettings, WorkerOptions,
};

use crate::common::simulate;

const MINUTE: Duration = Duration::from_secs(60);
const DISABLED: Result<(), Error> = Err(Error::Topic(TopicError::Disabled));
const NO_PROC: Result<(), Error> = Err(Error::Topic(TopicError::NoProc));

fn with_node(test: impl AsyncFn(&Node)) {
    simulate(async || {
        let options = Options { data: Data::Memory, shards: 4, ..Options::default() };
        test(&Node::open(options).await.unwrap()).await;
    });
}

/// Creates a proc with one unfinished record.
async fn behind(node: &Node, name: &str) -> Proc {
    let topic = node.topic(&format!("{name}-input"));
    let proc = topic.proc_with(name, ProcSettings::new());
    proc.create().await.unwrap();
    topic.commit("a").await.unwrap();
    proc
}

async fn finish(proc: &Proc) {
    proc.claim(9, MINUTE).await.unwrap().unwrap().ack().await.unwrap();
}

async fn assert_waits(node: &Node, names: &[&str]) {
    let result = node.wait_for_procs(names, Duration::from_secs(1)).await;
    assert_eq!(result.map_err(|error| error.kind()), Err(ErrorKind::Timeout), "{names:?}");
}

/// Waits for the names, and makes a change once the wait has begun.
async fn wait_through(node: &Node, names: &[&str], change: impl Future) -> Result<(), Error> {
    let change = async {
        assert_waits(node, names).await;
        change.await;
    };
    tokio::join!(node.wait_for_procs(names, MINUTE), change).0
}

#[test]
fn a_disabled_proc_fails_the_wait_only_while_it_has_unfinished_records() {
    with_node(async |node| {
        let proc = behind(node, "work").await;
        assert_eq!(wait_through(node, &["work"], proc.disable()).await, DISABLED);
        assert_eq!(node.wait_for_procs(&[], MINUTE).await, DISABLED);

        proc.resume().await.unwrap();
        finish(&proc).await;
        proc.disable().await.unwrap();
        assert_eq!(node.wait_for_procs(&["work"], MINUTE).await, Ok(()));
        assert_eq!(node.wait_for_procs(&[], MINUTE).await, Ok(()));
    });
}

#[test]
fn a_name_without_a_proc_fails_the_wait() {
    with_node(async |node| {
        let proc = behind(node, "work").await;
        for name in ["wrok", "work-input", "queue:work-input", "queue:"] {
            assert_eq!(node.wait_for_procs(&[name], MINUTE).await, NO_PROC, "{name}");
        }
        assert_eq!(node.wait_for_procs(&["work", "wrok"], MINUTE).await, NO_PROC);
        assert_eq!(wait_through(node, &["work"], proc.destroy()).await, NO_PROC);

        let proc = behind(node, "other").await;
        assert_eq!(wait_through(node, &[], proc.destroy()).await, Ok(()));
    });
}

#[test]
fn the_name_of_a_processor_covers_all_its_sources() {
    with_node(async |node| {
        for (name, earlier) in [("new", ["a", "b"].as_slice()), ("grown", &["a"])] {
            for sources in [earlier, &["a", "b"]] {
                drop(node.prepare_work(name, ProcessorSettings::new(sources)).await.unwrap());
            }
        }
        node.topic("b").commit("a").await.unwrap();
        for name in ["new", "grown"] {
            assert_waits(node, &[name]).await;
            finish(&node.find_proc(&format!("{name}__b")).await.unwrap()).await;
            assert_eq!(node.wait_for_procs(&[name], MINUTE).await, Ok(()));
        }
    });
}

#[test]
fn a_proc_that_is_created_during_the_wait_is_covered() {
    with_node(async |node| {
        let first = behind(node, "first").await;
        let change = async {
            behind(node, "second").await;
            finish(&first).await;
        };
        let result = wait_through(node, &[], change).await;
        assert_eq!(result.map_err(|error| error.kind()), Err(ErrorKind::Timeout));
    });
}

#[test]
fn each_name_of_a_queue_covers_its_jobs() {
    with_node(async |node| {
        node.queue::<Bytes>("mails").add(Bytes::new()).await.unwrap();
        node.queue::<Bytes>("hooks").with_proc("sender").add(Bytes::new()).await.unwrap();
        for name in ["mails", "queue:mails", "sender"] {
            assert_waits(node, &[name]).await;
        }
        assert_eq!(node.queue::<Bytes>("hooks").wait_until_done(MINUTE).await, NO_PROC);
        assert_eq!(node.wait_for_procs(&["queue:unused"], MINUTE).await, Ok(()));
        assert_eq!(node.queue::<Bytes>("unused").wait_until_done(MINUTE).await, Ok(()));
    });
}

#[test]
fn a_job_that_is_due_when_it_is_added_is_covered() {
    with_node(async |node| {
        let queue = node.queue::<Bytes>("mails");
        let at_once = JobOptions::new().at(SystemTime::UNIX_EPOCH);
        queue.add_with(Bytes::new(), at_once).await.unwrap();
        assert_waits(node, &["queue:mails"]).await;

        let _worker = queue.work(WorkerOptions::new(), |_| async { Ok(()) }).await.unwrap();
        assert_eq!(node.wait_for_procs(&["mails"], MINUTE).await, Ok(()));
    });
}
