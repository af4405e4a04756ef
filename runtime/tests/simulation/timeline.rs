//! What the timeline records. `tests/console/timeline.test.js` tests the page that draws it.

use std::future::pending;

use bytes::Bytes;
use libring::simulation::Sim;
use libring::{Incoming, Job, JobError, Request, WorkerOptions};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Outcome, client, quick, seconds, small};

/// Fails a run after the scenario, and returns the data of its page.
fn timeline_of(scenario: impl AsyncFn(Sim) -> Outcome) -> Value {
    let result = quick().try_run(async |sim| scenario(sim).await.and(Err("the end".into())));
    let error = result.unwrap_err();
    assert!(error.is_deterministic && error.report.contains("\"the end\"\nreplay: "), "{error}");
    let (_, path) = error.report.rsplit_once("timeline: ").unwrap();
    let page = std::fs::read_to_string(path).unwrap();
    std::fs::remove_file(path).unwrap();
    let (_, rest) = page.split_once("application/json\">").unwrap();
    serde_json::from_str(rest.split_once("</script").unwrap().0).unwrap()
}

fn items<'a>(data: &'a Value, band: &'a str) -> impl Iterator<Item = &'a Value> {
    data["calls"].as_array().unwrap().iter().filter(move |item| item["band"] == band)
}

/// Compares the kind of each item of a band, and the end of its text.
#[track_caller]
fn assert_band(data: &Value, band: &str, expected: &[(&str, &str)]) {
    let found = Vec::from_iter(items(data, band));
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (item, (kind, end)) in found.into_iter().zip(expected) {
        assert!(item["kind"] == *kind && item["text"].as_str().unwrap().ends_with(end), "{item}");
    }
}

#[test]
fn calls_show_their_keys_and_what_the_program_saw() {
    let data = timeline_of(async |sim| {
        let options = libring::Options { data: libring::Data::Memory, ..small() };
        let node = libring::Node::open(options).await?;
        node.handle("echo", async |request: Incoming| Ok(request.body().clone()))?;
        node.request("ada", Request::new("echo").body("hello")).await?;
        node.partition("fruit").put("</script>", &b"r\xffd\n"[..]).await?;
        node.topic("missing").length().await.unwrap_err();
        sim.lose_responses("scenario", 1.0);
        node.partition("fruit").increment("count", 2).await.unwrap_err();
        Ok(())
    });
    let expected = [
        ("ok", "request to route \"echo\": hello (key ada) → hello"),
        ("ok", r#"put in "fruit": </script> = r\xffd\n → ok"#),
        ("failed", &libring::errors::TopicError::NoTopic.to_string()),
        ("unknown", "count += 2 → 2; response lost: the program saw an unknown outcome"),
    ];
    assert_band(&data, "call", &expected);
}

#[test]
fn attempts_show_their_outcomes_and_the_worker_adds_no_failed_call() {
    let data = timeline_of(async |sim| {
        let join = sim.cluster_with(1, &small());
        let node = client(&join).await;
        let orders = node.queue::<Bytes>("orders");
        let doomed = sim.on("a", client(&join)).await.queue::<Bytes>("orders");
        let _first = doomed.work(WorkerOptions::new(), |_| pending()).await?;
        orders.add("pie".into()).await?;
        sleep(seconds(1)).await;
        sim.crash("a");

        let book = move |job: Job| {
            let transaction = node.transaction();
            async move {
                if job.attempt == 2 {
                    return Err(JobError::new("no flour"));
                }
                transaction.ack(&job.token);
                Ok(transaction.commit().await?)
            }
        };
        let second = orders.work(WorkerOptions::new(), book).await?;
        sleep(seconds(60)).await;
        second.stop().await;
        Ok(())
    });
    let expected = [
        ("unknown", "of \"orders\", attempt 1: pie → interrupted by a crash"),
        ("failed", "attempt 2: pie → failed: no flour"),
        ("ok", "attempt 3: pie → succeeded"),
    ];
    assert_band(&data, "attempt", &expected);
    assert_eq!(items(&data, "call").find(|call| call["kind"] != "ok"), None);
}

#[test]
fn a_lease_lasts_until_its_release_or_its_expiry() {
    let data = timeline_of(async |sim| {
        let join = sim.cluster_with(1, &small());
        let node = client(&join).await;
        let paused = sim.on("a", client(&join)).await;
        let _expiring = paused.lock("door").exclusive().await?;
        sim.pause("a", seconds(20));
        let renewed = node.lock("door").with_wait(seconds(30)).exclusive().await?;
        sleep(seconds(30)).await;
        renewed.release().await?;

        let lease = node.lock("door").exclusive().await?;
        let transaction = node.transaction();
        transaction.release(&lease);
        transaction.commit().await?;
        sleep(seconds(20)).await;
        Ok(())
    });
    assert_band(&data, "lease", &[("failed", "expired"), ("ok", "released"), ("ok", "released")]);
    let times = items(&data, "lease").flat_map(|lease| [&lease["from"], &lease["to"]]);
    assert!(times.map(Value::as_f64).is_sorted(), "the leases of a lock overlap: {data}");
}

#[test]
fn a_long_run_keeps_the_last_items_of_each_band() {
    let data = timeline_of(async |sim| {
        client(&sim.cluster_with(1, &small())).await.partition("fruit").get("apple").await?;
        (0..20_002).for_each(|number| sim.note(number.to_string()));
        sim.note("é".repeat(10_000));
        Ok(())
    });
    assert_eq!(data["omitted"], json!([["note", 3]]));
    assert_eq!(items(&data, "note").next().unwrap()["text"], "3");
    assert_eq!(items(&data, "note").last().unwrap()["text"], "é".repeat(300) + "…");
    assert_band(&data, "call", &[("ok", "apple → not found")]);
}
