//! The C library, built from this source, and programs that are linked with it.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::program::Program;

/// Builds the libraries and the command `ring`, and returns their directory.
///
/// `cargo test` does not build them for another package's tests, and stale files would give wrong
/// results. Cargo therefore runs once in each process; it does nothing if they are up to date.
///
/// # Panics
/// When they cannot be built.
#[must_use]
pub fn libraries() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(build_libraries).clone()
}

/// The folder `target/PROFILE` of the running test or program.
///
/// # Panics
/// When the program's path is unknown.
#[must_use]
pub fn profile_folder() -> PathBuf {
    let program = env::current_exe().expect("the program has a path");
    let folder = program.parent().expect("a file is in a folder");
    // A test is in `target/PROFILE/build/PACKAGE/HASH/out`.
    folder.ancestors().nth(4).filter(|_| folder.ends_with("out")).unwrap_or(folder).into()
}

fn build_libraries() -> PathBuf {
    let built = profile_folder();
    let profile = match built.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(profile) => profile,
    };
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        // Other features of dependencies than in `cargo test` would recompile half of the
        // workspace. So select the workspace, and one test, which enables the dev-dependencies.
        .args(["build", "--quiet", "--workspace", "--exclude", "sim", "--lib", "--bin", "ring"])
        .args(["--test", "public_paths", "--profile", profile, "--target-dir"])
        .arg(built.parent().expect("the target directory"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let status = cargo.status().expect("cargo can be started");
    assert!(status.success(), "the libraries or the command cannot be built");
    built
}

/// Compiles a C program with all warnings, and links it with `library` from the directory
/// `libraries`. `compiler` is a command with its first arguments.
///
/// # Panics
/// When it cannot be compiled.
pub fn compile(
    compiler: &[&str],
    source: &Path,
    standard: &str,
    binary: &Path,
    (libraries, library): (&Path, &str),
) {
    let (program, options) = compiler.split_first().expect("a command");
    let mut command = Command::new(program);
    command
        .args(options)
        .args([&format!("-std={standard}"), "-D_GNU_SOURCE", "-g", "-Wall", "-Wextra", "-pedantic"])
        .args(["-Wshadow", "-Wconversion", "-Wundef", "-Werror", "-I"])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../include"))
        .arg(source)
        .args(["-x", "none", "-lpthread", "-o"])
        .arg(binary)
        .arg(format!("-L{}", libraries.display()))
        .arg(format!("-l{library}"))
        .arg(format!("-Wl,-rpath,{}", libraries.display()));
    let exit = Program::spawn(command).wait_exit();
    assert_eq!(exit.code, Some(0), "{exit:?}");
}
