//! `bench latency`: the latency of puts that arrive at a fixed rate, beside etcd.
//!
//! The rate is half of what etcd sustains with 256 callers. A put starts when it is due, however
//! many are in flight, and its latency counts from that time. A stall therefore shows in every put
//! that it delays. Each put writes a new key, and a run writes enough to cause flushes and merges.
//! The systems take turns; the idle one may still be compacting.
//!
//! A relay adds a round-trip time between the members. The client is next to all members, and calls
//! the leader of each system, so a put needs one round trip. libring runs without gossip then,
//! because the relay does not carry datagrams.
//!
//! Not measured: loss, jitter, limited bandwidth, and servers with their own CPUs.

use std::path::Path;
use std::time::{Duration, Instant};

use ring_core::rng::Rng;
use serde_json::json;
use tokio::runtime::Runtime;

#[cfg(feature = "peers")]
use crate::cluster::etcd::{self, Etcd};
use crate::cluster::load::{self, Call, Client, Load, Outcome, Span, value};
use crate::cluster::ring::{self, Ring};
use crate::cluster::{self, SPREAD, Servers, System};
use crate::process::Directory;
use crate::report::{Columns, Section, float, median, show};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Round-trip times between the members, in ms. With 0 there is no relay.
    #[arg(long, value_delimiter = ',', default_values_t = [0, 1, 20])]
    round_trips: Vec<u64>,
    /// Puts per second [default: half of what etcd sustains, or 2000 without etcd]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// MiB of values for each system and round-trip time. The first merge begins at 128.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    mib: Option<u32>,
}

/// The results at one round-trip time.
struct Measured {
    rate: u32,
    /// The puts of libring, and of etcd if it ran.
    puts: Vec<(System, Outcome)>,
    /// The median latencies in ms of a single caller's put and acquire.
    single: [f64; 2],
}

pub(crate) fn run(
    given: &Arguments,
    default_mib: u32,
    ring: &Path,
    data: &Path,
) -> Result<Section, String> {
    let mut notes = Vec::new();
    let has_etcd = !cluster::available(&[System::Etcd], &mut notes).is_empty();
    let mib = given.mib.unwrap_or(default_mib);
    let setup = Setup { ring, data, has_etcd, mib, rate: given.rate };
    let runtime = Runtime::new().map_err(|e| format!("no runtime: {e}"))?;

    let quantiles = ["p50 ms", "p99 ms", "p99.9 ms", "max ms"];
    let labels = ["round trip ms", "puts/s", "system"];
    let mut loaded = Columns::new(&[&labels[..], &quantiles, &["errors"]].concat());
    let mut alone = Columns::new(&["round trip ms", "put of one caller, ms", "acquire, ms"]);
    let mut figures = Vec::new();
    for &millis in &given.round_trips {
        let Measured { rate, puts, single } =
            runtime.block_on(setup.measure(Duration::from_millis(millis)))?;
        for (system, outcome) in puts {
            let times = [500, 990, 999, 1000].map(|at| f64::from(outcome.permille(at)) / 1000.0);
            let labels = [millis.to_string(), show(rate.into()), system.name().to_owned()];
            let errors = [outcome.errors.to_string()];
            loaded.rows.push([&labels[..], &times.map(show), &errors].concat());
            notes.extend(outcome.error.map(|error| format!("{}: {error}", system.name())));
            figures.push(json!({
                "round_trip_ms": millis, "rate": rate, "system": system.name(),
                "p50_p99_p999_max_ms": times, "errors": outcome.errors,
            }));
        }
        alone.rows.push([millis.to_string()].into_iter().chain(single.map(show)).collect());
        figures.push(json!({ "round_trip_ms": millis, "single_put_acquire_ms": single }));
    }
    Ok(Section {
        name: String::from("latency"),
        title: String::from("puts at a fixed rate"),
        about: vec![format!(
            "Three members get {mib} MiB in values of {VALUE_BYTES} bytes under new keys, in \
             {SPREAD} partitions. A latency counts from the time at which the put was due. The \
             second table has the medians of one caller on the idle libring cluster."
        )],
        tables: vec![loaded, alone],
        notes,
        figures: figures.into(),
    })
}

struct Setup<'a> {
    ring: &'a Path,
    data: &'a Path,
    has_etcd: bool,
    mib: u32,
    rate: Option<u32>,
}

impl Setup<'_> {
    async fn measure(&self, round_trip: Duration) -> Result<Measured, String> {
        let dir = Directory::new(self.data, "latency-ring")?;
        let peer_dir = Directory::new(self.data, "latency-etcd")?;
        let mut servers = ring::start_apart(self.ring, &[], dir.path(), round_trip)?;
        let client = connect_directly(&mut servers).await?;
        let peer =
            if self.has_etcd { start_etcd(peer_dir.path(), round_trip).await? } else { None };
        // The same load warms libring up, and gives both systems some data.
        capacity(&client).await?;
        let rate = match &peer {
            Some((_, etcd)) => capacity(etcd).await? / 2,
            None => RATE_WITHOUT_PEER,
        };
        let rate = self.rate.unwrap_or(rate).max(1);

        let (mut own, mut others) = (Vec::new(), Vec::new());
        let puts = u64::from(self.mib) * (1 << 20) / u64::from(VALUE_BYTES);
        let per_turn = (u64::from(rate) * TURN_SECONDS).min(puts);
        for seed in 0..puts.div_ceil(per_turn) {
            own.push(put_at_rate(&client, rate, per_turn, seed).await);
            if let Some((_, etcd)) = &peer {
                others.push(put_at_rate(etcd, rate, per_turn, seed).await);
            }
        }
        let mut puts = vec![(System::Ring, Outcome::total(own.into_iter()))];
        puts.extend(peer.as_ref().map(|_| (System::Etcd, Outcome::total(others.into_iter()))));
        let single = single_caller(&client).await?;
        client.close().await?;
        Ok(Measured { rate, puts, single })
    }
}

