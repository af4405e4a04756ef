//! Follows `docs/tutorial-cluster.md` in each language. The programs and commands are those of the
//! page, with other ports.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::ports::Ports;
use tests::program::{Exit, Program};
use tests::skip::skip;
use tests::{WAIT_TIMEOUT, packages};

use crate::readme::blocks;

#[test]
fn the_node_program_is_a_cluster() {
    let test = "the_node_program_is_a_cluster";
    if !packages::has_node(test) {
        return;
    }
    follow(test, "node counter.mjs", |home| {
        packages::build_node_package(&home.join("node_modules/libring"));
        fs::write(home.join("counter.mjs"), code(PAGE, "js")).expect("the file can be written");
    });
}

#[test]
fn the_python_program_is_a_cluster() {
    let test = "the_python_program_is_a_cluster";
    let Some(python) = packages::python(test) else { return };
    follow(test, &format!("'{}' counter.py", python.display()), |home| {
        fs::write(home.join("counter.py"), code(PAGE, "python")).expect("the file can be written");
    });
}

#[test]
fn the_rust_program_is_a_cluster() {
    let source = include_str!("../src/bin/counter.rs");
    let begin = source.find("use axum").expect("the program begins with its imports");
    assert_eq!(code(PAGE, "rust"), source[begin..]);
    follow(
        "the_rust_program_is_a_cluster",
        concat!("'", env!("CARGO_BIN_EXE_counter"), "'"),
        |_| {},
    );
}

/// Types the page's commands, with `launcher` in place of [`LAUNCHER`], in a directory that
/// `install` has prepared. Then kills each copy under load.
fn follow(test: &str, launcher: &str, install: impl FnOnce(&Path)) {
    for tool in ["curl", "openssl", "pkill"] {
        if Command::new(tool).arg("--version").output().is_err() {
            return skip(test, &format!("no {tool}"));
        }
    }
    let mut reader = Reader::new(launcher);
    install(reader.home.path());

    for line in code(PAGE, "sh").lines() {
        reader.type_line(line);
    }
    assert_eq!(reader.killed.len(), 1, "the page kills one copy");
    reader.wait_for_greetings(6);

    // The copy that leads the counter's shard is unknown, so each takes its turn.
    let mut counts = BTreeSet::from_iter(1..=6);
    for name in ["a", "b", "c"] {
        for count in reader.kill_under_load(name) {
            assert!(counts.insert(count), "an increment was lost: {count} was returned twice");
        }
    }
    for url in reader.urls() {
        let count = visit(&url).expect("all copies are running");
        assert!(Some(&count) > counts.last(), "an increment was lost: {count} after {counts:?}");
        counts.insert(count);
    }

    // After a stop of all copies, any two of them continue.
    for (name, copy) in reader.stop_all().into_iter().rev().take(2) {
        reader.start(&name, copy.command, copy.ready_line);
    }
    reader.wait_ready();
    let count = visit(&reader.urls()[2]).expect("a majority is running");
    assert!(Some(&count) > counts.last(), "an increment was lost: {count} after {counts:?}");
    reader.stop_all();
}

/// The terminals of a reader, with a private directory and ports.
struct Reader {
    home: TempDir,
    ports: Ports,
    launcher: String,
    /// The `export` lines so far, which precede each command.
    exports: String,
    copies: BTreeMap<String, ProgramCopy>,
    killed: Vec<Exit>,
}

struct ProgramCopy {
    command: String,
    ready_line: String,
    program: Program,
}

impl Reader {
    fn new(launcher: &str) -> Self {
        Self {
            home: tempfile::tempdir().expect("the temporary directory can be written"),
            ports: Ports::reserve(6),
            launcher: launcher.to_owned(),
            exports: String::new(),
            copies: BTreeMap::new(),
            killed: Vec::new(),
        }
    }

