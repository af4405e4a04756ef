//! Damages a stopped member so that it cannot start, and checks that it replaces itself.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use ring_core::rng::Rng;

use crate::Checked;
use crate::cluster::{Cluster, MEMBERS, REPLACES_ITSELF, name};
use crate::output::note;
use crate::random::index_below;
use crate::wait::until;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    Wal,
    Manifest,
}

/// Flips a bit in the files of a stopped member, and resets its limit of one replacement a day.
pub(crate) fn damage(data: &Path, target: Target, rng: &mut Rng) {
    let path = match target {
        Target::Wal => largest_segment(data),
        Target::Manifest => newest_manifest(data),
    };
    let bytes = fs::read(&path).expect("the file is readable");
    // The bit is in the second quarter of the data. The start of a segment identifies the member,
    // without which the old files are left to a person. Damage at its end counts as a torn write.
    let len = bytes.iter().rposition(|byte| *byte != 0).expect("the file has data");
    let at = len / 4 + index_below(rng, len / 4);
    let (byte, offset) = (bytes[at] ^ (1 << rng.below(8)), at.try_into().expect("64 bits"));
    let written = File::options().write(true).open(&path);
    written.and_then(|file| file.write_all_at(&[byte], offset)).expect("the file is writable");
    note(&format!("  a bit at offset {offset} of {} is flipped", path.display()));

    if data.join(RECORD).exists() {
        fs::remove_file(data.join(RECORD)).expect("the directory is writable");
        note(&format!("  its file {RECORD} is removed, which resets the daily limit"));
    }
}

/// Requires that a member of a healed cluster has replaced itself, and deletes its old files.
pub(crate) async fn check_done(cluster: &Cluster, member: usize) -> Checked {
    let (data, name) = (cluster.data(member), name(member));
    if !data.join(RECORD).exists() {
        return Err(format!("{name} has started on damaged files without replacing itself"));
    }
    let is_deleted = || ["replaced", "REPLACED.deleting"].iter().all(|it| !data.join(it).exists());
    until(&format!("{name} has deleted its old files"), || is_deleted().then_some(())).await
}

/// A replacement without injected damage would hide a member that has damaged its own files.
pub(crate) fn check_count(cluster: &Cluster, expected: usize) -> Checked {
    let count: usize = (0..MEMBERS).map(|it| cluster.count_logged(it, REPLACES_ITSELF)).sum();
    if count != expected {
        return Err(format!("members have replaced themselves {count} times, not {expected}"));
    }
    Ok(())
}

fn largest_segment(data: &Path) -> PathBuf {
    let len = |path: &PathBuf| path.metadata().expect("the member is stopped").len();
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
    paths(&data.join("log")).filter(is_segment).max_by_key(len).expect("the WAL has a segment")
}

fn newest_manifest(data: &Path) -> PathBuf {
    let number = |path: &PathBuf| path.file_name()?.to_str()?.strip_prefix('v')?.parse().ok();
    paths(&data.join("store")).max_by_key::<Option<u64>, _>(number).expect("the store has files")
}

fn paths(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).expect("the directory exists").flatten().map(|entry| entry.path())
}

/// The file in which a member records its last replacement.
const RECORD: &str = "REPLACED";
