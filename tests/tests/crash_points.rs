//! Injects a crash or an error at every system call on a data file. A cluster of one must lose no
//! acknowledged write, stop with a line that gives the cause, and start again.
//!
//! `RING_CRASH_POINTS` sets how many injection points each test samples, or is `all`.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use tempfile::TempDir;
use tests::disks::copy_directory;
use tests::program::{Exit, Program};
use tests::skip::skip;
use tests::{WAIT_TIMEOUT, native, one};
use tokio::runtime::Runtime;

/// The process is killed before a call, or after it, or in the middle of a write.
#[test]
fn a_crash_at_any_call_loses_nothing() {
    const NAME: &str = "a_crash_at_any_call_loses_nothing";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let report = run_all(&faults, &[Kind::Kill, Kind::Torn]);
    eprintln!("{report:?}");
    assert!(report.contains_key("killed"), "no crash was injected: {report:?}");
}

/// A call fails, a write is short, the disk fills up, or a sync fails and its data is lost.
#[test]
fn an_error_at_any_call_loses_nothing() {
    const NAME: &str = "an_error_at_any_call_loses_nothing";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let report = run_all(&faults, &[Kind::Eio, Kind::Enospc, Kind::Short, Kind::Lost]);
    eprintln!("{report:?}");
    assert!(report.contains_key("halted"), "no error was injected: {report:?}");
}

/// The file is only a hint, and a new directory does not have it.
#[test]
fn an_error_at_the_marker_of_a_clean_shutdown_prevents_no_start() {
    const NAME: &str = "an_error_at_the_marker_of_a_clean_shutdown_prevents_no_start";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let life = Scenario { count: 1, ..Scenario::life() };
    let clean = Run::of(&life);
    clean.go(&faults, None).expect("the process exits").ok();
    let at = clean.calls().iter().position(|call| call.path == "/CLOSED").expect("it is read") + 1;

    let runtime = Runtime::new().expect("worker threads can be started");
    assert_eq!(run_one(&runtime, &faults, &life, Kind::Eio, at), Ok("went on"));
}

/// Running out of file descriptors is not a disk error. A running member waits, and a starting
/// member fails with an error that names the limit.
#[test]
fn a_want_of_descriptors_halts_no_member() {
    const NAME: &str = "a_want_of_descriptors_halts_no_member";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let report = run_all(&faults, &[Kind::Emfile]);
    eprintln!("{report:?}");
    assert!(
        report.keys().any(|how| how.starts_with("went on")),
        "no run survived a fault: {report:?}"
    );
}

/// After a failed sync, the kernel may mark unwritten pages as clean. Another sync would
/// succeed without writing those pages, so a starting member rewrites them before it syncs.
#[test]
fn what_no_batch_knew_durable_is_written_anew() {
    const NAME: &str = "what_no_batch_knew_durable_is_written_anew";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let again = Scenario::again(&faults);
    let run = Run::of(&again);
    run.go(&faults, None).expect("the process exits").ok();
    let calls: Vec<Call> = run.calls().into_iter().filter(Call::in_log).collect();
    let changes = |call: &&Call| !["open", "read"].contains(&&*call.name);
    let names: Vec<&str> = calls.iter().filter(changes).map(|call| &*call.name).take(4).collect();
    assert_eq!(names[..3], ["pwrite", "fsync", "create"], "{names:?}");
    let last = calls.iter().find(|call| call.name == "pwrite").expect("seen above");
    let synced = calls.iter().find(|call| call.name == "fsync").expect("seen above");
    assert_eq!(last.path, synced.path);
}

/// A disk that ignores syncs makes a cluster of one lose acknowledged writes, and the check detects
/// this. Otherwise the tests above would prove nothing.
#[test]
fn a_sync_that_lies_is_seen() {
    const NAME: &str = "a_sync_that_lies_is_seen";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let life = Scenario::life();
    let clean = Run::of(&life);
    clean.go(&faults, None).expect("the process exits").ok();
    let calls = clean.calls();
    let syncs: Vec<usize> = (1..)
        .zip(&calls)
        .filter(|(_, call)| call.name == "fdatasync" && call.in_log())
        .map(|(at, _)| at)
        .collect();
    let runtime = Runtime::new().expect("worker threads can be started");
    // Try several syncs, because not every ignored sync loses a write. The lost data may contain no
    // write, or may already be in the store, and a run may end before it reaches that sync.
    let (early, late) = syncs.split_at(syncs.len() / 2);
    let seen = late.iter().chain(early.iter().rev()).any(|at| {
        let ended = run_one(&runtime, &faults, &life, Kind::Lie, *at);
        ended.is_err_and(|what| what.contains("were acknowledged and are lost"))
    });
    assert!(seen, "no lost write was noticed");
}

