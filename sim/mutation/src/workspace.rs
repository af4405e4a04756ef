//! Writes a copy of core and sim under the target directory, and builds it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fmt, io};

use serde_json::Value as Json;

use crate::{Error, switch};

/// The copy of the source that contains the mutants.
pub(crate) struct Workspace {
    pub(crate) directory: PathBuf,
    root: PathBuf,
    /// Keeps a second runner from replacing the programs while they are in use.
    _lock: File,
}

/// Why the copy was not built.
#[derive(Debug)]
pub(crate) struct BuildError {
    text: String,
    /// The files and the lines that the compiler's errors name.
    pub(crate) places: Vec<(PathBuf, RangeInclusive<usize>)>,
}

/// The texts of some files, by their paths from the repository's root.
pub(crate) type Files = BTreeMap<PathBuf, String>;

impl Workspace {
    pub(crate) fn lock(root: &Path) -> Result<Self, Error> {
        let program = env::current_exe()?;
        // The executable is in <target>/<profile>.
        let directory = program.ancestors().nth(2).ok_or("no target directory")?.join("mutation");
        fs::create_dir_all(&directory)?;
        let lock = File::create(directory.join("lock"))?;
        if lock.try_lock().is_err() {
            eprintln!("waiting for another run that uses {}", directory.display());
            lock.lock()?;
        }
        Ok(Self { directory, root: root.to_owned(), _lock: lock })
    }

    /// Makes the copy equal to the repository, except for the `changed` files and the switch for
    /// the mutants of these `names`. A file that is already correct is not written, so that cargo
    /// does not build it again.
    pub(crate) fn write(&self, changed: Files, names: &[&str]) -> Result<(), Error> {
        let mut files = BTreeMap::new();
        let others = OTHER_FILES.map(PathBuf::from);
        for path in list_files(&self.root, &FOLDERS)?.into_iter().chain(others) {
            files.insert(path.clone(), fs::read(self.root.join(path))?);
        }
        let manifest = manifest(&fs::read_to_string(self.root.join("Cargo.toml"))?);
        files.insert(PathBuf::from("Cargo.toml"), manifest.into_bytes());
        files.extend(changed.into_iter().map(|(path, text)| (path, text.into_bytes())));
        files.entry("core/src/lib.rs".into()).or_default().extend(switch::module(names).bytes());

        for (path, content) in &files {
            let path = self.directory.join(path);
            if !fs::read(&path).is_ok_and(|present| present == *content) {
                fs::create_dir_all(path.parent().unwrap_or(&self.directory))?;
                fs::write(path, content)?;
            }
        }
        for path in list_files(&self.directory, &FOLDERS)? {
            if !files.contains_key(&path) {
                fs::remove_file(self.directory.join(path))?;
            }
        }
        Ok(())
    }

    /// Builds the one executable of tests that these arguments of cargo select.
    pub(crate) fn build(&self, selection: &[&str]) -> Result<PathBuf, BuildError> {
        let output = Command::new(env::var_os("CARGO").unwrap_or("cargo".into()))
            .args(["test", "--no-run", "--offline", "--profile=mutation", "--message-format=json"])
            .args(selection)
            .current_dir(&self.directory)
            .env_remove("RUSTFLAGS")
            .env("CARGO_TARGET_DIR", self.directory.join("target"))
            .stderr(Stdio::inherit())
            .output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let messages: Vec<Json> = text.lines().flat_map(serde_json::from_str).collect();
        // With an integration test, cargo also builds the package's programs.
        let mut tests = messages.iter().filter(|artifact| artifact["profile"]["test"] == true);
        let executable = tests.find_map(|artifact| artifact["executable"].as_str());
        let executable = executable.filter(|_| output.status.success()).map(PathBuf::from);
        executable.ok_or_else(|| BuildError::of(&self.directory, &messages))
    }
}

impl BuildError {
    fn of(directory: &Path, messages: &[Json]) -> Self {
        let errors = messages.iter().map(|it| &it["message"]).filter(|it| it["level"] == "error");
        let rendered: String = errors.clone().filter_map(|it| it["rendered"].as_str()).collect();
        let place = |span: &Json| {
            let line = |key: &str| usize::try_from(span[key].as_u64()?).ok();
            Some((span["file_name"].as_str()?.into(), line("line_start")?..=line("line_end")?))
        };
        Self {
            text: format!("{rendered}the build in {} failed", directory.display()),
            places: errors
                .filter_map(|it| it["spans"].as_array())
                .flatten()
                .flat_map(place)
                .collect(),
        }
    }
}

impl From<io::Error> for BuildError {
    fn from(error: io::Error) -> Self {
        Self { text: format!("cannot build the copy: {error}"), places: Vec::new() }
    }
}

impl fmt::Display for BuildError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for BuildError {}

/// Reads the Rust files beneath some folders of `root`, except for those of tests.
pub(crate) fn read_sources(root: &Path, folders: &[&str]) -> io::Result<Files> {
    let mut files = Files::new();
    for path in list_files(root, folders)? {
        let is_test = path.with_extension("").iter().any(|part| TESTS.iter().any(|it| part == *it));
        if !is_test && path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(root.join(&path))?;
            files.insert(path, text);
        }
    }
    Ok(files)
}

/// All files beneath some folders of `root`, by their paths from `root`.
fn list_files(root: &Path, folders: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders: Vec<PathBuf> = folders.iter().map(PathBuf::from).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let list = if entry.file_type()?.is_dir() { &mut folders } else { &mut files };
            list.push(folder.join(entry.file_name()));
        }
    }
    Ok(files)
}

/// The workspace's manifest, reduced to core and sim.
fn manifest(original: &str) -> String {
    let mut manifest =
        String::from("[workspace]\nresolver = \"3\"\nmembers = [\"core\", \"sim\"]\n\n");
    let mut is_inherited = false;
    for line in original.lines() {
        if line.starts_with('[') {
            is_inherited = line.starts_with("[workspace.");
        }
        if is_inherited {
            manifest.extend([line, "\n"]);
        }
        if line == "[workspace.lints.cargo]" {
            manifest += "unused_workspace_dependencies = \"allow\"\n";
        }
    }
    manifest + PROFILE
}

const FOLDERS: [&str; 3] = ["core", "sim/src", "sim/tests"];
/// The other files that the build and the tests read.
const OTHER_FILES: [&str; 6] = [
    "Cargo.lock",
    ".cargo/config.toml",
    "docs/reference/membership.md",
    "runtime/src/simulation/page.html",
    "runtime/src/simulation/page.js",
    "sim/Cargo.toml",
];
/// The names of the modules that only tests compile.
const TESTS: [&str; 3] = ["tests", "fixture", "model_check"];
/// The settings that core and sim have in `cargo test`.
const PROFILE: &str = r#"
[profile.mutation]
inherits = "release"
opt-level = 2
overflow-checks = true
incremental = true
codegen-units = 16
lto = "off"
"#;
