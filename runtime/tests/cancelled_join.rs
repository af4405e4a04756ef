//! Opens that are cancelled or time out, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use libring::errors::UnreachableCause;
use libring::raw::Opening;
use libring::simulation::{Sim, Simulation};
use libring::{Data, Node, OpenError, Options};
use tokio::time::sleep;

use crate::common::hosts::{client, client_options, seconds, small};
use crate::common::log_capture::LogCapture;

/// Starts a cluster of one that holds a key. Returns a client, and the options of a second member.
async fn cluster_of_one(sim: &Sim) -> (Node, Options) {
    let join = sim.cluster_with(1, &small());
    let client = client(&join).await;
    client.partition("p").put("key", "value").await.unwrap();
    sleep(seconds(1)).await;
    let listen = Some("joiner:7000".into());
    (client, Options { name: "joiner".into(), listen, data: Data::Memory, join, ..small() })
}

async fn voters(client: &Node) -> usize {
    client.partition("p").info().await.unwrap().voters.len()
}

async fn start(sim: &Sim, options: Options) -> Opening {
    sim.on("joiner", Node::builder(options).start()).await.unwrap()
}

fn has_second_voter(client: &Node) -> bool {
    client.registry().unwrap().groups.iter().any(|group| group.settled && group.voters.len() == 2)
}

/// Starts a join, and returns after `steps` milliseconds in which the joiner has emitted events.
/// The open is not polled meanwhile, so the join runs on past the admission.
async fn join_partly(sim: &Sim, client: &Node, options: Options, steps: usize) -> Opening {
    let events = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&events);
    let listener = move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    };
    let opening =
        sim.on("joiner", Node::builder(options).listener(listener).start()).await.unwrap();
    for _ in 0..steps {
        while events.swap(0, Ordering::Relaxed) == 0 && !has_second_voter(client) {
            sleep(Duration::from_millis(1)).await;
        }
    }
    opening
}

#[test]
fn a_cancellation_at_any_step_of_a_join_leaves_the_cluster_as_it_was() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, options) = cluster_of_one(&sim).await;
        let mut is_complete = false;
        let mut steps = 0;
        while !is_complete {
            // The delays cover the messages and the heartbeat between two steps.
            for delay in [0, 2, 100] {
                let opening = join_partly(&sim, &client, options.clone(), steps).await;
                is_complete = has_second_voter(&client);
                sleep(Duration::from_millis(delay)).await;
                let cancelled = sim.on("joiner", opening.finish(async {}, false)).await;
                let when = format!("{delay} ms after step {steps}");
                assert!(matches!(cancelled, Err(OpenError::Cancelled)), "{when}: {cancelled:?}");

                sleep(Duration::from_millis(500)).await;
                assert!(client.partition("p").get("key").await.unwrap().is_some(), "{when}");
                assert_eq!(client.members().len(), 1, "{when}");
            }
            steps += 1;
        }
        assert!(steps > 4, "a join has a connection, a table, an admission and a promotion");
    });
}

#[test]
fn a_joiner_that_cannot_leave_reports_it_after_ten_seconds() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, options) = cluster_of_one(&sim).await;
        let opening = start(&sim, options).await;
        sleep(seconds(3)).await;
        sim.pause(&client.members()[0].name, seconds(30));

        let begun = sim.now();
        let failure = sim.on("joiner", opening.finish(async {}, false)).await.unwrap_err();
        assert_eq!((sim.now() - begun).as_secs(), 10);
        assert!(matches!(failure, OpenError::NotLeft), "{failure}");
        assert!(failure.to_string().contains("could not leave"), "{failure}");
    });
}

#[test]
fn a_joiner_that_has_reached_no_member_stops_at_once() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, options) = cluster_of_one(&sim).await;
        sim.pause(&client.members()[0].name, seconds(30));
        let begun = sim.now();
        let opening = Node::open_until(options, drop, sleep(seconds(2)));
        assert!(sim.on("joiner", opening).await.unwrap().is_none());
        assert_eq!((sim.now() - begun).as_secs(), 2);
    });
}

#[test]
fn a_joiner_with_a_directory_stays_a_member() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, options) = cluster_of_one(&sim).await;
        let options = Options { data: Data::Dir("data".into()), ..options };
        let opening = start(&sim, options.clone()).await;
        sleep(seconds(3)).await;
        sim.on("joiner", opening.finish(async {}, false)).await.unwrap_err();
        sleep(seconds(3)).await;
        assert_eq!(client.members().len(), 2);

        let _member = sim.on("joiner", Node::open(options)).await.unwrap();
        assert_eq!(voters(&client).await, 2);
    });
}

#[test]
fn an_admitted_joiner_is_kept_on_request_and_dropping_it_is_a_crash() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, options) = cluster_of_one(&sim).await;
        let opening = start(&sim, options).await;
        sleep(seconds(3)).await;
        let member = sim.on("joiner", opening.finish(async {}, true)).await.unwrap();
        sleep(seconds(3)).await;
        assert_eq!(voters(&client).await, 2);

        drop(member);
        assert!(client.partition("p").put("key", "other").await.is_err());
    });
}

#[test]
fn a_client_waits_for_the_timeout_of_its_open_and_reports_the_cause() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, Options { join, .. }) = cluster_of_one(&sim).await;
        let host = client.members()[0].name.clone();
        let cause_with = async |options: Options| {
            let begun = sim.now();
            let options =
                Options { deadline: seconds(1), open_timeout: Some(seconds(4)), ..options };
            let failure = sim.on("joiner", Node::open(options)).await.unwrap_err();
            assert_eq!((sim.now() - begun).as_secs(), 4);
            let OpenError::Unreachable { cause, .. } = failure else { panic!("{failure}") };
            cause
        };
        let misnamed = Options { cluster: "other".into(), ..client_options(&join) };
        assert_eq!(cause_with(misnamed).await, UnreachableCause::ClusterName);

        let closed = [format!("{host}:1")];
        assert_eq!(cause_with(client_options(&closed)).await, UnreachableCause::ConnectionRefused);

        sim.pause(&host, seconds(30));
        assert_eq!(cause_with(client_options(&join)).await, UnreachableCause::Silence);
    });
}

#[test]
fn a_waiting_member_logs_its_reason_once_and_times_out_with_it() {
    Simulation::new().seeds(1).run(async |sim| {
        let (client, joiner) = cluster_of_one(&sim).await;
        let name = client.members()[0].name.clone();
        let join = vec![format!("{name}:1")];
        let cases = [
            (Options { name, ..joiner.clone() }, "another running member has this name"),
            (Options { cluster: "other".into(), ..joiner.clone() }, "\"ring\""),
            (Options { join: join.clone(), ..joiner.clone() }, "cannot connect to"),
            (Options { join, expect: Some(3), ..joiner }, "found 1 of 3 initial members"),
        ];
        for (options, expected) in cases {
            let log = LogCapture::default();
            let prefix = format!("node {:?} is not up yet", options.name);
            let (logger, open_timeout) = (Some(log.dispatch()), Some(seconds(17)));
            let opened = Node::open(Options { logger, open_timeout, ..options });
            let failure = sim.on("joiner", opened).await.unwrap_err();
            let OpenError::TimedOut { reason } = failure else { panic!("{failure}") };
            assert!(reason.contains(expected), "{reason}");
            assert_eq!(log.lines(&prefix), [format!("{prefix}: {reason}")]);
        }
    });
}
