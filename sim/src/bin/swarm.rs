//! Simulates clusters. Each seed generates a *plan*: a cluster with its workload and faults. This
//! program runs many seeds (`swarm --seeds 1000 --jobs 2`) or one (`swarm --seed 77`), shrinks a
//! failing plan (`swarm --seed 77 --shrink`), or runs a saved plan
//! (`swarm --plan-file seed-77.json`). `--timeline FILE.html` draws one run.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Parser};
use indicatif::{ProgressBar, ProgressStyle};
use sim::coverage::Table;
use sim::plan::Plan;
use sim::swarm::unchecked::{NOT_ALL_CHECKED, Unchecked};
use sim::swarm::{Options, Report, Suite, commands, run_many, run_plan, shrink_plan};

/// Run one simulated cluster with faults per seed, and check each run
#[derive(Parser)]
#[command(version, group = ArgGroup::new("one").args(["seed", "plan_file"]))]
#[command(group = ArgGroup::new("with_queues").args(SUITES_WITH_QUEUES))]
struct Args {
    /// Run only this seed, and print a full report
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Number of seeds to run
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Number of seeds to run in parallel
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Stop after this number of failures
    #[arg(long, default_value_t = 5)]
    failures: usize,
    /// Run the plan in this file, as written by --shrink
    #[arg(long, conflicts_with_all = ["seeds", "first", "seed"])]
    plan_file: Option<PathBuf>,
    /// Print the plan without running it (one seed or file)
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    plan: bool,
    /// Print every event as it happens (one seed or file)
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    aloud: bool,
    /// Search for the smallest plan that fails in the same way, and write it to a file (one seed or
    /// file)
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    shrink: bool,
    /// Maximum number of plans that --shrink tries
    #[arg(long, default_value_t = 1_000)]
    tries: usize,
    /// Output file for the plan of --shrink (default `seed-N.json`) or of --plan
    #[arg(long)]
    out: Option<PathBuf>,
    /// Inject no faults
    #[arg(long)]
    calm: bool,
    /// Give every plan a client node, and let each client node connect to only one member
    #[arg(long)]
    single_connection: bool,
    /// Lower limits and constants in every plan (by default, in one plan of eight)
    #[arg(long, conflicts_with = "plan_file")]
    small_limits: bool,
    /// Use job queues in every plan (by default, with odd seeds). Needs --topics, --mixed,
    /// --backups, --production or --damage
    #[arg(long, conflicts_with_all = ["plan_file", "small_limits"], requires = "with_queues")]
    queues: bool,
    #[command(flatten)]
    suite_flags: SuiteFlags,
    /// Override the duration of the fault phase, in seconds
    #[arg(long)]
    chaos: Option<u64>,
    /// Write the history of the run (or of the last failed run) to this file
    #[arg(long)]
    history: Option<PathBuf>,
    /// Draw the run in this HTML file (one seed or file; with --shrink, the smallest plan)
    #[arg(long, value_name = "FILE.html", requires = "one")]
    #[arg(conflicts_with_all = ["seeds", "first", "plan"])]
    timeline: Option<PathBuf>,
}

