//! A read-only check of everything that startup reads in a data directory, except the WAL.

use std::path::{Path, PathBuf};

use ring_core::config::Limits;
use ring_core::shard::Worker;
use ring_core::store::StoreError;
use ring_core::wal::Recovered;

use super::damaged::can_rebuild;
use super::manifest::{self, List, Problem, ProblemKind, TABLES, WAY_OUT};
use super::read_only::Aside;
use super::store_error;
use super::uncached::is_eio;
use crate::data_dir::{Segments, check_marker, newest};
use crate::error::hint::hint;
use crate::error::open::{COMPLETE, OpenError};
use crate::options::preflight::{fits, has_store};
use crate::wal::torn_end;

/// The result of checking a member's data directory, excluding the contents of its WAL.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DirectoryReport {
    /// The tables that the store uses.
    pub tables: Vec<TableReport>,
    /// All problems that prevent the member from starting, or would let the member serve wrong
    /// data. Empty when the directory is sound.
    pub problems: Vec<DirectoryProblem>,
    /// Why the consistency of the store and the WAL could not be checked, if that check was
    /// skipped.
    pub unchecked: Option<String>,
    /// Signs that the WAL has lost its tail. A member logs these warnings and still starts.
    pub warnings: Vec<String>,
    /// Whether the WAL has lost its newest file. `problems` then names the file.
    pub lacks_newest_segment: bool,
}

/// One table of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableReport {
    /// The table's file.
    pub path: PathBuf,
    /// The file's length in bytes, or `None` if it is unreadable or damaged.
    pub bytes: Option<u64>,
}

/// One problem in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectoryProblem {
    /// The file or directory.
    pub path: PathBuf,
    /// A description of the problem.
    pub problem: String,
    /// The suggested remedy.
    pub remedy: String,
}

/// Checks a member's data directory without modifying it.
///
/// The check covers everything that startup reads except the contents of the WAL: the format
/// markers, the store's manifest, every byte of every table, foreign files, and the consistency of
/// store and WAL.
///
/// The member must not be running.
#[must_use]
pub fn inspect_directory(dir: &Path) -> DirectoryReport {
    let mut report = DirectoryReport::default();
    let store = dir.join("store");
    report.refuse(dir, check_marker(&dir.join("LIBRING")));
    let list = if store.is_dir() { report.look(&store) } else { None };
    let log = report.read_wal(dir);
    let has_holes = list.as_ref().is_some_and(|list| !list.layout.holes.is_empty());
    if report.problems.iter().any(|problem| problem.remedy == REPAIR)
        && list.as_ref().is_some_and(|list| fails_to_load(&store, list))
    {
        for problem in report.problems.iter_mut().filter(|problem| problem.remedy == REPAIR) {
            problem.remedy =
                format!("if no other member has its shards, {RECOVER}; else {WAY_OUT}");
        }
    }
    if report.problems.is_empty() {
        match list.map(|list| Aside::of(&store, &list)).transpose() {
            Ok(aside) => {
                let check = |log| report.check_halves(dir, &log, &store, aside);
                let checked = log.map_or(Ok(()), check);
                report.refuse(dir, checked);
            }
            Err(error) => report.unchecked = Some(error.to_string()),
        }
    }
    if has_holes && !report.problems.iter().any(|problem| problem.remedy == REFILL) {
        report.note_unrepaired(&store, "has an unfinished repair".into());
    }
    report
}

impl DirectoryReport {
    /// Checks a store's files.
    pub(super) fn look(&mut self, store: &Path) -> Option<List> {
        super::page_cache::evict_store(store); // The verdict is about the disk.
        self.note(manifest::check_marker(store));
        for problem in self.note(manifest::foreign(store)).unwrap_or_default() {
            self.note::<()>(Err(problem));
        }
        let list = self.note(manifest::read(store))?;
        for (id, sum) in &list.tables {
            let checked = manifest::verify_checksum(store, *id, *sum);
            let remedy = checked.as_ref().err().and_then(|it| repair_of(it, store, &list, *id));
            let bytes = self.note(checked);
            if let (Some(remedy), Some(problem)) = (remedy, self.problems.last_mut()) {
                problem.remedy = remedy.into();
            }
            self.tables.push(TableReport { path: store.join(TABLES).join(id.to_string()), bytes });
        }
        Some(list)
    }