/// The fault injection library sees every call that `strace` sees. Otherwise the tests above would
/// miss some calls. The library cannot see calls that bypass libc, so `strace` injects the faults
/// into those calls.
#[test]
fn no_call_on_a_data_file_is_left_out() {
    const NAME: &str = "no_call_on_a_data_file_is_left_out";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let traced = Command::new("strace").args(["-qq", "-o", "/dev/null", "true"]).output();
    if !traced.is_ok_and(|ended| ended.status.success()) {
        return skip(NAME, "strace is not installed or not permitted");
    }
    let runtime = Runtime::new().expect("worker threads can be started");
    for scenario in [Scenario::life(), Scenario::again(&faults)] {
        let run = Run::of(&scenario);
        run.traced(&faults, &[]).expect("the process exits").ok();
        let mut counted: BTreeMap<String, usize> = BTreeMap::new();
        for call in run.calls() {
            *counted.entry(call.name).or_default() += 1;
        }
        let mut seen = run.trace();
        // A crate that creates temporary files calls `renameat` without the C library.
        let raw = seen.remove("renameat").unwrap_or_default();
        assert_eq!(counted, seen, "{}", scenario.name);
        eprintln!("{}: {counted:?}, and renameat: {raw}", scenario.name);

        for at in 1..=raw {
            for (kind, what) in [(Kind::Kill, "signal=KILL"), (Kind::Eio, "error=EIO")] {
                let run = Run::of(&scenario);
                let exit =
                    run.traced(&faults, &["-e", &format!("inject=renameat:{what}:when={at}")]);
                let what = format!("{} renameat:{what}@{at}", scenario.name);
                let how = run.check(&runtime, kind, exit, &what);
                how.unwrap_or_else(|wrong| panic!("{wrong}"));
            }
        }
    }
}

/// The parent of each new directory is synced, up to the first ancestor that already existed. A
/// power cut loses everything below an unsynced directory entry.
#[test]
fn new_directories_are_made_durable() {
    const NAME: &str = "new_directories_are_made_durable";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let life = Scenario { count: 1, ..Scenario::life() };
    let run = Run::of(&life);
    let deep = run.data().join("some").join("where");
    let mut command = Command::new(env!("CARGO_BIN_EXE_one"));
    command.arg(&deep).args(["0", "1"]).envs(
        run.command(&faults, None)
            .get_envs()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))),
    );
    Program::spawn(command).wait_exit().ok();
    let calls = run.calls();
    let place = |name: &str, path: &str| {
        let found = calls.iter().position(|call| call.name == name && call.path == path);
        found.unwrap_or_else(|| panic!("no {name} of \"{path}\": {calls:?}"))
    };
    let first_promise = place("fdatasync", "/some/where/log/0000000000000001.log");
    for above in ["", "/some"] {
        assert!(place("fsync", above) > place("mkdir", "/some/where"));
        assert!(place("fsync", above) < first_promise);
    }
}

/// The fault injected at a call. See `native/faults.c`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kill,
    Torn,
    TornLog,
    Eio,
    Enospc,
    Short,
    Lost,
    Lie,
    Emfile,
}

impl Kind {
    /// The fault's name in the fault injection library.
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Torn => "torn",
            Self::TornLog => "tornlog",
            Self::Eio => "eio",
            Self::Enospc => "enospc",
            Self::Short => "short",
            Self::Lost => "lost",
            Self::Lie => "lie",
            Self::Emfile => "emfile",
        }
    }

    /// Whether to inject this fault at `call`. False if it would have no effect there, or the same
    /// effect as a simpler fault.
    fn hits(self, call: &Call) -> bool {
        let name = call.name.as_str();
        let writes = name.contains("write");
        match self {
            Self::Kill | Self::Torn | Self::Eio => true,
            Self::Enospc => writes || ["create", "mkdir", "ftruncate", "fallocate"].contains(&name),
            Self::TornLog => name == "pwrite" && call.in_log(),
            Self::Short => writes,
            Self::Lost | Self::Lie => name.contains("sync"),
            Self::Emfile => ["open", "create"].contains(&name),
        }
    }

    /// The text that the error line must contain.
    fn reason(self) -> &'static str {
        match self {
            Self::Enospc => "No space left on device",
            Self::Emfile => "ulimit -n",
            Self::Kill
            | Self::Torn
            | Self::TornLog
            | Self::Eio
            | Self::Short
            | Self::Lost
            | Self::Lie => "Input/output error",
        }
    }
}

