//! Mutation testing: plants known bugs, one at a time, and reports the check that detects each.
//! Usage: `planted`, `planted R1 W6`, `planted --check`.
//!
//! Each file in `sim/planted` is a patch of a few lines. The runner copies the sources into the
//! target directory, applies a patch there, and runs seeds until a check fails or the budget is
//! spent.
//!
//! The assertions of `ring-core` stay enabled in the release build that the runner uses. A failed
//! assertion can therefore end a run before a check sees the bug, so the search continues with the
//! next seeds. If only assertions detect a bug, this program prints a warning. If nothing detects
//! it, the program fails.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output};

use clap::Parser;
use sim::swarm::unchecked::NOT_ALL_CHECKED;

/// Plants known bugs and reports the checks that detect them.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Ids of the patches. Default: all.
    ids: Vec<String>,
    /// Maximum number of seeds per patch.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Only check that every patch applies.
    #[arg(long)]
    check: bool,
    /// Only list the patches.
    #[arg(long)]
    list: bool,
}

/// A bug to plant.
struct Patch {
    id: String,
    name: String,
    path: PathBuf,
    suite: Suite,
}

/// The suite that must detect a bug.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suite {
    /// The simulator's default seeds.
    Swarm,
    /// Seeds in which members join and leave.
    Churn,
    /// Seeds in which disks lose acknowledged writes.
    Torn,
    /// Seeds with semaphores, locks, elections and keys that expire.
    Leases,
    /// Seeds with transactions.
    Transactions,
    /// Seeds with topics and procs (durable consumers).
    Topics,
    /// Seeds with backups.
    Backups,
    /// Seeds in which all workloads share keys and names.
    Mixed,
    /// Random trials of small clusters of failure detectors.
    Gossip,
    /// Core's unit tests, for behaviour that the simulator does not reach.
    Core,
}

/// The copy of the sources in which bugs are planted.
struct Bed {
    root: PathBuf,
    copy: PathBuf,
}

/// The result of planting a bug.
#[derive(Default)]
struct Finding {
    /// The check that detected the bug, and after how many seeds.
    check: Option<(String, u64)>,
    /// The assertion that failed first, and after how many seeds.
    assertion: Option<(String, u64)>,
    seeds: u64,
}

type Error = Box<dyn std::error::Error>;

