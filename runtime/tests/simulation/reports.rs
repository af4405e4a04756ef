//! How a run fails, and what its report says.

use std::cell::RefCell;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libring::simulation::{Sim, Simulation, SimulationError};
use tokio::time::sleep;

use super::{client, quick, seconds, small};

fn failure_of_host<F: Future<Output = ()> + 'static>(main: fn() -> F) -> SimulationError {
    let scenario = async |sim: Sim| {
        sim.host("a", main);
        sleep(seconds(1)).await;
    };
    Simulation::new().try_run(scenario).unwrap_err()
}

#[track_caller]
fn assert_reports(error: &SimulationError, texts: &[&str]) {
    for text in texts {
        assert!(error.report.contains(text), "{text:?} is not in: {error}");
    }
}

#[test]
fn a_failure_names_its_seed_host_command_and_timeline() {
    let error = Simulation::new().seeds(5).try_run(async |sim| {
        client(&sim.cluster(3)).await.partition("fruit").put("apple", "red").await.unwrap();
        sim.note("</script> & more");
        sim.crash("m2");
        let seed = sim.seed();
        sim.host("a", move || async move { if seed == 3 { Err("no apples") } else { Ok(()) } });
        sleep(seconds(1)).await;
    });
    let error = error.unwrap_err();
    assert_eq!((error.seed, error.is_deterministic), (3, true));
    assert_reports(&error, &["on host \"a\"", "no apples", "RING_SEED=3 cargo test simulation::"]);
    let path = error.report.rsplit_once("timeline: ").unwrap().1;
    let page = std::fs::read_to_string(path).unwrap();
    assert!(page.contains("& more") || page.contains("\\u0026 more"), "the note is missing");
    assert!(!page.contains("</script> &"));
}

#[test]
fn a_run_fails_at_the_limit_of_virtual_time() {
    let error = Simulation::new().limit(seconds(60)).try_run(async |_| pending::<()>().await);
    assert_reports(&error.unwrap_err(), &["at 60.000 s", "limit of virtual time"]);
}

#[test]
fn an_unknown_host_is_named_with_the_known_ones() {
    let error = Simulation::new().try_run(async |sim| {
        sim.cluster(1);
        sim.crash("m2");
    });
    assert_reports(&error.unwrap_err(), &["\"m2\"", "m1"]);
}

#[test]
fn real_sockets_and_threads_fail_the_run_also_in_a_detached_task() {
    let error = failure_of_host(|| async {
        tokio::spawn(tokio::net::UdpSocket::bind("127.0.0.1:0"));
        pending::<()>().await;
    });
    assert_reports(&error, &["on host \"a\"", "real sockets"]);
    let error = failure_of_host(|| async { tokio::task::block_in_place(|| ()) });
    assert_reports(&error, &["on host \"a\"", "`block_in_place`"]);
}

#[test]
fn blocking_work_takes_no_virtual_time() {
    Simulation::new().run(async |sim| {
        let work = || std::thread::sleep(Duration::from_millis(20));
        let begun = sim.now();
        tokio::task::spawn_blocking(work).await.unwrap();
        assert_eq!(sim.now(), begun);
    });
}

#[test]
fn a_sleep_that_differs_between_runs_is_reported() {
    static LENGTH: AtomicU64 = AtomicU64::new(100);
    let error =
        failure_of_host(|| sleep(Duration::from_millis(LENGTH.fetch_add(7, Ordering::Relaxed))));
    assert!(!error.is_deterministic);
    assert_reports(&error, &["not deterministic", "on host \"a\"", "unseeded random numbers"]);
}

/// Stores an id that differs between runs, and ends with `result`.
fn store_an_id(result: Result<(), &str>) -> Result<(), SimulationError> {
    let digests = RefCell::new(Vec::new());
    let outcome = quick().try_run(async |sim| {
        let node = client(&sim.cluster_with(1, &small())).await;
        let id = format!("id-{}", digests.borrow().len());
        node.partition("users").put(id, "ada").await.unwrap();
        digests.borrow_mut().push(sim.digest());
        result
    });
    assert_ne!(digests.borrow()[0], digests.borrow()[1], "the digest covers contents");
    outcome
}

#[test]
fn other_contents_pass_and_are_mentioned_after_a_failure() {
    assert_eq!(store_an_id(Ok(())), Ok(()));
    let error = store_an_id(Err("no apples")).unwrap_err();
    assert!(error.is_deterministic, "{error}");
    assert_reports(&error, &["no apples", "other contents", "id-0 = ada", "id-1 = ada"]);
}

#[test]
fn the_calls_that_differ_are_reported_also_after_a_harmless_id() {
    let runs = AtomicU64::new(0);
    let error = quick().try_run(async |sim| {
        let users = client(&sim.cluster_with(1, &small())).await.partition("users");
        let run = runs.fetch_add(1, Ordering::Relaxed);
        users.put("same", "value").await?;
        users.put("id", run.to_string()).await?;
        match run {
            0 => users.get("ada").await.map(drop),
            _ => users.delete("bob").await.map(drop),
        }
    });
    let error = error.unwrap_err();
    assert!(!error.is_deterministic && !error.report.contains("same = value"), "{error}");
    assert_reports(&error, &["get in \"users\": ada\n  second run:", "delete in \"users\": bob"]);
}
