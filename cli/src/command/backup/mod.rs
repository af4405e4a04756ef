//! `ring backup`: takes, lists and checks backups. The `restore` module creates clusters from
//! backups.

pub(crate) mod restore;

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use libring::Options;
use libring::backup::{
    self, BackupError, Control, FileError, Listing, Size, Source, Summary, Target,
};
use ring_cli_bulk::escape::json_text;
use ring_core::ids::len_usize;
use ring_core::ordered::OrdMap;
use ring_core::shard::topic::job::command::DEFAULT_PREFIX;
use serde_json::{Value, json};

use crate::connect::connect;
use crate::exit::{self, Code, Stop};
use crate::flags::Common;
use crate::output;
use crate::process::Signals;

/// `ring backup`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct Backup {
    /// The backup file; it replaces an earlier backup only once it is complete. `-` writes to
    /// stdout
    #[arg(required = true)]
    file: Option<PathBuf>,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Verify a backup and list its contents
    List {
        /// The backup; `-` reads it from stdin
        file: PathBuf,
    },
}

pub(crate) async fn run(common: &Common, args: &Backup) -> Result<(), Stop> {
    match (&args.verb, &args.file) {
        (Some(Verb::List { file }), None) => list(common, file).await,
        (None, Some(file)) => take(common, file).await,
        _ => Err(Stop::new(Code::Usage, "use `ring backup FILE` or `ring backup list FILE`")),
    }
}

async fn take(common: &Common, file: &Path) -> Result<(), Stop> {
    let target = if is_stream(file) { Target::Stream(stream(&io::stdout())?) } else { file.into() };
    output::report::show_warnings("libring::backup");
    let node = connect(common, common.timeout_or(Options::default().deadline)).await?;
    let summary = watched("backup", |control| node.backup(target, control)).await?;
    // A node that is merely dropped discards its notice of the backup to the members.
    drop(node.close().await);
    if is_stream(file) {
        sync_stdout()?;
    }
    let report = if common.json { json_text(&json!(summary)) } else { text(&summary) };
    if is_stream(file) || !file.is_file() {
        exit::aside(&report);
        return Ok(());
    }
    output::line(report)
}

/// Fsyncs a backup that the shell has redirected to a file or a disk.
fn sync_stdout() -> Result<(), Stop> {
    let stdout = stream(&io::stdout())?;
    let sync = || {
        let kind = stdout.metadata()?.file_type();
        if kind.is_file() || kind.is_block_device() { stdout.sync_all() } else { Ok(()) }
    };
    sync().map_err(|e| Stop::io("backup: cannot sync stdout, so the backup may be incomplete", &e))
}

/// Checks a backup, for `ring fsck FILE`.
pub(crate) async fn check(common: &Common, file: &Path) -> Result<(), Stop> {
    let source = source(file)?;
    let summary = watched(file.display(), |control| backup::check(source, control)).await?;
    output::emit(common.json, || format!("sound: {}", text(&summary)), || json!(summary))
}

async fn list(common: &Common, file: &Path) -> Result<(), Stop> {
    let source = source(file)?;
    let (summary, listing) =
        watched(file.display(), |control| backup::list(source, control)).await?;
    let items = items(listing);
    if common.json {
        let mut all = json!(summary);
        let item = |(kind, name, _, mut item): Item| {
            (item["kind"], item["name"]) = (kind.into(), name.into());
            item
        };
        all["items"] = items.map(item).collect();
        return output::json(&all);
    }
    let rows =
        items.map(|(kind, name, holds, _)| vec![kind.into(), output::show(name.as_bytes()), holds]);
    let table = output::table(&["KIND", "NAME", "HOLDS"], rows.collect());
    output::write(format!("{}\n{table}", text(&summary)).as_bytes())
}

