//! Test support that safe Rust cannot provide. The C sources in `native/` are compiled on demand,
//! by the compiler that links Rust programs.

use std::fs;
use std::path::PathBuf;
use std::process::{self, Command, Stdio};
use std::sync::OnceLock;

/// The library that injects crashes and errors into system calls on data files; see its source.
/// `None` without Linux and a C compiler.
#[must_use]
pub fn faults() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("faults", "libfaults.so", &["-shared", "-fPIC"])).clone()
}

/// The library that makes one byte unreadable. `None` without Linux and a C compiler.
#[must_use]
pub fn bad_sector() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("bad_sector", "libbad_sector.so", &["-shared", "-fPIC"])).clone()
}

/// The library under which the names of a replacement ignore case. `None` without Linux and a C
/// compiler.
#[must_use]
pub fn caseless() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("caseless", "libcaseless.so", &["-shared", "-fPIC"])).clone()
}

/// The library that forbids netlink sockets. `None` without Linux and a C compiler.
#[must_use]
pub fn no_netlink() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("no_netlink", "libno_netlink.so", &["-shared", "-fPIC"])).clone()
}

/// The library that makes reads and syncs hang. `None` without Linux and a C compiler.
#[must_use]
pub fn hang() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("hang", "libhang.so", &["-shared", "-fPIC"])).clone()
}

/// The program that cuts the power of file systems. `None` without Linux and a C compiler.
#[must_use]
pub fn power_cut() -> Option<PathBuf> {
    static BUILT: OnceLock<Option<PathBuf>> = OnceLock::new();
    BUILT.get_or_init(|| compile("power_cut", "power_cut", &[])).clone()
}

fn compile(source: &str, name: &str, flags: &[&str]) -> Option<PathBuf> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let dir = crate::library::profile_folder().join("native");
    fs::create_dir_all(&dir).expect("the target directory can be written");
    let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("native").join(source);
    // Compile under a temporary name: other tests may compile or use the file at the same time.
    let aside = dir.join(format!("{name}.{}", process::id()));
    let mut cc = Command::new("cc");
    cc.args(["-std=c11", "-Wall", "-Wextra", "-Werror", "-O1"]).args(flags);
    cc.arg("-o").arg(&aside).arg(source.with_extension("c"));
    let compiled = cc.stdin(Stdio::null()).status().ok()?;
    assert!(compiled.success(), "{cc:?} failed");
    let place = dir.join(name);
    fs::rename(&aside, &place).expect("the target directory can be written");
    Some(place)
}
