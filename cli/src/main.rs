//! The `ring` command: runs a development cluster or a single member, or acts as a client.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | success |
//! | 1 | negative result: no such key, compare-and-set mismatch, a leaderless shard, damage |
//! | 2 | invalid usage or configuration |
//! | 3 | no cluster found, or timed out; the call had no effect |
//! | 4 | the outcome of a write is not known |
//! | 5 | the cluster refused the call: a limit, a full disk, or an invalid argument |
//! | 6 | a member cannot start or has halted: its port, its directory, its disk |
//! | 7 | reading or writing a file or stream of the command itself failed |
//! | 8 | the client's certificate does not grant the permission for the call |
//! | 9, 10 | the job of `ring queue wait` is dead, or was cancelled |
//! | 125 | a lock was lost, and the command under it was stopped |
//! | 130 | a signal has cancelled a backup, a restore or a recovery, or aborted a worker |
//!
//! An error is one line on stderr that begins with `ring: `. If the reader closes stdout early
//! (`ring kv scan | head`), a client command exits quietly with code 0. `ring lock` and
//! `ring elect` exit with the status of the command that they run.
//!
//! A `release` build does not optimize this crate. A loop that runs for each byte, record or call
//! belongs in [`ring_cli_bulk`].
//!
//! A module imports only from its own layer and from lower ones.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 0 | `text` | decoding of input files |
//! | 0 | `date` | parsing and formatting of dates |
//! | 0 | `memory` | the allocator, and the return of free memory |
//! | 0 | `outlet` | output that cannot block a long-running command |
//! | 0 | `exit` | exit codes, and messages on stderr |
//! | 1 | `signal` | Unix signals as futures |
//! | 1 | `flags` | flags that subcommands share, and the parsers of their values |
//! | 1 | `output` | results, tables and events on stdout; log output |
//! | 2 | `process` | stop signals, the descriptor limit, keys |
//! | 2 | `child` | runs a child process while a lease or a claim is held |
//! | 3 | `connect` | finds a cluster and connects to it as a client |
//! | 4 | `command` | one module per subcommand, with its arguments |
//! | 5 | `args` | the whole command line, the variables and the configuration file |
#![warn(clippy::disallowed_types)]

mod args;
mod child;
mod command;
mod connect;
mod date;
mod exit;
mod flags;
#[cfg(target_os = "linux")]
mod memory;
mod outlet;
mod output;
mod process;
mod signal;
mod text;

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use crate::args::{Cli, Command};
use crate::child::guard;
use crate::command::{
    accept_loss, backup, bench, compact, dev, elect, fsck, keys, kv, lock, members, owner, print,
    queue, replicas, request, sem, serve, status, topic, txn, ui, upgrade, verify,
};
use crate::exit::{Code, Stop};
use crate::flags::limits;

fn main() -> ExitCode {
    let mut words = std::env::args_os();
    let result = match words.next().is_some_and(|name| name == guard::NAME) {
        true => guard::run(words),
        false => args::parse_in(std::env::args_os().collect(), std::env::vars_os()).and_then(run),
    };
    let code = result.map_or_else(Stop::report, |()| ExitCode::SUCCESS);
    exit::drain_output();
    code
}

fn run(cli: Cli) -> Result<(), Stop> {
    let Cli { mut common, command } = cli;
    if command.is_client() {
        connect::locate(&mut common)?;
    }
    let runs_members = matches!(command, Command::Serve(_) | Command::Dev(_));
    limits::install(&common.limits, runs_members);
    #[cfg(target_os = "linux")]
    if runs_members {
        memory::release_periodically();
    }
    match command {
        Command::Dev(args) => on_tokio(dev::run(&common, &args)),
        Command::Serve(args) => on_tokio(serve::run(&common, &args)),
        Command::Status(args) => on_tokio(status::run(&common, &args)),
        Command::Ui(args) => on_tokio(ui::run(&common, &args)),
        Command::Members => on_tokio(members::run(&common)),
        Command::Leave(args) => on_tokio(members::leave(&common, &args)),
        Command::Compact(args) => on_tokio(compact::run(&common, &args)),
        Command::Verify(args) => on_tokio(verify::run(&common, &args)),
        Command::Replicas(args) => on_tokio(replicas::run(&common, &args)),
        Command::Upgrade(args) => on_tokio(upgrade::run(&common, &args)),
        Command::Kv(args) => on_tokio(kv::run(&common, &args)),
        Command::Txn(args) => on_tokio(txn::run(&common, &args)),
        Command::Queue(args) => on_tokio(queue::run(&common, &args)),
        Command::Topic(args) => on_tokio(topic::run(&common, &args)),
        Command::Sem(args) => on_tokio(sem::run(&common, &args)),
        Command::Lock(args) => on_tokio(lock::run(&common, &args)),
        Command::Elect(args) => on_tokio(elect::elect(&common, &args)),
        Command::Leader(args) => on_tokio(elect::leader(&common, &args)),
        Command::Owner(args) => on_tokio(owner::run(&common, &args)),
        Command::Request(args) => on_tokio(request::run(&common, &args)),
        Command::Bench(args) => on_tokio(bench::run(&common, &args)),
        Command::Backup(args) => on_tokio(backup::run(&common, &args)),
        Command::Restore(args) => on_tokio(backup::restore::restore(&common, &args)),
        Command::Recover(args) => on_tokio(backup::restore::recover(&common, &args)),
        Command::AcceptLoss(args) => match &args.dir {
            Some(dir) => accept_loss::run_on_directory(&common, dir),
            None => on_tokio(accept_loss::run(&common)),
        },
        Command::Fsck(args) if backup::is_file(&args.dir) => {
            on_tokio(backup::check(&common, &args.dir))
        }
        Command::Fsck(args) => fsck::run(&common, &args),
        Command::Keys(args) => keys::run(&common, &args),
        Command::Print(args) => print::run(&args),
        Command::Completions(args) => args::completions(args.shell),
        Command::Manual(args) => args::manual(&args.dir),
    }
}

/// Runs a command on its own tokio runtime. A task that still reads stdin does not delay the exit.
fn on_tokio(command: impl Future<Output = Result<(), Stop>>) -> Result<(), Stop> {
    // Otherwise tokio's schedulers are compiled for each command, and the command for each of them.
    let command: Pin<Box<dyn Future<Output = _>>> = Box::pin(command);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Stop::new(Code::Io, format!("cannot start worker threads: {e}")))?;
    process::exit_on_sigterm_as_init(&runtime);
    let result = runtime.block_on(command);
    runtime.shutdown_background();
    result
}
