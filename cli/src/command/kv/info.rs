//! The description of a partition, for `ring kv info` and the console.

use libring::MemberId;
use libring::diagnostics::{Budget, Info};
use serde_json::{Value, json};

use crate::output;
use crate::output::events::Names;

/// A table for the partition, and another for its budget if it has one.
pub(super) fn text(name: &str, info: &Info, names: &Names) -> String {
    let partition = output::table(
        &["PARTITION", "SHARD", "LEADER", "REPLICAS", "KEYS", "BYTES", "REVISION"],
        vec![vec![
            output::show(name.as_bytes()),
            info.shard.0.to_string(),
            info.leader.map_or_else(|| String::from("none"), |leader| names.name(leader)),
            names_of(&info.replicas, names).join(","),
            info.keys.to_string(),
            info.bytes.to_string(),
            info.revision.0.to_string(),
        ]],
    );
    let budget = info.budget.map(budget_table).unwrap_or_default();
    format!("{partition}\n{budget}").trim_end().to_owned()
}

pub(crate) fn json(name: &str, info: &Info, names: &Names) -> Value {
    json!({
        "partition": name,
        "shard": info.shard.0,
        "leader": info.leader.map(|leader| names.name(leader)),
        "replicas": names_of(&info.replicas, names),
        "voters": names_of(&info.voters, names),
        "keys": info.keys,
        "bytes": info.bytes,
        "revision": info.revision.0,
        "applied": info.applied.0,
        "budget": info.budget.map(json_of_budget),
    })
}

pub(crate) fn json_of_budget(Budget { max_bytes, bytes, keys, evictions, .. }: Budget) -> Value {
    json!({ "max_bytes": max_bytes, "bytes": bytes, "keys": keys, "evictions": evictions })
}

fn budget_table(budget: Budget) -> String {
    output::table(
        &["BUDGET", "USED", "EVICTABLE KEYS", "EVICTIONS"],
        vec![vec![
            output::bytes(budget.max_bytes),
            output::bytes(budget.bytes),
            budget.keys.to_string(),
            budget.evictions.to_string(),
        ]],
    )
}

fn names_of(members: &[MemberId], names: &Names) -> Vec<String> {
    members.iter().map(|&member| names.name(member)).collect()
}
