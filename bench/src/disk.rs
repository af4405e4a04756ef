//! `bench disk`: the disk space and the written bytes of JSON values under random keys.
//!
//! One member is loaded in batches. Once its merges have ended, a full compaction moves the rest of
//! the data from the WAL to tables. The tables are compared with what lz4 gives for the same sorted
//! keys and values in blocks of 4 KiB. Random gets then begin with an empty page cache.
//!
//! Not measured: replication, overwrites, and single puts, of whose CPU time the store takes a much
//! smaller share. The kernel counts no written bytes on a tmpfs.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use libring::{Change, Node, Partition};
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use serde_json::json;
use tokio::runtime::Runtime;

use crate::backup::uncache;
use crate::cluster::load::value;
use crate::process::Directory;
use crate::report::{Columns, Section, float, show};
use crate::scale::rig::{Figures, MIB, Outcome, Rig, each};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// MB of keys and values [default: 3000]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    mb: Option<u64>,
    /// Load random bytes instead of JSON.
    #[arg(long)]
    random: bool,
}

pub(crate) fn run(
    given: &Arguments,
    default_mb: u64,
    ring: &Path,
    data: &Path,
) -> Result<Section, String> {
    let batches = (given.mb.unwrap_or(default_mb) * 1_000_000).div_ceil(BATCH_KEYS * PAIR_BYTES);
    let load = Load { batches, is_random: given.random };
    let reference = load.reference();
    let dir = Directory::new(data, "disk")?;
    let runtime = Runtime::new().map_err(|e| e.to_string())?;
    let figures = runtime.block_on(measure(ring, dir.path(), load, reference));
    Ok(section(load, reference, &[("libring", figures.map_err(|e| e.to_string())?)]))
}

async fn measure(ring: &Path, dir: &Path, load: Load, reference: Reference) -> Outcome<Figures> {
    let rig = Rig::start(ring, dir, false).await?;
    let keys = load.batches * BATCH_KEYS;
    let put = |batch| {
        let partition = partition(&rig.node, batch);
        let change = move |number| Change { key: key(number), value: Some(load.value(number)) };
        async move { partition.batch(numbers(batch).map(change).collect()).await }
    };
    let fill = async {
        each(load.batches, 4, put).await?;
        for _ in 0..SETTLE_SECONDS_MAX {
            if rig.busy(Duration::from_secs(1)).await < IDLE_PERCENT {
                return Outcome::Ok(());
            }
        }
        Err("the member does not become idle".into())
    };
    let put_micros = rig.cost(keys, fill).await?;
    let (written, rss) = (rig.written_bytes()?, rig.rss());
    let disk_bytes = (rig.disk("store") + rig.disk("log")) * float(MIB);

    let member = rig.node.members().first().ok_or("the client knows no member")?.id;
    let table_bytes = float(rig.node.compact(member, |_| ()).await?.now.store_bytes);
    rig.settle().await;
    uncache(dir)?;
    let get = |seed| {
        let number = Rng::new(seed).below(keys);
        let partition = partition(&rig.node, number / BATCH_KEYS);
        async move {
            let found = partition.get(key(number)).await?;
            found
                .filter(|it| it.value == load.value(number))
                .ok_or("a value is wrong or missing")?;
            Outcome::Ok(())
        }
    };
    let gets = keys.div_ceil(KEYS_PER_GET);
    let get_micros = rig.cost(gets, each(gets, 64, get)).await?;
    Ok(vec![
        ("disk with the WAL, MB", disk_bytes / 1e6),
        ("tables, MB", table_bytes / 1e6),
        ("tables / lz4", table_bytes / float(reference.lz4_bytes)),
        ("bytes written per byte", float(written) / float(reference.bytes)),
        ("RSS, MiB", rss),
        ("peak RSS, MiB", rig.peak_rss()),
        ("put, µs", put_micros),
        ("cold get, µs", get_micros),
    ])
}

fn section(load: Load, reference: Reference, rows: &[(&str, Figures)]) -> Section {
    let mut table = Columns::new(&["store"]);
    table.header.extend(rows[0].1.iter().map(|&(label, _)| String::from(label)));
    for &(name, ref figures) in rows {
        let cells = figures.iter().map(|&(_, figure)| show(figure));
        table.rows.push([String::from(name)].into_iter().chain(cells).collect());
    }
    let Reference { bytes, lz4_bytes } = reference;
    Section {
        name: String::from("disk"),
        title: String::from("disk space and written bytes"),
        about: vec![format!(
            "One member receives {} MB: {} random keys with values of {}, in batches of \
             {BATCH_KEYS}. In blocks of 4 KiB, lz4 gives {} MB. Times are the member's CPU time \
             per key, including merges. One round.",
            show(float(bytes) / 1e6),
            show(float(load.batches * BATCH_KEYS)),
            if load.is_random { "random bytes" } else { "JSON" },
            show(float(lz4_bytes) / 1e6),
        )],
        tables: vec![table],
        notes: Vec::new(),
        figures: json!({ "bytes": bytes, "lz4_bytes": lz4_bytes, "stores": rows }),
    }
}

