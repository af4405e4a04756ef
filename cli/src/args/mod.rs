//! The command-line arguments.

mod config_file;
mod misread;
mod url;
mod variables;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use self::misread::Merged;
use self::variables::Variables;
use crate::command::{
    accept_loss, backup, bench, compact, dev, elect, fsck, keys, kv, lock, members, owner, print,
    queue, replicas, request, sem, serve, status, topic, txn, ui, upgrade, verify,
};
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;

/// Run, use and administer libring clusters.
#[derive(Debug, Parser)]
#[command(name = "ring", version, arg_required_else_help = true)]
#[command(
    after_help = "Exit codes: 0 success, 1 negative result, 2 invalid usage or configuration, \
    3 no cluster or timed out, 4 outcome unknown, 5 refused, \
    6 the member cannot start or has halted, 7 a file or stream failed, \
    8 permission denied, 125 a lock was lost, 130 cancelled by a signal."
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a whole local cluster in this process
    Dev(dev::Dev),
    /// Run one member of a cluster
    Serve(serve::Serve),
    /// Show the cluster's health, its problems and their remedies
    Status(status::Status),
    /// Serve the console, a web page about a running cluster
    Ui(ui::Ui),
    /// List the registered members
    Members,
    /// Remove a member from the cluster, after moving its replicas to other members
    Leave(members::Leave),
    /// Show or change how many replicas each shard has
    Replicas(replicas::Replicas),
    /// Remove deleted data from the disks of the members now
    Compact(compact::Compact),
    /// Check the data of all members for damage, and compare the replicas
    Verify(verify::Verify),
    /// Finalize an upgrade of the members
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// Read and write a partition
    Kv(kv::Kv),
    /// Commit reads and changes of any partitions as one transaction
    Txn(txn::Txn),
    /// Add, inspect and run the jobs of a queue, and manage its schedules
    Queue(queue::Queue),
    /// Append, read and prune topic records, and manage procs
    Topic(topic::Topic),
    /// Acquire, renew and release semaphore permits, and show holders and waiters
    Sem(sem::Sem),
    /// Run a command while holding a distributed lock
    Lock(lock::Lock),
    /// Campaign in a leader election, and run a command while this process is the leader
    Elect(elect::Elect),
    /// Show the leader of an election
    Leader(elect::Leader),
    /// Show the owner of a key: the member that handles requests for it
    Owner(owner::Owner),
    /// Send a request to a key's owner, a member, or a partition's leader
    Request(request::Request),
    /// Benchmark a cluster
    Bench(bench::Bench),
    /// Back up a running cluster to a file
    Backup(backup::Backup),
    /// Restore a backup as a new cluster, or restore one partition
    Restore(backup::restore::Restore),
    /// Create a new cluster from the surviving data directories after the loss of a majority
    Recover(backup::restore::Recover),
    /// Continue without the last writes of a damaged WAL, if no running member has them
    AcceptLoss(accept_loss::AcceptLoss),
    /// Check a data directory or a backup without changing it
    Fsck(fsck::Fsck),
    /// Manage the TLS keys and certificates of a cluster, its members and its clients
    Keys(keys::Keys),
    /// Print the supplied alerts, dashboard, systemd unit or Kubernetes manifest
    Print(print::Print),
    /// Print a shell completion script
    Completions(Completions),
    /// Write the manual pages of this command to a directory
    Manual(Manual),
}

impl Command {
    /// Whether `--data` names a running member. Other subcommands may have their own use for it.
    pub(crate) fn is_client(&self) -> bool {
        if let Self::Restore(restore) = self {
            return restore.partition.is_some();
        }
        if let Self::AcceptLoss(args) = self {
            return args.dir.is_none();
        }
        let runs_members = matches!(self, Self::Dev(_) | Self::Serve(_) | Self::Recover(_));
        let is_local = matches!(
            self,
            Self::Fsck(_) | Self::Keys(_) | Self::Print(_) | Self::Completions(_) | Self::Manual(_)
        );
        !runs_members && !is_local
    }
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
    /// Output directory; created if it does not exist
    pub(crate) dir: PathBuf,
}

/// As [`parse_in`], without the variables of the test run.
#[cfg(test)]
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Cli, Stop> {
    parse_in(args.into_iter().collect(), [])
}