/// An item's kind and name, and its contents as text and as JSON.
type Item = (&'static str, String, String, Value);

fn items(mut listing: Listing) -> impl Iterator<Item = Item> {
    let mut queues = OrdMap::new();
    for (proc, name) in listing.queues {
        // A further queue on the same topic has a proc with another name, which stays listed.
        if proc.strip_prefix(DEFAULT_PREFIX) == Some(&name) {
            listing.procs.remove(&proc);
        }
        let size = listing.topics.remove(&name).unwrap_or_default();
        queues.entry(name).or_insert(size);
    }
    let sized = |kind, word: &'static str, field: &'static str| {
        move |(name, size): (String, Size)| {
            let holds = format!("{}, {}", count(size.count, word), output::bytes(size.bytes));
            (kind, name, holds, json!({ field: size.count, "bytes": size.bytes }))
        }
    };
    let semaphores = listing.semaphores.into_iter().map(|(name, permits)| {
        ("semaphore", name, count(permits.into(), "permit"), json!({ "permits": permits }))
    });
    let procs = listing.procs.into_iter().map(|(name, topic)| {
        let holds = format!("its place in {}", output::show(topic.as_bytes()));
        ("proc", name, holds, json!({ "topic": topic }))
    });
    let partitions = listing.partitions.into_iter().map(sized("partition", "key", "keys"));
    let topics = listing.topics.into_iter().map(sized("topic", "record", "logs"));
    let schedules = listing.scheduled.into_iter().map(|(name, records)| {
        ("schedule", name, count(records, "scheduled record"), json!({ "records": records }))
    });
    let queues = queues.into_iter().map(sized("queue", "record", "logs"));
    partitions.chain(semaphores).chain(topics).chain(queues).chain(schedules).chain(procs)
}

fn text(Summary { header, contents, bytes, checksum, .. }: &Summary) -> String {
    format!(
        "backup of cluster \"{}\", begun {}, {}, checksum {checksum:016x}\n{} in {}, {} in {}, {}, \
         {}",
        output::show(header.cluster.as_bytes()),
        output::date(header.begun_ms),
        output::bytes(*bytes),
        count(contents.keys, "key"),
        count(contents.partitions, "partition"),
        count(contents.logs, "record"),
        count(contents.topics, "topic"),
        count(contents.procs, "proc"),
        count(contents.semaphores, "semaphore"),
    )
}

fn count(number: u64, word: &str) -> String {
    output::count(len_usize(number), word)
}

/// Whether `ring fsck` treats `path` as a backup.
pub(crate) fn is_file(path: &Path) -> bool {
    is_stream(path) || (path.exists() && !path.is_dir())
}

fn is_stream(file: &Path) -> bool {
    file == Path::new("-")
}

fn source(file: &Path) -> Result<Source, Stop> {
    Ok(if is_stream(file) { Source::Stream(stream(&io::stdin())?) } else { file.into() })
}

/// Opens stdin or stdout as a file, without line buffering. Refuses a terminal.
fn stream(own: &(impl AsFd + IsTerminal)) -> Result<Box<File>, Stop> {
    if own.is_terminal() {
        return Err(Stop::new(Code::Usage, "`-` is a terminal: use a pipe, or name a file"));
    }
    let copy = own.as_fd().try_clone_to_owned();
    copy.map(|copy| Box::new(copy.into())).map_err(|e| Stop::io("-", &e))
}

/// Waits for a long call and shows its progress on a terminal. A signal cancels it.
async fn watched<T, F: Future<Output = Result<T, BackupError>>>(
    what: impl ToString,
    call: impl FnOnce(Control) -> F,
) -> Result<T, Stop> {
    let style = ProgressStyle::with_template("{spinner} {msg}{bytes}, {bytes_per_sec}");
    let bar = ProgressBar::no_length().with_style(style.expect("the template is valid"));
    let shown = bar.clone();
    let control = Control::on_progress(move |progress| {
        shown.set_message(
            progress.percent.map_or(String::new(), |percent| format!("{percent} %, ")),
        );
        shown.set_position(progress.bytes);
    });
    let (mut signals, mut call) = (Signals::new()?, pin!(call(control.clone())));
    let outcome = tokio::select! {
        outcome = &mut call => outcome,
        () = signals.stop() => {
            control.cancel();
            tokio::time::timeout(CLEAN_UP, call).await.unwrap_or(Err(BackupError::Cancelled))
        }
    };
    bar.finish_and_clear();
    outcome.map_err(|error| stop(&what.to_string(), &error))
}

fn stop(what: &str, error: &BackupError) -> Stop {
    let code = match error {
        BackupError::Call(error) => return Stop::call(what, error),
        BackupError::File(FileError::NoBackup | FileError::Later { .. }) => Code::Refused,
        BackupError::File(_) | BackupError::NoPartition(_) => Code::No,
        BackupError::Partly(_) | BackupError::PartlyMerged(_) => Code::Unknown,
        BackupError::Take(_) => Code::Unreachable,
        BackupError::Exists(_) | BackupError::Busy(_) | BackupError::NotEmpty(_) => Code::Refused,
        BackupError::Open(libring::OpenError::Config(_))
        | BackupError::NoMember(_)
        | BackupError::TwoClusters(..)
        | BackupError::SameMember(..) => Code::Usage,
        BackupError::Open(_) | BackupError::Unrecoverable(_) => Code::Member,
        BackupError::Cancelled => Code::Cancelled,
        BackupError::Io { .. } | _ => Code::Io,
    };
    Stop::new(code, format!("{what}: {error}"))
}

/// The time limit for the cleanup of a cancelled call. The call may be blocked on a pipe.
const CLEAN_UP: Duration = Duration::from_secs(3);
