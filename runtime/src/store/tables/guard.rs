//! Guards a store against files that were removed, or replaced by other well-formed ones.
//!
//! Members number their tables alike, so a peer's table opens without an error. Its checksum
//! differs, but reading all tables would delay each start. The manifest therefore also records each
//! table's [`Identity`], and the checksum decides only where that is absent or differs.
//!
//! # Limits
//!
//! - Each start reads all tables without a recorded identity, until the merge thread records it.
//! - A table that is replaced while the store is open is detected by its next merge or start.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use ring_core::store::StoreError;

use super::{Tables, failure};
use crate::data_dir::{is_displaced, is_gone};
use crate::store::manifest::{self, CURRENT, Identity, MARKER, Problem, ProblemKind, TABLES};
use crate::store::output::identity_on_disk;
use crate::store::page_cache::{evict, warn_of_bad_page};
use crate::store::table::{Table, identity};
use crate::store::version::Version;
use crate::sys::fd_retry::IsFdExhausted;

impl Tables {
    /// Verifies some tables that have no recorded identity, and records it. Returns false if there
    /// was nothing to do. On a full disk the work is left to merges and to later calls.
    pub(in crate::store) fn verify_some(&self) -> Result<bool, StoreError> {
        let version = self.present();
        let unverified = version.tables().filter(|it| version.unverified.contains_key(&it.id()));
        let next: Vec<&Table> = unverified.take(VERIFIED_TABLES).collect();
        if next.is_empty() || self.room() == 0 {
            return Ok(false);
        }
        self.verify(next.iter().copied())?;
        let listed = self.change(|version| {
            version.unverified.retain(|id, _| next.iter().all(|table| table.id() != *id));
        });
        listed.map(|()| true).map_err(|e| failure("cannot list tables", &e))
    }

    /// Checks that the files of these tables are the listed ones. Without this, a merge would copy
    /// foreign data into a table with a valid checksum.
    pub(in crate::store) fn verify<'a>(
        &self,
        tables: impl IntoIterator<Item = &'a Table>,
    ) -> Result<(), StoreError> {
        for table in tables {
            self.check_running().map_err(|error| StoreError::failure(error.to_string()))?;
            let is_verified = !self.present().unverified.contains_key(&table.id());
            if is_verified && identity_on_disk(table) == Some(identity(table)) {
                continue;
            }
            let checked = self.fd_retry.run(|| verify_checksum(&self.dir, table));
            let Err(problem) = checked else { continue };
            if matches!(problem.what, ProblemKind::Replaced) {
                // Make the next start refuse the file. If this fails, it is found here again.
                drop(self.change(|version| version.unverified.extend([(table.id(), Some(NONE))])));
            } else if matches!(self.findings.check(&self.present(), table), Ok(true)) {
                // It is the listed file. Its finding becomes blocking when a bad block is needed.
                continue;
            } else if !is_verified && !matches!(problem.what, ProblemKind::Gone) {
                // Only the reads of the bad blocks fail, as they did before the upgrade.
                tracing::error!("{problem}");
                continue;
            }
            return Err(problem.to_store_error());
        }
        Ok(())
    }

    /// Returns a file that was removed, or the directory if it was replaced. Looks up the files of
    /// the next `count` tables. After the first finding, the store changes no file.
    pub(in crate::store) fn find_lost(&self, count: usize) -> Option<&PathBuf> {
        let find = || {
            if is_displaced(&self.handle, &self.dir) {
                return Some(self.dir.clone());
            }
            let fixed = [TABLES, MARKER, CURRENT].map(|name| self.dir.join(name));
            fixed.into_iter().find(|path| is_gone(path)).or_else(|| self.find_lost_table(count))
        };
        self.lost.get().or_else(|| find().map(|path| self.lost.get_or_init(|| path)))
    }

    /// Holds no version during the lookups, because its last holder has to remove files.
    fn find_lost_table(&self, count: usize) -> Option<PathBuf> {
        let (number, mut paths) = {
            let version = self.present.lock();
            let all = version.tables().count();
            let first = self.looked_up.fetch_add(count.min(all), Ordering::Relaxed) % all.max(1);
            let next = version.tables().chain(version.tables()).skip(first).take(count.min(all));
            (version.number, Vec::from_iter(next.map(|table| table.path.to_path_buf())))
        };
        let manifest = self.dir.join(manifest::file_name(number));
        paths.push(manifest.clone());
        paths.into_iter().filter(|path| is_gone(path)).find(|path| {
            // A merge may have removed the file in the meantime.
            let version = self.present.lock();
            (*path == manifest && version.number == number)
                || version.tables().any(|table| *table.path == *path)
        })
    }
}

/// Checks the tables whose identities are not the recorded ones, before a store is used.
pub(super) fn check_identities(dir: &Path, version: &Version) -> Result<(), Problem> {
    for table in version.tables() {
        let Some(recorded) = version.unverified.get(&table.id()) else { continue };
        let Err(problem) = verify_checksum(dir, table) else { continue };
        // Nothing else suggests that a table of an earlier release is foreign. Its bad blocks fail
        // only the reads that need them.
        let is_replaced = matches!(problem.what, ProblemKind::Replaced);
        if recorded.is_some() || is_replaced || problem.is_fd_exhausted() {
            return Err(problem);
        }
    }
    Ok(())
}

fn verify_checksum(dir: &Path, table: &Table) -> Result<(), Problem> {
    let verify = || manifest::verify_checksum(dir, table.id(), table.checksum().into_u128());
    verify().map(drop).or_else(|_| {
        evict(&table.path);
        verify().map(|_| warn_of_bad_page(&table.path))
    })
}

impl IsFdExhausted for Problem {
    fn is_fd_exhausted(&self) -> bool {
        matches!(&self.what, ProblemKind::Io(error) if error.is_fd_exhausted())
    }
}

/// An identity that no table has.
const NONE: Identity = Identity { created_at: 0, bytes: 0 };
/// The number of tables that are verified between two merges, with one change of the manifest.
const VERIFIED_TABLES: usize = 8;