/// Opens a client whose connections bypass the relays.
///
/// The members advertise their relays. A client that learns these addresses before all its
/// handshakes have ended dials them too, and its calls then take a second round trip.
async fn connect_directly(servers: &mut Servers) -> Result<Ring, String> {
    let addresses = servers.addresses.clone();
    for _ in 0..CONNECT_ATTEMPTS {
        let relayed = servers.relayed_connections();
        let client = cluster::connect(servers, || Ring::connect(&addresses, SPREAD)).await?;
        if servers.relayed_connections() == relayed {
            return Ok(client);
        }
        client.close().await?;
    }
    Err(format!("each of {CONNECT_ATTEMPTS} clients connected through a relay"))
}

#[cfg(feature = "peers")]
async fn start_etcd(dir: &Path, round_trip: Duration) -> Result<Option<(Servers, Etcd)>, String> {
    let mut servers = etcd::start_apart(dir, round_trip)?;
    let addresses = servers.addresses.clone();
    let client = cluster::connect(&mut servers, || Etcd::connect_to_leader(&addresses)).await?;
    Ok(Some((servers, client)))
}

#[cfg(not(feature = "peers"))]
async fn start_etcd(_: &Path, _: Duration) -> Result<Option<(Servers, Ring)>, String> {
    Ok(None)
}

/// The puts per second of 256 callers.
async fn capacity(client: &impl Client) -> Result<u32, String> {
    let value_bytes = VALUE_BYTES.into();
    let load = Load { call: Call::Put, callers: 256, keys: 10_000, value_bytes };
    let span = Span { warmup: Duration::from_secs(1), window: Duration::from_secs(4) };
    let outcome = load::run(load.callers(client), span, || {}).await;
    let rate = u32::try_from(outcome.done / span.window.as_secs()).unwrap_or(u32::MAX);
    outcome.error.map_or(Ok(rate), Err)
}

/// Starts `count` puts, evenly spaced, and waits for them.
async fn put_at_rate(client: &impl Client, rate: u32, count: u64, seed: u64) -> Outcome {
    let (client, runtime) = (client.clone(), tokio::runtime::Handle::current());
    // A thread sleeps more precisely than a task.
    let start_all = move || -> Vec<_> {
        let (began, mut rng) = (Instant::now(), Rng::new(seed));
        let start = |number: u64| {
            let due = began + Duration::from_secs_f64(float(number) / f64::from(rate));
            let (client, key) = (client.clone(), rng.below(KEYS));
            let value = value(&mut rng, VALUE_BYTES.into());
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            runtime.spawn(async move { client.put(key, value).await.map(|()| due.elapsed()) })
        };
        (0..count).map(start).collect()
    };
    let mut outcome = Outcome::default();
    for put in tokio::task::spawn_blocking(start_all).await.expect("starting a put cannot fail") {
        match put.await.map_err(|e| format!("a put failed: {e}")).flatten() {
            Ok(latency) => outcome.note(latency, true),
            Err(error) => outcome.fail(error),
        }
    }
    outcome
}

/// The median latencies in ms of a put, and of acquiring a free lock.
async fn single_caller(client: &Ring) -> Result<[f64; 2], String> {
    let (mut puts, mut acquires) = (Vec::new(), Vec::new());
    let mut rng = Rng::new(0);
    for number in 0..2 * SPREAD {
        let began = Instant::now();
        client.put(number, value(&mut rng, VALUE_BYTES.into())).await?;
        puts.push(began.elapsed().as_secs_f64() * 1000.0);
        let began = Instant::now();
        let lease = client.lock(number).exclusive().await.map_err(|e| e.to_string())?;
        acquires.push(began.elapsed().as_secs_f64() * 1000.0);
        lease.release().await.map_err(|e| e.to_string())?;
    }
    Ok([median(puts), median(acquires)])
}

const VALUE_BYTES: u16 = 1024;
/// With this number of random keys, nearly every put writes a new one.
const KEYS: u64 = 10_000_000_000;
const CONNECT_ATTEMPTS: u32 = 200;
const TURN_SECONDS: u64 = 10;
const RATE_WITHOUT_PEER: u32 = 2000;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use tokio::sync::Barrier;

    use super::*;

    /// Responds to no put until all have arrived.
    #[derive(Clone)]
    struct Stalled(Arc<Barrier>);

    impl Client for Stalled {
        async fn put(&self, _: u64, _: Bytes) -> Result<(), String> {
            self.0.wait().await;
            Ok(())
        }

        async fn get(&self, _: u64) -> Result<(), String> {
            Err(String::from("the benchmark only writes"))
        }
    }

    #[tokio::test]
    async fn a_stall_delays_no_arrival_and_counts_for_every_put() {
        let client = Stalled(Arc::new(Barrier::new(101)));
        let outcome = Outcome::total([put_at_rate(&client, 1000, 101, 0).await].into_iter());
        assert_eq!((outcome.done, outcome.errors), (101, 0));
        // The last put is due 100 ms after the first, and 50 ms after the median one.
        assert!(outcome.permille(500) >= 49_999 && outcome.permille(1000) >= 99_999);
    }
}
