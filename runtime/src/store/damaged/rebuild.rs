//! Rewrites the tables that cannot be opened although all their data is sound, before a start.
//!
//! A running member does the same from memory. The original stays listed until the manifest with
//! its copy is durable, so a crash leaves only an unlisted table.

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

use lsm_tree::UserKey;

use super::blocks::{self, Blocks};
use crate::store::manifest::{self, List, Listed, Marker, TABLES};
use crate::store::output::{Files, Output};
use crate::store::table::{Table, identity};
use crate::store::tables::cause;

/// Returns whether any table was rebuilt. After a failure the store is as it was.
pub(in crate::store) fn rebuild_tables(dir: &Path) -> bool {
    let (Ok(marker), Ok(list)) = (manifest::check_marker(dir), manifest::read(dir)) else {
        return false;
    };
    rebuild(dir, marker, list).unwrap_or_else(|error| {
        tracing::warn!(error = cause(&error), "cannot rebuild a damaged table");
        false
    })
}

/// Whether a start would rebuild this table.
pub(in crate::store) fn can_rebuild(dir: &Path, list: &List, id: u64) -> bool {
    listed(list).any(|table| table.id == id && sound_data(dir, list, table).is_some())
}

fn rebuild(dir: &Path, marker: Marker, mut list: List) -> lsm_tree::Result<bool> {
    let damaged = listed(&list).filter_map(|it| Some((it, sound_data(dir, &list, it)?)));
    let damaged = Vec::from_iter(damaged);
    if damaged.is_empty() {
        return Ok(false);
    }
    let files = Files::new(dir, false);
    files.compresses.store(marker >= Marker::Compressed, Ordering::Relaxed);
    let names = fs::read_dir(dir.join(TABLES))?.flatten().map(|entry| entry.file_name());
    let ids = names.filter_map(|name| name.to_str()?.parse::<u64>().ok());
    files.ids.set(ids.chain(list.tables.keys().copied()).max().unwrap_or(0) + 1);
    let (layout, mut written) = (&mut list.layout, Vec::new());
    for (old, blocks) in &damaged {
        let has_values = layout.values.iter().any(|it| it.id == old.id);
        let new =
            copy(&files, &dir.join(TABLES).join(old.id.to_string()), *old, blocks, has_values)?;
        let to_listed = |table: &Table| Listed {
            id: table.id(),
            checksum: table.checksum().into_u128(),
            seqno_offset: 0,
        };
        for run in layout.runs.iter_mut().map(|(_, run)| run).chain([&mut layout.values]) {
            if let Some(at) = run.iter().position(|it| it.id == old.id) {
                run.splice(at..=at, new.iter().map(to_listed));
            }
        }
        layout.identities.remove(&old.id);
        layout.identities.extend(new.iter().map(|table| (table.id(), identity(table))));
        written.extend(new);
    }
    // The manifest may become current even if its write fails.
    written.iter().for_each(|table| table.is_deleted.store(false, Ordering::Release));
    manifest::write(dir, list.number + 1, layout)?;
    for (old, blocks) in damaged {
        let path = dir.join(TABLES).join(old.id.to_string());
        let problem = format!("{} {}", path.display(), blocks.problems.join(" and "));
        tracing::warn!(target: "libring::health", problem, "rebuilt a damaged table without loss");
    }
    Ok(true)
}

fn listed(list: &List) -> impl Iterator<Item = Listed> {
    list.layout.runs.iter().flat_map(|(_, run)| run).chain(&list.layout.values).copied()
}

/// The blocks of a table that is damaged only outside its data.
fn sound_data(dir: &Path, list: &List, table: Listed) -> Option<Blocks> {
    manifest::check_table(dir, table.id, false).err()?;
    let path = dir.join(TABLES).join(table.id.to_string());
    let blocks = Blocks::read(&path, table, list.layout.identities.get(&table.id).copied()).ok()?;
    (blocks.gaps.is_empty() && !blocks.problems.is_empty()).then_some(blocks)
}

fn copy(
    files: &Files,
    path: &Path,
    table: Listed,
    blocks: &Blocks,
    has_values: bool,
) -> lsm_tree::Result<Vec<Table>> {
    let mut output = Output::new(files, false, u64::MAX);
    let mut last: Option<UserKey> = None;
    for (place, _) in &blocks.sound {
        for mut entry in blocks::read(path, place)? {
            entry.key.seqno += table.seqno_offset;
            let key = &entry.key.user_key;
            if last.replace(key.clone()).as_ref() != Some(key) {
                if has_values { output.push_value(entry)? } else { output.push(entry)? }
            }
        }
    }
    let written = output.finish()?;
    Ok(if has_values { written.values } else { written.keys })
}
