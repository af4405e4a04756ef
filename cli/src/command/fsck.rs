//! `ring fsck`: checks the WAL and the store in a member's data directory, without changing them.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use libring::Bytes;
use libring::diagnostics::{DirectoryReport, inspect_directory};
use ring_core::ids::{SegmentId, len_u64};
use ring_core::remedy::Remedy;
use ring_core::wal::{self, Report, SegmentSource};
use serde_json::{Value, json};

use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;

/// `ring fsck`.
#[derive(Debug, Args)]
pub(crate) struct Fsck {
    /// A member's data directory or its libring:// URL, or a backup (`-` reads one from stdin)
    #[arg(value_name = "PATH")]
    pub(crate) dir: PathBuf,
}

/// Checks a data directory.
pub(crate) fn run(common: &Common, args: &Fsck) -> Result<(), Stop> {
    // The lock is held until the check ends, so that no member writes meanwhile.
    let _lock = lock(&args.dir)?;
    let mut files = Files::of(&args.dir.join("log"))?;
    files.check_access()?;
    let report = wal::inspect(&mut files);
    let directory = inspect_directory(&args.dir);
    let found = problems(&files.dir, &report, &directory);
    if common.json {
        output::json(&json(&report, &directory, found.first()))?;
    } else {
        output::write(text(&report, &directory).as_bytes())?;
    }
    match &found[..] {
        [] => match directory.unchecked {
            None => Ok(()),
            Some(why) => {
                let what = "cannot check whether the store and the WAL match";
                Err(Stop::new(Code::Io, format!("{what}: {why}")))
            }
        },
        [one] => Err(Stop::new(Code::No, one.clone())),
        [first, more @ ..] => {
            Err(Stop::new(Code::No, format!("{first} (and {} more, see above)", more.len())))
        }
    }
}

/// All problems, each with its file and remedy. WAL damage comes first.
fn problems(log: &Path, report: &Report, directory: &DirectoryReport) -> Vec<String> {
    let unread = report.segments.iter().find_map(|segment| segment.problem.clone());
    let damage = report.damage.as_ref().map(ToString::to_string).or(unread);
    // The permissions are checked, so a file that cannot be read has a bad sector.
    let is_newer = matches!(report.damage, Some(wal::RecoveryError::Version { .. }));
    let remedy = directory.suit(if is_newer { Remedy::UseWriter } else { Remedy::Replace });
    let of_wal = damage.map(|damage| format!("the WAL in {}: {damage}; {remedy}", log.display()));
    let of_directory = directory
        .problems
        .iter()
        .map(|found| format!("{} {}: {}", found.path.display(), found.problem, found.remedy));
    of_wal.into_iter().chain(of_directory).collect()
}

/// Checks that `dir` is a member's data directory and that the member is not running.
fn lock(dir: &Path) -> Result<Option<File>, Stop> {
    let refuse = |why: String| Stop::new(Code::Member, format!("{}: {why}", dir.display()));
    let is_ours = dir.join("LIBRING").try_exists();
    if !is_ours.map_err(|e| refuse(e.to_string()))? {
        return Err(refuse(String::from(
            "not a member's data directory (it has no file LIBRING); give the directory of a \
             single member",
        )));
    }
    let file = match File::open(dir.join("LOCK")) {
        Ok(file) => file,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(refuse(format!("its LOCK cannot be opened: {e}"))),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(refuse(String::from(
            "in use by a running member; stop it first, or query it with `ring status`",
        ))),
        Err(TryLockError::Error(e)) => Err(refuse(format!("its LOCK cannot be locked: {e}"))),
    }
}

/// The segments of a WAL.
#[derive(Debug)]
struct Files {
    dir: PathBuf,
    ids: Vec<SegmentId>,
}

impl Files {
    fn of(dir: &Path) -> Result<Self, Stop> {
        let list = || -> io::Result<Vec<SegmentId>> {
            let mut ids = Vec::new();
            for entry in fs::read_dir(dir)? {
                let name = entry?.file_name();
                ids.extend(name.to_str().and_then(wal::parse_segment_name));
            }
            Ok(ids)
        };
        let ids = list().map_err(|e| Stop::new(Code::Member, format!("{}: {e}", dir.display())))?;
        Ok(Self { dir: dir.to_path_buf(), ids })
    }

    /// Checks read permission, so that an unreadable file is not reported as damaged.
    fn check_access(&self) -> Result<(), Stop> {
        for segment in &self.ids {
            let path = self.dir.join(wal::segment_name(*segment));
            if let Err(error) = File::open(&path)
                && error.kind() == ErrorKind::PermissionDenied
            {
                let problem =
                    format!("{}: {error}; run this as the owner of the file", path.display());
                return Err(Stop::new(Code::Io, problem));
            }
        }
        Ok(())
    }

    fn open(&self, segment: SegmentId) -> Result<File, String> {
        let path = self.dir.join(wal::segment_name(segment));
        File::open(&path).map_err(|e| e.to_string())
    }
}

