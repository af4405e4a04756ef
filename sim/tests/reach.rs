//! Requires that the suites vary every setting of core, and make every call. The lists come from
//! core itself, so a new field, variant or method fails a test until it is used or exempted.
//!
//! # Limits
//! A call counts as made if the simulator's source builds it. Only coverage points and planted bugs
//! show that seeds get there.

mod source;

use std::collections::{BTreeMap, BTreeSet};

use sim::cluster::config_of;
use sim::swarm::{Options, Suite};

use source::{File, files, variants, words};

/// Names that are not reached, each with the reason.
type Exemptions = &'static [(&'static str, &'static str)];

const CONSTANT_SETTINGS: Exemptions = &[
    ("limits.cache_bytes", "the runtime applies it"),
    ("cluster", "it is only compared; the trials of `gossip` meet another cluster"),
];

const UNUSED_VARIANTS: Exemptions = &[
    ("Expiry::Lease", "the node puts it in place of `Expiry::WhileUp`"),
    ("Expiry::Evictable", "clients build it with `Expiry::evictable`"),
    ("Op::IncrementWith", "clients build it with `Op::increment`"),
    ("Want::Life", "the node acquires it for ephemeral keys"),
    ("JobCommand::Complete", "workers build it with `Attempt::complete`"),
    ("JobCommand::Fail", "workers build it with `Attempt::fail`"),
    ("JobCommand::Report", "workers build it with `Attempt::report`"),
    ("JobCommand::Fire", FOR_SCHEDULES),
    ("JobCommand::FireLate", FOR_SCHEDULES),
    ("JobCommand::PlanCron", FOR_SCHEDULES),
    ("JobCommand::RewindCron", FOR_SCHEDULES),
    ("JobQuery::Workers", "the node sends it after `JobQuery::WorkerStarted`"),
    ("ProcOp::Bury", FOR_PROCS),
    ("ProcOp::Claim", FOR_PROCS),
    ("ProcOp::Keep", FOR_PROCS),
    ("ProcOp::StoreError", FOR_PROCS),
    ("Ending::Bury", FOR_PROCS),
    ("Idle::Disabled", FOR_PROCS),
    ("TopicOp::ReadEnd", FOR_PROCS),
    ("TopicOp::Register", FOR_PROCS),
    ("TopicOp::Unregister", FOR_PROCS),
    ("TopicQuery::LastAttempt", FOR_PROCS),
    ("TopicQuery::Range", RETIRED),
    ("TopicQuery::Tail", RETIRED),
    ("TopicQuery::Next", RETIRED),
    ("TopicQuery::Claims", RETIRED),
    ("TopicQuery::Topics", RETIRED),
    ("TopicQuery::Procs", RETIRED),
    ("JobQuery::Status", RETIRED),
    ("JobQuery::Queues", RETIRED),
    ("JobQuery::Get", RETIRED),
    ("JobQuery::Jobs", RETIRED),
];
const RETIRED: &str = "it is retired; `shard/tests/topic/logs.rs` sees it refused";
const FOR_SCHEDULES: &str = "a leader sends it itself, for the schedules of `SetCron`";
const FOR_PROCS: &str = "the node sends it itself, for the claims and procs of its callers";

const UNUSED_METHODS: Exemptions = &[
    ("accept_loss", "no plan may lose a write; `node/tests/doubt.rs` calls it"),
    ("cancel_finalization", "it only drops a result; `node/tests/finalize.rs` calls it"),
    ("expect_cluster", "a run has one cluster at a time; `node/tests/former_peers.rs` calls it"),
    ("is_replaced", "a run has one cluster at a time; `runtime/tests/outage.rs` replaces one"),
    ("note_diverged", "the runtime's store keeps the mark; `tests/tests/repair.rs` restarts one"),
    ("note_lost_directory", "simulated files do not vanish; `tests/tests/files.rs` removes some"),
    ("on_resolved", "the simulated network has no host names; `node/tests/names.rs` has"),
    ("refill_replica_for", "it is `refill_replica` with a line of log output"),
    ("set_gossip_address", "simulated addresses are fixed; `node/tests/membership.rs` changes one"),
    ("use_gateway", "simulated clients have no secret to lack; `node/tests/tunnel.rs` calls it"),
];

/// The code that calls a node on behalf of a client. The simulator drives the last two.
const CALLERS: [&str; 7] = [
    "sim/src/workload",
    "sim/src/swarm",
    "sim/src/chaos",
    "sim/src/jobs",
    "sim/src/world/process",
    "core/src/backup/take",
    "core/src/reader",
];

