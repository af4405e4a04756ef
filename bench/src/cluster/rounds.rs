//! Runs the rounds of `bench cluster` and builds the tables. A *contender* is one system in one
//! build and configuration.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use super::clients;
use super::load::{Call, Client, Load, Span};
use super::{FILLERS, Measured, Servers, System, Use, available, rates_by, ring, use_client};
use crate::piped::Process;
use crate::process::{Directory, Server};
use crate::report::{Columns, Section, median, range};

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) systems: Vec<System>,
    /// Other builds to measure as [`System::Spread`], each `RING` or `RING,BENCH`.
    pub(crate) builds: Vec<String>,
    /// Other numbers of shards to measure as [`System::Spread`].
    pub(crate) shards: Vec<u32>,
    pub(crate) calls: Vec<Call>,
    /// Numbers of calls in flight, over all client processes.
    pub(crate) callers: Vec<usize>,
    /// Numbers of client processes.
    pub(crate) clients: Vec<usize>,
    pub(crate) rounds: usize,
    pub(crate) window: Duration,
    pub(crate) value_bytes: usize,
    pub(crate) keys: u64,
    /// Where data directories are made.
    pub(crate) data: PathBuf,
}

/// A system in one build and configuration.
struct Contender {
    name: String,
    system: System,
    /// The program that libring's members run, and its extra flags.
    ring: PathBuf,
    flags: Vec<String>,
    /// The program of the client processes.
    bench: PathBuf,
}

/// The processes of a contender. The fields are dropped in this order.
struct Running {
    system: System,
    clients: Vec<Process>,
    servers: Servers,
    _dir: Directory,
}

/// The parameters of one load, which label a row of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    call: Call,
    callers: usize,
    clients: usize,
}

/// The measurements of all rounds, keyed by load and contender number.
type Results = BTreeMap<(Row, usize), Vec<Measured>>;

pub(crate) fn run(plan: &Plan, ring: &Path) -> Result<Section, String> {
    let (rows, mut notes) = (plan.rows(), Vec::new());
    let widest = rows.iter().max_by_key(|row| (row.clients, row.callers));
    let widest = *widest.ok_or("--clients: must be between 1 and the value of --callers")?;
    let contenders = plan.contenders(ring, &mut notes)?;
    let mut running = Vec::new();
    for (number, contender) in contenders.iter().enumerate() {
        let started = contender.start(plan, number, widest);
        running.push(started.map_err(|e| format!("{}: {e}", contender.name))?);
    }
    let mut results = Results::new();
    for round in 0..plan.rounds {
        for &row in &rows {
            // Each round begins with a different contender.
            for number in (0..running.len()).map(|k| (round + k) % contenders.len()) {
                if !contenders[number].takes_part(row) {
                    continue;
                }
                let named = |problem| format!("{}: {problem}", contenders[number].name);
                let measured = running[number].measure(plan, row, round).map_err(named)?;
                notes.extend(measured.problem((row.call.name(), row.callers)).map(named));
                results.entry((row, number)).or_default().push(measured);
            }
        }
    }
    Ok(section(plan, &contenders, &results, notes))
}

impl Plan {
    /// All combinations of parameters in which each client process has at least one caller.
    fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for &call in &self.calls {
            for &callers in &self.callers {
                let clients = self.clients.iter().filter(|count| (1..=callers).contains(count));
                rows.extend(clients.map(|&clients| Row { call, callers, clients }));
            }
        }
        rows
    }

    fn contenders(&self, ring: &Path, notes: &mut Vec<String>) -> Result<Vec<Contender>, String> {
        let own = std::env::current_exe().map_err(|e| format!("cannot find this program: {e}"))?;
        let plain = |system: System| Contender {
            name: String::from(system.name()),
            system,
            ring: ring.into(),
            flags: Vec::new(),
            bench: own.clone(),
        };
        let sharded = self.shards.iter().map(|shards| Contender {
            name: format!("{}, {shards} shards", System::Spread.name()),
            flags: vec![String::from("--shards"), shards.to_string()],
            ..plain(System::Spread)
        });
        let built = self.builds.iter().map(|build| {
            let (ring, bench) = match build.split_once(',') {
                Some((ring, bench)) => (ring, bench.into()),
                None => (build.as_str(), own.clone()),
            };
            Contender { name: ring.into(), ring: ring.into(), bench, ..plain(System::Spread) }
        });
        let systems = available(&self.systems, notes).into_iter().map(plain);
        Ok(systems.chain(sharded).chain(built).collect())
    }

    fn load(&self, call: Call, callers: usize) -> Load {
        Load { call, callers, keys: self.keys, value_bytes: self.value_bytes }
    }
}

