//! `bench cluster`: the performance of three member processes on one machine with 1 and 8 client
//! processes, compared with etcd and redis under the same load.
//!
//! Every system is started once, with its data on the same file system, and filled with the same
//! keys. Each caller makes one call at a time. The callers of a process share one connection per
//! server, so that a system can coalesce its writes. The machine's speed varies, so in each round
//! the systems take short turns under each load. Ratios compare figures of the same round. One
//! system is under load at a time; the others stay up and may still be compacting.
//!
//! Not measured: a network (all traffic is on loopback), servers with their own CPUs (servers and
//! clients share the cores, so CPU time per call limits throughput), large values, a data set
//! larger than memory, failures.
//!
//! redis is one server without replicas, and its reads are plain reads. It shows the limit of one
//! disk and offers weaker guarantees. etcd has one Raft group. The system `libring` uses one
//! partition, and so one Raft group too. The system `libring, spread` uses 64 partitions, whose
//! leaders are spread over all three members. `libring, gateway` is the same with clients that
//! use a single connection. In `libring, embedded`, the members themselves make the calls.

pub(crate) mod clients;
#[cfg(feature = "peers")]
pub(crate) mod etcd;
pub(crate) mod load;
#[cfg(feature = "peers")]
mod redis;
mod relay;
pub(crate) mod ring;
mod rounds;

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::{Value, json};

use self::load::{Caller, Client, Outcome, Span};
use self::relay::Relay;
pub(crate) use self::rounds::{Plan, run};
use crate::process::{Server, own_cpu};
use crate::report::{Columns, float, median, range, show};

/// A system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum System {
    /// One partition.
    Ring,
    /// Keys spread over 64 partitions.
    Spread,
    /// As `spread`, and each client process connects to only one member.
    Gateway,
    /// As `spread`, and the callers run inside the three members.
    Embedded,
    Etcd,
    Redis,
    /// Used only in the benchmarks `topics` and `queues`.
    #[value(skip)]
    JetStream,
}

/// The processes of one system.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) servers: Vec<Server>,
    pub(crate) addresses: Vec<String>,
    /// The relays through which the servers reach each other, if any.
    relays: Vec<Relay>,
}

/// The key of a measurement: the call and the number of callers.
pub(crate) type Place = (&'static str, usize);

/// The measurements of each load and system, in round order.
pub(crate) type Results = BTreeMap<(Place, System), Vec<Measured>>;

/// One measurement of one round.
#[derive(Debug)]
pub(crate) struct Measured {
    round: usize,
    pub(crate) per_second: f64,
    pub(crate) p50: u32,
    p99: u32,
    /// CPU time of each server and of all client processes, in µs per call.
    servers: Vec<f64>,
    client: f64,
    errors: u64,
    /// The text of one of the errors.
    error: Option<String>,
}

impl Servers {
    pub(crate) fn new(servers: Vec<Server>, addresses: Vec<String>) -> Self {
        Self { servers, addresses, relays: Vec::new() }
    }

    /// The number of connections that the relays have accepted so far.
    pub(crate) fn relayed_connections(&self) -> usize {
        self.relays.iter().map(Relay::connections).sum()
    }

    /// The CPU time that each server has used.
    pub(crate) fn cpu(&self) -> Vec<Duration> {
        self.servers.iter().map(Server::cpu).collect()
    }
}

impl System {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ring => "libring",
            Self::Spread => "libring, spread",
            Self::Gateway => "libring, gateway",
            Self::Embedded => "libring, embedded",
            Self::Etcd => "etcd",
            Self::Redis => "redis",
            Self::JetStream => "JetStream",
        }
    }

    /// Starts the system's servers. For libring, they run the program `ring` with the extra
    /// `flags`.
    fn start(self, ring: &Path, flags: &[String], dir: &Path) -> Result<Servers, String> {
        match self {
            Self::Ring | Self::Spread | Self::Gateway => ring::start_with(ring, flags, dir),
            // The processes that make the calls are the servers.
            Self::Embedded => Ok(Servers::new(Vec::new(), ring::addresses()?)),
            #[cfg(feature = "peers")]
            Self::Etcd => etcd::start(dir),
            #[cfg(feature = "peers")]
            Self::Redis => redis::start(dir),
            #[cfg(not(feature = "peers"))]
            Self::Etcd | Self::Redis => unreachable!("left out by `available`"),
            Self::JetStream => unreachable!("`topics` starts it"),
        }
    }

    /// The reason why the system cannot be measured here, if any.
    fn missing(self) -> Option<String> {
        let program = match self {
            Self::Ring | Self::Spread | Self::Gateway | Self::Embedded => return None,
            Self::Etcd => "etcd",
            Self::Redis => "redis-server",
            Self::JetStream => return crate::topics::peer_missing(),
        };
        if !cfg!(feature = "peers") {
            return Some(format!("{program}: this was built without --features peers"));
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path).any(|dir| dir.join(program).exists());
        (!found).then(|| format!("{program} is not on the path: see bench/peers.sh"))
    }
}

