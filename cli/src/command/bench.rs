//! `ring bench`: measures a cluster from one client process with many calls in flight.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Args;
use hdrhistogram::Histogram;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use libring::{Bytes, Change, Error, Failure, Node, Partition};
use ring_core::rng::Rng;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::connect::connect;
use crate::exit::{self, Code, Stop};
use crate::flags::Common;
use crate::flags::time::{parse_seconds, parse_seconds_above_zero};
use crate::output;

/// `ring bench`.
#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// Number of concurrent calls
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) callers: u32,
    /// How long to measure, in whole seconds
    #[arg(long, default_value_t = 10, value_name = "TIME", value_parser = parse_seconds_above_zero)]
    pub(crate) seconds: u64,
    /// Workload: `put`, `get`, or `mixed:PERCENT` with that percentage of puts
    #[arg(long, default_value = "put", value_parser = parse_mix)]
    pub(crate) mix: Mix,
    /// Size of a value in bytes
    #[arg(long, default_value_t = 64)]
    pub(crate) value_size: usize,
    /// Number of keys
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) key_count: u64,
    /// Number of partitions that the keys are spread over; each lives in one shard
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) partitions: u64,
    /// How long to run before measuring, in whole seconds
    #[arg(long, default_value_t = 1, value_name = "TIME", value_parser = parse_seconds)]
    pub(crate) warmup: u64,
}

/// The workload of `ring bench`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mix {
    /// The percentage of calls that are puts; the others are gets.
    pub(crate) puts_percent: u64,
}

/// Writes the keys to be read, warms up, measures, and prints the results.
pub(crate) async fn run(common: &Common, args: &Bench) -> Result<(), Stop> {
    let most = crate::flags::limits::value_bytes();
    if args.value_size > most {
        let text = format!("--value-size: the limit is {most} bytes (limits.value_bytes)");
        return Err(Stop::new(Code::Usage, text));
    }
    let node = connect(common, common.timeout_or(Duration::from_secs(10))).await?;
    let load = Arc::new(Load::new(&node, args));
    if args.mix.puts_percent < 100 {
        load.fill().await?;
    }
    let start = Instant::now();
    let from = start + Duration::from_secs(args.warmup);
    let window = Window { from, to: from + Duration::from_secs(args.seconds) };
    let mut callers = JoinSet::new();
    for number in 0..args.callers {
        callers.spawn(Arc::clone(&load).call_until_end(number, window));
    }
    let calls = async {
        while let Some(caller) = callers.join_next().await {
            caller.map_err(|e| Stop::new(Code::Io, format!("a caller failed: {e}")))??;
        }
        Ok(())
    };
    let progress = async {
        tokio::select! {
            () = show_progress(&load, start, window.to) => Ok(()),
            _ = tokio::signal::ctrl_c() => {
                Err(Stop::new(Code::Unreachable, "interrupted before the end"))
            }
        }
    };
    tokio::try_join!(calls, progress)?;
    load.report(common, args)
}

/// The interval in which calls are measured.
#[derive(Clone, Copy, Debug)]
struct Window {
    from: Instant,
    to: Instant,
}

/// The workload and its results.
struct Load {
    partitions: Vec<Partition>,
    keys: u64,
    mix: Mix,
    value_size: usize,
    /// Values are slices of this buffer, so creating a value costs nothing.
    noise: Bytes,
    /// Several tallies, so that callers do not contend for one lock.
    tallies: Vec<Mutex<Tally>>,
    done: AtomicU64,
}

/// The results of calls.
#[derive(Debug)]
struct Tally {
    puts: Kind,
    gets: Kind,
    errors: BTreeMap<&'static str, u64>,
}

/// Calls of one kind.
#[derive(Debug)]
struct Kind {
    /// Calls that succeeded within the window.
    count: u64,
    /// Latency in microseconds. It includes the calls that were still in flight when the
    /// measurement window closed, so that a stall at the end of the window is visible.
    latency: Histogram<u64>,
}