/// A system call on a data file.
#[derive(Clone, Debug)]
struct Call {
    /// Its place among the calls of all threads, from 1.
    number: usize,
    name: String,
    /// The file's path, relative to the data directory.
    path: String,
}

/// A workload, and the data directory that it starts from.
struct Scenario {
    name: &'static str,
    base: Option<TempDir>,
    /// The acknowledged and the attempted writes in `base`.
    acknowledged: BTreeSet<u64>,
    tried: BTreeSet<u64>,
    from: u64,
    count: u64,
    /// Whether the store must merge tables during the run.
    merges: bool,
}

impl Scenario {
    /// A cluster is created, and its WAL rolls over several times and is compacted.
    fn life() -> Self {
        Self {
            name: "life",
            base: None,
            acknowledged: BTreeSet::new(),
            tried: BTreeSet::new(),
            from: 0,
            count: 80,
            merges: false,
        }
    }

    /// A cluster runs until its store has merged tables.
    fn long_life() -> Self {
        Self { name: "long life", count: 250, merges: true, ..Self::life() }
    }

    /// A member that was killed in the middle of a WAL write restarts and continues.
    fn again(faults: &Path) -> Self {
        let life = Self::life();
        let clean = Run::of(&life);
        clean.go(faults, None).expect("the process exits").ok();
        let calls = clean.calls();
        let is_write = |call: &Call| Kind::TornLog.hits(call);
        let last = calls.iter().rposition(is_write).expect("a run writes to its WAL");
        let earlier = calls[..last * 4 / 5].iter().rposition(is_write);
        let mut torn = earlier.expect("a run writes to its WAL many times") + 1;
        // Batches and background work differ from run to run, so the same call number may come
        // early in the next run, or never.
        let found = (0..20).find_map(|_| {
            let run = Run::of(&life);
            let exit = run.go(faults, Some((Kind::TornLog, torn))).expect("the process exits");
            if exit.code == Some(0) {
                torn = torn * 4 / 5;
                return None;
            }
            assert_eq!(exit.code, None, "{exit:?}");
            // Other threads may still make calls until the process is gone, or die before they have
            // logged an earlier one.
            let late = Vec::from_iter(run.calls().into_iter().filter(|call| call.number >= torn));
            assert_eq!(late.iter().filter(|call| is_write(call)).count(), 1, "{late:?}");
            let last = late.iter().rfind(|call| call.in_log());
            assert!(last.is_some_and(is_write), "the torn call is no WAL write: {late:?}");
            torn = torn * 5 / 4;
            Some((run, acknowledged(&exit))).filter(|(_, acknowledged)| acknowledged.len() > 20)
        });
        let (run, acknowledged) = found.expect("some run is killed after its first 20 writes");
        Self {
            name: "again",
            base: Some(run.dir),
            acknowledged,
            tried: (0..life.count).collect(),
            from: life.count,
            count: 30,
            merges: false,
        }
    }
}

impl Call {
    fn in_log(&self) -> bool {
        self.path.starts_with("/log/")
    }
}

/// One run of a scenario, on a copy of its directory.
struct Run<'a> {
    scenario: &'a Scenario,
    dir: TempDir,
}

impl<'a> Run<'a> {
    fn of(scenario: &'a Scenario) -> Self {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        let run = Self { scenario, dir };
        match &scenario.base {
            Some(base) => copy_directory(&base.path().join("data"), &run.data()),
            None => fs::create_dir(run.data()).expect("the directory is writable"),
        }
        run
    }

    fn data(&self) -> PathBuf {
        self.dir.path().canonicalize().expect("the path exists").join("data")
    }