/// Starts a relay to each address, unless `round_trip` is zero. Also returns the addresses to dial.
fn relays_to(
    addresses: &[String],
    round_trip: Duration,
) -> Result<(Vec<Relay>, Vec<String>), String> {
    if round_trip.is_zero() {
        return Ok((Vec::new(), addresses.to_vec()));
    }
    let relays = addresses.iter().map(|address| Relay::start(address, round_trip));
    let relays = relays.collect::<Result<Vec<_>, _>>().map_err(|e| format!("no relay: {e}"))?;
    let addresses = relays.iter().map(Relay::address).collect();
    Ok((relays, addresses))
}

/// Returns the systems that can be measured, and adds a note for each skipped system.
pub(crate) fn available(systems: &[System], notes: &mut Vec<String>) -> Vec<System> {
    let mut found = Vec::new();
    for system in systems {
        match system.missing() {
            None => found.push(*system),
            Some(why) => notes.push(format!("Left out: {why}")),
        }
    }
    found
}

/// A task that runs with a client of any system.
pub(crate) trait Use {
    type Output;
    fn call(
        self,
        client: &impl Client,
        servers: &Servers,
    ) -> impl Future<Output = Result<Self::Output, String>>;
}

/// Starts a system and runs a task with a client. The client is then closed, and the servers keep
/// running.
pub(crate) fn with_client<U: Use>(
    system: System,
    ring: &Path,
    dir: &Path,
    task: U,
) -> Result<(Servers, U::Output), String> {
    let mut servers = system.start(ring, &[], dir)?;
    use_client(system, &mut servers, task).map(|output| (servers, output))
}

/// Runs a task against running servers, with a new client on its own tokio runtime.
fn use_client<U: Use>(system: System, servers: &mut Servers, task: U) -> Result<U::Output, String> {
    let runtime = tokio::runtime::Runtime::new().map_err(|e| format!("no runtime: {e}"))?;
    let addresses = servers.addresses.clone();
    runtime.block_on(async {
        match system {
            System::Ring | System::Spread | System::Gateway | System::Embedded => {
                let partitions = if system == System::Ring { 1 } else { SPREAD };
                let open = || ring::Ring::open(&addresses, partitions, system == System::Gateway);
                let client = connect(servers, open).await?;
                let output = task.call(&client, servers).await?;
                client.close().await.map(|()| output)
            }
            #[cfg(feature = "peers")]
            System::Etcd => {
                let client = connect(servers, || etcd::Etcd::connect(&addresses)).await?;
                task.call(&client, servers).await
            }
            #[cfg(feature = "peers")]
            System::Redis => {
                let client = connect(servers, || redis::Redis::connect(&addresses)).await?;
                task.call(&client, servers).await
            }
            #[cfg(not(feature = "peers"))]
            System::Etcd | System::Redis => unreachable!("left out by `available`"),
            System::JetStream => unreachable!("JetStream has no key-value load"),
        }
    })
}

