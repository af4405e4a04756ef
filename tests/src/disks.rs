//! Separate disks for members, with simulated power cuts.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::native;

/// A file system in a file, mounted until this is dropped.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    place: PathBuf,
    _dir: TempDir,
}

impl Disk {
    /// Makes an ext4 file system and mounts it.
    ///
    /// # Errors
    /// The machine does not support this. The error names the command that failed.
    ///
    /// # Panics
    /// When there is not enough disk space.
    pub fn mount(place: &Path, bytes: u64) -> Result<Self, String> {
        // Prefer memory: the image only has to outlive the members, and other load on the machine's
        // disk then causes no delay.
        let memory = Path::new("/dev/shm");
        let dir = tempfile::tempdir_in(memory).or_else(|_| tempfile::tempdir());
        let dir = dir.expect("the temporary directory can be written");
        let image = dir.path().join("image");
        let made = File::create(&image).and_then(|file| file.set_len(bytes));
        made.expect("the temporary directory can be written");
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image))?;
        fs::create_dir_all(place).expect("the directory is writable");
        mount(&image, place)?;
        Ok(Self { image, place: place.to_path_buf(), _dir: dir })
    }

    /// Mounts the file system after its power was cut; the kernel replays its journal.
    ///
    /// # Errors
    /// It cannot be unmounted or mounted.
    pub fn power_on(&self) -> Result<(), String> {
        run(Command::new("umount").arg(&self.place))?;
        // A mount namespace that another test has created meanwhile keeps the dead file system
        // alive, and mounting the same file would return it. So mount a copy.
        let copy = self.image.with_extension("copy");
        run(Command::new("cp").arg("--sparse=always").arg(&self.image).arg(&copy))?;
        fs::rename(&copy, &self.image).map_err(|e| format!("{}: {e}", copy.display()))?;
        mount(&self.image, &self.place)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily: a member left by a failed test may still run for a moment.
        if let Err(e) = run(Command::new("umount").arg("--lazy").arg(&self.place)) {
            drop(writeln!(io::stderr(), "{} stays mounted: {e}", self.place.display()));
        }
    }
}

/// Cuts the power of all `disks` at the same moment. Unsynced data is lost, and later writes and
/// syncs fail.
///
/// # Errors
/// The machine does not support this.
pub fn cut_power<'a>(disks: impl IntoIterator<Item = &'a Disk>) -> Result<(), String> {
    let program = native::power_cut().ok_or("needs Linux and a C compiler")?;
    run(Command::new(program).args(disks.into_iter().map(|disk| &disk.place)))
}

/// Copies a directory with its owners, permissions and times.
///
/// # Panics
/// If the copy fails.
pub fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.is_ok_and(|status| status.success()), "cannot copy {}", from.display());
}

/// Mounts with a writeback delay longer than any test, so that a power cut loses all unsynced data.
fn mount(image: &Path, place: &Path) -> Result<(), String> {
    let mut mount = Command::new("mount");
    run(mount.args(["-t", "ext4", "-o", "loop,commit=300"]).arg(image).arg(place))
}

fn run(command: &mut Command) -> Result<(), String> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let what = command.get_program().display().to_string();
    let ended = command.output().map_err(|e| format!("{what}: {e}"))?;
    let stderr = String::from_utf8_lossy(&ended.stderr);
    let stderr = stderr.trim();
    if ended.status.success() { Ok(()) } else { Err(format!("{what}: {} {stderr}", ended.status)) }
}
