//! Which calls `lose_responses` affects, and the mistake that it finds.

use std::cell::Cell;
use std::fmt::Debug;

use bytes::Bytes;
use libring::simulation::SimulationError;
use libring::{Error, Expect, Failure, JobOptions, WorkerOptions};

use super::{Outcome, client, quick, seconds, small};

#[track_caller]
fn assert_lost(result: Result<impl Debug, Error>) {
    assert_eq!(result.unwrap_err(), Failure::OutcomeUnknown.into());
}

#[test]
fn writes_take_effect_with_an_unknown_outcome_on_that_host_only() {
    quick().run(async |sim| -> Outcome {
        let join = sim.cluster_with(1, &small());
        let other = client(&join).await;
        let node = sim.on("a", client(&join)).await;
        let fruit = node.partition("fruit");
        sim.lose_responses("a", 1.0);

        assert_lost(fruit.put("apple", "red").await);
        assert_lost(fruit.put_with_ttl("fig", "ripe", seconds(60)).await);
        assert_lost(fruit.delete("fig").await);
        assert_lost(fruit.increment("count", 1).await);
        assert_lost(node.topic("news").commit("harvest").await);
        assert_lost(node.queue::<Bytes>("orders").add("pie".into()).await);
        let transaction = node.transaction();
        transaction.put("fruit", "pear", "green");
        assert_lost(transaction.commit().await);

        assert!(fruit.get("apple").await?.is_some() && fruit.get("pear").await?.is_some());
        assert_eq!(node.topic("news").length().await?, 1);
        assert_eq!(other.partition("fruit").increment("count", 1).await?, 2);
        sim.lose_responses("a", 0.0);
        assert_eq!(fruit.increment("count", 1).await?, 3);
        Ok(())
    });
}

#[test]
fn conflicts_leases_and_workers_keep_their_responses() {
    quick().run(async |sim| -> Outcome {
        let node = client(&sim.cluster_with(1, &small())).await;
        let orders = node.queue::<Bytes>("orders");
        orders.add("pie".into()).await?;
        node.topic("in").commit("record").await?;
        sim.lose_responses("scenario", 1.0);

        let transaction = node.transaction();
        transaction.expect("fruit", "apple", Expect::Value(Some("red".into())));
        transaction.put("fruit", "apple", "green");
        assert!(matches!(transaction.commit().await, Err(Error::Conflict(_))));
        node.lock("door").exclusive().await?.release().await?;

        let _worker = orders.work(WorkerOptions::new(), async |_| Ok(())).await?;
        let settings = libring::ProcessorSettings::new(&["in"]).to(&["out"]);
        let _processor =
            node.processor_with("copy", settings, async |_| Ok(vec!["x".into()])).await?;
        orders.wait_until_done(seconds(5)).await?;
        tokio::time::sleep(seconds(1)).await;
        assert_eq!(node.topic("out").length().await?, 1);
        assert_eq!(node.metrics().await?.calls.failed, 0);
        Ok(())
    });
}

/// Adds five orders, and repeats each call until it succeeds.
fn add_with_retries(options: fn(u32) -> JobOptions) -> Result<(), SimulationError> {
    quick().seeds(5).try_run(async |sim| {
        let node = client(&sim.cluster_with(1, &small())).await;
        sim.lose_responses("scenario", 0.2);
        for order in 0..5 {
            while node
                .queue::<Bytes>("orders")
                .add_with("pie".into(), options(order))
                .await
                .is_err()
            {}
        }
        let count = node.topic("orders").length().await.unwrap();
        if count == 5 { Ok(()) } else { Err("an order was added twice") }
    })
}

#[test]
fn a_blind_retry_is_found_and_one_with_deduplication_passes() {
    let error = add_with_retries(|_| JobOptions::new()).unwrap_err();
    assert!(error.is_deterministic && error.report.contains("added twice"), "{error}");
    assert_eq!(add_with_retries(|order| JobOptions::new().dedupe(order.to_string())), Ok(()));
}

#[test]
fn a_probability_of_zero_leaves_the_run_as_it_is() {
    let digests = [false, true].map(|sets_zero| {
        let digest = Cell::new(0);
        quick().run(async |sim| {
            let node = client(&sim.cluster_with(1, &small())).await;
            if sets_zero {
                sim.lose_responses("scenario", 0.0);
            }
            node.partition("fruit").put("apple", "red").await.unwrap();
            digest.set(sim.digest());
        });
        digest.get()
    });
    assert_eq!(digests[0], digests[1]);
}

#[test]
fn a_wrong_probability_fails_the_run() {
    for probability in [-0.1, 30.0, f64::NAN] {
        let result = quick().try_run(async |sim| sim.lose_responses("scenario", probability));
        assert!(result.unwrap_err().report.contains("must be between 0 and 1"));
    }
}