// The group admits one flag. `--churn` and `--replicas` conflict with it instead of belonging to
// it, because they may be given together.
#[derive(clap::Args)]
struct SuiteFlags {
    /// Make members join and leave in every plan (by default, in one plan of three)
    #[arg(long, conflicts_with = "suite")]
    churn: bool,
    /// Like --churn, and also change the number of replicas
    #[arg(long, conflicts_with = "suite")]
    replicas: bool,
    /// Keep the membership fixed in every plan
    #[arg(long, group = "suite")]
    steady: bool,
    /// Make disks lose acknowledged writes in every plan
    #[arg(long, group = "suite")]
    torn: bool,
    /// Garble, zero and cut the ends of WALs while other members are down
    #[arg(long, group = "suite")]
    tails: bool,
    /// Run plans with semaphores, locks, elections and expiring keys
    #[arg(long, group = "suite")]
    leases: bool,
    /// Run plans with transactions
    #[arg(long, group = "suite")]
    transactions: bool,
    /// Run plans with topics and procs
    #[arg(long, group = "suite")]
    topics: bool,
    /// Run plans with backups and recoveries, each followed by a run of a restored cluster
    #[arg(long, group = "suite")]
    backups: bool,
    /// Run plans in which all workloads share a few keys, names and shards
    #[arg(long, group = "suite")]
    mixed: bool,
    /// Run plans with zones that fail, removals of members that are down, and disks that fill up
    #[arg(long, group = "suite")]
    production: bool,
    /// Run plans in which members are upgraded and rolled back, and callers finalize the upgrade
    #[arg(long, group = "suite")]
    rollbacks: bool,
    /// Run plans in which disks hang or crawl, and processes starve
    #[arg(long, group = "suite", conflicts_with = "small_limits")]
    sick: bool,
    /// Run plans in which parts of stores become unreadable, and are repaired
    #[arg(long, group = "suite")]
    damage: bool,
    /// Run plans in which members in memory are replaced one by one, while one crashes or pauses
    #[arg(long, group = "suite", conflicts_with = "small_limits")]
    deployments: bool,
    /// Run plans in which shards and the registry must shrink while a member is missing
    #[arg(long, group = "suite", conflicts_with = "small_limits")]
    shrinkage: bool,
    /// Run plans in which the first member loses its disk, and restarts without `join`
    #[arg(long, group = "suite", conflicts_with = "small_limits")]
    first_member: bool,
    /// Run plans with evictable keys, and with TTLs that must count stops and takeovers
    #[arg(long, group = "suite")]
    caches: bool,
    /// Run plans with floods of evictable writes and of changes of expiries, on small disks
    #[arg(long, group = "suite", conflicts_with_all = ["small_limits", "queues"])]
    full_caches: bool,
    /// Run plans with read caches, in which a cluster grows from one member and shrinks again
    #[arg(long, group = "suite", conflicts_with = "small_limits")]
    read_cache: bool,
    /// Run plans in which one member's wall clock is minutes to years wrong
    #[arg(long, group = "suite", conflicts_with_all = ["small_limits", "queues"])]
    clocks: bool,
    /// Run plans in which jobs are taken from several queues
    #[arg(long, group = "suite", conflicts_with_all = ["small_limits", "queues"])]
    takers: bool,
}

impl SuiteFlags {
    fn suite(&self) -> Suite {
        let flags = [
            // Before `churn`, which it implies.
            (self.replicas, Suite::Replicas),
            (self.churn, Suite::Churn),
            (self.steady, Suite::Steady),
            (self.torn, Suite::Torn),
            (self.tails, Suite::Tails),
            (self.leases, Suite::Leases),
            (self.transactions, Suite::Transactions),
            (self.topics, Suite::Topics),
            (self.backups, Suite::Backups),
            (self.mixed, Suite::Mixed),
            (self.production, Suite::Production),
            (self.rollbacks, Suite::Rollbacks),
            (self.sick, Suite::Sick),
            (self.damage, Suite::Damage),
            (self.deployments, Suite::Deployments),
            (self.shrinkage, Suite::Shrinkage),
            (self.first_member, Suite::FirstMember),
            (self.caches, Suite::Caches),
            (self.full_caches, Suite::FullCaches),
            (self.read_cache, Suite::ReadCache),
            (self.clocks, Suite::Clocks),
            (self.takers, Suite::Takers),
        ];
        flags.into_iter().find_map(|(is_set, suite)| is_set.then_some(suite)).unwrap_or(Suite::Any)
    }
}

const SUITES_WITH_QUEUES: [&str; 5] = ["topics", "mixed", "backups", "production", "damage"];