impl Contender {
    /// Starts and fills the servers, and starts the number of client processes that the load
    /// `widest` needs.
    fn start(&self, plan: &Plan, number: usize, widest: Row) -> Result<Running, String> {
        let dir = Directory::new(&plan.data, &format!("cluster-{number}"))?;
        let mut servers = self.system.start(&self.ring, &self.flags, dir.path())?;
        let clients =
            clients::start(&self.bench, self.system, widest.clients, &servers, dir.path())?;
        use_client(self.system, &mut servers, Fill(plan.load(Call::Put, FILLERS)))?;
        let mut running = Running { system: self.system, clients, servers, _dir: dir };
        // An unrecorded warm-up, in which the clients find the leaders and open their sessions.
        running.measure(plan, Row { call: Call::Put, ..widest }, 0)?;
        Ok(running)
    }

    fn is_peer(&self) -> bool {
        matches!(self.system, System::Etcd | System::Redis)
    }

    /// Embedded members are always three processes. They are compared with one client process.
    fn takes_part(&self, row: Row) -> bool {
        self.system != System::Embedded || (row.clients == 1 && row.callers >= ring::NAMES.len())
    }
}

impl Running {
    fn measure(&mut self, plan: &Plan, row: Row, round: usize) -> Result<Measured, String> {
        self.servers.servers.iter_mut().try_for_each(Server::check)?;
        let span = Span { warmup: WARMUP, window: plan.window };
        let load = plan.load(row.call, row.callers);
        let count = if self.system == System::Embedded { self.clients.len() } else { row.clients };
        clients::measure(&self.servers, &mut self.clients[..count], round, span, load)
    }
}

struct Fill(Load);

impl Use for Fill {
    type Output = ();

    async fn call(self, client: &impl Client, _: &Servers) -> Result<(), String> {
        self.0.fill(client).await
    }
}

fn section(plan: &Plan, all: &[Contender], results: &Results, notes: Vec<String>) -> Section {
    let rows = results.iter().map(|((row, number), rounds)| {
        let name = &all[*number].name;
        ([json!(row.call.name()), json!(row.callers), json!(row.clients), json!(name)], rounds)
    });
    let (rates, figures) = rates_by(LABELS, rows);
    Section {
        name: String::from("cluster"),
        title: String::from("three processes on one machine, compared with etcd and redis"),
        about: vec![
            format!(
                "{} keys of 20 bytes, values of {} bytes; every write is synced before its \
                 response. The callers are divided among the client processes, each of which has \
                 one connection per server, or one in total for `gateway`. `client` is the CPU \
                 time of all client processes. For `embedded`, the callers are divided among the \
                 three members, whose CPU time counts as `client`.",
                plan.keys, plan.value_bytes
            ),
            format!(
                "Medians of {} alternating rounds of {} s. redis is one server with `appendfsync \
                 always`. Ratios are taken within a round.",
                plan.rounds,
                plan.window.as_secs_f64()
            ),
        ],
        tables: vec![rates, ratios(all, results)],
        notes,
        figures: figures.into(),
    }
}

/// Compares each libring contender with etcd and redis, and with the later contenders of the same
/// `System`. Also compares clients that use a gateway with those that do not.
fn ratios(all: &[Contender], results: &Results) -> Columns {
    let figures =
        ["relative to", "calls/s", "min", "max", "p50", "p99", "CPU/call", "servers", "client"];
    let mut table = Columns::new(&[&LABELS[..], &figures].concat());
    for (&(row, number), ours) in results {
        let one = &all[number];
        for (k, other) in all.iter().enumerate() {
            let is_base = (other.system == one.system && k > number)
                || (one.system, other.system) == (System::Gateway, System::Spread);
            if !one.is_peer() && (other.is_peer() || is_base) {
                let mut cells = vec![String::from(row.call.name())];
                cells.extend([row.callers, row.clients].map(|count| count.to_string()));
                cells.extend([one.name.clone(), other.name.clone()]);
                cells.extend(compare(ours, &results[&(row, k)]).map(|ratio| format!("{ratio:.2}")));
                table.rows.push(cells);
            }
        }
    }
    table
}

/// The medians of the per-round ratios, and the minimum and maximum of the throughput ratio.
fn compare(ours: &[Measured], theirs: &[Measured]) -> [f64; 8] {
    let of = |figure: fn(&Measured) -> f64| {
        ours.iter().zip(theirs).map(move |(ours, theirs)| figure(ours) / figure(theirs))
    };
    let (least, most) = range(of(|m| m.per_second));
    [
        median(of(|m| m.per_second)),
        least,
        most,
        median(of(|m| f64::from(m.p50))),
        median(of(|m| f64::from(m.p99))),
        median(of(Measured::cpu)),
        median(of(Measured::of_servers)),
        median(of(|m| m.client)),
    ]
}

const LABELS: [&str; 4] = ["call", "callers", "processes", "system"];
const WARMUP: Duration = Duration::from_millis(250);