/// The data. Each key and value is a function of its number.
#[derive(Clone, Copy)]
struct Load {
    batches: u64,
    is_random: bool,
}

/// The size of all keys and values, before and after lz4.
#[derive(Clone, Copy, Default)]
struct Reference {
    bytes: u64,
    lz4_bytes: u64,
}

impl Load {
    fn value(self, number: u64) -> Bytes {
        let mut rng = Rng::new(1).fork(number);
        if self.is_random { value(&mut rng, VALUE_BYTES) } else { order(&mut rng).into() }
    }

    /// Compresses each partition's keys and values in the order of the keys.
    fn reference(self) -> Reference {
        let (mut reference, mut pending) = (Reference::default(), Vec::new());
        let mut count = |block: &[u8]| {
            reference.bytes += len_u64(block.len());
            reference.lz4_bytes += len_u64(lz4_flex::compress(block).len());
        };
        for first in 0..PARTITIONS {
            let all = (first..self.batches).step_by(len_usize(PARTITIONS)).flat_map(numbers);
            let mut keys = Vec::from_iter(all.map(|number| (key(number), number)));
            keys.sort_unstable();
            for (key, number) in keys {
                pending.extend_from_slice(&key);
                pending.extend_from_slice(&self.value(number));
                if pending.len() >= BLOCK_BYTES {
                    count(pending.drain(..BLOCK_BYTES).as_slice());
                }
            }
        }
        count(&pending);
        reference
    }
}

fn partition(node: &Node, batch: u64) -> Partition {
    node.partition(&format!("p{}", batch % PARTITIONS))
}

fn numbers(batch: u64) -> std::ops::Range<u64> {
    batch * BATCH_KEYS..(batch + 1) * BATCH_KEYS
}

fn key(number: u64) -> Bytes {
    format!("order/{:016x}", Rng::new(number).next()).into()
}

/// An order of a shop, as about [`VALUE_BYTES`] of JSON.
fn order(rng: &mut Rng) -> String {
    let mut pick = |words: &[&'static str]| words[len_usize(rng.below(len_u64(words.len())))];
    let first = pick(&["anna", "bruno", "chen", "divya", "emeka", "fatima", "goran", "hana"]);
    let last = pick(&["silva", "kim", "novak", "okafor", "patel", "rossi", "smith", "weber"]);
    let city = pick(&["Lisbon", "Seoul", "Prague", "Lagos", "Pune", "Turin", "Leeds", "Bonn"]);
    let status = pick(&["pending", "paid", "shipped", "delivered", "returned"]);
    let [customer, zip, month, day, hour, minute] =
        [9_999_999, 99_999, 12, 28, 23, 59].map(|most| 1 + rng.below(most));
    let [high, low, payment] = [rng.next(), rng.next(), rng.next()];
    let items = Vec::from_iter((0..2 + rng.below(3)).map(|_| {
        let [sku, quantity, cents] = [999_999, 5, 20_000].map(|most| 1 + rng.below(most));
        format!(r#"{{"sku":"SKU-{sku:06}","quantity":{quantity},"price_cents":{cents}}}"#)
    }));
    format!(
        "{{\"id\":\"{high:016x}{low:016x}\",\"status\":\"{status}\",\
         \"created_at\":\"2026-{month:02}-{day:02}T{hour:02}:{minute:02}:00Z\",\
         \"customer\":{{\"id\":{customer},\"name\":\"{first} {last}\",\
         \"email\":\"{first}.{last}@example.com\"}},\
         \"shipping\":{{\"city\":\"{city}\",\"postal_code\":\"{zip:05}\"}},\"currency\":\"EUR\",\
         \"payment\":{{\"method\":\"card\",\"id\":\"pi_{payment:016x}\"}},\"items\":[{}]}}",
        items.join(",")
    )
}

const VALUE_BYTES: usize = 470;
/// The mean length of a key and its value.
const PAIR_BYTES: u64 = 492;
const BATCH_KEYS: u64 = 1000;
const PARTITIONS: u64 = 64;
const BLOCK_BYTES: usize = 4096;
/// With one get for this many keys, few gets read a page that an earlier one has read.
const KEYS_PER_GET: u64 = 100;
/// A member that uses less of a core has finished its merges.
const IDLE_PERCENT: f64 = 3.0;
const SETTLE_SECONDS_MAX: u64 = 600;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_json_of_the_stated_length_and_compress_to_about_half() {
        let load = Load { batches: 1, is_random: false };
        serde_json::from_slice::<serde_json::Value>(&load.value(0)).unwrap();
        let Reference { bytes, lz4_bytes } = load.reference();
        assert!((bytes / BATCH_KEYS).abs_diff(PAIR_BYTES) < 10, "{bytes}");
        assert!((40..55).contains(&(lz4_bytes * 100 / bytes)), "{lz4_bytes} of {bytes}");
    }
}