fn main() -> io::Result<ExitCode> {
    let args = Args::parse();
    let options = Options {
        aloud: args.aloud,
        calm: args.calm,
        small_limits: args.small_limits,
        queues: args.queues,
        single_connection: args.single_connection,
        suite: args.suite_flags.suite(),
        chaos: args.chaos.map(Duration::from_secs),
        timeline: args.timeline.is_some(),
    };
    let plan = match (args.seed, &args.plan_file) {
        (Some(seed), _) => Some(options.plan_of(seed)),
        (None, Some(path)) => Some(options.applied_to(Plan::parse(&fs::read_to_string(path)?)?)),
        (None, None) => None,
    };
    let passed = match plan {
        Some(plan) if args.shrink => smaller(&plan, &args)?,
        Some(plan) => one(&plan, &args, &options)?,
        None => many(&args, &options)?,
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn one(plan: &Plan, args: &Args, options: &Options) -> io::Result<bool> {
    let mut out = io::stdout().lock();
    writeln!(out, "{plan}")?;
    if args.plan {
        if let Some(path) = &args.out {
            fs::write(path, plan.to_text())?;
        }
        return Ok(true);
    }
    let begun = Instant::now();
    let report = run_plan(plan, options);
    writeln!(out, "{report}")?;
    writeln!(out, "{}", speed(report.simulated, begun.elapsed()))?;
    if let Some(path) = args.plan_file.as_ref().filter(|_| !report.passed()) {
        let arguments = format!("--plan-file {}{}", path.display(), options.override_flags());
        writeln!(out, "{}", commands(&arguments, plan.seed))?;
    }
    save(args, &report)?;
    if let Some(path) = &args.timeline {
        draw(&report, path)?;
    }
    Ok(report.passed())
}

/// Searches for a smaller plan that fails in the same way.
fn smaller(plan: &Plan, args: &Args) -> io::Result<bool> {
    let bar = ProgressBar::new_spinner();
    let style = "{elapsed_precise} {pos} plans tried; the last: {msg}";
    bar.set_style(ProgressStyle::with_template(style).expect("the template is a valid constant"));
    let found = shrink_plan(plan, args.tries, |plan, failure| {
        let end = failure.map_or(String::from("passed"), ToString::to_string);
        let line = end.lines().next().unwrap_or_default();
        bar.set_message(format!("{} faults, {line}", plan.faults.len()));
        bar.inc(1);
    });
    bar.finish_and_clear();
    let mut out = io::stdout().lock();
    let Some((failure, shrunk)) = found else {
        writeln!(out, "{plan}\npassed: there is no failure to shrink")?;
        draw_plan(plan, args)?;
        return Ok(true);
    };
    let path = args.out.clone();
    let path = path.unwrap_or_else(|| PathBuf::from(format!("seed-{}.json", plan.seed)));
    fs::write(&path, shrunk.plan.to_text())?;
    let (tries, before) = (shrunk.tries, plan.faults.len());
    writeln!(
        out,
        "{failure}\n\n{tries} plans tried; the original had {before} faults; the smallest is:\n{}",
        shrunk.plan
    )?;
    writeln!(out, "{}", commands(&format!("--plan-file {}", path.display()), plan.seed))?;
    draw_plan(&shrunk.plan, args)?;
    Ok(false)
}

/// Runs a plan once more to write its timeline, if the arguments ask for one.
fn draw_plan(plan: &Plan, args: &Args) -> io::Result<()> {
    let options = Options { timeline: true, ..Options::default() };
    args.timeline.as_ref().map_or(Ok(()), |path| draw(&run_plan(plan, &options), path))
}

fn draw(report: &Report, path: &Path) -> io::Result<()> {
    let written = File::create(path).and_then(|mut file| report.write_timeline(&mut file));
    let path = path.display();
    written.map_err(|error| {
        io::Error::new(error.kind(), format!("cannot write the timeline to {path}: {error}"))
    })?;
    writeln!(io::stdout(), "wrote the timeline to {path}")
}

/// Totals over all runs.
#[derive(Default)]
struct Total {
    runs: u64,
    simulated: Duration,
    ops: [u64; 3],
    faults: u64,
    entries: u64,
    requests: u64,
    requests_answered: u64,
    streams: u64,
    streams_ended: u64,
    watches: u64,
    watched_changes: u64,
    watch_compactions: u64,
    leases_held: u64,
    leases_waited: u64,
    leases_lost: u64,
    doubt_max: Duration,
    unchecked: Unchecked,
    coverage: Table,
    failed: Vec<Report>,
}

fn many(args: &Args, options: &Options) -> io::Result<bool> {
    let bar = ProgressBar::new(args.seeds);
    let style = "{elapsed_precise} {bar:40} {pos}/{len} seeds, {per_sec}, {eta} left, {msg}";
    bar.set_style(ProgressStyle::with_template(style).expect("the template is a valid constant"));
    bar.set_message("no failure");
    let mut total = Total::default();
    let begun = Instant::now();
    let seeds = args.first..args.first + args.seeds;
    run_many(seeds, args.jobs, options, |report| {
        total.add(report);
        if let Some(last) = total.failed.last() {
            let (count, seed) = (total.failed.len(), last.plan.seed);
            bar.set_message(format!("{count} FAILED, last seed {seed}"));
        }
        bar.inc(1);
        total.failed.len() < args.failures
    });
    bar.finish_and_clear();
    let mut out = io::stdout().lock();
    for report in &total.failed {
        writeln!(out, "{report}\n")?;
    }
    if let Some(report) = total.failed.last() {
        save(args, report)?;
    }
    writeln!(out, "{}\n{}", total.coverage, total.unchecked)?;
    writeln!(out, "{total} {}", speed(total.simulated, begun.elapsed()))?;
    let are_checked = total.unchecked.is_empty();
    if !are_checked {
        writeln!(out, "{NOT_ALL_CHECKED}")?;
    }
    Ok(total.failed.is_empty() && are_checked)
}

impl Total {
    fn add(&mut self, report: Report) {
        self.runs += 1;
        self.simulated += report.simulated;
        let counts = [report.counts.ok, report.counts.fail, report.counts.info];
        for (sum, count) in self.ops.iter_mut().zip(counts) {
            *sum += count;
        }
        self.faults += report.faults.0;
        self.entries += report.applied;
        let (streams, streams_ended) = report.streams;
        let (watches, watched_changes, watch_compactions) = report.watches;
        self.requests += report.requests.asked;
        self.requests_answered += report.requests.answered;
        self.streams += streams;
        self.streams_ended += streams_ended;
        self.watches += watches;
        self.watched_changes += watched_changes;
        self.watch_compactions += watch_compactions;
        self.leases_held += report.leases.held;
        self.leases_waited += report.leases.waited;
        self.leases_lost += report.leases.lost;
        self.doubt_max = self.doubt_max.max(report.doubt_max);
        self.coverage.add(&report.reached);
        self.unchecked.add(&report);
        if !report.passed() {
            self.failed.push(report);
        }
    }
}

impl std::fmt::Display for Total {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [ok, fail, info] = self.ops;
        write!(f, "{} seeds, {} failed;", self.runs, self.failed.len())?;
        write!(f, " operations: {ok} ok, {fail} failed, {info} unknown;")?;
        write!(f, " {} faults, {} entries;", self.faults, self.entries)?;
        write!(f, " requests: {} of {} answered;", self.requests_answered, self.requests)?;
        write!(f, " streams: {} of {} read to their end;", self.streams_ended, self.streams)?;
        write!(
            f,
            " watches: {} opened, {} changes delivered, {} compacted;",
            self.watches, self.watched_changes, self.watch_compactions
        )?;
        write!(
            f,
            " leases: {} acquired, {} after a wait, {} lost;",
            self.leases_held, self.leases_waited, self.leases_lost
        )?;
        if !self.doubt_max.is_zero() {
            write!(f, " longest time in doubt without faults: {:.1?};", self.doubt_max)?;
        }
        for report in &self.failed {
            write!(f, " [{}]", report.plan.seed)?;
        }
        Ok(())
    }
}

fn speed(simulated: Duration, real: Duration) -> String {
    format!(
        "{:.0} s simulated in {:.1} s: {:.0} times as fast as time",
        simulated.as_secs_f64(),
        real.as_secs_f64(),
        simulated.as_secs_f64() / real.as_secs_f64().max(1e-9)
    )
}

fn save(args: &Args, report: &Report) -> io::Result<()> {
    let Some(path) = &args.history else {
        return Ok(());
    };
    let mut file = BufWriter::new(File::create(path)?);
    report.history.write(&mut file)?;
    file.flush()
}
