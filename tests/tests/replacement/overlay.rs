//! Replacements in a directory whose folders are in a lower layer of an overlay, as in a committed
//! container. Such folders cannot be renamed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::native;
use tests::skip::skip;

use tests::wait::until;

use super::cluster::{Cluster, Setup, files};
use super::{calls_without_the_option, kill_at};

/// An overlay at the path of a directory, which has become its lower layer.
struct Overlay {
    path: PathBuf,
}

impl Overlay {
    /// Returns `None` if this process may not mount one. `layers` is a new folder.
    fn mount(path: &Path, layers: &Path) -> Option<Self> {
        let [lower, upper, work] = ["lower", "upper", "work"].map(|name| layers.join(name));
        for folder in [&upper, &work] {
            fs::create_dir_all(folder).expect("the directory is writable");
        }
        tests::disks::copy_directory(path, &lower);
        let [lower, upper, work] = [&lower, &upper, &work].map(|it| it.display());
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work},redirect_dir=off");
        let mut mount = Command::new("mount");
        let mounted = mount.args(["-t", "overlay", "overlay", "-o", &options]).arg(path).output();
        mounted.is_ok_and(|it| it.status.success()).then(|| Self { path: path.into() })
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.path).output());
    }
}

#[test]
fn a_replacement_completes_on_an_overlay_through_kills() {
    const NAME: &str = "a_replacement_completes_on_an_overlay_through_kills";
    let Some(faults) = native::faults() else { return skip(NAME, "needs Linux and a C compiler") };
    let mut cluster = Cluster::start(Setup::Expect);
    let dir = cluster.stop_and_damage(0);
    let first = calls_without_the_option(&cluster.members, &faults).len();
    let old = files(&dir);
    let Some(_overlay) = Overlay::mount(&dir, &cluster.members.dir().join("layers")) else {
        return skip(NAME, "only root can mount an overlay");
    };

    let mut calls = (first..).step_by(3);
    while dir.join("LIBRING").exists() {
        assert!(kill_at(&cluster.members, &faults, calls.next().unwrap()));
    }
    let mut was_rebuilding = false;
    for call in (1..).step_by(2).take_while(|_| !dir.join("LIBRING").exists()) {
        for (name, bytes) in &old {
            let mut parts = name.iter();
            let top = dir.join(parts.next().unwrap());
            let rebuilt = top.with_added_extension("moving").join(parts.as_path());
            let places = [dir.join("replaced").join(name), dir.join(name), rebuilt];
            let is_kept = places.iter().any(|place| fs::read(place).is_ok_and(|it| it == *bytes));
            assert!(is_kept, "{name:?} before call {call}");
        }
        was_rebuilding |= dir.join("store.moving").exists();
        kill_at(&cluster.members, &faults, call);
    }
    assert!(was_rebuilding);

    cluster.members.start_all();
    until("the old files are deleted", || !dir.join("replaced").exists());
    cluster.check_sound();
}

#[test]
fn a_replacement_that_began_in_a_lower_layer_completes() {
    const NAME: &str = "a_replacement_that_began_in_a_lower_layer_completes";
    let Some(faults) = native::faults() else { return skip(NAME, "needs Linux and a C compiler") };
    let mut cluster = Cluster::start(Setup::Expect);
    let dir = cluster.stop_and_damage(0);
    let mut calls = calls_without_the_option(&cluster.members, &faults).len()..;
    while dir.join("LIBRING").exists() {
        assert!(kill_at(&cluster.members, &faults, calls.next().unwrap()));
    }
    assert!(dir.join("REPLACING.log").exists() && dir.join("replaced").exists());
    let Some(_overlay) = Overlay::mount(&dir, &cluster.members.dir().join("layers")) else {
        return skip(NAME, "only root can mount an overlay");
    };

    cluster.members.start_all();
    until("the old files are deleted", || !dir.join("replaced").exists());
    cluster.check_sound();
}
