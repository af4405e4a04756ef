//! Runs five real members under load and faults, without an operator. docs/internals/testing.md
//! describes the run and its report.
//!
//! `soak --ring PATH --python PATH [--seed N] [--minutes N] [--megabytes N] [--lose-write]`
//!
//! | module | contents |
//! |---|---|
//! | `settings` | the command line |
//! | `cluster` | the members' processes and files, and their supervisor |
//! | `workers` | the program whose processes share a member, and the channels to them |
//! | `health` | `ring status` and `ring verify` |
//! | `workloads` | the callers, and the checks of their results |
//! | `celery` | the program that checks Celery and the read cache |
//! | `calls` | the counts and times of their calls |
//! | `faults`, `flip` | the schedule of faults; the choice of a bit to flip |
//! | `self_replacement` | the damage that prevents a start, and the checks of the replacement |
//! | `usage` | samples of memory, descriptors and disk, and whether they are level |
//! | `output`, `random`, `wait` | the lines that a run prints; random choices; polling |
//!
//! All of it runs on the main thread. A member is killed when the thread that started it ends.

mod calls;
mod celery;
mod cluster;
mod faults;
mod flip;
mod health;
mod output;
mod random;
mod self_replacement;
mod settings;
mod usage;
mod wait;
mod workers;
mod workloads;

use std::convert::Infallible;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ring_core::rng::Rng;
use tokio::task::LocalSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::calls::Calls;
use crate::celery::Celery;
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::output::{note, print};
use crate::settings::Settings;
use crate::usage::Usage;
use crate::workloads::Workloads;

/// The error describes why the run has failed.
type Checked<T = ()> = Result<T, String>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let settings = match Settings::parse(std::env::args().skip(1)) {
        Ok(settings) => settings,
        Err(problem) => {
            eprintln!("soak: {problem}");
            return ExitCode::from(2);
        }
    };
    let cluster = Cluster::start(&settings.ring);
    note(&format!("{settings}; the members' files are in {}", cluster.dir().display()));
    let tasks = LocalSet::new();
    let result = tokio::select! {
        result = tasks.run_until(run(&settings, &cluster)) => result,
        never = cluster.supervise() => match never {},
    };
    match result {
        Ok(()) => {
            cluster.remove_data();
            print(&format!("\nPASSED: {settings}. Log output: {}", cluster.dir().display()));
            ExitCode::SUCCESS
        }
        Err(problem) => {
            print(&format!("\nring status:\n{}", health::describe(&cluster).await));
            print(&format!("The data is kept. Log output:\n{}", cluster.log_paths()));
            print(&format!("\nFAILED: {settings}: {problem}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints the report also if a check fails.
async fn run(settings: &Settings, cluster: &Cluster) -> Checked {
    health::wait_healed(cluster).await?;
    let (rng, calls) = (Rng::new(settings.seed), Calls::default());
    let workloads = Workloads::prepare(cluster, &calls, settings.megabytes).await?;
    health::wait_healed(cluster).await?;
    note(&format!("loaded {} MB; the load and the faults begin", settings.megabytes));

    let faults = Faults::new(cluster, &workloads, settings.duration);
    let mut usage = Usage::new();
    let mut callers = workloads.start(&rng.fork(1));
    let mut celery = Celery::start(&settings.python, cluster, settings.seed)?;
    let mut result = tokio::select! {
        result = faults.run(rng.fork(2)) => result,
        problem = callers.failure() => Err(problem),
        problem = celery.failure() => Err(problem),
        never = sample(cluster, &faults, &calls, &mut usage) => match never {},
    };
    if result.is_ok() {
        result = callers.stop().await;
    }
    if result.is_ok() {
        result = celery.stop().await;
    }
    if result.is_ok() {
        result = check_end(settings, cluster, &workloads).await;
    }

    calls.report();
    faults.report();
    cluster.report();
    let level = usage.report(faults::WITNESS);
    result?;
    cluster.check_exits()?;
    if settings.duration >= LEVEL_DURATION_MIN { level } else { Ok(()) }
}

async fn sample(
    cluster: &Cluster,
    faults: &Faults<'_>,
    calls: &Calls,
    usage: &mut Usage,
) -> Infallible {
    let mut ticks = interval(SAMPLE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next_line = Instant::now();
    loop {
        ticks.tick().await;
        let sample = usage.sample(cluster, faults.is_calm());
        if Instant::now() >= next_line {
            next_line += Duration::from_secs(60);
            note(&format!("{}; {sample}", calls.summary()));
        }
    }
}

async fn check_end(settings: &Settings, cluster: &Cluster, workloads: &Workloads) -> Checked {
    note("the load has stopped");
    if settings.loses_write {
        workloads.bulk().lose_write().await?;
        note("an acknowledged write was reverted, so this run must fail");
    }
    workloads.check_end().await?;
    health::wait_healed(cluster).await?;
    health::verify(cluster).await
}

/// The limit of every wait. It detects a cluster that is stuck, and not one that is slow.
const WAIT_LIMIT: Duration = Duration::from_secs(15 * 60);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);
/// In a shorter run the caches and the WAL are still filling, so growth does not fail it.
const LEVEL_DURATION_MIN: Duration = Duration::from_secs(45 * 60);
