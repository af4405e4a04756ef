//! Counters, TTLs and operations on many keys.

use libring::{Bytes, Error, Expiry, Node, Partition, Revision, Ttl};

use crate::topic::time;
use crate::{Answer, Call, range};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("ttl", "Partition::ttl"),
    ("evictable", "Partition::lifetime"),
    ("budget", "Info::budget"),
    ("expire", "Partition::expire"),
    ("persist", "Expiry::Never"),
    ("increment", "Partition::increment"),
    ("get_many", "Partition::get_many"),
    ("delete_range", "Partition::delete_range"),
    ("clear", "Partition::clear"),
    ("partitions", "Node::partitions"),
];

pub(crate) async fn call(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (done, key) = (Answer::default(), call.bytes("key"));
    let partition = partition(node, call);
    Ok(match &*call.name {
        "ttl" => match partition.ttl(key).await? {
            None => done,
            Some(Ttl::Never) => done.with("ttl", "never"),
            Some(Ttl::WhileUp) => done.with("ttl", "while_up"),
            Some(Ttl::Left(left)) => done.with("ttl", left.as_secs().div_ceil(3600)),
        },
        "evictable" => match partition.lifetime(key).await? {
            None => done,
            Some(lifetime) => done.with("evictable", lifetime.is_evictable),
        },
        "budget" => match partition.info().await?.budget {
            None => done,
            Some(budget) => {
                let done = done.with("max_bytes", budget.max_bytes).with("bytes", budget.bytes);
                done.with("keys", budget.keys).with("evictions", budget.evictions)
            }
        },
        "expire" | "persist" if let Some(revision) = call.number("revision") => {
            let compared = partition.expire_if(key, Revision(revision), expiry(call)).await?;
            done.with("swapped", compared.swapped).with("revision", compared.revision.0)
        }
        "expire" | "persist" => {
            let revision = partition.expire(key, expiry(call)).await?;
            done.with("swapped", revision.is_some()).with("revision", revision.map_or(0, |it| it.0))
        }
        "increment" => {
            let by = call.text("by").parse().expect("a number");
            done.with("value", partition.increment_with(key, by, expiry(call)).await?)
        }
        "get_many" => {
            let keys: Vec<Bytes> = call.all("key").flatten().collect();
            let values = partition.get_many(keys.clone()).await?;
            keys.iter().zip(values).fold(done, |answer, (key, found)| match found {
                Some(found) => {
                    let revision = found.revision.0.to_string();
                    answer.bytes("item", &[key, &found.value, revision.as_bytes()])
                }
                None => answer.bytes("absent", &[key]),
            })
        }
        "delete_range" => done.with("deleted", partition.delete_range(range(call)).await?),
        "clear" => done.with("deleted", partition.clear().await?),
        _ => {
            let mut names = node.partitions().await?;
            names.retain(|name| name.starts_with(&call.text("prefix")));
            names.sort();
            names.iter().fold(done, |answer, name| answer.bytes("name", &[name.as_bytes()]))
        }
    })
}

pub(crate) fn partition(node: &Node, call: &Call) -> Partition {
    let partition = node.partition(&call.text("in"));
    match call.number("max_bytes") {
        Some(max_bytes) => partition.with_max_bytes(max_bytes),
        None => partition,
    }
}

pub(crate) fn expiry(call: &Call) -> Expiry {
    match time(call, "ttl_ms") {
        Some(ttl) => Expiry::After(ttl),
        None if let Some(ms) = call.number("at_ms") => Expiry::At(ms),
        None if call.is("while_up") => Expiry::WhileUp,
        None if call.is("keep_ttl") => Expiry::Keep,
        None => Expiry::Never,
    }
}
