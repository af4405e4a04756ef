//! The verdict on a cluster, from a member, a client and a shared node.

use std::time::Duration;

use libring::diagnostics::{Level, Verdict};
use libring::simulation::Sim;
use libring::{Data, Error, Failure, Limits, Node, Options};
use tokio::time::{sleep, timeout};

use super::quick;
use crate::common::hosts::{client, client_options, open, seconds, small};
use crate::common::log_capture::LogCapture;

/// Opens the member `a`, the shared member `b` and the member `c`. Returns the first two, a client,
/// and the third.
async fn cluster(sim: &Sim) -> [Node; 4] {
    let join = ["a", "b", "c"].map(|name| format!("{name}:7000"));
    let member = async |name: &str| {
        let options = Options {
            name: name.into(),
            listen: Some(format!("{name}:7000")),
            join: join.to_vec(),
            expect: Some(3),
            data: Data::Dir("data".into()),
            ..small()
        };
        sim.on(name, Node::builder(options).shared(name == "b").open()).await.unwrap()
    };
    let (a, b, c) = tokio::join!(member("a"), member("b"), member("c"));
    let client = client(&join).await;
    sleep(seconds(10)).await;
    [a, b, client, c]
}

/// Returns the verdict, after checking its level and its duration.
async fn verdict_at(level: Level, sim: &Sim, node: &Node) -> Verdict {
    let began = sim.now();
    let verdict = node.verdict().await.unwrap();
    assert!(sim.now() - began <= Verdict::TIMEOUT);
    assert_eq!(verdict.level, level, "{verdict:?}");
    assert_eq!(verdict.problems.is_empty(), level == Level::Healthy, "{verdict:?}");
    verdict
}

#[test]
fn each_kind_of_node_has_the_same_verdict() {
    quick().run(async |sim| {
        let [a, b, client, _c] = cluster(&sim).await;
        for node in [&a, &b, &client] {
            let verdict = verdict_at(Level::Healthy, &sim, node).await;
            assert_eq!(verdict.summary, "healthy: 3 members, 1 shard, nothing on the move");
            assert_eq!(verdict.notes, [""; 0]);
        }

        sim.crash("c");
        sleep(seconds(5)).await;
        for node in [&a, &b, &client] {
            let verdict = verdict_at(Level::AtRisk, &sim, node).await;
            assert!(verdict.summary.ends_with("c does not answer: start it, or check its network"));
            assert!(verdict.problems[0].starts_with("c is unreachable: no answer within 3.0s"));
        }

        sim.partition(&["a"], &["b"]);
        sleep(seconds(5)).await;
        for node in [&a, &b, &client] {
            verdict_at(Level::NotWorking, &sim, node).await;
        }
    });
}

#[test]
fn an_outage_is_a_verdict_and_no_failed_call() {
    quick().run(async |sim| {
        let (join, log) = (sim.cluster_with(3, &small()), LogCapture::default());
        let node = open(Options { logger: Some(log.dispatch()), ..client_options(&join) }).await;
        sleep(seconds(10)).await;
        sim.crash("m2");
        sim.crash("m3");
        let verdict = verdict_at(Level::NotWorking, &sim, &node).await;
        assert!(verdict.problems.iter().any(|it| it.contains("no majority")), "{verdict:?}");

        sim.crash("m1");
        let verdict = verdict_at(Level::NotWorking, &sim, &node).await;
        assert!(verdict.summary.starts_with("not working: 0 of 3 members answer"), "{verdict:?}");
        for (limit, most) in [(Duration::ZERO, 1), (seconds(1), 1), (Duration::MAX, 60)] {
            let verdict = timeout(seconds(most), node.verdict_within(limit)).await.unwrap();
            assert_eq!(verdict.unwrap().level, Level::NotWorking);
        }
        assert_eq!(node.metrics().await.unwrap().calls.failed, 0);
        assert_eq!(log.lines("the call had no effect"), [""; 0]);
    });
}

#[test]
fn calls_that_an_outage_holds_up_leave_room_for_a_verdict() {
    quick().run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let limits = Limits { calls: 16, ..Limits::default() };
        let node = open(Options { limits, deadline: seconds(60), ..client_options(&join) }).await;
        sim.crash("m1");
        let partition = node.partition("p");
        for _ in 0..16 {
            assert!(timeout(seconds(1), partition.put("k", "v")).await.is_err());
        }
        assert!(matches!(partition.put("k", "v").await, Err(Error::Refused(_))));
        verdict_at(Level::NotWorking, &sim, &node).await;
    });
}

#[test]
fn a_close_ends_the_call() {
    quick().run(async |sim| {
        let node = client(&sim.cluster_with(3, &small())).await;
        sim.crash("m3");
        assert!(timeout(seconds(1), node.verdict()).await.is_err(), "it waits for m3");

        let close = async {
            sleep(seconds(1)).await;
            node.clone().close().await.unwrap();
        };
        let (interrupted, ()) = tokio::join!(node.verdict(), close);
        for result in [interrupted, node.verdict().await] {
            assert!(matches!(result, Err(Error::Failed(Failure::Closed { .. }))), "{result:?}");
        }
    });
}