/// The modules that declare the enums of calls.
const DECLARED_IN: [&str; 2] = ["core/src/call/", "core/src/shard/"];

/// The number of plans of each suite that are examined.
const SEEDS: u64 = 64;

#[test]
fn some_plan_varies_each_setting() {
    let mut values: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for suite in Suite::all() {
        let options = Options { suite, ..Options::default() };
        for plan in (0..SEEDS).map(|seed| options.plan_of(seed)) {
            for machine in 0..plan.members + plan.spares + plan.clients {
                for (field, value) in fields(&format!("{:#?}", config_of(&plan, machine))) {
                    values.entry(field).or_default().insert(value);
                }
            }
        }
    }
    assert!(values.contains_key("detector.probe_interval"), "nested fields are listed");

    let constant = values.into_iter().filter(|(_, values)| values.len() == 1);
    require_exempt(constant.map(|(field, _)| field), CONSTANT_SETTINGS, "vary it in a plan");
}

#[test]
fn some_client_builds_each_variant_of_a_call() {
    let (core, sim) = (files("core/src"), files("sim/src"));
    let is_caller = |file: &&File| CALLERS.iter().any(|path| file.path.starts_with(path));
    let callers: Vec<&File> = core.iter().chain(&sim).filter(is_caller).collect();
    // Other modules have unrelated enums of the same names.
    let declares = |file: &&File| DECLARED_IN.iter().any(|path| file.path.starts_with(path));
    let enums: Vec<(&str, &str)> = core.iter().filter(declares).flat_map(File::enums).collect();

    let (mut seen, mut next, mut unused) = (BTreeSet::from(["Action"]), vec!["Action"], Vec::new());
    while let Some(name) = next.pop() {
        let texts = enums.iter().filter(|(other, _)| *other == name).map(|(_, text)| text);
        for (variant, fields) in texts.flat_map(|text| variants(text)) {
            if !callers.iter().any(|file| file.builds(name, variant)) {
                unused.push(format!("{name}::{variant}"));
                continue;
            }
            let nested = enums.iter().map(|(name, _)| *name);
            let nested = nested.filter(|name| words(&fields).any(|word| word == *name));
            next.extend(nested.filter(|name| seen.insert(*name)));
        }
    }
    assert!(seen.contains("JobQuery"), "nested enums are listed");

    require_exempt(unused, UNUSED_VARIANTS, "make the call in a workload");
}

#[test]
fn the_simulator_calls_each_method_of_a_node() {
    let (core, sim) = (files("core/src/node"), files("sim/src/world"));
    let methods: Vec<&str> = core.iter().flat_map(|file| file.methods_of("Node")).collect();
    assert!(methods.contains(&"submit") && methods.contains(&"flush"), "methods are listed");

    let is_called = |name: &str| {
        let forms = [format!("node.{name}("), format!("Node::{name}(")];
        sim.iter().any(|file| forms.iter().any(|form| file.has(form)))
    };
    let unused = methods.into_iter().filter(|name| !is_called(name));
    require_exempt(unused.map(String::from), UNUSED_METHODS, "call it in the simulated process");
}

/// The fields of a struct and of the structs in it, from its `{:#?}`, each with its value.
fn fields(text: &str) -> Vec<(String, String)> {
    let (mut found, mut structs) = (Vec::<(String, String)>::new(), Vec::new());
    for line in text.lines().skip(1) {
        let depth = (line.len() - line.trim_start().len()) / 4;
        let field = line.trim_start().split_once(": ").filter(|_| depth == structs.len() + 1);
        match field {
            Some((name, value)) if value.ends_with('{') => structs.push(name),
            Some((name, value)) => {
                let path = Vec::from_iter(structs.iter().copied().chain([name]));
                found.push((path.join("."), value.to_owned()));
            }
            None if depth == structs.len() => drop(structs.pop()),
            None => found.last_mut().expect("a value has begun").1.push_str(line),
        }
    }
    found
}

/// Requires that the missed names are exactly the exempted ones.
fn require_exempt(missed: impl IntoIterator<Item = String>, exemptions: Exemptions, remedy: &str) {
    let missed = BTreeSet::from_iter(missed);
    let exempt = BTreeSet::from_iter(exemptions.iter().map(|(name, _)| String::from(*name)));
    let new = Vec::from_iter(missed.difference(&exempt));
    assert!(new.is_empty(), "no suite reaches {new:?}: {remedy}, or exempt it with a reason");
    let stale = Vec::from_iter(exempt.difference(&missed));
    assert!(stale.is_empty(), "{stale:?} are reached or gone: remove their exemptions");
}
