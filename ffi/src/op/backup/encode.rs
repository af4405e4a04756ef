//! The results of backup, restore and recovery jobs, as JSON.
#![expect(clippy::disallowed_types, reason = "released signatures have B-trees")]

use std::collections::BTreeMap;

use libring::backup::{Listing, Recovered, Size, Summary};
use serde_json::{Value, json};

pub(super) fn listing((whole, listing): &(Summary, Listing)) -> Value {
    let sized = |all: &BTreeMap<String, Size>, unit: &str| {
        let one =
            |(name, &Size { count, bytes })| json!({ "name": name, unit: count, "bytes": bytes });
        all.iter().map(one).collect::<Value>()
    };
    let semaphore = |(name, permits)| json!({ "name": name, "permits": permits });
    let proc = |(name, topic)| json!({ "name": name, "topic": topic });
    json!({
        "summary": whole,
        "partitions": sized(&listing.partitions, "keys"),
        "semaphores": listing.semaphores.iter().map(semaphore).collect::<Value>(),
        "topics": sized(&listing.topics, "logs"),
        "procs": listing.procs.iter().map(proc).collect::<Value>(),
    })
}

pub(super) fn recovered(found: &Recovered) -> Value {
    json!({ "cluster": found.cluster, "shards": found.shards })
}