/// Connects, and retries until the servers acknowledge a write.
pub(crate) async fn connect<C: Client, F: Future<Output = Result<C, String>>>(
    servers: &mut Servers,
    open: impl Fn() -> F,
) -> Result<C, String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for server in &mut servers.servers {
            server.check()?;
        }
        let opened = match open().await {
            Ok(client) => client.put(0, Bytes::from_static(b"first")).await.map(|()| client),
            Err(problem) => Err(problem),
        };
        match opened {
            Ok(client) => return Ok(client),
            Err(problem) if Instant::now() >= deadline => return Err(problem),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Runs rounds in which libring and a `peer` system take turns. Errors are added to `notes`.
pub(crate) fn beside(
    peer: System,
    rounds: usize,
    notes: &mut Vec<String>,
    mut run_round: impl FnMut(System, usize) -> Result<Vec<(Place, Measured)>, String>,
) -> Result<Results, String> {
    let all = [System::Ring, System::Spread, peer];
    let systems = available(&all, notes);
    let mut results = Results::new();
    for round in 0..rounds {
        // Rotate the order, so that each round starts with a different system.
        for k in 0..systems.len() {
            let system = systems[(round + k) % systems.len()];
            let measured =
                run_round(system, round).map_err(|e| format!("{}: {e}", system.name()))?;
            for (place, measured) in measured {
                let problem = measured.problem(place);
                notes.extend(problem.map(|problem| format!("{}, {problem}", system.name())));
                results.entry((place, system)).or_default().push(measured);
            }
        }
    }
    Ok(results)
}

/// Runs the callers. Measures their calls, and the CPU time of the servers and of this process.
pub(crate) async fn measure(
    servers: &Servers,
    round: usize,
    span: Span,
    callers: Vec<impl Caller>,
) -> Measured {
    let mut times: Vec<Vec<Duration>> = Vec::new();
    let look = || {
        let mut used = servers.cpu();
        used.push(own_cpu());
        times.push(used);
    };
    let outcome = load::run(callers, span, look).await;
    Measured::new(round, span.window, outcome, &times)
}

impl Measured {
    fn new(round: usize, window: Duration, outcome: Outcome, times: &[Vec<Duration>]) -> Self {
        let done = float(outcome.done);
        let [before, after] = times else { unreachable!("a window has a start and an end") };
        let mut used: Vec<f64> = after
            .iter()
            .zip(before)
            .map(|(after, before)| after.saturating_sub(*before).as_secs_f64() * 1e6 / done)
            .collect();
        let client = used.pop().expect("the client's entry is last");
        Self {
            round,
            per_second: done / window.as_secs_f64(),
            p50: outcome.permille(500),
            p99: outcome.permille(990),
            servers: used,
            client,
            errors: outcome.errors,
            error: outcome.error,
        }
    }

    /// Describes the errors of a measurement, if any.
    pub(crate) fn problem(&self, (call, callers): Place) -> Option<String> {
        let Self { round, errors, error, .. } = self;
        let error = error.as_ref()?;
        let round = round + 1;
        Some(format!("round {round}, {call} by {callers}: {errors} errors, one of them: {error}"))
    }

    /// CPU time of all processes, in µs per call.
    pub(crate) fn cpu(&self) -> f64 {
        self.of_servers() + self.client
    }

    fn of_servers(&self) -> f64 {
        // The sum of no floats is -0.0.
        self.servers.iter().sum::<f64>().abs()
    }
}

/// The rates of each system, as a table and by round.
pub(crate) fn rates(results: &Results) -> (Columns, Vec<Value>) {
    let rows = results.iter().map(|(((call, callers), system), rounds)| {
        ([json!(call), json!(callers), json!(system.name())], rounds)
    });
    rates_by(["call", "callers", "system"], rows)
}

/// As [`rates`], but each row has several label columns, whose headings are `names`.
fn rates_by<'a, const N: usize>(
    names: [&str; N],
    rows: impl Iterator<Item = ([Value; N], &'a Vec<Measured>)>,
) -> (Columns, Vec<Value>) {
    let speed = ["calls/s", "min", "max", "p50 ms", "p99 ms"];
    let cost = ["CPU µs/call", "servers", "client", "errors"];
    let mut rates = Columns::new(&[&names[..], &speed, &cost].concat());
    let mut figures = Vec::new();
    let text = |label: &Value| label.as_str().map_or_else(|| label.to_string(), String::from);
    for (labels, rounds) in rows {
        let of = |figure: fn(&Measured) -> f64| median(rounds.iter().map(figure));
        let (least, most) = range(rounds.iter().map(|m| m.per_second));
        let errors: u64 = rounds.iter().map(|m| m.errors).sum();
        let cells = [
            show(of(|m| m.per_second)),
            show(least),
            show(most),
            show(of(|m| f64::from(m.p50) / 1e3)),
            show(of(|m| f64::from(m.p99) / 1e3)),
            show(of(Measured::cpu)),
            show(of(Measured::of_servers)),
            show(of(|m| m.client)),
            errors.to_string(),
        ];
        rates.rows.push(labels.iter().map(text).chain(cells).collect());
        figures.extend(rounds.iter().map(|m| {
            let mut figure = json!({
                "round": m.round,
                "per_second": m.per_second, "p50_us": m.p50, "p99_us": m.p99, "errors": m.errors,
                "cpu_us_per_call": { "servers": m.servers, "client": m.client },
            });
            for (name, label) in names.iter().zip(&labels) {
                figure[name] = label.clone();
            }
            figure
        }));
    }
    (rates, figures)
}

/// A key of 20 bytes.
pub(crate) fn key_name(key: u64) -> Bytes {
    Bytes::from(format!("bench-key-{key:010}"))
}

/// Partitions of [`System::Spread`].
pub(crate) const SPREAD: u64 = 64;
/// The number of concurrent callers that write the keys before the measurements.
pub(crate) const FILLERS: usize = 256;
/// How long a system may take to come up.
const TIMEOUT: Duration = Duration::from_secs(60);