    fn type_line(&mut self, line: &str) {
        let (command, expected) = line.split_once(" # ").unwrap_or((line, ""));
        let command = self.with_own_ports(command);
        if command.starts_with("export ") {
            self.exports.extend([&command, "\n"]);
        } else if let Some(arguments) = command.strip_prefix(LAUNCHER) {
            let name = arguments.split_whitespace().next().expect("a copy has a name");
            self.start(name, format!("exec {}{arguments}", self.launcher), expected.to_owned());
        } else if let Some(pattern) = command.strip_prefix("pkill -9 -f '") {
            // Without `exec`, the pattern would also match the shell.
            self.spawn(&format!("exec {command}")).wait_exit().ok();
            let copy = self.copies.remove(&pattern[..1]).expect("the copy was started");
            self.killed.push(copy.program.wait_exit());
        } else {
            self.wait_ready();
            assert_eq!(self.spawn(&command).wait_exit().ok().trim_end(), expected, "{line}");
        }
    }

    fn with_own_ports(&self, command: &str) -> String {
        let replace = |word: &str| {
            let mut ports = PRINTED_PORTS.into_iter().zip(self.ports.first()..);
            let replaced = ports.find_map(|(printed, own)| {
                word.strip_prefix(printed).map(|separator| format!("{own}{separator}"))
            });
            replaced.unwrap_or_else(|| word.to_owned())
        };
        command.split_inclusive([' ', ':', ',']).map(replace).collect()
    }

    fn start(&mut self, name: &str, command: String, ready_line: String) {
        let program = self.spawn(&command);
        self.copies.insert(name.to_owned(), ProgramCopy { command, ready_line, program });
    }

    fn spawn(&self, command: &str) -> Program {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("{}{command}", self.exports)).current_dir(self.home.path());
        shell.env("LD_LIBRARY_PATH", packages::library_path_without_cargo()).env("no_proxy", "*");
        Program::spawn(shell)
    }

    fn wait_ready(&self) {
        for copy in self.copies.values() {
            drop(copy.program.wait_line(&copy.ready_line));
        }
    }

    fn wait_for_greetings(&self, visitors: u64) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let mut output: String = self.killed.iter().map(|exit| exit.stdout.as_str()).collect();
            output.extend(self.copies.values().map(|copy| copy.program.output()));
            if (1..=visitors).all(|count| output.contains(&format!("hello, visitor {count}"))) {
                return;
            }
            assert!(Instant::now() < deadline, "a job has not run:\n{output}");
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Kills a copy while all copies are visited, and restarts it. Returns the acknowledged counts.
    fn kill_under_load(&mut self, name: &str) -> Vec<u64> {
        let copy = self.copies.remove(name).expect("the copy is running");
        let mut counts = Vec::new();
        thread::scope(|scope| {
            let (sender, receiver) = mpsc::sync_channel(0);
            for url in self.urls() {
                let sender = sender.clone();
                scope.spawn(move || while visit(&url).is_some_and(|n| sender.send(n).is_ok()) {});
            }
            drop(sender);
            counts.extend(receiver.iter().take(VISITS));
            copy.program.kill();
            counts.extend(receiver.iter().take(VISITS));
        });
        assert_eq!(counts.len(), 2 * VISITS, "the count stopped without {name}");
        self.start(name, copy.command, copy.ready_line);
        self.wait_ready();
        counts
    }

    /// Stops the copies with Ctrl-C, and returns them.
    fn stop_all(&mut self) -> BTreeMap<String, ProgramCopy> {
        for copy in self.copies.values() {
            copy.program.interrupt();
            copy.program.wait_exit().ok();
        }
        std::mem::take(&mut self.copies)
    }

    fn urls(&self) -> [String; 3] {
        [3, 4, 5].map(|k| format!("http://{}", self.ports.address(k)))
    }
}

/// Returns the count, if the copy acknowledges the visit.
fn visit(url: &str) -> Option<u64> {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--noproxy", "*", "-X", "POST", url]);
    Program::spawn(curl).wait_exit().stdout.strip_suffix('\n')?.parse().ok()
}

/// The text of all blocks in one language.
fn code(page: &str, language: &str) -> String {
    let blocks = blocks(page).into_iter().filter(|block| block.language == language);
    blocks.map(|block| block.text).collect()
}

const PAGE: &str = include_str!("../../docs/tutorial-cluster.md");
const LAUNCHER: &str = "node counter.mjs";
/// The ports of the members, and those for HTTP.
const PRINTED_PORTS: [&str; 6] = ["4711", "4712", "4713", "8001", "8002", "8003"];
/// The acknowledged visits before a kill, and again after it.
const VISITS: usize = 15;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