fn main() -> Result<ExitCode, Error> {
    let args = Args::parse();
    let mut out = io::stdout().lock();
    // `--check` uses its own copy, because the tests may run it during a full mutation run.
    let bed = Bed::new(if args.check { "planted-check" } else { "planted" })?;
    let mut patches = bed.patches()?;
    for id in &args.ids {
        if patches.iter().all(|patch| patch.id != *id) {
            return Err(format!("no patch {id}").into());
        }
    }
    patches.retain(|patch| args.ids.is_empty() || args.ids.contains(&patch.id));
    if args.list {
        for patch in &patches {
            writeln!(out, "{:5} {}", patch.id, patch.name)?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    if args.check {
        for patch in &patches {
            bed.plant(patch)?;
        }
        writeln!(out, "{} patches apply", patches.len())?;
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "| id | bug | noticed by | after | assertion | CPU |")?;
    writeln!(out, "|---|---|---|---|---|---|")?;
    let mut missed = Vec::new();
    for patch in &patches {
        bed.plant(patch)?;
        let program = match patch.suite {
            Suite::Swarm
            | Suite::Churn
            | Suite::Torn
            | Suite::Leases
            | Suite::Transactions
            | Suite::Topics
            | Suite::Backups
            | Suite::Mixed => Some(bed.build("swarm")?),
            Suite::Gossip => Some(bed.build("gossip")?),
            Suite::Core => None,
        };
        let begun = cpu_seconds();
        let finding = match &program {
            Some(program) => search(program, patch.suite, &args)?,
            None => bed.test_core()?,
        };
        writeln!(out, "{}", row(patch, &finding, cpu_seconds() - begun))?;
        out.flush()?;
        if finding.check.is_none() && finding.assertion.is_none() {
            missed.push(patch.id.clone());
        }
    }
    if missed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "\nnoticed by nothing: {}", missed.join(" "))?;
    Ok(ExitCode::FAILURE)
}

fn row(patch: &Patch, finding: &Finding, cpu: u64) -> String {
    let Patch { id, name, .. } = patch;
    let after = |seeds: u64| match patch.suite {
        Suite::Swarm
        | Suite::Churn
        | Suite::Torn
        | Suite::Leases
        | Suite::Transactions
        | Suite::Topics
        | Suite::Backups
        | Suite::Mixed
        | Suite::Gossip => {
            format!("{seeds} seeds")
        }
        Suite::Core => String::from("core's tests"),
    };
    let (check, when) = match (&finding.check, &finding.assertion) {
        (Some((check, seeds)), _) => (check.clone(), after(*seeds)),
        (None, Some(_)) => (String::from("WARNING: only an assertion"), after(finding.seeds)),
        (None, None) => (String::from("NOTHING"), after(finding.seeds)),
    };
    let assertion = match &finding.assertion {
        Some((what, seeds)) => format!("{what} ({})", after(*seeds)),
        None => String::new(),
    };
    format!("| {id} | {name} | {check} | {when} | {assertion} | {cpu} s |")
}

/// Runs seeds until a check fails. Each simulator process runs one batch of seeds, under a memory
/// limit.
fn search(program: &Path, suite: Suite, args: &Args) -> Result<Finding, Error> {
    let mut finding = Finding::default();
    let mut crashes = 0;
    while finding.seeds < args.seeds && crashes < CRASHES_MAX {
        let first = args.first + finding.seeds;
        let count = SEEDS_AT_ONCE.min(args.seeds - finding.seeds);
        let run = Command::new("sh")
            .args(["-c", "ulimit -v 3500000; exec \"$0\" \"$@\""])
            .arg(program)
            .args(seeds(suite, first, count))
            .output()?;
        let said = String::from_utf8_lossy(&run.stdout);
        let Some((seed, class, problem)) = said.lines().find_map(failure) else {
            // A history that could not be checked does not count as a detection.
            let is_unchecked = said.lines().any(|line| line == NOT_ALL_CHECKED);
            if !run.status.success() && !is_unchecked {
                return Err(died("the simulator", &run));
            }
            finding.seeds += count;
            continue;
        };
        finding.seeds += seed - first + 1;
        if class != "crash" {
            finding.check = Some((described(class, problem), finding.seeds));
            break;
        }
        crashes += 1;
        let place = said.lines().find_map(panic_place).unwrap_or(problem);
        finding.assertion.get_or_insert((format!("`{place}`"), finding.seeds));
    }
    Ok(finding)
}

/// The arguments that select these seeds.
fn seeds(suite: Suite, first: u64, count: u64) -> Vec<String> {
    let words = match suite {
        Suite::Gossip => format!("--seed {first} --trials {count}"),
        Suite::Churn => format!("--jobs 1 --failures 1 --churn --first {first} --seeds {count}"),
        Suite::Torn => format!("--jobs 1 --failures 1 --torn --first {first} --seeds {count}"),
        Suite::Leases => format!("--jobs 1 --failures 1 --leases --first {first} --seeds {count}"),
        Suite::Transactions => {
            format!("--jobs 1 --failures 1 --transactions --first {first} --seeds {count}")
        }
        Suite::Topics => format!("--jobs 1 --failures 1 --topics --first {first} --seeds {count}"),
        Suite::Backups => {
            format!("--jobs 1 --failures 1 --backups --first {first} --seeds {count}")
        }
        Suite::Mixed => format!("--jobs 1 --failures 1 --mixed --first {first} --seeds {count}"),
        Suite::Swarm | Suite::Core => {
            format!("--jobs 1 --failures 1 --steady --first {first} --seeds {count}")
        }
    };
    words.split(' ').map(String::from).collect()
}

/// Parses the seed, class and problem from a line such as `seed 7 FAILED: safety: MATCH: ...` or
/// `trial 7 FAILED: GHOST: ...`.
fn failure(line: &str) -> Option<(u64, &str, &str)> {
    if let Some(line) = line.strip_prefix("trial ") {
        let (seed, problem) = line.split_once(" FAILED: ")?;
        let class = match problem.split_once(": ")?.0 {
            "LIVE" => "liveness",
            "crash" => "crash",
            _ => "safety",
        };
        return Some((seed.parse().ok()?, class, problem));
    }
    let (seed, rest) = line.strip_prefix("seed ")?.split_once(" FAILED: ")?;
    let (class, problem) = rest.split_once(": ")?;
    Some((seed.parse().ok()?, class, problem))
}

/// Parses the source location from a line such as `seed 7 FAILED: crash: panicked at
/// core/src/raft/mod.rs:500:9:`.
fn panic_place(line: &str) -> Option<&str> {
    let (_, place) = line.split_once("crash: panicked at ")?;
    Some(place.trim_end_matches(':'))
}

/// The check and its class. For a liveness failure, also the condition that timed out.
fn described(class: &str, problem: &str) -> String {
    match class {
        "liveness" => {
            let end = problem.char_indices().nth(60).map_or(problem.len(), |(at, _)| at);
            let problem = problem[..end].trim_start_matches("LIVE: ");
            format!("LIVE (liveness): {}", problem.replace('|', "/"))
        }
        _ => format!("{} ({class})", problem.split(':').next().unwrap_or(problem)),
    }
}

impl Bed {
    fn new(folder: &str) -> Result<Self, Error> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
        let program = std::env::current_exe()?;
        // The executable is in <target>/<profile>.
        let target = program.ancestors().nth(2).ok_or("no target folder")?;
        Ok(Self { root, copy: target.join(folder) })
    }

    /// All patches, in the order of their ids.
    fn patches(&self) -> Result<Vec<Patch>, Error> {
        let mut patches = Vec::new();
        for entry in fs::read_dir(self.root.join("sim/planted"))? {
            let path = entry?.path();
            let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            if path.extension().is_none_or(|extension| extension != "patch") {
                continue;
            }
            let (id, name) = stem.split_once('-').ok_or(format!("{stem}: <id>-<name>.patch"))?;
            let text = fs::read_to_string(&path)?;
            let suite = match text.lines().find_map(|line| line.strip_prefix("Suite: ")) {
                Some("core") => Suite::Core,
                Some("gossip") => Suite::Gossip,
                Some("churn") => Suite::Churn,
                Some("torn") => Suite::Torn,
                Some("leases") => Suite::Leases,
                Some("transactions") => Suite::Transactions,
                Some("topics") => Suite::Topics,
                Some("backups") => Suite::Backups,
                Some("mixed") => Suite::Mixed,
                Some(_) | None => Suite::Swarm,
            };
            let (id, name) = (id.to_owned(), name.replace('-', " "));
            patches.push(Patch { id, name, path, suite });
        }
        patches.sort_by_key(|patch| {
            let digits = patch.id[1..].trim_end_matches(|c: char| c.is_ascii_lowercase());
            (patch.id[..1].to_owned(), digits.parse::<u64>().ok(), patch.id.clone())
        });
        Ok(patches)
    }

    /// Makes the copy equal to the sources, and applies a patch.
    fn plant(&self, patch: &Patch) -> Result<(), Error> {
        self.copy_sources()?;
        let before = self.digest()?;
        let output = Command::new("git")
            .args(["apply", "--whitespace=nowarn"])
            .arg(&patch.path)
            .current_dir(&self.copy)
            // Inside a repository, git would resolve the paths from its root and apply nothing.
            .env("GIT_CEILING_DIRECTORIES", self.copy.parent().unwrap_or(&self.copy))
            .output()?;
        if !output.status.success() {
            return Err(died(&format!("{}: git apply", patch.id), &output));
        }
        if self.digest()? == before {
            return Err(format!("{}: the patch changed nothing", patch.id).into());
        }
        Ok(())
    }

    /// Copies the sources of core and sim. Unchanged files are not rewritten, so only the patched
    /// code is rebuilt.
    fn copy_sources(&self) -> Result<(), Error> {
        let mut wanted = BTreeSet::new();
        for folder in ["core", "sim/src"] {
            list(&self.root.join(folder), &mut wanted)?;
        }
        for file in ["Cargo.lock", ".cargo/config.toml", "sim/Cargo.toml"] {
            wanted.insert(self.root.join(file));
        }
        let mut copies = BTreeSet::new();
        for file in wanted {
            let copy = self.copy.join(file.strip_prefix(&self.root)?);
            put(&copy, &fs::read(&file)?)?;
            copies.insert(copy);
        }
        let mut present = BTreeSet::new();
        for folder in ["core", "sim"] {
            list(&self.copy.join(folder), &mut present)?;
        }
        for file in present.difference(&copies) {
            fs::remove_file(file)?;
        }
        let manifest = fs::read_to_string(self.root.join("Cargo.toml"))?;
        let lines = manifest.lines().filter(|line| !line.starts_with("default-members"));
        let lines = lines.map(|line| match line.starts_with("members = ") {
            true => "members = [\"core\", \"sim\"]",
            false => line,
        });
        // `QUICK_BUILDS` replaces the last sections of `Cargo.toml`.
        let manifest: Vec<&str> =
            lines.take_while(|line| !line.starts_with("[profile.release.package.")).collect();
        let manifest = format!("{}\n{QUICK_BUILDS}", manifest.join("\n"));
        put(&self.copy.join("Cargo.toml"), manifest.as_bytes())
    }

    /// The contents of all source files of the copy, used to detect whether a patch changed a file.
    fn digest(&self) -> Result<Vec<Vec<u8>>, Error> {
        let mut files = BTreeSet::new();
        list(&self.copy.join("core"), &mut files)?;
        list(&self.copy.join("sim"), &mut files)?;
        Ok(files.iter().map(fs::read).collect::<Result<_, _>>()?)
    }

    fn cargo(&self, seconds: &str, args: &[&str]) -> Result<Output, Error> {
        // The limit covers child processes too: a planted bug may be an infinite loop.
        let mut cargo = Command::new("timeout");
        cargo.arg(seconds).arg(std::env::var_os("CARGO").unwrap_or("cargo".into()));
        cargo.args(args).current_dir(&self.copy).env_remove("RUSTFLAGS");
        cargo.env("CARGO_INCREMENTAL", "1").env("CARGO_PROFILE_RELEASE_LTO", "off");
        // Any failing case is enough, so shrinking is disabled.
        cargo.env("PROPTEST_MAX_SHRINK_ITERS", "0");
        Ok(cargo.env("CARGO_TARGET_DIR", self.copy.join("target")).output()?)
    }

    fn build(&self, program: &str) -> Result<PathBuf, Error> {
        let output = self.cargo(
            BUILD_SECONDS,
            &["build", "--release", "--offline", "-p", "sim", "--bin", program],
        )?;
        match output.status.success() {
            true => Ok(self.copy.join("target/release").join(program)),
            false => Err(died("build", &output)),
        }
    }

    /// Runs core's unit tests, and returns those that failed or were still running at the timeout.
    fn test_core(&self) -> Result<Finding, Error> {
        let output =
            self.cargo(TEST_SECONDS, &["test", "--offline", "-p", "ring-core", "--lib"])?;
        let said = String::from_utf8_lossy(&output.stdout);
        let mut failed: Vec<&str> = said
            .lines()
            .filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"))
            .collect();
        if failed.is_empty() && output.status.code() == Some(TIMED_OUT) {
            failed = said
                .lines()
                .filter_map(|line| line.strip_prefix("test ")?.strip_suffix(STILL_RUNNING))
                .collect();
        }
        if failed.is_empty() && !output.status.success() {
            return Err(died("core's tests", &output));
        }
        let first = failed.first().map(|test| {
            let more = failed.len() - 1;
            (if more == 0 { format!("`{test}`") } else { format!("`{test}` and {more} more") }, 0)
        });
        Ok(Finding { check: first, ..Finding::default() })
    }
}

