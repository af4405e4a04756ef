//! The Node.js and Python packages, for tests that run programs in those languages.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::library::libraries;
use crate::skip::skip;

/// Whether Node.js is installed. If not, records that `test` is skipped.
#[must_use]
pub fn has_node(test: &str) -> bool {
    let is_installed = Command::new("node").arg("--version").output().is_ok();
    if !is_installed {
        skip(test, "no Node.js (node)");
    }
    is_installed
}

/// Copies the Node.js package and its conformance driver to `dir`, and builds the addon there.
///
/// `npm install` links the checkout's folder into a project, so the unoptimized library of the
/// tests must stay out of that folder.
///
/// # Panics
/// When the addon cannot be built.
pub fn build_node_package(dir: &Path) {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut copy = Command::new("sh");
    copy.args(["-c", r#"cp -R package.json *js lib src "$0" && cp test/conform*.js "$0/test""#]);
    copy.arg(dir).current_dir(root.join("bindings/node"));
    let mut build = Command::new("node");
    build.arg(dir.join("build.js"));
    build.env("RING_LIB_DIR", libraries()).env("RING_INCLUDE_DIR", root.join("include"));
    fs::create_dir_all(dir.join("test")).expect("the temporary directory can be written");
    for mut step in [copy, build] {
        let output = step.output().expect("sh and Node.js can be started");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

/// The interpreter `RING_PYTHON` or else `python3`, if it has the package installed. If not,
/// records that `test` is skipped.
#[must_use]
pub fn python(test: &str) -> Option<PathBuf> {
    let python = env::var_os("RING_PYTHON").map_or_else(|| PathBuf::from("python3"), PathBuf::from);
    let found = Command::new(&python).args(["-c", "import libring"]).output();
    if !found.is_ok_and(|output| output.status.success()) {
        let why = "no Python with the package libring (pip install ./bindings/python; RING_PYTHON)";
        skip(test, why);
        return None;
    }
    Some(python)
}

/// Cargo's directories would replace a package's library. An interpreter may need the others.
#[must_use]
pub fn library_path_without_cargo() -> OsString {
    let (path, built) = (env::var_os("LD_LIBRARY_PATH").unwrap_or_default(), libraries());
    env::join_paths(env::split_paths(&path).filter(|folder| !folder.starts_with(&built)))
        .expect("the parts of a path contain no separator")
}
