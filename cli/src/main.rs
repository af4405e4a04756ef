//! The command `ring`: a cluster for development, single members, and a client of either.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | done |
//! | 1 | the answer is no: no such key, no match in compare-and-set, a leaderless shard, damage |
//! | 2 | wrong usage or a bad configuration |
//! | 3 | no cluster found, or no answer in time; the call did not happen |
//! | 4 | the outcome of a write is not known |
//! | 5 | the cluster refused the call: a limit, or an invalid argument |
//! | 6 | a member cannot start or has halted: its port, its directory, its disk |
//! | 7 | reading or writing a file or stream of the command itself failed |
//! | 8 | the client's certificate does not give the right for the call |
//! | 125 | a lock was lost, and the command under it was stopped |
//! | 130 | a signal has cancelled a backup, a restore or a recovery |
//!
//! An error is one line on stderr that begins with `ring: `. A reader that closes our stdout early
//! (`ring kv scan | head`) ends a client command quietly, with code 0. `ring lock` and `ring elect`
//! end as the command that they run.

mod args;
mod backup;
mod bench;
mod compact;
mod connect;
mod countdown;
mod dev;
mod dev_state;
mod disabled;
mod elect;
mod file;
mod file_text;
mod follow;
mod fsck;
mod guard;
mod health;
mod in_doubt;
mod keys;
mod kv;
mod limits;
mod lock;
mod majority;
mod members;
mod out;
mod owner;
mod replicas;
mod report;
mod request;
mod script;
mod secret;
mod sem;
mod serve;
mod status;
mod stop;
mod time;
mod topic;
mod txn;
mod under;

use std::future::Future;
use std::process::ExitCode;

use crate::args::{Cli, Command};
use crate::stop::{Code, Stop};

fn main() -> ExitCode {
    let mut words = std::env::args_os();
    let result = match words.next().is_some_and(|name| name == guard::NAME) {
        true => guard::run(words),
        false => args::parse(std::env::args_os()).and_then(run),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(stop) => stop.report(),
    }
}

fn run(cli: Cli) -> Result<(), Stop> {
    let Cli { common, command } = cli;
    limits::install(&common.limits, &command);
    match command {
        Command::Dev(args) => on_tokio(dev::run(&common, &args)),
        Command::Serve(args) => on_tokio(serve::run(&common, &args)),
        Command::Status(args) => on_tokio(status::run(&common, &args)),
        Command::Members => on_tokio(members::run(&common)),
        Command::Leave(args) => on_tokio(members::leave(&common, &args)),
        Command::Compact(args) => on_tokio(compact::run(&common, &args)),
        Command::Replicas(args) => on_tokio(replicas::run(&common, &args)),
        Command::Kv(args) => on_tokio(kv::run(&common, &args)),
        Command::Txn(args) => on_tokio(txn::run(&common, &args)),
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
        Command::Fsck(args) if backup::is_file(&args.dir) => {
            on_tokio(backup::check(&common, &args.dir))
        }
        Command::Fsck(args) => fsck::run(&common, &args),
        Command::Keys(args) => keys::run(&common, &args),
        Command::Completions(args) => args::completions(args.shell),
        Command::Manual(args) => args::manual(&args.dir),
    }
}

/// Runs a command on a runtime of its own, which ends with it: a task that still reads stdin does
/// not hold it up.
fn on_tokio(command: impl Future<Output = Result<(), Stop>>) -> Result<(), Stop> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Stop::new(Code::Io, format!("cannot start worker threads: {e}")))?;
    let result = runtime.block_on(command);
    runtime.shutdown_background();
    result
}
