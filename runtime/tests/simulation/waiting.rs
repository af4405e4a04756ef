//! The wait for readiness, and that of a worker for a member's first majority.

use std::pin::pin;

use libring::simulation::Sim;
use libring::{
    Bytes, Data, Error, Failure, Node, Options, ProcessorSettings, Refused, Unready, WorkerOptions,
};
use tokio::time::{sleep, timeout};

use super::quick;
use crate::common::hosts::{client, seconds, small};
use crate::common::log_capture::LogCapture;

const NAMES: [&str; 3] = ["a", "b", "c"];
const KINDS: [&str; 3] = ["worker", "serial", "shared"];
const ALONE: Unready = Unready::NoMajority { connected: 1, registered: 3 };

fn addresses() -> [String; 3] {
    NAMES.map(|name| format!("{name}:7000"))
}

fn options(name: &str, log: &LogCapture) -> Options {
    Options {
        name: name.into(),
        listen: Some(format!("{name}:7000")),
        join: addresses().into(),
        expect: Some(3),
        data: Data::Dir("data".into()),
        logger: Some(log.dispatch()),
        ..small()
    }
}

async fn open(sim: &Sim, name: &str, log: &LogCapture) -> Node {
    sim.on(name, Node::open(options(name, log))).await.unwrap()
}

async fn cluster(sim: &Sim) -> [Node; 3] {
    let log = LogCapture::default();
    let (a, b, c) = tokio::join!(open(sim, "a", &log), open(sim, "b", &log), open(sim, "c", &log));
    for node in [&a, &b, &c] {
        node.wait_until_ready().await.unwrap();
    }
    [a, b, c]
}

/// Stops a new cluster, and opens only its member `a` again.
async fn restarted_alone(sim: &Sim, log: &LogCapture) -> Node {
    for node in cluster(sim).await {
        node.close().await.unwrap();
    }
    open(sim, "a", log).await
}

/// Starts a worker or a processor, and stops it again.
async fn start(node: &Node, kind: &str) -> Result<(), Error> {
    if kind == "worker" {
        let queue = node.queue::<Bytes>("jobs");
        return queue.work(WorkerOptions::new(), async |_| Ok(())).await.map(drop);
    }
    let settings = ProcessorSettings::new(&["in"]);
    let settings = if kind == "shared" { settings.shared() } else { settings };
    node.processor_with(kind, settings, async |_| Ok(Vec::new())).await.map(drop)
}

async fn start_all(node: &Node) -> [Result<(), Error>; 3] {
    let [worker, serial, shared] = KINDS.map(|kind| start(node, kind));
    tokio::join!(biased; worker, serial, shared).into()
}

fn all(error: impl Into<Error>) -> [Result<(), Error>; 3] {
    let error = error.into();
    KINDS.map(|_| Err(error.clone()))
}

#[test]
fn workers_wait_for_the_first_majority_and_log_why() {
    quick().seeds(2).run(async |sim| {
        let log = LogCapture::default();
        let a = restarted_alone(&sim, &log).await;

        let mut starting = pin!(start_all(&a));
        assert!(timeout(seconds(60), &mut starting).await.is_err());
        for subject in ["worker of queue \"jobs\"", "processor \"serial\"", "processor \"shared\""]
        {
            let expected = format!("the {subject} has not started yet: {ALONE}");
            assert_eq!(log.lines(&format!("the {subject}")), [expected]);
        }
        assert_eq!(a.partition("p").get("k").await, Err(Failure::Deadline.into()));

        let _b = open(&sim, "b", &log).await;
        assert_eq!(starting.await, [Ok(()), Ok(()), Ok(())]);
    });
}

#[test]
fn the_open_timeout_limits_the_wait_of_workers() {
    quick().seeds(1).run(async |sim| {
        let log = LogCapture::default();
        let mut a = restarted_alone(&sim, &log).await;
        for limit in [2, 30] {
            a.close().await.unwrap();
            let options = Options { open_timeout: Some(seconds(limit)), ..options("a", &log) };
            a = sim.on("a", Node::open(options)).await.unwrap();
            let begun = sim.now();
            assert_eq!(start_all(&a).await, all(Failure::Deadline));
            assert_eq!((sim.now() - begun + seconds(1) / 2).as_secs(), limit);
        }
    });
}

#[test]
fn invalid_options_are_refused_without_a_wait() {
    quick().seeds(1).run(async |sim| {
        let a = restarted_alone(&sim, &LogCapture::default()).await;
        let options = WorkerOptions::new().concurrency(0);
        let worker = a.queue::<Bytes>("jobs").work(options, async |_| Ok(())).await;
        assert!(matches!(worker, Err(Error::Refused(Refused::Invalid { .. }))));
        let settings = ProcessorSettings::new(&[]);
        let processor = a.processor_with("p", settings, async |_| Ok(Vec::new())).await;
        assert!(matches!(processor, Err(Error::Refused(Refused::Invalid { .. }))));
    });
}

#[test]
fn closing_or_a_crash_ends_the_waits() {
    quick().seeds(2).run(async |sim| {
        let a = restarted_alone(&sim, &LogCapture::default()).await;
        let stop = async {
            sleep(seconds(20)).await;
            if sim.seed() % 2 == 0 { sim.crash("a") } else { a.clone().close().await.unwrap() }
        };
        let (started, ready, ()) = tokio::join!(biased; start_all(&a), a.wait_until_ready(), stop);
        assert_eq!(started, all(Failure::Closed { maybe: false }));
        assert_eq!(ready, Err(Unready::Stopping));
        assert_eq!(a.wait_until_ready_within(seconds(5)).await, Err(Unready::Stopping));
    });
}

#[test]
fn a_client_and_a_member_that_has_had_a_majority_keep_their_deadlines() {
    quick().seeds(1).run(async |sim| {
        let [a, b, c] = cluster(&sim).await;
        b.close().await.unwrap();
        c.close().await.unwrap();
        let client = client(&addresses()).await;
        sleep(seconds(10)).await;

        for node in [a, client] {
            let started = timeout(seconds(15), start_all(&node)).await.unwrap();
            assert!(started.iter().all(Result::is_err), "{started:?}");
        }
    });
}

#[test]
fn members_and_clients_wait_until_they_are_ready() {
    quick().seeds(2).run(async |sim| {
        let log = LogCapture::default();
        let a = restarted_alone(&sim, &log).await;
        let client = client(&addresses()).await;
        for node in [&a, &client] {
            assert_eq!(node.wait_until_ready_within(seconds(30)).await, Err(ALONE));
        }
        assert_eq!(log.lines("node \"a\""), [format!("node \"a\" is not ready yet: {ALONE}")]);

        let _b = open(&sim, "b", &log).await;
        for node in [&a, &client] {
            node.wait_until_ready().await.unwrap();
            assert_eq!(node.readiness(), Ok(()));
            assert_eq!(node.wait_until_ready_within(seconds(0)).await, Ok(()));
            node.partition("p").put("k", "v").await.unwrap();
        }
    });
}

#[test]
fn the_wait_for_readiness_ends_when_the_cluster_is_replaced() {
    quick().seeds(1).run(async |sim| {
        let options = Options { listen: Some("a:7000".into()), data: Data::Memory, ..small() };
        let old = sim.on("a", Node::open(options.clone())).await.unwrap();
        let client = client(&addresses()[..1]).await;
        old.close().await.unwrap();
        sleep(seconds(10)).await;

        let _new = sim.on("a", Node::open(options)).await.unwrap();
        assert!(timeout(seconds(60), client.wait_until_ready()).await.unwrap().is_err());
    });
}