/// Parses the command line, and any URL in it or in the `environment`. For `ring serve`, also reads
/// the other variables and the configuration file. Prints help or the version if requested, which
/// ends the command.
pub(crate) fn parse_in(
    mut words: Vec<OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Cli, Stop> {
    let cli_of = |matches: &ArgMatches| Cli::from_arg_matches(matches).map_err(|e| refusal(&e));
    let typed = matches(words.clone())?;
    topic::typos::check(&typed)?;
    url::check_paths(&typed)?;
    let has_addresses = typed.value_source("connect") == Some(ValueSource::CommandLine);
    let Some(typed_serve) = typed.subcommand_matches("serve") else {
        let mut cli = cli_of(&typed)?;
        // `--data` wins over RING_CONNECT.
        if has_addresses && cli.common.data.is_some() && cli.command.is_client() {
            return Err(Stop::new(Code::Usage, "--data conflicts with --connect: give only one"));
        }
        let variable = environment.into_iter().find(|(name, _)| name == "RING_DATA");
        url::resolve(&mut cli, &typed, variable.as_ref().map(|(_, value)| value))?;
        return Ok(cli);
    };
    let variables = Variables::read(environment, &serve_command(), typed_serve)?;
    words.extend(variables.words);
    let given = matches(words.clone())?;
    let serve = given.subcommand_matches("serve").expect("only flags were added");
    let mut cli = match serve.get_one::<PathBuf>("config") {
        Some(path) => config_file::add(path, words, serve, &variables.origins)?,
        None => cli_of(&given)?,
    };
    // The last setting of a limit wins, so the order is: file, variable, flag.
    let from_file = cli.common.limits.len() - cli_of(&typed)?.common.limits.len();
    cli.common.limits.splice(from_file..from_file, variables.limits);
    if let Command::Serve(serve) = &mut cli.command {
        serve.origins.0.extend(variables.origins);
        url::for_member(&mut cli.common, serve, typed_serve)?;
        let merged = Merged { common: &cli.common, serve };
        variables.doubts.iter().try_for_each(|doubt| merged.check_variable(doubt))?;
        if has_addresses {
            merged.check_connect()?;
        }
    }
    Ok(cli)
}

/// The subcommand `serve`, including the global flags.
fn serve_command() -> clap::Command {
    let mut all = Cli::command();
    // `build` copies the global flags into each subcommand.
    all.build();
    all.find_subcommand("serve").expect("the subcommand exists").clone()
}

/// Parses `words` into values keyed by flag name.
pub(crate) fn matches(words: Vec<OsString>) -> Result<ArgMatches, Stop> {
    let parsed = Cli::command().try_get_matches_from(&words);
    parsed.map_err(|error| hyphenated_value(&words, &error).unwrap_or_else(|| refusal(&error)))
}

/// Explains a flag's value that the parser took for a flag. The parser's own tip, `-- -x`, works
/// only for a positional argument.
fn hyphenated_value(words: &[OsString], error: &clap::Error) -> Option<Stop> {
    // With a suggestion, the word is more likely a mistyped flag.
    if error.kind() != ErrorKind::UnknownArgument || error.get(ContextKind::SuggestedArg).is_some()
    {
        return None;
    }
    let unknown = error.get(ContextKind::InvalidArg)?.to_string();
    let mut root = Cli::command();
    root.build();
    let mut command = &root;
    for pair in words.windows(2).skip(1) {
        let [flag, value] = [&pair[0], &pair[1]].map(|word| word.to_string_lossy());
        command = command.find_subcommand(&*flag).unwrap_or(command);
        let takes_value = command.get_arguments().any(|arg| {
            let long = arg.get_long().is_some_and(|name| flag == format!("--{name}"));
            let short = arg.get_short().is_some_and(|name| flag == format!("-{name}"));
            (long || short) && arg.get_action().takes_values()
        });
        if takes_value && value.starts_with('-') && value.starts_with(&unknown) {
            let text = format!("{flag} needs a value: to pass '{value}', use '{flag}={value}'");
            return Some(Stop::new(Code::Usage, one_line(&text)));
        }
    }
    None
}

/// Converts a parser error into a `Stop`.
pub(crate) fn refusal(error: &clap::Error) -> Stop {
    let kind = error.kind();
    let asked = matches!(kind, ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    if asked || kind == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        // Printing is best effort: a closed stdout is not an error.
        drop(error.print());
        return if asked { Stop::Unread } else { Stop::Silent(Code::Usage) };
    }
    Stop::new(Code::Usage, one_line(&error.render().to_string()))
}

/// Prints the completion script for `shell`.
pub(crate) fn completions(shell: clap_complete::Shell) -> Result<(), Stop> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ring", &mut script);
    output::write(&script)
}

/// Writes one manual page for `ring` and one for each subcommand.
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
    line.push_str(" (see `ring --help`)");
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
    fn global_flags_are_accepted_in_any_position() {
        for line in ["ring --connect a:1,b:2 kv get k", "ring kv get k --connect a:1,b:2"] {
            assert_eq!(parsed(line).expect(line).common.connect, ["a:1", "b:2"]);
        }
    }

    #[test]
    fn a_usage_error_is_one_line_that_names_the_cause() {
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
    fn the_tip_for_a_value_with_a_hyphen_works() {
        for (start, flag, value) in [
            ("ring queue add q x", "--ref", "-x"),
            ("ring --json queue add q x", "--key", "-abc"),
            ("ring queue job q", "--ref", "--zzz"),
            ("ring kv get k", "--cluster", "-1"),
        ] {
            let text = refusal(&format!("{start} {flag} {value}"));
            assert!(text.contains(&format!("use '{flag}={value}'")), "{text}");
            parsed(&format!("{start} {flag}={value}")).expect(start);
        }
        assert!(refusal("ring queue add q --json -x").contains("'-- -x'"));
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