fn died(what: &str, output: &Output) -> Error {
    let said = [&output.stdout[..], &output.stderr[..]].concat();
    let said = String::from_utf8_lossy(&said);
    let lines: Vec<&str> = said.lines().collect();
    let last = lines[lines.len().saturating_sub(30)..].join("\n");
    format!("{what} failed ({}):\n{last}", output.status).into()
}

/// All files beneath a folder.
fn list(folder: &Path, files: &mut BTreeSet<PathBuf>) -> Result<(), Error> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, files)?;
        } else {
            files.insert(path);
        }
    }
    Ok(())
}

fn put(file: &Path, content: &[u8]) -> Result<(), Error> {
    if fs::read(file).is_ok_and(|present| present == content) {
        return Ok(());
    }
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(file, content)?;
    Ok(())
}

/// CPU time of all child processes that have ended, or 0 if the system does not report it.
fn cpu_seconds() -> u64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // Fields 14 and 15 after the name are the children's user and system time, in units of 10 ms.
    let (_, numbers) = stat.rsplit_once(')').unwrap_or_default();
    let ticks = numbers.split_whitespace().skip(13).take(2);
    ticks.filter_map(|ticks| ticks.parse::<u64>().ok()).sum::<u64>() / 100
}

/// An incremental build with less optimization compiles a patch in seconds.
const QUICK_BUILDS: &str = "
[profile.release.package.ring-core]
opt-level = 1
debug = false
[profile.release.package.sim]
opt-level = 1
debug = false
";
/// The timeout of a build, which may have to share the CPU with other work.
const BUILD_SECONDS: &str = "3600";
/// The timeout of a build together with core's tests.
const TEST_SECONDS: &str = "900";
/// The exit code of `timeout` when the time is up.
const TIMED_OUT: i32 = 124;
/// The test harness's notice about a slow test.
const STILL_RUNNING: &str = " has been running for over 60 seconds";
/// The number of seeds per simulator process. It is limited because memory use grows with each run.
const SEEDS_AT_ONCE: u64 = 50;
/// The number of failed assertions after which the search for a failing check ends.
const CRASHES_MAX: u64 = 30;
