//! The results of jobs as JSON.

use std::collections::BTreeMap;
use std::path::Path;

use libring::backup::{Listing, Missing, Recovered, RecoveredShard, Size, Summary};
use serde_json::{Value, json};

pub(super) fn summary(Summary { header, contents, bytes, checksum, .. }: &Summary) -> Value {
    json!({
        "cluster": header.cluster,
        "shards": header.shards,
        "replication": header.replication,
        "begun_ms": header.begun_ms,
        "bytes": bytes,
        "checksum": format!("{checksum:016x}"),
        "partitions": contents.partitions,
        "keys": contents.keys,
        "semaphores": contents.semaphores,
        "topics": contents.topics,
        "logs": contents.logs,
        "procs": contents.procs,
    })
}

pub(super) fn listing((whole, listing): &(Summary, Listing)) -> Value {
    let sized = |all: &BTreeMap<String, Size>, unit: &str| {
        let one =
            |(name, &Size { count, bytes })| json!({ "name": name, unit: count, "bytes": bytes });
        all.iter().map(one).collect::<Value>()
    };
    let semaphore = |(name, permits)| json!({ "name": name, "permits": permits });
    let proc = |(name, topic)| json!({ "name": name, "topic": topic });
    json!({
        "summary": summary(whole),
        "partitions": sized(&listing.partitions, "keys"),
        "semaphores": listing.semaphores.iter().map(semaphore).collect::<Value>(),
        "topics": sized(&listing.topics, "logs"),
        "procs": listing.procs.iter().map(proc).collect::<Value>(),
    })
}

pub(super) fn recovered(found: &Recovered) -> Value {
    json!({ "cluster": found.cluster, "shards": found.shards.iter().map(shard).collect::<Value>() })
}

fn shard(shard: &RecoveredShard) -> Value {
    json!({
        "shard": shard.shard.0,
        "source": shard.from.as_deref().map(Path::to_string_lossy),
        "index": shard.index.0,
        "last_ms": shard.last_ms,
        "missing": match shard.missing {
            Missing::Nothing => "nothing",
            Missing::LastWrites => "last_writes",
            Missing::All => "all",
        },
        "dropped": shard.dropped.iter().map(ToString::to_string).collect::<Value>(),
    })
}
