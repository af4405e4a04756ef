//! Benchmarks of libring: `cargo run --profile dist -p bench -- <name>`. Each module describes
//! what it does and does not measure.

mod backup;
mod cluster;
mod cost;
mod disk;
mod growth;
mod idle;
mod latency;
mod locks;
mod machine;
mod moving;
mod piped;
mod process;
mod queues;
mod recovery;
mod report;
mod requests;
mod scale;
mod simulator;
mod topics;
mod transactions;

use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::cluster::System;
use crate::cluster::load::Call;
use crate::machine::Machine;
use crate::report::{Report, Section};

/// Measures parts of libring.
#[derive(Parser)]
#[command(name = "bench")]
struct Arguments {
    #[command(subcommand)]
    what: Benchmark,
    #[command(flatten)]
    common: Common,
}

#[derive(clap::Args)]
struct Common {
    /// Also write everything as JSON to this file.
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Also write the printed Markdown to this file.
    #[arg(long, global = true, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Fewer and shorter rounds.
    #[arg(long, global = true)]
    short: bool,
    /// Run this `ring` as members [default: a `dist` build of this source]
    #[arg(long, global = true, value_name = "FILE")]
    ring: Option<PathBuf>,
    /// Where to make data directories: on the file system to measure.
    #[arg(long, global = true, value_name = "DIR",
        default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/bench-data"))]
    data: PathBuf,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Everything except `scale`, one after another.
    All,
    /// A cluster of three processes, compared with etcd and redis.
    Cluster(ClusterArguments),
    /// Puts at a fixed rate, with a delay between the members, compared with etcd.
    Latency(latency::Arguments),
    /// The instructions and allocations of each kind of call. Needs valgrind.
    Cost {
        /// Measure this `cost` binary, instead of building one.
        #[arg(long, value_name = "FILE")]
        program: Option<PathBuf>,
        /// Keep each call's profile in this directory, for `callgrind_annotate`.
        #[arg(long, value_name = "DIR")]
        profiles: Option<PathBuf>,
    },
    /// The CPU time of a put, with more members and shards.
    Growth(growth::Arguments),
    /// Locks, compared with puts and etcd.
    Locks(TurnsArguments),
    /// Transactions, compared with puts and etcd.
    Transactions(TurnsArguments),
    /// Topics and procs, compared with puts and JetStream.
    Topics(TurnsArguments),
    /// Shared procs, compared with JetStream; waiting records; increments; jobs.
    Queues(QueuesArguments),
    /// How fast the simulator is.
    Sim,
    /// Requests and streams between two processes, compared with bare sockets and NATS.
    Requests(RequestsArguments),
    /// The cost of an idle cluster.
    Idle,
    /// The time to start a member from a long WAL.
    Recovery {
        /// MiB of the WAL.
        #[arg(long)]
        mib: Option<u64>,
    },
    /// A member joins under load, and leaders die.
    Move {
        /// MiB that move to the member that joins.
        #[arg(long)]
        mib: Option<u64>,
        /// Number of leader kills after the join.
        #[arg(long)]
        kills: Option<usize>,
    },
    /// Backup and restore, compared with cp.
    Backup {
        /// MiB of values; the disk needs three times as much.
        #[arg(long)]
        mib: Option<u64>,
    },
    /// The disk space and written bytes of JSON values, compared with lz4.
    Disk(disk::Arguments),
    /// How cost grows with work, and bounds under heavy load.
    Scale(scale::Arguments),
    /// Print what an earlier run wrote with `--json`.
    Report {
        /// The JSON file.
        file: PathBuf,
    },
    /// Run as a server process of the benchmark.
    #[command(name = process::RUN_SERVER, hide = true)]
    RunServer {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Run as a client process of `cluster`.
    #[command(name = cluster::clients::COMMAND, hide = true)]
    RunClient {
        system: System,
        addresses: Vec<String>,
        /// Be a member, with this data directory.
        #[arg(long)]
        member: Option<PathBuf>,
    },
    /// Run as a client process of `scale crowd`.
    #[command(name = scale::crowd::COMMAND, hide = true)]
    RunCrowd { clients: u64, addresses: Vec<String> },
    /// Answer requests, as a server of `requests`.
    #[command(name = requests::COMMAND, hide = true)]
    AnswerRequests { kind: String, port: u16 },
    /// Time one step of `recovery`.
    #[command(name = recovery::COMMAND, hide = true)]
    RecoveryStep { step: recovery::Step, place: PathBuf },
}

#[derive(clap::Args)]
struct ClusterArguments {
    /// Calls in flight, over all client processes.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    callers: Vec<usize>,
    /// Client processes. A load with fewer callers than processes is left out.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 8])]
    clients: Vec<usize>,
    /// Also measure `spread` with the given `ring` binary as members, and the given `bench` binary
    /// as clients. Repeatable.
    #[arg(long, value_name = "RING[,BENCH]")]
    build: Vec<String>,
    /// Also measure `spread` with these numbers of shards.
    #[arg(long, value_delimiter = ',')]
    shards: Vec<u32>,
    #[arg(long, value_delimiter = ',')]
    #[arg(default_values = ["ring", "spread", "gateway", "embedded", "etcd", "redis"])]
    systems: Vec<System>,
    /// What to call.
    #[arg(long, value_delimiter = ',', default_values = ["put", "get"])]
    calls: Vec<Call>,
    /// Seconds of one measurement.
    #[arg(long)]
    seconds: Option<f64>,
    #[arg(long)]
    rounds: Option<usize>,
    /// Bytes of a value.
    #[arg(long, default_value_t = 64)]
    value_bytes: usize,
}

#[derive(clap::Args)]
struct TurnsArguments {
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    callers: Vec<usize>,
    #[arg(long)]
    rounds: Option<usize>,
}

#[derive(clap::Args)]
struct QueuesArguments {
    #[arg(default_values = ["workers", "waiting", "increment", "payments", "jobs"])]
    parts: Vec<queues::Part>,
    /// Jobs in one run.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: Option<u64>,
    /// Scheduled records, delayed jobs, and waiting jobs of one key.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    backlog: Option<u64>,
    /// Dead jobs, retrying jobs, and keys.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    small_backlog: Option<u64>,
    #[arg(long)]
    rounds: Option<NonZeroUsize>,
}

#[derive(clap::Args)]
struct RequestsArguments {
    #[arg(long, value_delimiter = ',', default_values = ["remote", "local", "tcp", "nats"])]
    systems: Vec<requests::System>,
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    in_flight: Vec<usize>,
    /// Bytes of a body.
    #[arg(long, value_delimiter = ',', default_values_t = [64, 65_536])]
    bytes: Vec<usize>,
    /// MiB of a stream; 0: no streams.
    #[arg(long, default_value_t = 1024)]
    stream_mib: u64,
    /// Seconds of one measurement.
    #[arg(long)]
    seconds: Option<f64>,
    #[arg(long)]
    rounds: Option<usize>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match &arguments.what {
        Benchmark::RunServer { words } => process::run_server(words),
        Benchmark::RunClient { system, addresses, member } => {
            cluster::clients::serve(*system, addresses, member.as_deref())
        }
        Benchmark::RunCrowd { clients, addresses } => scale::crowd::serve(*clients, addresses),
        Benchmark::AnswerRequests { kind, port } => requests::serve(kind, *port),
        Benchmark::RecoveryStep { step, place } => {
            recovery::step(*step, place).map(|timing| print(&timing.to_string()))
        }
        Benchmark::Report { file } => read(file).map(|report| print(&report.markdown())),
        Benchmark::All
        | Benchmark::Cluster(_)
        | Benchmark::Latency(_)
        | Benchmark::Cost { .. }
        | Benchmark::Growth(_)
        | Benchmark::Locks(_)
        | Benchmark::Transactions(_)
        | Benchmark::Topics(_)
        | Benchmark::Queues(_)
        | Benchmark::Sim
        | Benchmark::Requests(_)
        | Benchmark::Idle
        | Benchmark::Move { .. }
        | Benchmark::Backup { .. }
        | Benchmark::Disk(_)
        | Benchmark::Scale(_)
        | Benchmark::Recovery { .. } => run(&arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("bench: {problem}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<(), String> {
    if !cfg!(target_os = "linux") {
        return Err(String::from("the benchmarks read /proc: run them on Linux"));
    }
    let common = &arguments.common;
    let made = fs::create_dir_all(&common.data);
    made.map_err(|e| format!("cannot make {}: {e}", common.data.display()))?;
    process::Directory::remove_orphans(&common.data)?;
    let machine = Machine::here(&common.data);
    let mut report = Report { machine, sections: Vec::new() };
    let all = [
        "cluster",
        "latency",
        "cost",
        "growth",
        "locks",
        "transactions",
        "topics",
        "queues",
        "requests",
        "sim",
        "idle",
        "recovery",
        "move",
        "backup",
        "disk",
    ];
    let parts: Vec<Benchmark> = if matches!(arguments.what, Benchmark::All) {
        all.map(|part| Arguments::parse_from(["bench", part]).what).into()
    } else {
        Vec::new()
    };
    let parts = if parts.is_empty() { vec![&arguments.what] } else { parts.iter().collect() };
    for part in parts {
        report.sections.extend(common.measure(part)?);
        // Write after each part, so that the results survive a failure of a later part.
        if let Some(path) = &common.json {
            write(path, &serde_json::to_string_pretty(&report).expect("plain data"))?;
        }
        if let Some(path) = &common.markdown {
            write(path, &report.markdown())?;
        }
    }
    print(&report.markdown());
    Ok(())
}

impl Common {
    fn measure(&self, what: &Benchmark) -> Result<Option<Section>, String> {
        let data = self.data.clone();
        let seconds = Duration::from_secs_f64;
        let section = match what {
            Benchmark::Cluster(given) => cluster::run(&self.cluster(given), &self.ring()?)?,
            Benchmark::Latency(given) => {
                latency::run(given, self.pick(160, 8), &self.ring()?, &data)?
            }
            Benchmark::Cost { program, profiles } => {
                cost::run(program.as_deref(), profiles.as_deref(), &data)?
            }
            Benchmark::Growth(given) => {
                growth::run(given, self.pick(3, 1), self.pick(5, 3), &self.ring()?, &data)?
            }
            Benchmark::Locks(given) => locks::run(&self.locks(given), &self.ring()?)?,
            Benchmark::Transactions(given) => {
                transactions::run(&self.turns(given, 0.8), &self.ring()?)?
            }
            Benchmark::Topics(given) => topics::run(&self.turns(given, 1.5), &self.ring()?)?,
            Benchmark::Queues(given) => queues::run(&self.queues(given), &self.ring()?)?,
            Benchmark::Backup { mib } => {
                backup::run(&self.ring()?, &data, mib.unwrap_or(self.pick(10_240, 512)) << 20)?
            }
            Benchmark::Disk(given) => disk::run(given, self.pick(3000, 200), &self.ring()?, &data)?,
            Benchmark::Scale(given) => scale::run(given, self.ring()?, data)?,
            Benchmark::Sim => simulator::run(self.pick(40, 10))?,
            Benchmark::Requests(given) => requests::run(&requests::Plan {
                systems: given.systems.clone(),
                in_flight: given.in_flight.clone(),
                bytes: given.bytes.clone(),
                window: seconds(given.seconds.unwrap_or(self.pick(2.0, 1.0))),
                rounds: given.rounds.unwrap_or(self.pick(3, 1)),
                stream_bytes: given.stream_mib << 20,
                data,
            })?,
            Benchmark::Idle => {
                let [settle, watch] = self.pick([10.0, 30.0], [5.0, 10.0]).map(seconds);
                idle::run(&self.ring()?, &data, settle, watch)?
            }
            Benchmark::Recovery { mib } => recovery::run(&recovery::Plan {
                log_bytes: mib.unwrap_or(self.pick(1024, 256)) << 20,
                rounds: self.pick(3, 1),
                data,
            })?,
            Benchmark::Move { mib, kills } => {
                moving::run(&self.moving(*mib, *kills), &self.ring()?)?
            }
            Benchmark::All
            | Benchmark::Report { .. }
            | Benchmark::RunServer { .. }
            | Benchmark::RunClient { .. }
            | Benchmark::RunCrowd { .. }
            | Benchmark::AnswerRequests { .. }
            | Benchmark::RecoveryStep { .. } => {
                return Ok(None);
            }
        };
        Ok(Some(section))
    }

    fn ring(&self) -> Result<PathBuf, String> {
        match &self.ring {
            Some(ring) if ring.is_file() => Ok(ring.clone()),
            Some(ring) => Err(format!("--ring: {} is not a file", ring.display())),
            None => process::build("ring-cli", "ring"),
        }
    }

    fn moving(&self, mib: Option<u64>, kills: Option<usize>) -> moving::Plan {
        moving::Plan {
            moved_bytes: mib.unwrap_or(self.pick(1024, 128)) << 20,
            callers: 64,
            window: Duration::from_secs(self.pick(10, 5)),
            kills: kills.unwrap_or(self.pick(10, 3)),
            data: self.data.clone(),
        }
    }

    fn cluster(&self, given: &ClusterArguments) -> cluster::Plan {
        cluster::Plan {
            systems: given.systems.clone(),
            builds: given.build.clone(),
            shards: given.shards.clone(),
            calls: given.calls.clone(),
            callers: given.callers.clone(),
            clients: given.clients.clone(),
            rounds: given.rounds.unwrap_or(self.pick(9, 2)),
            window: Duration::from_secs_f64(given.seconds.unwrap_or(self.pick(0.75, 0.5))),
            value_bytes: given.value_bytes,
            keys: 10_000,
            data: self.data.clone(),
        }
    }

    fn locks(&self, given: &TurnsArguments) -> locks::Plan {
        let seconds = Duration::from_secs_f64;
        locks::Plan {
            callers: given.callers.clone(),
            rounds: given.rounds.unwrap_or(self.pick(3, 1)),
            turns: 3,
            window: seconds(self.pick(0.8, 0.5)),
            hand_overs: self.pick(2_000, 300),
            settle: seconds(self.pick(20.0, 10.0)),
            watches: self.pick(4, 2),
            watch: seconds(10.0),
            data: self.data.clone(),
        }
    }

    fn turns(&self, given: &TurnsArguments, seconds: f64) -> transactions::Plan {
        transactions::Plan {
            callers: given.callers.clone(),
            rounds: given.rounds.unwrap_or(self.pick(3, 1)),
            window: Duration::from_secs_f64(self.pick(seconds, 0.5)),
            data: self.data.clone(),
        }
    }

    fn queues(&self, given: &QueuesArguments) -> queues::Plan {
        queues::Plan {
            parts: given.parts.clone(),
            rounds: given.rounds.map_or(self.pick(3, 1), NonZeroUsize::get),
            jobs: given.jobs.unwrap_or(self.pick(30_000, 2_000)),
            scheduled: given.backlog.unwrap_or(self.pick(1_000_000, 10_000)),
            small_backlog: given.small_backlog.unwrap_or(self.pick(100_000, 1_000)),
            // A proc stops delivering new records once 100,000 records are claimed or await a
            // retry, so stay below that number.
            retries: self.pick(99_000, 1_000),
            window: Duration::from_secs_f64(self.pick(1.0, 0.25)),
            data: self.data.clone(),
        }
    }

    /// Returns `short` in a run with `--short`, and `usual` otherwise.
    fn pick<T>(&self, usual: T, short: T) -> T {
        if self.short { short } else { usual }
    }
}

fn read(path: &Path) -> Result<Report, String> {
    let text =
        fs::read_to_string(path).map_err(|e| format!("cannot read {}: {e}", path.display()))?;
    serde_json::from_str(&text).map_err(|e| format!("{}: {e}", path.display()))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|e| format!("cannot write {}: {e}", path.display()))
}

#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
fn print(text: &str) {
    print!("{text}");
}
