//! Damage at random places in the directory of a stopped member.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::{env, fs};

use tests::wait::until;

use super::cluster::{Cluster, Setup, files};

#[test]
fn random_damage_heals_with_a_member_list() {
    run(Setup::List);
}

#[test]
fn random_damage_heals_with_expect() {
    run(Setup::Expect);
}

#[test]
fn random_damage_heals_with_a_secret() {
    run(Setup::Secret);
}

#[test]
fn random_damage_heals_on_a_shared_member() {
    run(Setup::Shared);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Flipped,
    Zeroed,
    Truncated,
    Missing,
}

/// Each setup has a quarter of the flips, and one other fault for every three flips.
fn run(setup: Setup) {
    let flips: usize = env::var(VARIABLE).map_or(12, |text| text.parse().expect("a number")) / 4;
    let others = [Fault::Zeroed, Fault::Truncated, Fault::Missing].into_iter().cycle();
    let mut faults = vec![Fault::Flipped; flips];
    for fault in others.skip(draw(3)).take(flips.div_ceil(3)) {
        faults.insert(draw(faults.len() + 1), fault);
    }
    let mut cluster = Cluster::start(setup);
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    for fault in faults {
        *outcomes.entry(try_one(&mut cluster, fault)).or_default() += 1;
    }
    outcomes.iter().for_each(|(outcome, count)| eprintln!("{setup:?}: {count} x {outcome}"));
}

fn try_one(cluster: &mut Cluster, fault: Fault) -> String {
    let k = if cluster.setup == Setup::Shared { 0 } else { draw(3) };
    let dir = cluster.members.data(k);
    if draw(4) == 0 {
        cluster.run(&["compact"]).ok();
    }
    cluster.stop_member(k);
    let (name, original) = damage(&dir, fault);
    let outcome = match cluster.start_member(k) {
        Ok(()) if dir.join("REPLACED").exists() => await_cleanup(cluster, &dir),
        Ok(()) => "started",
        Err(error) => {
            let is_marker = name == Path::new("LIBRING")
                || (name == Path::new("store/FORMAT") && fault != Fault::Missing);
            assert!(is_marker, "{fault:?} {name:?}: {error}");
            fs::write(dir.join(&name), original).expect("the file is writable");
            cluster.start_member(k).expect("the sound member starts");
            "refused"
        }
    };
    cluster.check_sound();
    // This brings the weekly scrub forward, and compares the replicas.
    let verified = cluster.run(&["verify"]);
    let repair = if verified.ok().contains("repaired") { ", and repaired" } else { "" };

    cluster.stop_member(k);
    drop(fs::remove_file(dir.join("REPLACED"))); // This resets the daily limit.
    cluster.start_member(k).expect("the member starts again");
    cluster.check_sound();
    assert!(!dir.join("REPLACED").exists(), "a second replacement");
    let kind = name.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "");
    let kind = if kind.starts_with("log/") { "log/" } else { &kind };
    format!("{fault:?} {kind}: {outcome}{repair}")
}

fn await_cleanup(cluster: &Cluster, dir: &Path) -> &'static str {
    let folder = dir.join("replaced");
    cluster.check_sound();
    // The fourth word tells whether the old files showed their identity.
    if fs::read_to_string(dir.join("REPLACED")).expect("the record exists").split(' ').nth(3)
        == Some("true")
    {
        until("the old files are deleted", || {
            !folder.exists() && !dir.join("REPLACED.deleting").exists()
        });
        return "replaced";
    }
    until("the status names the folder", || cluster.run(&["status"]).stdout.contains("may delete"));
    fs::remove_dir_all(folder).expect("the folder exists");
    "replaced, old files kept"
}

/// Returns the damaged file and its original content. Half of the draws give each byte the same
/// chance, and the others each file, so that the small files are hit too.
fn damage(dir: &Path, fault: Fault) -> (PathBuf, Vec<u8>) {
    let mut all: Vec<(PathBuf, Vec<u8>)> = files(dir).into_iter().collect();
    all.retain(|(_, bytes)| !bytes.is_empty());
    let mut place = draw(all.iter().map(|(_, bytes)| bytes.len()).sum());
    let by_bytes = all
        .iter()
        .position(|(_, bytes)| place.checked_sub(bytes.len()).map(|rest| place = rest).is_none());
    let chosen =
        if draw(2) == 0 { by_bytes.expect("a file has that byte") } else { draw(all.len()) };
    let (name, original) = all.swap_remove(chosen);
    let (mut bytes, at) = (original.clone(), draw(original.len()));
    eprintln!("{fault:?} {} at byte {at} of {}", dir.join(&name).display(), bytes.len());
    match fault {
        Fault::Flipped => bytes[at] ^= 1 << draw(8),
        Fault::Zeroed => bytes.fill(0),
        Fault::Truncated => bytes.truncate(at),
        Fault::Missing => {}
    }
    match fault {
        Fault::Missing => fs::remove_file(dir.join(&name)).expect("the file exists"),
        Fault::Flipped | Fault::Zeroed | Fault::Truncated => {
            fs::write(dir.join(&name), bytes).expect("the file is writable");
        }
    }
    (name, original)
}

fn draw(below: usize) -> usize {
    let random = RandomState::new().hash_one(());
    usize::try_from(random % u64::try_from(below).expect("a count fits"))
        .expect("it is below a count")
}

/// The number of flips in all setups together.
pub(super) const VARIABLE: &str = "RING_REPLACEMENTS";
