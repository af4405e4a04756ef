//! `bench scale`: how cost grows with work, and whether the bounds under heavy load hold.
//!
//! Every measurement has a new `ring serve` process with default options, and a client in this
//! process. A *bound* is one load with a limit that must hold. A *dimension* is a quantity, such as
//! the number of keys, whose cost is measured at a usual size and at ten times that size. A failed
//! measurement is reported as a row, and the other measurements still run.
//!
//! Not measured: replication, except in `members` and `crowd`; a cold page cache; TLS.

mod bounds;
pub(crate) mod crowd;
mod data;
pub(crate) mod rig;
mod soak;
mod waiters;

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use self::bounds::Verdict;
use self::rig::{Figures, Outcome, Rig};
use crate::process::Directory;
use crate::report::{Columns, Section, show};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Parts to run; `bounds` and `dimensions` stand for all of their kind [default: all but
    /// `soak`]
    #[arg(value_parser = PossibleValuesParser::new(names()))]
    parts: Vec<String>,
    /// Tiny sizes and short waits: shows that the parts run. The figures mean nothing.
    #[arg(long)]
    quick: bool,
}

/// A load at a size `n`.
type Load<T> = for<'a> fn(&'a mut Rig, u64) -> Pin<Box<dyn Future<Output = Outcome<T>> + 'a>>;

struct Part<T> {
    name: &'static str,
    /// For a bound, a description of its load. For a dimension, the unit of its size.
    what: &'static str,
    /// The size in a normal run and in a quick run.
    sizes: [u64; 2],
    load: Load<T>,
}

macro_rules! parts {
    ($($name:literal, $sizes:expr, $load:path, $what:literal;)*) => {
        &[$(Part {
            name: $name,
            what: $what,
            sizes: $sizes,
            load: |rig, n| Box::pin($load(rig, n)),
        }),*]
    };
}

const BOUNDS: &[Part<Verdict>] = parts! {
    "responses", [8 << 20, 8 << 10], bounds::responses,
        "64 concurrent gets of 8 MiB; 500 watches of one key of 100 KiB";
    "info", [5_000_000, 2000], bounds::info, "`info()` of 5 million keys";
    "reclaim", [1024, 1], bounds::reclaim, "all of 1 GiB deleted";
    "queue", [500_000, 1000], bounds::queue, "first key after 500,000 deleted keys";
    "watches", [2000, 40], bounds::watches, "2,000 idle watches";
    "expiry", [1_000_000, 100], bounds::expiry, "a million keys that expire together";
    "crowd", [5000, 8], crowd::crowd, "5,000 clients with a single connection, on five members";
};

/// Bounds that take many minutes, and run only if they are named.
const LONG_BOUNDS: &[Part<Verdict>] = parts! {
    "soak", [1_000_000, 20], soak::soak, "a million of every named thing, created and deleted";
};

const DIMENSIONS: &[Part<Figures>] = parts! {
    "keys", [500_000, 100], data::keys, "keys of 100 B, in random order";
    "tombstones", [50_000, 100], data::tombstones, "deleted keys before the first";
    "deleted", [40, 1], data::deleted, "MiB of keys and records, all deleted";
    "retention", [200, 1], data::retention, "MiB written to a topic that retains 50 MiB";
    "partitions", [20_000, 10], data::partitions, "partitions";
    "topics", [20_000, 10], data::topics, "topics";
    "procs", [10_000, 10], data::procs, "procs with a topic each";
    "lock-names", [100_000, 10], data::lock_names, "lock names";
    "semaphore-names", [20_000, 10], data::semaphore_names, "semaphore names";
    "held-locks", [5000, 10], data::held_locks, "held locks";
    "ttl-keys", [100_000, 10], data::ttl_keys, "keys with a TTL";
    "values", [800, 1], data::values, "KiB in a value";
    "transaction", [400, 2], data::transaction, "puts in a transaction";
    "overwrites", [5, 1], data::overwrites, "overwrites of 10 MB, in memory";
    "memory-keys", [50_000, 100], data::memory_keys, "keys in memory";
    "idle-watches", [200, 2], waiters::idle_watches, "watches of other keys";
    "deliveries", [200, 2], waiters::deliveries, "watches of a key; tails or procs of a topic";
    "claims", [200, 2], waiters::claims, "waiting claims";
    "lock-waiters", [200, 2], waiters::lock_waiters, "waiters of one lock";
    "hot-key", [10, 1], waiters::hot_key, "transactions on one key";
    "large-gets", [4, 1], waiters::large_gets, "concurrent gets of 1 MiB";
    "large-put", [103, 1], waiters::large_put, "KiB in a put beside an idle watch";
    "stalled", [40, 1], waiters::stalled, "MiB written beside a stalled watch and subscriber";
    "open-scans", [4, 1], waiters::open_scans, "open scans beside writes";
    "clients", [500, 1], waiters::clients, "short-lived clients";
    "members", [3, 1], waiters::members, "members";
};