impl Load {
    fn new(node: &Node, args: &Bench) -> Self {
        let mut rng = Rng::new(0);
        let noise: Vec<u8> =
            (0..args.value_size + NOISE_OFFSETS).map(|_| rng.next().to_be_bytes()[0]).collect();
        Self {
            partitions: (0..args.partitions.min(args.key_count))
                .map(|number| node.partition(&format!("bench-{number}")))
                .collect(),
            keys: args.key_count,
            mix: args.mix,
            value_size: args.value_size,
            noise: Bytes::from(noise),
            tallies: (0..TALLIES).map(|_| Mutex::new(Tally::new())).collect(),
            done: AtomicU64::new(0),
        }
    }

    /// Writes every key once, so that gets find something.
    async fn fill(self: &Arc<Self>) -> Result<(), Stop> {
        let bar = bar(self.keys, "filling {bar:40} {pos}/{len} keys");
        let mut fillers = JoinSet::new();
        for number in 0..self.partitions.len() {
            fillers.spawn(Arc::clone(self).fill_partition(number, bar.clone()));
        }
        while let Some(filled) = fillers.join_next().await {
            let filled =
                filled.map_err(|e| Stop::new(Code::Io, format!("a caller failed: {e}")))?;
            filled.map_err(|e| Stop::call("filling the keys", &e))?;
        }
        bar.finish_and_clear();
        Ok(())
    }

    async fn fill_partition(self: Arc<Self>, number: usize, bar: ProgressBar) -> Result<(), Error> {
        let mut rng = Rng::new(ring_core::ids::len_u64(number));
        let most = (FILL_BYTES / (self.value_size + 64)).clamp(1, 1000);
        let mut changes = Vec::new();
        let own = (ring_core::ids::len_u64(number)..self.keys).step_by(self.partitions.len());
        for key in own {
            changes.push(Change { key: key_name(key), value: Some(self.value(&mut rng)) });
            if changes.len() == most {
                bar.inc(ring_core::ids::len_u64(most));
                self.partitions[number].batch(std::mem::take(&mut changes)).await?;
            }
        }
        if !changes.is_empty() {
            bar.inc(ring_core::ids::len_u64(changes.len()));
            self.partitions[number].batch(changes).await?;
        }
        Ok(())
    }

    /// Runs one caller, which makes calls in sequence. A denied call ends the run.
    async fn call_until_end(self: Arc<Self>, number: u32, window: Window) -> Result<(), Stop> {
        let mut rng = Rng::new(u64::from(number));
        let place = usize::try_from(number).unwrap_or(0) % self.tallies.len();
        while Instant::now() < window.to {
            let key = rng.below(self.keys);
            let partition = &self.partitions[self.place(key)];
            let is_put = rng.below(100) < self.mix.puts_percent;
            let began = Instant::now();
            let result = if is_put {
                let value = self.value(&mut rng);
                partition.put(key_name(key), value).await.map(drop)
            } else {
                partition.get(key_name(key)).await.map(drop)
            };
            let ended = Instant::now();
            if let Err(error @ Error::Denied(_)) = &result {
                return Err(Stop::call("put", error));
            }
            if ended < window.from {
                continue;
            }
            self.done.fetch_add(1, Ordering::Relaxed);
            let mut tally = self.tallies[place].lock().unwrap_or_else(PoisonError::into_inner);
            tally.note(is_put, result, ended - began, ended < window.to);
        }
        Ok(())
    }

    /// The index of the partition that holds a key.
    fn place(&self, key: u64) -> usize {
        let place = key % ring_core::ids::len_u64(self.partitions.len());
        ring_core::ids::len_usize(place)
    }

    fn value(&self, rng: &mut Rng) -> Bytes {
        let most = ring_core::ids::len_u64(NOISE_OFFSETS);
        let from = ring_core::ids::len_usize(rng.below(most));
        self.noise.slice(from..from + self.value_size)
    }