impl SegmentSource for Files {
    fn segments(&self) -> Vec<SegmentId> {
        self.ids.clone()
    }

    fn read(&mut self, segment: SegmentId) -> Result<Bytes, String> {
        let mut bytes = Vec::new();
        let mut file = self.open(segment)?;
        file.read_to_end(&mut bytes).map_err(|e| e.to_string())?;
        Ok(Bytes::from(bytes))
    }

    fn head(&mut self, segment: SegmentId, len: usize) -> Result<Bytes, String> {
        let mut bytes = Vec::new();
        let file = self.open(segment)?;
        let read = file.take(len_u64(len)).read_to_end(&mut bytes);
        read.map_err(|e| e.to_string())?;
        Ok(Bytes::from(bytes))
    }
}

fn text(report: &Report, directory: &DirectoryReport) -> String {
    let segments = report.segments.iter().map(|segment| {
        let records = segment.records.iter().map(|(kind, count)| format!("{count} {kind}"));
        let batches = match (segment.first, segment.last) {
            (Some(first), Some(last)) => format!("{}..{}", first.0, last.0),
            _ => String::from("-"),
        };
        vec![
            wal::segment_name(segment.segment),
            segment.bytes.to_string(),
            segment.void.to_string(),
            batches,
            match &segment.problem {
                Some(problem) => problem.clone(),
                None => records.collect::<Vec<_>>().join(", "),
            },
        ]
    });
    let mut text =
        output::table(&["SEGMENT", "BYTES", "VOID", "BATCHES", "RECORDS"], segments.collect());
    let groups = report.groups.iter().map(|(group, at)| {
        vec![
            group.0.to_string(),
            at.replica.0.to_string(),
            at.term.0.to_string(),
            at.commit.0.to_string(),
            at.cut.0.to_string(),
            at.last.0.to_string(),
        ]
    });
    text.push('\n');
    text.push_str(&output::table(
        &["SHARD", "REPLICA", "TERM", "COMMIT", "COMPACTED", "LAST"],
        groups.collect(),
    ));
    if directory.lacks_newest_segment {
        text.push_str("\nthe WAL is incomplete\n");
    } else if report.damage.is_none() {
        let is_empty = report.segments.iter().all(|segment| segment.counted == 0);
        text.push_str(match (is_empty, directory.warnings.is_empty()) {
            (true, _) => "\nthe WAL is empty\n",
            (false, true) => "\nthe WAL is sound\n",
            (false, false) => "\nthe WAL is sound up to its last valid batch\n",
        });
    }
    text.extend(directory.warnings.iter().map(|warning| format!("warning: {warning}\n")));
    text.push_str(&store_text(directory));
    text
}

fn store_text(directory: &DirectoryReport) -> String {
    if directory.problems.is_empty() {
        let bytes: u64 = directory.tables.iter().filter_map(|table| table.bytes).sum();
        return format!("the store is sound: {} tables, {bytes} bytes\n", directory.tables.len());
    }
    let problems = directory.problems.iter().map(|found| {
        vec![found.path.display().to_string(), found.problem.clone(), found.remedy.clone()]
    });
    format!("\n{}", output::table(&["FILE", "PROBLEM", "WHAT TO DO"], problems.collect()))
}

fn json(report: &Report, directory: &DirectoryReport, first: Option<&String>) -> Value {
    let segments = report.segments.iter().map(|segment| {
        json!({
            "file": wal::segment_name(segment.segment),
            "bytes": segment.bytes,
            "void": segment.void,
            "batches": segment.batches,
            "first": segment.first.map(|seq| seq.0),
            "last": segment.last.map(|seq| seq.0),
            "records": segment.records,
            "problem": segment.problem,
        })
    });
    let groups = report.groups.iter().map(|(group, at)| {
        json!({
            "shard": group.0,
            "replica": at.replica.0,
            "term": at.term.0,
            "commit": at.commit.0,
            "cut": at.cut.0,
            "last": at.last.0,
        })
    });
    let tables =
        directory.tables.iter().map(|table| json!({ "file": table.path, "bytes": table.bytes }));
    let problems = directory.problems.iter().map(
        |found| json!({ "file": found.path, "problem": found.problem, "remedy": found.remedy }),
    );
    json!({
        "segments": segments.collect::<Vec<_>>(),
        "shards": groups.collect::<Vec<_>>(),
        "damage": report.damage.as_ref().map(ToString::to_string).or(first.cloned()),
        "tables": tables.collect::<Vec<_>>(),
        "problems": problems.collect::<Vec<_>>(),
        "warnings": directory.warnings,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_something_else_is_refused() {
        let dir = std::env::temp_dir();
        match lock(&dir) {
            Err(Stop::Error { code: Code::Member, line }) => {
                assert!(line.contains("LIBRING"), "{line}")
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_empty_wal_is_reported_as_empty() {
        let (report, directory) = (Report::default(), DirectoryReport::default());
        assert!(text(&report, &directory).contains("the WAL is empty\n"));
        assert_eq!(json(&report, &directory, None)["damage"], Value::Null);
    }
}