    fn command(&self, faults: &Path, fault: Option<(Kind, usize)>) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_one"));
        command.arg(self.data());
        command.args([self.scenario.from.to_string(), self.scenario.count.to_string()]);
        command.env("LD_PRELOAD", faults).env("RING_FAULT_DIR", self.data());
        command.env("RING_FAULT_LOG", self.dir.path().join("calls"));
        if let Some((kind, at)) = fault {
            command.env("RING_FAULT", format!("{}@{at}", kind.name()));
        }
        command
    }

    /// Runs the program. Returns `None` if it hangs.
    fn go(&self, faults: &Path, fault: Option<(Kind, usize)>) -> Option<Exit> {
        Program::spawn(self.command(faults, fault)).exit_within(WAIT_TIMEOUT)
    }

    /// As [`Self::go`], under a tracer with these extra arguments.
    fn traced(&self, faults: &Path, words: &[&str]) -> Option<Exit> {
        let member = self.command(faults, None);
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-y", "-s", "0", "-e", "signal=none", "-e"]);
        strace.arg(format!("trace={CALLS}")).arg("-o").arg(self.dir.path().join("trace"));
        strace.args(words);
        for (name, value) in member.get_envs() {
            let value = value.expect("nothing is removed from the environment").to_string_lossy();
            strace.arg("-E").arg(format!("{}={value}", name.to_string_lossy()));
        }
        strace.arg(member.get_program()).args(member.get_args());
        Program::spawn(strace).exit_within(WAIT_TIMEOUT)
    }

    /// Counts the traced calls on data files. Each call except `renameat` is counted under the name
    /// that the fault injection library uses.
    fn trace(&self) -> BTreeMap<String, usize> {
        let mut seen = BTreeMap::new();
        let data = self.data().display().to_string();
        let trace = fs::read_to_string(self.dir.path().join("trace")).expect("the trace exists");
        for line in trace.lines().filter(|line| line.contains(&data)) {
            let (_, line) = line.split_once(' ').expect("a line begins with a process id");
            let line = line.trim_start();
            if line.starts_with("<... ") {
                continue; // The end of a call whose beginning was counted.
            }
            let name = line.split('(').next().unwrap_or_default();
            let name = match name.trim_end_matches("64") {
                "openat" | "open" if line.contains("O_CREAT") => "create",
                "openat" => "open",
                "renameat2" => "rename",
                "unlinkat" => "unlink",
                "mkdirat" => "mkdir",
                other => other,
            };
            *seen.entry(name.to_owned()).or_default() += 1;
        }
        seen
    }

    /// Checks a run and the directory that it left. Returns how the run ended, or the problem.
    fn check(
        &self,
        runtime: &Runtime,
        kind: Kind,
        exit: Option<Exit>,
        what: &str,
    ) -> Result<&'static str, String> {
        let exit = exit.ok_or_else(|| format!("{what}: hangs"))?;
        let how = check_exit(kind, &exit).map_err(|e| format!("{what}: {e}: {exit:?}"))?;
        let mut kept = self.scenario.acknowledged.clone();
        kept.append(&mut acknowledged(&exit));
        let mut tried = self.scenario.tried.clone();
        tried.extend(self.scenario.from..self.scenario.from + self.scenario.count);
        let checked = runtime.block_on(one::check_program(&self.data(), &kept, &tried));
        checked.map_err(|e| format!("{what}: {e}; the run before: {exit:?}"))?;
        Ok(how)
    }

    /// The calls that the run made, including the one at which it ended.
    fn calls(&self) -> Vec<Call> {
        let text = fs::read_to_string(self.dir.path().join("calls")).unwrap_or_default();
        let mut calls: Vec<Call> = text
            .lines()
            .map(|line| {
                let words: Vec<&str> = line.splitn(3, ' ').collect();
                let [number, name, path] = words[..] else { panic!("{line}") };
                let number = number.parse().expect("calls are numbered");
                Call { number, name: name.to_owned(), path: path.to_owned() }
            })
            .collect();
        // A thread takes its number before it writes its line, so lines can be out of order.
        calls.sort_by_key(|call| call.number);
        calls
    }
}

fn acknowledged(exit: &Exit) -> BTreeSet<u64> {
    let numbers = exit.stdout.lines().filter_map(|line| line.strip_prefix("acknowledged "));
    numbers.map(|k| k.parse().expect("writes are numbered")).collect()
}

