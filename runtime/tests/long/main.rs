//! Typical bugs of applications. Chaos finds each one, and its corrected version passes the same
//! seeds.

#![expect(clippy::unwrap_used, reason = "tests")]

#[path = "../common/hosts.rs"]
mod hosts;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::pending;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::simulation::{Sim, Simulation};
use libring::{Claim, CommitOptions, HandlerError, Node, ProcSettings, ProcessorSettings};
use tokio::time::sleep;

use hosts::{client, seconds, small};

/// Runs a scenario with its bug until a seed fails, and without the bug up to that seed.
fn find(symptom: &str, scenario: impl AsyncFn(Sim, bool)) {
    let simulation = Simulation::new().tick(Duration::from_millis(10));
    let error = simulation.clone().seeds(20).try_run(async |sim| scenario(sim, true).await);
    let error = error.unwrap_err();
    assert!(error.is_deterministic && error.report.contains(symptom), "{error}");
    simulation.seeds(error.seed).run(async |sim| scenario(sim, false).await);
}

/// Runs `main` on two hosts beside a cluster, under chaos. Returns a client.
async fn run_twice(sim: &Sim, main: impl AsyncFn(Node) + 'static) -> Node {
    let (join, main) = (sim.cluster_with(3, &small()), Rc::new(main));
    for name in ["a", "b"] {
        let (join, main) = (join.clone(), Rc::clone(&main));
        sim.host(name, move || {
            let (join, main) = (join.clone(), Rc::clone(&main));
            async move { main(client(&join).await).await }
        });
    }
    // Unoptimized, ten minutes would take too long.
    sim.chaos(seconds(if cfg!(debug_assertions) { 120 } else { 600 })).await;
    client(&join).await
}

#[test]
fn a_write_after_a_lost_lease_is_found() {
    find("a stale write", async |sim, has_bug| {
        let newest = RefCell::new(0);
        let main = async move |node: Node| loop {
            let Ok(lease) = node.lock("file").exclusive().await else { continue };
            sleep(seconds(3)).await;
            if has_bug || lease.is_held() {
                assert!(newest.replace(lease.token().0) < lease.token().0, "a stale write");
            }
        };
        run_twice(&sim, main).await;
    });
}

#[test]
fn a_side_effect_that_is_not_idempotent_is_found() {
    find("charged twice", async |sim, has_bug| {
        let (charged, doubles) = (Arc::new(Mutex::new(BTreeSet::new())), Arc::new(Mutex::new(0)));
        let counted = Arc::clone(&doubles);
        let charge = move |claim: Claim| {
            let order = claim.records()[0].id;
            let mut charged = charged.lock().unwrap();
            if has_bug || !charged.contains(&order) {
                *counted.lock().unwrap() += u32::from(!charged.insert(order));
            }
            async {
                sleep(seconds(1)).await;
                Ok::<_, HandlerError>(Vec::new())
            }
        };
        let main = async move |node: Node| {
            let settings = ProcessorSettings::new(&["orders"]).shared();
            let settings = settings.proc(ProcSettings::new().max_reclaims(1000));
            while node.topic("orders").commit_all(["order"; 200]).await.is_err() {}
            loop {
                let started = node.processor_with("pay", settings.clone(), charge.clone()).await;
                if let Ok(_processor) = started {
                    pending::<()>().await;
                }
            }
        };
        run_twice(&sim, main).await;
        assert_eq!(*doubles.lock().unwrap(), 0, "orders were charged twice");
    });
}

#[test]
fn a_retry_after_an_unknown_outcome_is_found() {
    find("committed twice", async |sim, has_bug| {
        let last = RefCell::new(0);
        let main = async move |node: Node| loop {
            let order = last.replace_with(|last| *last + 1).to_string();
            let options = CommitOptions::new();
            let options = if has_bug { options } else { options.dedupe(order.clone()) };
            let orders = node.topic("orders").with_deadline(seconds(1));
            while orders.commit_with(order.clone(), options.clone()).await.is_err() {}
            sleep(Duration::from_millis(200)).await;
        };
        let node = run_twice(&sim, main).await;
        sleep(seconds(15)).await;
        let orders = node.topic("orders").range(..).collect().await.unwrap();
        let distinct: BTreeSet<_> = orders.iter().map(|order| &order.body).collect();
        assert_eq!(distinct.len(), orders.len(), "orders were committed twice");
    });
}
