//! The results of backup, restore and recovery jobs, as JSON.

use libring::backup::{Listing, Merged, Recovered, Size, Summary};
use serde_json::{Value, json};

pub(super) fn listing((whole, listing): &(Summary, Listing)) -> Value {
    let partition =
        |(name, &Size { count, bytes })| json!({ "name": name, "keys": count, "bytes": bytes });
    let topic =
        |(name, &Size { count, bytes })| json!({ "name": name, "logs": count, "bytes": bytes });
    let semaphore = |(name, permits)| json!({ "name": name, "permits": permits });
    let proc = |(name, topic)| json!({ "name": name, "topic": topic });
    json!({
        "summary": whole,
        "partitions": listing.partitions.iter().map(partition).collect::<Value>(),
        "semaphores": listing.semaphores.iter().map(semaphore).collect::<Value>(),
        "topics": listing.topics.iter().map(topic).collect::<Value>(),
        "procs": listing.procs.iter().map(proc).collect::<Value>(),
    })
}

pub(super) fn merged(Merged { written, kept, skipped, .. }: Merged) -> Value {
    json!({ "written": written, "kept": kept, "skipped": skipped })
}

pub(super) fn recovered(found: &Recovered) -> Value {
    json!({ "cluster": found.cluster, "shards": found.shards })
}
