//! Runs are deterministic: the same seed gives the same trace, to the last message and nanosecond.

use std::time::Duration;

use serde_json::Value as Json;
use sim::plan::shrink::{shrink, size};
use sim::plan::{Fault, Loss, Plan, Scheduled, Target};
use sim::swarm::{Class, Failure, Options, Report, Suite, run_and_free, run_plan, run_seed};

#[test]
fn the_same_seed_gives_the_same_trace() {
    let options = Options { chaos: Some(Duration::from_secs(20)), ..Options::default() };
    for seed in [3, 11, 42] {
        let first = run_seed(seed, &options);
        let again = std::thread::spawn({
            let options = options.clone();
            move || run_seed(seed, &options)
        });
        let again = again.join().expect("a run catches its panics");
        assert_eq!(first.trace_hash, again.trace_hash, "seed {seed}");
        assert_eq!(first.history, again.history, "seed {seed}");
        assert!(first.counts.invoked > 100, "seed {seed}: {:?}", first.counts);
    }
}

#[test]
fn another_seed_gives_another_trace() {
    let options = Options { calm: true, chaos: Some(Duration::from_secs(5)), ..Options::default() };
    assert_ne!(run_seed(1, &options).trace_hash, run_seed(2, &options).trace_hash);
}

/// A timeline shows leaders, faults and calls, and recording it does not change the run.
#[test]
fn a_timeline_shows_the_run_and_does_not_change_it() {
    let options = Options { chaos: Some(Duration::from_secs(4)), ..Options::default() };
    let mut plan = Options { suite: Suite::Steady, ..options }.plan_of(1);
    let generated = plan.clone();
    (plan.shards, plan.clients, plan.workload.padding) = (1, 0, 0);
    plan.workload.watchers = 1; // its calls are not in the history
    plan.faults = vec![
        Scheduled { at: 2 * SECOND, fault: Fault::Crash(Target::Machine(0), SECOND) },
        Scheduled { at: 3 * SECOND, fault: Fault::OneWay(1, 0, SECOND / 2) },
    ];

    let (plain, drawn) = (run_plan(&plan, &Options::default()), run_with_timeline(&plan));
    assert!(plain.passed() && plain.timeline.is_none(), "{plain}");
    assert_eq!((plain.trace_hash, &plain.history), (drawn.trace_hash, &drawn.history));

    let data = data_of(&drawn);
    let spans = data["spans"].as_array().expect("a list");
    let tenths = |machine: u64, text: &str| {
        let span = spans.iter().find(|span| span["machine"] == machine && span["text"] == text)?;
        Some([span["from"].as_u64()?, span["to"].as_u64()?].map(|time| time * 10 / SECOND))
    };
    assert_eq!(tenths(0, "crash"), Some([20, 30]));
    assert_eq!(tenths(1, "cannot reach n1"), Some([30, 35]));
    assert!(spans.iter().any(|span| span["kind"] == "leader" && span["group"] == 1));
    assert!(data["calls"].as_array().expect("a list").len() > drawn.history.operations().len());
    assert!(data["moment"].is_null());

    let problem = String::from("</script><b>");
    let failure = Some(Failure { class: Class::Safety, problem });
    let failed = Report { plan: generated, failure, ..drawn };
    assert_eq!(data_of(&failed)["failure"], "safety: </script><b>");
    let printed = failed.to_string();
    assert!(printed.contains(" 1 --steady --chaos 4 --timeline seed-1.html\n"), "{printed}");

    plan.limits.append_entries = 0; // the first member to start panics
    let data = data_of(&run_with_timeline(&plan));
    assert!(data["failure"].as_str().is_some_and(|text| text.starts_with("crash: ")), "{data}");
    assert_eq!(data["moment"], data["end"]);
}

fn run_with_timeline(plan: &Plan) -> Report {
    run_plan(plan, &Options { timeline: true, ..Options::default() })
}

/// Extracts the data from a timeline page. The script element ends where a browser would end it.
fn data_of(report: &Report) -> Json {
    let mut page = Vec::new();
    report.write_timeline(&mut page).expect("the run has a timeline");
    let page = String::from_utf8(page).expect("the page is text");
    let (_, rest) = page.split_once("application/json\">").expect("the page has data");
    let (data, _) = rest.split_once("</script").expect("the data ends");
    serde_json::from_str(data).expect("the data is JSON")
}

const SECOND: u64 = 1_000_000_000;

/// A real failure keeps its class when shrunk, and the saved result fails in the
/// same way.
#[test]
fn a_real_failure_stays_what_it_was() {
    let mut plan = Plan::steady(5);
    plan.chaos = Duration::from_secs(8);
    plan.faults.retain(|fault| fault.at < 8_000_000_000);
    plan.limits.session_window = 0; // not valid: every process refuses it
    let found = run_plan(&plan, &Options::default()).failure.expect("it panics");
    assert_eq!(found.class, Class::Crash);
    let alike = |plan: &Plan| {
        let failure = run_plan(plan, &Options::default()).failure;
        failure.is_some_and(|failure: Failure| failure.is_like(&found))
    };

    let small = shrink(&plan, 500, alike).plan;
    assert!(small.faults.is_empty() && size(&small) < size(&plan), "{small}");
    assert!(alike(&Plan::parse(&small.to_text()).expect("the text is a serialized plan")));
}

/// A run frees its state whether it passes, panics or times out, so one process can do
/// thousands of runs.
#[test]
fn a_run_leaves_nothing_behind() {
    let passing = Plan { chaos: Duration::from_secs(5), ..Plan::steady(1).calm() };
    let mut panicking = passing.clone();
    panicking.limits.append_entries = 0;
    let mut stuck = passing.clone();
    stuck.faults = (0..stuck.members)
        .map(|m| Scheduled { at: 4_000_000_000, fault: Fault::Lose(m, Loss::Gone) })
        .collect();

    let ends = [None, Some(Class::Crash), Some(Class::Liveness)];
    for (plan, end) in [passing, panicking, stuck].iter().zip(ends) {
        let (report, is_freed) = run_and_free(plan);
        assert_eq!(report.failure.as_ref().map(|failure| failure.class), end, "{report}");
        assert!(is_freed, "{end:?}");
    }
}

/// A member that has lost its newest WAL segment does not start, and the others continue.
#[test]
fn a_lost_newest_segment_is_refused() {
    let plans = (0..).map(|seed| Plan::steady(seed).calm());
    for mut plan in plans.filter(|plan| plan.members == 3 && plan.replication == 3).take(2) {
        plan.chaos = Duration::from_secs(15);
        let fault = Fault::Lose(1, Loss::NewestSegment);
        plan.faults = vec![Scheduled { at: 10_000_000_000, fault }];
        let (report, _) = run_and_free(&plan);
        assert!(report.failure.is_none(), "{report}");
        assert_eq!(report.faults, (1, 0), "{report}");
    }
}