    fn report(&self, common: &Common, args: &Bench) -> Result<(), Stop> {
        let mut total = Tally::new();
        for tally in &self.tallies {
            total.add(&tally.lock().unwrap_or_else(PoisonError::into_inner));
        }
        if common.json {
            output::json(&total.json(args))?;
        } else {
            output::write(total.text(args).as_bytes())?;
        }
        if total.puts.count + total.gets.count == 0 {
            return Err(Stop::new(Code::Unreachable, "no call succeeded"));
        }
        // The profiles that leave the runtime unoptimized are those with debug assertions.
        if cfg!(debug_assertions) {
            exit::warn(
                "this build of ring is not optimized, so its rates are several times too low; \
                 build it and the members with --release",
            );
        }
        Ok(())
    }
}

impl Tally {
    fn new() -> Self {
        Self { puts: Kind::new(), gets: Kind::new(), errors: BTreeMap::new() }
    }

    fn note(&mut self, is_put: bool, result: Result<(), Error>, took: Duration, in_window: bool) {
        let kind = if is_put { &mut self.puts } else { &mut self.gets };
        match result {
            Ok(()) => {
                kind.count += u64::from(in_window);
                let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
                kind.latency.saturating_record(micros);
            }
            Err(error) => *self.errors.entry(error_kind(&error)).or_default() += 1,
        }
    }

    fn add(&mut self, other: &Self) {
        self.puts.add(&other.puts);
        self.gets.add(&other.gets);
        for (kind, count) in &other.errors {
            *self.errors.entry(kind).or_default() += count;
        }
    }

    fn kinds(&self) -> impl Iterator<Item = (&'static str, &Kind)> {
        [("put", &self.puts), ("get", &self.gets)]
            .into_iter()
            .filter(|(_, kind)| !kind.latency.is_empty())
    }

    fn text(&self, args: &Bench) -> String {
        let rows = self.kinds().map(|(name, kind)| {
            let mut row = vec![
                String::from(name),
                kind.count.to_string(),
                (kind.count / args.seconds).to_string(),
            ];
            row.extend(kind.percentiles().iter().map(|(_, micros)| millis(*micros)));
            row
        });
        let mut text = format!(
            "{} calls in flight for {} s, values of {} bytes, {} keys in {} partitions\n\n",
            args.callers,
            args.seconds,
            args.value_size,
            args.key_count,
            args.partitions.min(args.key_count)
        );
        text.push_str(&output::table(
            &["CALL", "COUNT", "PER_SECOND", "P50", "P90", "P99", "P99.9", "MAX"],
            rows.collect(),
        ));
        for (kind, count) in &self.errors {
            text.push_str(&format!("errors: {kind}: {count}\n"));
        }
        if self.errors.is_empty() {
            text.push_str("no errors\n");
        }
        text
    }

    fn json(&self, args: &Bench) -> Value {
        let mut report = json!({
            "callers": args.callers,
            "seconds": args.seconds,
            "value_size": args.value_size,
            "keys": args.key_count,
            "partitions": args.partitions.min(args.key_count),
            "errors": self.errors,
        });
        for (name, kind) in self.kinds() {
            let mut figures =
                json!({ "count": kind.count, "per_second": kind.count / args.seconds });
            for (percentile, micros) in kind.percentiles() {
                figures[format!("{percentile}_us")] = Value::from(micros);
            }
            report[name] = figures;
        }
        report
    }
}

impl Kind {
    fn new() -> Self {
        // Up to 1 hour, with three significant digits.
        let latency = Histogram::new_with_bounds(1, 3_600_000_000, 3);
        Self { count: 0, latency: latency.expect("the bounds are in order") }
    }

    fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.latency.add(&other.latency).expect("all histograms have the same bounds");
    }

    fn percentiles(&self) -> [(&'static str, u64); 5] {
        [
            ("p50", self.latency.value_at_quantile(0.5)),
            ("p90", self.latency.value_at_quantile(0.9)),
            ("p99", self.latency.value_at_quantile(0.99)),
            ("p999", self.latency.value_at_quantile(0.999)),
            ("max", self.latency.max()),
        ]
    }
}

