//! Partitions and their keys.

use libring::{Bytes, Expect, Expiry, Node, Range, Revision, ScanError, Ttl};
use ring_cli_bulk::lines::{is_broken_json, is_json};
use ring_core::ids::len_u64;
use serde_json::{Value, json};

use super::PAGE_ROWS;
use super::listing::READ_BYTES_MAX;
use super::shown::{self, Content, Hex};
use crate::command::kv::info;
use crate::exit::{Code, Stop};
use crate::output;
use crate::output::events::Names;

pub(super) async fn partitions(
    node: &Node,
    prefix: &str,
    after: Option<String>,
) -> Result<Value, Stop> {
    let listed = node.partitions_page(prefix, after.as_deref(), PAGE_ROWS + 1).await;
    let mut names = listed.map_err(|e| Stop::call("list of partitions", &e))?;
    let next = (names.len() > PAGE_ROWS).then(|| names[PAGE_ROWS - 1].clone());
    names.truncate(PAGE_ROWS);
    Ok(json!({ "rows": names, "next": next }))
}

/// The use of a partition's budget.
pub(super) async fn budget(node: &Node, name: &str) -> Result<Value, Stop> {
    let found = node.partition(name).budget().await;
    let found = found.map_err(|e| Stop::call("read of a budget", &e))?;
    Ok(json!({ "budget": found.map(info::json_of_budget) }))
}

/// The size of a partition. Its leader counts every key.
pub(super) async fn partition(node: &Node, name: &str) -> Result<Value, Stop> {
    let found = node.partition(name).info().await.map_err(|e| Stop::call("count of keys", &e))?;
    Ok(info::json(name, &found, &Names::of(&node.members())))
}

/// One page of the keys with a prefix. Long keys or values make the page shorter.
pub(super) async fn list(
    node: &Node,
    partition: &str,
    Hex(prefix): Hex,
    from: Option<Hex>,
) -> Result<Value, Stop> {
    let from = from.map(|Hex(from)| from).unwrap_or_default();
    let range = Range::prefix(prefix).from(from).limit(len_u64(PAGE_ROWS + 1));
    let mut scan = node.partition(partition).scan(range);
    let failed = |error: ScanError| Stop::call("scan", &error.into());
    let (mut rows, mut key_bytes, mut value_bytes) = (Vec::new(), 0, 0);
    while let Some(item) = scan.next().await.map_err(failed)? {
        let key = output::hex(&item.key);
        if rows.len() == PAGE_ROWS || key_bytes > KEYS_BYTES_MAX || value_bytes > READ_BYTES_MAX {
            return Ok(json!({ "rows": rows, "next": key }));
        }
        key_bytes += item.key.len();
        value_bytes += item.value.len();
        rows.push(json!({
            "key": key,
            "label": shown::label(&item.key),
            "value": shown::content(&item.value, PREVIEW_BYTES_MAX),
            "revision": item.revision.0,
        }));
    }
    Ok(json!({ "rows": rows, "next": null }))
}

/// One key. Its `value` is null if the key does not exist.
pub(super) async fn get(node: &Node, partition: &str, Hex(key): Hex) -> Result<Value, Stop> {
    let partition = node.partition(partition);
    let (found, lifetime) =
        tokio::join!(partition.get(key.clone()), partition.lifetime(key.clone()));
    let found = found.map_err(|e| Stop::call("get", &e))?;
    let lifetime = lifetime.map_err(|e| Stop::call("read of a TTL", &e))?;
    let expiry = match lifetime.map(|lifetime| lifetime.ttl) {
        Some(Ttl::Left(left)) => format!("in {}", output::span(left)),
        Some(Ttl::WhileUp) => String::from("with its writer"),
        Some(Ttl::Never) | None => String::from("never"),
    };
    Ok(json!({
        "label": shown::label(&key),
        "value": found.as_ref().map(|found| shown::content(&found.value, VALUE_BYTES_MAX)),
        "revision": found.map_or(0, |found| found.revision.0),
        "expires": expiry,
        "is_evictable": lifetime.is_some_and(|lifetime| lifetime.is_evictable),
    }))
}

/// Replaces the value of a key if the key still has `revision`. The key keeps its expiry.
/// Unless `is_lenient` is set, broken JSON is not saved, and the reply has its `json_error`.
pub(super) async fn replace(
    node: &Node,
    partition: &str,
    Hex(key): Hex,
    revision: u64,
    value: Content,
    is_lenient: bool,
) -> Result<Value, Stop> {
    let (partition, revision) = (node.partition(partition), Revision(revision));
    let changed = || {
        let text = "the key was changed or deleted after the edit began, so nothing was saved: \
                    cancel the edit, and start again from the current value";
        Stop::new(Code::No, text)
    };
    let found = partition.get(key.clone()).await.map_err(|e| Stop::call("get", &e))?;
    let found = found.filter(|found| found.revision == revision).ok_or_else(changed)?;
    // The browser receives only the start of an oversized value, so saving would truncate it.
    if found.value.len() > VALUE_BYTES_MAX {
        let text = "the value is too long to edit in the console: use `ring kv put`";
        return Err(Stop::new(Code::Refused, text));
    }
    let value = Bytes::from(value);
    if !is_lenient && let Some(error) = json_error(&found.value, &value) {
        return Ok(json!({ "json_error": error }));
    }
    let expect = Expect::Revision(revision);
    let set = partition.compare_and_set_with(key, expect, value, Expiry::Keep).await;
    let set = set.map_err(|e| Stop::call("compare-and-set", &e))?;
    set.swapped.then(|| json!({ "revision": set.revision.0 })).ok_or_else(changed)
}

/// The syntax error of a new value that was meant as JSON. That is evident from the value itself,
/// as for `ring kv put`, or because it replaces an object or an array.
fn json_error(old: &[u8], new: &[u8]) -> Option<String> {
    let was_json = matches!(old.trim_ascii_start(), [b'{' | b'[', ..]) && is_json(old);
    let is_broken = is_broken_json(new) || (was_json && !is_json(new));
    // Skipping a value is faster, but reports a trailing comma less clearly.
    let error = is_broken.then(|| serde_json::from_slice::<Value>(new).err())??;
    Some(error.to_string())
}

/// The length up to which a value is shown whole, and can be edited.
const VALUE_BYTES_MAX: usize = 128 << 10;
/// How many leading bytes of each value a list shows.
const PREVIEW_BYTES_MAX: usize = 160;
/// A page ends once its keys exceed this size.
const KEYS_BYTES_MAX: usize = 128 << 10;
