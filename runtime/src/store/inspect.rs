//! A read-only check of everything that startup reads in a data directory, except the WAL.

use std::path::{Path, PathBuf};

use ring_core::config::Limits;
use ring_core::remedy::Remedy;
use ring_core::shard::Worker;
use ring_core::wal::Recovered;

use super::damaged::can_rebuild;
use super::manifest::{self, List, Problem, ProblemKind, TABLES};
use super::read_only::Aside;
use super::store_error;
use super::uncached::is_eio;
use crate::data_dir::{Segments, check_marker, newest, peers, wal_end};
use crate::error::hint::hint;
use crate::error::open::OpenError;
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
    /// Signs that the WAL has lost its tail. A member logs these warnings when it starts.
    pub warnings: Vec<String>,
    /// Whether the WAL has lost its newest file. `problems` then names the file.
    pub lacks_newest_segment: bool,
    /// Whether the WAL shows that the member has no peers.
    pub is_alone: bool,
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
    repair: Option<Repair>,
}

/// How a running member removes a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repair {
    /// It rebuilds the table.
    Rebuild,
    /// Its peers repair the table after a verification.
    Verify,
    /// Its peers refill a replica.
    Refill,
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
    let is_alone = peers::are_listed(dir) == Some(false);
    let mut report = DirectoryReport { is_alone, ..DirectoryReport::default() };
    let store = dir.join("store");
    report.refuse(dir, check_marker(&dir.join("LIBRING")));
    let list = if store.is_dir() { report.look(&store) } else { None };
    let log = report.read_wal(dir);
    let has_holes = list.as_ref().is_some_and(|list| !list.layout.holes.is_empty());
    if report.problems.iter().any(|problem| problem.repair == Some(Repair::Verify))
        && list.as_ref().is_some_and(|list| fails_to_load(&store, list))
    {
        let remedy = report.suit(Remedy::Replace);
        for problem in
            report.problems.iter_mut().filter(|problem| problem.repair == Some(Repair::Verify))
        {
            problem.remedy = remedy.to_string();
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
    if has_holes && !report.problems.iter().any(|problem| problem.repair == Some(Repair::Refill)) {
        report.note_unrepaired(&store, "has an unfinished repair".into());
    }
    report
}

impl DirectoryReport {
    /// Adapts a remedy to this member.
    #[must_use]
    pub fn suit(&self, remedy: Remedy) -> Remedy {
        if self.is_alone { remedy.without_peers() } else { remedy }
    }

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
            let repair = checked.as_ref().err().and_then(|it| repair_of(it, store, &list, *id));
            let bytes = self.note(checked);
            if let (Some(repair), Some(problem)) = (repair, self.problems.last_mut()) {
                (problem.remedy, problem.repair) = (repair.remedy().into(), Some(repair));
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
        let warned = torn_end::warnings(dir, &log).map(|warnings| self.warnings = warnings);
        self.refuse(dir, warned);
        Some(log)
    }

    /// Returns the value of a successful result. Otherwise records the problem.
    fn note<T>(&mut self, found: Result<T, Problem>) -> Option<T> {
        let problem = match found {
            Ok(found) => return Some(found),
            Err(problem) => problem,
        };
        let remedy = if let ProblemKind::Io(error) = &problem.what
            && !is_eio(error)
        {
            hint("read", &problem.path, error)
        } else {
            self.suit(problem.to_store_error().remedy()).to_string()
        };
        let what = problem.problem();
        self.problems.push(DirectoryProblem {
            path: problem.path,
            problem: what,
            remedy,
            repair: None,
        });
        None
    }

    /// Records an error that would make startup fail.
    fn refuse(&mut self, dir: &Path, outcome: Result<(), OpenError>) {
        let Err(mut error) = outcome else { return };
        if self.is_alone {
            error.suit_sole_member();
        }
        let remedy = error.remedy().unwrap_or_else(|| self.suit(Remedy::Replace).to_string());
        let problem = if let OpenError::Format { path, found } = error {
            let found = format!("{found:?}, which this version of libring does not know");
            self.note::<()>(Err(Problem { path, what: ProblemKind::Format(found) }));
            return;
        } else if let OpenError::Torn { dir, problem, .. } = error {
            let problem = format!("is incomplete ({problem})");
            DirectoryProblem { path: dir, problem, remedy, repair: None }
        } else if let OpenError::Directory { path, attempt, source } = error {
            let problem = format!("is not accessible: cannot {attempt} it ({source})");
            DirectoryProblem { problem, remedy: hint(attempt, &path, &source), path, repair: None }
        } else {
            let problem = format!("keeps a member from starting ({})", error.problem());
            DirectoryProblem { path: dir.into(), problem, remedy, repair: None }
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
        let loaded = loaded.map_err(|error| opened.relocate(&error));
        let (_, states) = loaded.map_err(store_error(store))?;
        for state in states.iter().filter(|state| state.is_damaged) {
            self.note_unrepaired(store, format!("has a damaged replica of shard {}", state.group));
        }
        fits(log, &states).map_err(|problem| OpenError::torn(dir, problem))?;
        wal_end::check(dir, log, &states).map(drop)
    }

    fn note_unrepaired(&mut self, store: &Path, problem: String) {
        let (remedy, repair) = (Repair::Refill.remedy().into(), Some(Repair::Refill));
        self.problems.push(DirectoryProblem { path: store.into(), problem, remedy, repair });
    }
}

/// The repair of a damaged table, if it does not prevent a start.
fn repair_of(problem: &Problem, store: &Path, list: &List, id: u64) -> Option<Repair> {
    let is_damage = matches!(&problem.what, ProblemKind::Damaged(_))
        || matches!(&problem.what, ProblemKind::Io(error) if is_eio(error));
    if is_damage && manifest::check_table(store, id, false).is_ok() {
        return Some(Repair::Verify);
    }
    (is_damage && can_rebuild(store, list, id)).then_some(Repair::Rebuild)
}

/// Whether a bad block prevents a start, as one with the pointers to the shards does.
fn fails_to_load(store: &Path, list: &List) -> bool {
    let opened = Aside::of(store, list).and_then(Aside::open);
    opened.is_ok_and(|opened| Worker::new(opened, &Limits::default()).is_err())
}

impl Repair {
    fn remedy(self) -> &'static str {
        match self {
            Self::Rebuild => "start this member, which rebuilds the table without loss",
            Self::Verify => {
                "start this member and run `ring verify`, so that the other members repair it; if \
                 none has a sound replica, run `ring recover`"
            }
            Self::Refill => {
                "start this member, so that the other members repair it; if none has a sound \
                 replica, run `ring recover`, or restore a backup"
            }
        }
    }
}