/// Draws a progress bar until `end`.
async fn show_progress(load: &Load, start: Instant, end: Instant) {
    let seconds = (end - start).as_secs();
    let bar = bar(seconds, "{bar:40} {pos}/{len} s  {msg}");
    let mut every = tokio::time::interval(Duration::from_millis(250));
    let mut before = 0;
    while Instant::now() < end {
        every.tick().await;
        let done = load.done.load(Ordering::Relaxed);
        bar.set_position(start.elapsed().as_secs());
        bar.set_message(format!("{} calls/s", (done - before) * 4));
        before = done;
    }
    bar.finish_and_clear();
}

/// A progress bar on stderr; hidden if stderr is not a terminal.
fn bar(len: u64, template: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style =
        ProgressStyle::with_template(template).expect("the templates in this file are valid");
    ProgressBar::with_draw_target(Some(len), ProgressDrawTarget::stderr()).with_style(style)
}

fn key_name(key: u64) -> Bytes {
    Bytes::from(format!("key-{key:010}"))
}

fn millis(micros: u64) -> String {
    format!("{}.{:02}ms", micros / 1000, micros % 1000 / 10)
}

fn error_kind(error: &Error) -> &'static str {
    match error {
        Error::Refused(_)
        | Error::Leave(_)
        | Error::Track(_)
        | Error::Key(_)
        | Error::Semaphore(_)
        | Error::Input(_)
        | Error::Topic(_) => "refused",
        Error::Denied(_) => "denied by the certificate",
        Error::Request(failure) if failure.is_outcome_unknown() => "outcome unknown",
        Error::Request(_) => "request failed",
        Error::Failed(Failure::Deadline) => "deadline, did not happen",
        Error::Failed(Failure::OutcomeUnknown) | Error::Incomplete(_) => "outcome unknown",
        Error::Failed(Failure::Interrupted) => "interrupted",
        Error::Failed(Failure::Older) => "older members",
        Error::Failed(Failure::Locked) | Error::Conflict(_) => "transactions",
        Error::Failed(Failure::DiskFull(_)) => "disk full",
        Error::Failed(Failure::Malformed) => "malformed",
        Error::Failed(Failure::Closed { .. }) => "closed",
    }
}

const TALLIES: usize = 8;
const NOISE_OFFSETS: usize = 4096;
const FILL_BYTES: usize = 1 << 20;

fn parse_mix(text: &str) -> Result<Mix, String> {
    let puts_percent = match text.split_once(':') {
        None if text == "put" => 100,
        None if text == "get" => 0,
        Some(("mixed", percent)) => percent
            .parse()
            .ok()
            .filter(|percent| *percent <= 100)
            .ok_or("the share of puts must be 0 to 100")?,
        _ => return Err(String::from("must be put, get or mixed:PERCENT")),
    };
    Ok(Mix { puts_percent })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_of_several_callers_add_up() {
        let mut total = Tally::new();
        for took in [1, 3] {
            let mut tally = Tally::new();
            tally.note(true, Ok(()), Duration::from_millis(took), true);
            tally.note(false, Ok(()), Duration::from_millis(took), false);
            tally.note(false, Err(Error::Failed(Failure::Deadline)), Duration::ZERO, true);
            total.add(&tally);
        }
        assert_eq!((total.puts.count, total.gets.count), (2, 0));
        assert_eq!(total.gets.latency.len(), 2, "late calls show in the percentiles");
        assert_eq!(total.puts.latency.max() / 100, 30);
        assert_eq!(total.errors, [("deadline, did not happen", 2)].into());
    }

    #[test]
    fn random_numbers_differ_by_stream_and_stay_below_the_bound() {
        let (mut a, mut b) = (Rng::new(0), Rng::new(1));
        assert_ne!(a.next(), b.next());
        assert!((0..1000).all(|_| a.below(7) < 7));
    }
}