fn names() -> Vec<&'static str> {
    let bounds = BOUNDS.iter().chain(LONG_BOUNDS).map(|part| part.name);
    let dimensions = DIMENSIONS.iter().map(|part| part.name);
    ["bounds", "dimensions"].into_iter().chain(bounds).chain(dimensions).collect()
}

pub(crate) fn run(given: &Arguments, ring: PathBuf, data: PathBuf) -> Result<Section, String> {
    let mut run = Run { ring, data, quick: given.quick, notes: Vec::new(), figures: Vec::new() };
    let is_selected = |kind: &str, name: &str| {
        given.parts.is_empty() || given.parts.iter().any(|part| part == kind || part == name)
    };
    let mut bounds = Columns::new(&["part", "load", "must hold", "measured", "holds"]);
    for part in BOUNDS.iter().filter(|part| is_selected("bounds", part.name)) {
        bounds.rows.push(run.bound(part, TIME_MAX)?);
    }
    for part in LONG_BOUNDS.iter().filter(|part| given.parts.iter().any(|name| name == part.name)) {
        bounds.rows.push(run.bound(part, 20 * TIME_MAX)?);
    }
    let mut dimensions = Columns::new(&["part", "N", "figure", "at N", "at 10 N", "ratio"]);
    for part in DIMENSIONS.iter().filter(|part| is_selected("dimensions", part.name)) {
        dimensions.rows.extend(run.dimension(part)?);
    }
    let mut about = vec![String::from(
        "One member on disk with default options, unless a row says otherwise. Times are the \
         member's CPU time; only the latency during `info()` is wall time.",
    )];
    about.extend(given.quick.then(|| String::from("Quick run: sizes and waits are tiny.")));
    Ok(Section {
        name: String::from("scale"),
        title: String::from("how cost grows with work"),
        about,
        tables: [bounds, dimensions].into_iter().filter(|table| !table.rows.is_empty()).collect(),
        notes: run.notes,
        figures: run.figures.into(),
    })
}

struct Run {
    ring: PathBuf,
    data: PathBuf,
    quick: bool,
    /// The reasons for the failed measurements.
    notes: Vec<String>,
    figures: Vec<Value>,
}

impl Run {
    fn bound(&mut self, part: &Part<Verdict>, time_max: Duration) -> Result<Vec<String>, String> {
        let verdict = self.measure(part, part.sizes[usize::from(self.quick)], time_max)?;
        let holds = verdict.as_ref().is_some_and(|verdict| verdict.holds);
        let Verdict { bound, measured, .. } =
            verdict.unwrap_or(Verdict { bound: "", measured: String::from(FAILED), holds });
        self.figures.push(json!({ "part": part.name, "measured": measured, "holds": holds }));
        let holds = if holds { "yes" } else { "**no**" };
        Ok([part.name, part.what, bound, &measured, holds].map(String::from).into())
    }

    fn dimension(&mut self, part: &Part<Figures>) -> Result<Vec<Vec<String>>, String> {
        let n = part.sizes[usize::from(self.quick)];
        let both = [self.measure(part, n, TIME_MAX)?, self.measure(part, 10 * n, TIME_MAX)?];
        let labels: Vec<&str> = match both.iter().flatten().next() {
            Some(figures) => figures.iter().map(|(label, _)| *label).collect(),
            None => vec![""],
        };
        let mut rows = Vec::new();
        for (k, label) in labels.into_iter().enumerate() {
            let values = both.each_ref().map(|figures| Some(figures.as_ref()?[k].1));
            self.figures.push(json!({ "part": part.name, "n": n, "figure": label, "at": values }));
            let ratio = values[0].zip(values[1]).map_or(f64::NAN, |(usual, ten)| ten / usual);
            let [usual, ten] = values.map(|value| value.map_or_else(|| FAILED.into(), show));
            let (name, size) = if k == 0 {
                (part.name, format!("{n} {}", part.what))
            } else {
                ("", String::new())
            };
            rows.push(vec![name.into(), size, label.into(), usual, ten, show(ratio)]);
        }
        Ok(rows)
    }

    /// Runs a load on a new member. If the load fails, returns `None` and adds a note with the
    /// reason.
    fn measure<T>(
        &mut self,
        part: &Part<T>,
        n: u64,
        time_max: Duration,
    ) -> Result<Option<T>, String> {
        eprintln!("scale: {} at {n}", part.name);
        let dir = Directory::new(&self.data, "scale")?;
        // Dropping the runtime ends every task that the load has left running.
        let runtime = Runtime::new().map_err(|e| format!("cannot start worker threads: {e}"))?;
        let outcome: Outcome<T> = runtime.block_on(async {
            let mut rig = Rig::start(&self.ring, dir.path(), self.quick).await?;
            let outcome = timeout(time_max, (part.load)(&mut rig, n)).await;
            rig.check()?;
            outcome.map_err(|_| format!("not done after {} s", time_max.as_secs()))?
        });
        let note = |error| self.notes.push(format!("`{}` {FAILED} at {n}: {error}", part.name));
        Ok(outcome.map_err(note).ok())
    }
}

const FAILED: &str = "failed";
/// The longest that one measurement may take.
const TIME_MAX: Duration = Duration::from_secs(180);