/// Runs all scenarios with each fault at each call, or at a sample of the calls. Returns how the
/// runs ended.
fn run_all(faults: &Path, kinds: &[Kind]) -> BTreeMap<String, usize> {
    let scenarios = [Scenario::life(), Scenario::long_life(), Scenario::again(faults)];
    let mut points = Vec::new();
    for scenario in &scenarios {
        let is_merged = |call: &Call| call.name == "unlink" && call.path.contains("/store/tables/");
        // On a busy machine a run can end before its store has merged anything.
        let calls = (0..20).find_map(|_| {
            let clean = Run::of(scenario);
            clean.go(faults, None).expect("the process exits").ok();
            let calls = clean.calls();
            (!scenario.merges || calls.iter().any(is_merged)).then_some(calls)
        });
        let calls = calls.expect("tables are merged");
        for kind in kinds {
            let hit = (1..).zip(&calls).filter(|(_, call)| kind.hits(call));
            points.extend(hit.map(|(at, call)| (scenario, *kind, at, call.name.clone())));
        }
    }
    let total = points.len();
    let sample = sample(total);
    let next = AtomicUsize::new(0);
    let work = || {
        let runtime = Runtime::new().expect("worker threads can be started");
        let mut ended = Vec::new();
        while let Some(k) = sample.get(next.fetch_add(1, Ordering::Relaxed)) {
            let (scenario, kind, at, name) = &points[*k];
            let how = run_one(&runtime, faults, scenario, *kind, *at);
            // For runs that continued, record which fault they survived.
            ended.push(how.map(|how| match how {
                "went on" => format!("went on ({} of {name})", kind.name()),
                how => how.to_owned(),
            }));
        }
        ended
    };
    let ended: Vec<Result<String, String>> = thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("no run panics")).collect()
    });
    eprintln!("{} of {total} points", sample.len());
    let wrong: Vec<&String> = ended.iter().filter_map(|ended| ended.as_ref().err()).collect();
    assert!(wrong.is_empty(), "{} of {}: {wrong:#?}", wrong.len(), sample.len());
    let mut report = BTreeMap::new();
    for how in ended.into_iter().flatten() {
        *report.entry(how).or_default() += 1;
    }
    report
}

/// Runs a scenario with one fault.
fn run_one(
    runtime: &Runtime,
    faults: &Path,
    scenario: &Scenario,
    kind: Kind,
    at: usize,
) -> Result<&'static str, String> {
    let run = Run::of(scenario);
    let exit = run.go(faults, Some((kind, at)));
    let calls = run.calls();
    let call = calls.iter().find(|call| call.number == at);
    let call = call.map(|call| format!("{} {}", call.name, call.path));
    let what = format!("{} {}@{at} ({})", scenario.name, kind.name(), call.unwrap_or_default());
    run.check(runtime, kind, exit, &what)
}

fn check_exit(kind: Kind, exit: &Exit) -> Result<&'static str, &'static str> {
    if exit.stderr.contains("panicked") || exit.stderr.contains("a defect of libring") {
        return Err("panics");
    }
    match exit.code {
        None if matches!(kind, Kind::Kill | Kind::Torn | Kind::Lie) => Ok("killed"),
        None => Err("was killed by a signal"),
        Some(0) if exit.stderr.is_empty() => Ok("went on"),
        Some(0) => Err("succeeds but prints an error"),
        Some(6) if exit.stderr.lines().count() != 1 => Err("does not say why in one line"),
        Some(6) if !exit.stderr.contains(kind.reason()) => Err("does not say what failed"),
        Some(6) if kind == Kind::Emfile && exit.stdout.contains("acknowledged") => {
            Err("does not wait for a descriptor")
        }
        Some(6) => Ok("halted"),
        Some(_) => Err("has an unexpected exit code"),
    }
}

/// Selects the points to try: all, or the configured number, evenly spread.
fn sample(total: usize) -> Vec<usize> {
    let requested = env::var("RING_CRASH_POINTS").unwrap_or_else(|_| String::from("40"));
    if requested == "all" {
        return (0..total).collect();
    }
    let requested: usize = requested.parse().expect("RING_CRASH_POINTS is a number or `all`");
    (0..requested.min(total)).map(|k| k * total / requested.min(total)).collect()
}

/// The system calls that the fault injection library counts.
const CALLS: &str = "open,openat,creat,write,pwrite64,writev,pwritev,pwritev2,read,pread64,readv,\
                     preadv,fsync,fdatasync,sync_file_range,rename,renameat,renameat2,unlink,\
                     unlinkat,rmdir,mkdir,mkdirat,ftruncate,truncate,fallocate,link,linkat,\
                     copy_file_range,sendfile,msync";
const WORKERS: usize = 2;
