//! What can be said on the command line.

mod config_file;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::command::{
    backup, bench, compact, dev, elect, fsck, keys, kv, lock, members, owner, replicas, request,
    sem, serve, status, topic, txn,
};
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;

/// A library that makes a program a member of a cluster, and its command line.
#[derive(Debug, Parser)]
#[command(name = "ring", version, arg_required_else_help = true)]
#[command(after_help = "Exit codes: 0 done, 1 the answer is no, 2 wrong usage or configuration, \
    3 no cluster or no answer in time, 4 outcome unknown, 5 refused, \
    6 the member cannot start or has halted, 7 a file or stream failed, 125 a lock was lost.")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a whole local cluster in this process
    Dev(dev::Dev),
    /// Run one member of a cluster
    Serve(serve::Serve),
    /// Say how the cluster does: what is wrong, and what to do
    Status(status::Status),
    /// Show who is registered
    Members,
    /// Let a member leave: what it holds moves elsewhere first
    Leave(members::Leave),
    /// Show or change how many replicas each shard has
    Replicas(replicas::Replicas),
    /// Remove deleted data from the disks of the members now
    Compact(compact::Compact),
    /// Read and write a partition
    Kv(kv::Kv),
    /// Commit reads and changes of any partitions as one transaction
    Txn(txn::Txn),
    /// Commit, read and remove logs of topics, and look after their procs
    Topic(topic::Topic),
    /// Hold semaphores by hand, and see who holds and awaits what
    Sem(sem::Sem),
    /// Run a command while a lock is held
    Lock(lock::Lock),
    /// Stand for election, and run a command while this process leads
    Elect(elect::Elect),
    /// Show who leads
    Leader(elect::Leader),
    /// Show who owns a key, where requests for it run
    Owner(owner::Owner),
    /// Ask a handler: of the owner of a key, of a member, or of a partition's leader
    Request(request::Request),
    /// Measure a cluster
    Bench(bench::Bench),
    /// Copy a running cluster to a file
    Backup(backup::Backup),
    /// Found a new cluster from a backup, or bring one partition back
    Restore(backup::restore::Restore),
    /// Found a new cluster from the directories that are left after a majority was lost
    Recover(backup::restore::Recover),
    /// Check a data directory or a backup without changing it
    Fsck(fsck::Fsck),
    /// Make the keys of a cluster, its members and its clients
    Keys(keys::Keys),
    /// Print a script that completes this command line in a shell
    Completions(Completions),
    /// Write the manual pages of this command to a directory
    Manual(Manual),
}

/// `ring completions`.
#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// The shell
    pub(crate) shell: clap_complete::Shell,
}

/// `ring manual`.
#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// Where to write them; made when it does not exist
    pub(crate) dir: PathBuf,
}

/// Reads the command line, and the configuration file that it names. Help and version are printed here and end the command.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Cli, Stop> {
    let words: Vec<OsString> = args.into_iter().collect();
    let matches = matches(words.clone())?;
    if let Some(serve) = matches.subcommand_matches("serve")
        && let Some(path) = serve.get_one::<PathBuf>("config")
    {
        return config_file::add(path, words, serve);
    }
    Cli::from_arg_matches(&matches).map_err(|error| refusal(&error))
}

/// What stands in these words, by the flags' names.
pub(crate) fn matches(words: Vec<OsString>) -> Result<ArgMatches, Stop> {
    Cli::command().try_get_matches_from(words).map_err(|error| refusal(&error))
}

/// What the parser says against the command line.
pub(crate) fn refusal(error: &clap::Error) -> Stop {
    let kind = error.kind();
    let asked = matches!(kind, ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    if asked || kind == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        // Its output goes where it can; a closed stdout is no error.
        drop(error.print());
        return if asked { Stop::Unread } else { Stop::Silent(Code::Usage) };
    }
    Stop::new(Code::Usage, one_line(&error.render().to_string()))
}

/// The script that completes the command line in a shell.
pub(crate) fn completions(shell: clap_complete::Shell) -> Result<(), Stop> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ring", &mut script);
    output::write(&script)
}

/// A page for the command line, and one for each command.
pub(crate) fn manual(dir: &Path) -> Result<(), Stop> {
    let write = || {
        std::fs::create_dir_all(dir)?;
        clap_mangen::generate_to(Cli::command(), dir)
    };
    write().map_err(|e| {
        Stop::new(Code::Io, format!("cannot write manual pages to {}: {e}", dir.display()))
    })
}

/// The parser's message without its usage section, on one line.
fn one_line(message: &str) -> String {
    let mut line = message
        .lines()
        .map(str::trim)
        .take_while(|part| !part.starts_with("Usage:") && !part.starts_with("For more"))
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join(" ");
    if let Some(rest) = line.strip_prefix("error: ") {
        line = String::from(rest);
    }
    line.push_str(" (`ring --help` tells more)");
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::kv::{Kv, KvVerb};

    fn parsed(line: &str) -> Result<Cli, Stop> {
        parse(line.split(' ').map(OsString::from))
    }

    fn refusal(line: &str) -> String {
        match parsed(line).expect_err(line) {
            Stop::Error { code: Code::Usage, line } => line,
            other @ (Stop::Unread | Stop::Silent(_) | Stop::Error { .. }) => {
                panic!("{line}: {other:?}")
            }
        }
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn what_belongs_to_all_commands_may_stand_anywhere() {
        for line in ["ring --connect a:1,b:2 kv get k", "ring kv get k --connect a:1,b:2"] {
            assert_eq!(parsed(line).expect(line).common.connect, ["a:1", "b:2"]);
        }
    }

    #[test]
    fn a_mistake_is_one_line_that_says_what() {
        assert!(refusal("ring kv get k --tiemout 3").contains("--tiemout"));
        assert!(refusal("ring kv cas k v").contains("--absent"));
        assert!(refusal("ring kv put k").contains("<VALUE>"));
        assert!(refusal("ring kv cas k v --absent --expect x").contains("cannot be used with"));
        assert!(refusal("ring bench --mix mixed:200").contains("0 to 100"));
        assert!(refusal("ring serve --member a").contains("NAME=ADDR"));
        assert!(refusal("ring dev -n 0").contains('0'));
        assert!(!refusal("ring frobnicate").contains('\n'));
    }

    #[test]
    fn values_may_be_negative_numbers_and_stdin() {
        for value in ["-5", "-", "x"] {
            let cli = parsed(&format!("ring kv put k {value} --json")).expect(value);
            assert!(cli.common.json);
            let Command::Kv(Kv { verb: KvVerb::Put { value: read, .. }, .. }) = cli.command else {
                panic!("{value}");
            };
            assert_eq!(read, value);
        }
    }
}
