//! Members that join, leave, are lost, are replaced and return, under faults.

use sim::plan::{Change, Fault, Plan};
use sim::swarm::{Options, Suite, run_seed};

use crate::reach::pass_and_serve;

fn churn() -> Options {
    Options { suite: Suite::Churn, ..Options::default() }
}

/// No acknowledged write is lost across membership changes, and the final placement is correct.
#[test]
fn every_seed_passes() {
    pass_and_serve(Suite::Churn, 10);
}

/// No acknowledged write is lost, and the final placement is correct, while the number of replicas
/// changes too.
#[test]
fn every_seed_passes_while_the_number_of_replicas_changes() {
    pass_and_serve(Suite::Replicas, 6);
}

/// Replicas end spread over the zones, and no member fills its disk, while zones fail and members
/// are removed.
#[test]
fn every_seed_passes_with_zones_removals_and_full_disks() {
    pass_and_serve(Suite::Production, 10);
}

#[test]
fn a_seed_is_run_alike_again() {
    let first = run_seed(3, &churn());
    assert_eq!(first.trace_hash, run_seed(3, &churn()).trace_hash);
}

/// Plans cover small and large sets of initial members, sequential and simultaneous joins, and
/// every kind of change.
#[test]
fn plans_have_every_change() {
    let plans: Vec<Plan> = (0..300).map(Plan::churning).collect();
    let changes: Vec<&Change> = plans
        .iter()
        .flat_map(|plan| &plan.faults)
        .filter_map(|scheduled| {
            let Fault::Churn(change) = &scheduled.fault else { return None };
            Some(change)
        })
        .collect();
    let has =
        |predicate: fn(&Change) -> bool| changes.iter().filter(|change| predicate(change)).count();
    assert!(has(|change| matches!(change, Change::Join(..))) > 300);
    assert!(has(|change| matches!(change, Change::Leave(..))) > 300);
    assert!(has(|change| matches!(change, Change::LeaveAndDie(..))) > 100);
    assert!(has(|change| matches!(change, Change::Bury(_))) > 100);
    assert!(has(|change| matches!(change, Change::Renew(..))) > 300);
    assert!(has(|change| matches!(change, Change::Revive(_))) > 300);
    assert!(has(|change| matches!(change, Change::Uninform(..))) > 100);
    assert!(has(|change| matches!(change, Change::Forget(..))) > 100);
    assert!(has(|change| matches!(change, Change::Abandon(..))) > 20);
    assert!(has(|change| matches!(change, Change::Copy(_))) > 100);
    assert!(has(|change| matches!(change, Change::Restore(_))) > 100);
    let born = |more: usize| {
        let begin = |plan: &&Plan| plan.birth.is_some() && plan.begin() >= plan.members + more;
        plans.iter().filter(begin).count()
    };
    assert!(born(0) > 50, "plans with peer discovery");
    assert!(born(1) > 10, "plans with more machines in discovery than are expected");
    for members in [1, 3, 5] {
        assert!(plans.iter().any(|plan| plan.members == members && plan.limits.moves == 1));
    }
    for plan in plans {
        assert!(plan.members + plan.spares <= 8 && plan.spares > 0, "{plan}");
        assert_eq!(Plan::parse(&plan.to_text()).expect("the text is a serialized plan"), plan);
    }
}