    /// Recovers the WAL and records its warnings. Returns `None` if it is unreadable or damaged;
    /// damage is reported separately.
    fn read_wal(&mut self, dir: &Path) -> Option<Recovered> {
        let segments = Segments::of(&dir.join("log"));
        let log = segments.map_err(|error| self.refuse(dir, Err(error))).ok()?.recover().ok()?;
        let checked = newest::check(dir, &log.tail);
        self.lacks_newest_segment = matches!(checked, Err(OpenError::Torn { .. }));
        self.refuse(dir, checked);
        let warned = torn_end::warnings(dir, &log.tail).map(|warnings| self.warnings = warnings);
        self.refuse(dir, warned);
        Some(log)
    }

    /// Returns the value of a successful result. Otherwise records the problem.
    fn note<T>(&mut self, found: Result<T, Problem>) -> Option<T> {
        let problem = match found {
            Ok(found) => return Some(found),
            Err(problem) => problem,
        };
        let (what, remedy) = (problem.problem(), problem.remedy());
        self.problems.push(DirectoryProblem { path: problem.path, problem: what, remedy });
        None
    }

    /// Records an error that would make startup fail.
    fn refuse(&mut self, dir: &Path, outcome: Result<(), OpenError>) {
        let Err(error) = outcome else { return };
        let problem = if let OpenError::Format { path, found } = error {
            let found = format!("{found:?}, which this version of libring does not know");
            self.note::<()>(Err(Problem { path, what: ProblemKind::Format(found) }));
            return;
        } else if let OpenError::Torn { dir, problem } = error {
            let problem = format!("is incomplete ({problem})");
            DirectoryProblem { path: dir, problem, remedy: COMPLETE.into() }
        } else if let OpenError::Directory { path, attempt, source } = error {
            let problem = format!("is not accessible: cannot {attempt} it ({source})");
            DirectoryProblem { problem, remedy: hint(attempt, &path, &source), path }
        } else {
            let problem = format!("keeps a member from starting ({error})");
            DirectoryProblem { path: dir.into(), problem, remedy: WAY_OUT.into() }
        };
        self.problems.push(problem);
    }

    /// Checks that the store and the WAL are consistent.
    fn check_halves(
        &mut self,
        dir: &Path,
        log: &Recovered,
        store: &Path,
        aside: Option<Aside>,
    ) -> Result<(), OpenError> {
        let Some(aside) = aside else { return has_store(log, dir, store) };
        let opened = aside.open()?;
        let loaded = Worker::new(opened.clone(), &Limits::default());
        let loaded = loaded.map_err(|error| StoreError(opened.explain(&error.0)));
        let (_, states) = loaded.map_err(store_error(store))?;
        for state in states.iter().filter(|state| state.is_damaged()) {
            self.note_unrepaired(store, format!("has a damaged replica of shard {}", state.group));
        }
        fits(log, &states).map_err(|problem| OpenError::Torn { dir: dir.into(), problem })
    }

    fn note_unrepaired(&mut self, store: &Path, problem: String) {
        self.problems.push(DirectoryProblem { path: store.into(), problem, remedy: REFILL.into() });
    }
}

/// The remedy for a damaged table, if it does not prevent a start.
fn repair_of(problem: &Problem, store: &Path, list: &List, id: u64) -> Option<&'static str> {
    let is_damage = matches!(&problem.what, ProblemKind::Damaged(_))
        || matches!(&problem.what, ProblemKind::Io(error) if is_eio(error));
    if is_damage && manifest::check_table(store, id, false).is_ok() {
        return Some(REPAIR);
    }
    (is_damage && can_rebuild(store, list, id)).then_some(REBUILD)
}

/// Whether a bad block prevents a start, as one with the pointers to the shards does.
fn fails_to_load(store: &Path, list: &List) -> bool {
    let opened = Aside::of(store, list).and_then(Aside::open);
    opened.is_ok_and(|opened| Worker::new(opened, &Limits::default()).is_err())
}

const RECOVER: &str = "run `ring recover`, which keeps what is readable";
const REBUILD: &str = "start this member, which rebuilds the table without loss";
const REPAIR: &str = "start this member and run `ring verify`, so that the other members repair \
                      it; if none has a sound replica, run `ring recover`";
const REFILL: &str = "start this member, so that the other members repair it; if none has a sound \
                      replica, run `ring recover`, or restore a backup";
