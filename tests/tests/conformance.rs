//! The same calls give the same results in every language: see `tests/conformance/README.md`.

mod sans_io;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use libring::{Data, HandlerError, Incoming, Node, Options};
use tests::WAIT_TIMEOUT;
use tests::answers::{upper, upper_stream};
use tests::library::{compile, libraries};
use tests::packages::{self, library_path_without_cargo};
use tests::ports::Ports;
use tests::skip::skip;
use tokio::runtime::Runtime;

#[test]
fn rust_answers_as_all_do() {
    let driver = Command::new(env!("CARGO_BIN_EXE_conform"));
    all_calls("Rust", driver);
}

#[test]
fn c_answers_as_all_do() {
    let Some((_dir, driver)) = c("c_answers_as_all_do", "blocking") else { return };
    all_calls("C, blocking", driver);
}

#[test]
fn c_in_a_loop_answers_as_all_do() {
    let Some((_dir, driver)) = c("c_in_a_loop_answers_as_all_do", "loop") else { return };
    all_calls("C, in a loop", driver);
}

/// `libring.h` suffices for every call, apart from byte streams and backups.
#[test]
fn the_c_driver_uses_only_typed_operations() {
    let exempt = ["conform_stream.h", "conform_backup.h"];
    let untyped = ["RING_OP_", "RING_STEP_", "ring_op_t", "ring_submit", "ring_call"];
    let mut checked = 0;
    for entry in fs::read_dir(root().join("tests/c")).expect("the checkout can be read") {
        let entry = entry.expect("the checkout can be read");
        let file = entry.file_name().to_string_lossy().into_owned();
        if !file.starts_with("conform") || exempt.contains(&file.as_str()) {
            continue;
        }
        let source = fs::read_to_string(entry.path()).expect("the driver can be read");
        for name in source.split(|c: char| !c.is_alphanumeric() && c != '_') {
            let is_untyped = untyped.iter().any(|prefix| name.starts_with(*prefix));
            assert!(!is_untyped, "tests/c/{file} uses {name}: use libring.h instead");
        }
        checked += 1;
    }
    assert!(checked > 1, "the driver's files were not found");
}

#[test]
fn node_answers_as_all_do() {
    let Some((_dir, driver)) = node("node_answers_as_all_do") else { return };
    all_calls("Node.js", driver);
}

#[test]
fn python_answers_as_all_do() {
    let Some(driver) = python("python_answers_as_all_do") else { return };
    all_calls("Python", driver);
}

#[test]
fn no_language_lacks_a_call() {
    let name = "no_language_lacks_a_call";
    let Some((_dir, c)) = c(name, "blocking") else { return };
    let (Some((_package, node)), Some(python)) = (node(name), python(name)) else { return };
    let calls = |driver: Command| -> BTreeSet<String> {
        let answer = Driver::start(driver).call("calls");
        answer.split(' ').filter_map(|word| Some(word.split_once('=')?.0.to_owned())).collect()
    };
    let rust = calls(Command::new(env!("CARGO_BIN_EXE_conform")));
    assert!(!rust.is_empty(), "the Rust driver lists no calls");
    for (language, driver) in [("C", c), ("Node.js", node), ("Python", python)] {
        let other = calls(driver);
        let unmatched: Vec<&String> = rust.symmetric_difference(&other).collect();
        assert!(unmatched.is_empty(), "only one of Rust and {language} has {unmatched:?}");
    }
}

fn all_calls(language: &str, driver: Command) {
    let mut driver = Driver::start(driver);
    check_calls(language, &[], |call| driver.call(call));
    driver.end();
}

/// Makes every call of `calls.txt` apart from the `omitted` lines, on a cluster of its own.
fn check_calls(language: &str, omitted: &[&str], mut make: impl FnMut(&str) -> String) {
    let runtime = Runtime::new().expect("threads can be started");
    let ports = Ports::reserve(4);
    let members = runtime.block_on(members(&ports));
    let data = tempfile::tempdir().expect("the temporary directory can be written");
    let mut known = BTreeMap::from([
        (String::from("address"), ports.address(0)),
        (String::from("own"), ports.address(3)),
    ]);
    for name in ["data", "file", "restored", "recovered"] {
        known.insert(name.into(), data.path().join(name).to_string_lossy().into_owned());
    }
    let mut made = 0;
    for (number, line) in (1..).zip(CALLS.lines()) {
        if line.is_empty() || line.starts_with('#') || omitted.contains(&line) {
            continue;
        }
        let (call, expected) = line.split_once(" => ").expect("a call has an answer");
        let (call, again) = match call.strip_prefix("until ") {
            Some(call) => (call, true),
            None => (call, false),
        };
        let call = insert(call, &known);
        let begun = Instant::now();
        loop {
            let answer = make(&call);
            if let Some(learned) = compare(expected, &answer, &known) {
                known = learned;
                break;
            }
            let is_over = !again || begun.elapsed() > WAIT_TIMEOUT;
            assert!(
                !is_over,
                "{language}, line {number}: {call}\nexpected {expected}\nanswered \
                 {answer}\n{known:?}"
            );
            thread::sleep(AGAIN);
        }
        made += 1;
    }
    assert!(made > 50, "{made} calls were made");
    drop(members);
}

/// Three members with the handlers that `README.md` describes.
async fn members(ports: &Ports) -> Vec<Node> {
    let names = ["one", "two", "three"];
    let listed = || names.iter().enumerate().map(|(k, name)| ((*name).into(), ports.address(k)));
    let open = names.map(|name| {
        let options = Options {
            name: name.into(),
            members: listed().collect(),
            data: Data::Memory,
            shards: 4,
            ..Options::default()
        };
        tokio::spawn(Node::open(options))
    });
    let mut members = Vec::new();
    for open in open {
        let node = open.await.expect("the task does not panic").expect("a member opens");
        let upper = |incoming: Incoming| async move { Ok::<_, HandlerError>(upper(&incoming)) };
        node.handle("upper", upper).expect("the route has no handler yet");
        node.handle("stream", upper_stream).expect("the route has no handler yet");
        members.push(node);
    }
    members
}

/// A driver process, which reads one call per line and prints one response per line.
struct Driver {
    child: Child,
    input: Option<ChildStdin>,
    output: Receiver<String>,
}

impl Driver {
    fn start(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        let lines = BufReader::new(child.stdout.take().expect("piped above")).lines();
        let (line, output) = channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|l| line.send(l)));
        Self { input: child.stdin.take(), child, output }
    }

    fn call(&mut self, call: &str) -> String {
        let input = self.input.as_mut().expect("the driver's input is open");
        writeln!(input, "{call}").and_then(|()| input.flush()).expect("the driver reads");
        self.output.recv_timeout(WAIT_TIMEOUT).unwrap_or_else(|e| panic!("{call}: no answer: {e}"))
    }

    /// Closes the driver's input, and asserts that the driver then exits successfully.
    fn end(mut self) {
        self.input = None;
        assert!(
            self.output.recv_timeout(WAIT_TIMEOUT).is_err(),
            "the driver printed an extra line"
        );
        let status = self.child.wait().expect("the driver can be waited for");
        assert!(status.success(), "{status}");
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Substitutes the known values for the variables of a call.
fn insert(call: &str, known: &BTreeMap<String, String>) -> String {
    let word = |word: &str| match word.split_once("=$") {
        Some((name, variable)) => format!("{name}={}", known[variable]),
        None => word.to_owned(),
    };
    call.split(' ').map(word).collect::<Vec<String>>().join(" ")
}

/// Compares a response with the expected one. On a match, returns the updated variables.
fn compare(
    expected: &str,
    answer: &str,
    known: &BTreeMap<String, String>,
) -> Option<BTreeMap<String, String>> {
    let mut known = known.clone();
    let (expected, answer): (Vec<&str>, Vec<&str>) =
        (expected.split(' ').collect(), answer.split(' ').collect());
    if expected.len() != answer.len() {
        return None;
    }
    for (expected, answer) in expected.into_iter().zip(answer) {
        let (expected, answer) = match (expected.split_once('='), answer.split_once('=')) {
            (Some((name, expected)), Some((other, answer))) if name == other => (expected, answer),
            (None, None) => (expected, answer),
            _ => return None,
        };
        let (expected, answer): (Vec<&str>, Vec<&str>) =
            (expected.split(',').collect(), answer.split(',').collect());
        if expected.len() != answer.len() {
            return None;
        }
        for (expected, answer) in expected.into_iter().zip(answer) {
            let is_same = match expected.strip_prefix('$') {
                Some(name) => known.entry(name.into()).or_insert_with(|| answer.into()) == answer,
                None => expected == "*" || expected == answer,
            };
            if !is_same {
                return None;
            }
        }
    }
    Some(known)
}

/// The command for the C driver, which runs its operations with `runner`.
fn c(test: &str, runner: &str) -> Option<(tempfile::TempDir, Command)> {
    if Command::new("cc").arg("--version").output().is_err() {
        skip(test, "no C compiler (cc)");
        return None;
    }
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let (source, binary) = (root().join("tests/c/conform.c"), dir.path().join("conform"));
    compile(&["cc"], &source, "c99", &binary, (&c_libraries(), "ring"));
    let command = c_command(dir.path(), runner);
    Some((dir, command))
}

/// The command for the C driver that [`c`] has compiled in `dir`.
fn c_command(dir: &Path, runner: &str) -> Command {
    let mut command = Command::new(dir.join("conform"));
    command.arg(runner);
    command.env("LD_LIBRARY_PATH", c_libraries()); // Cargo's value would select cargo's library.
    command
}

fn c_libraries() -> PathBuf {
    env::var_os("RING_CONFORM_LIB_DIR").map_or_else(libraries, PathBuf::from)
}

/// The command for the Node.js driver: `RING_CONFORM_JS`, or else the one in this checkout.
fn node(test: &str) -> Option<(tempfile::TempDir, Command)> {
    if !packages::has_node(test) {
        return None;
    }
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let mut command = Command::new("node");
    if let Some(driver) = env::var_os("RING_CONFORM_JS") {
        command.arg(driver).env("LD_LIBRARY_PATH", library_path_without_cargo());
        return Some((dir, command));
    }
    packages::build_node_package(dir.path());
    command.arg(dir.path().join("test/conform.js"));
    Some((dir, command))
}

/// The command for the Python driver.
fn python(test: &str) -> Option<Command> {
    let mut command = Command::new(packages::python(test)?);
    command.arg(root().join("bindings/python/tests/conform.py"));
    command.env("LD_LIBRARY_PATH", library_path_without_cargo());
    Some(command)
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// The delay before retrying a call that had an unexpected response.
const AGAIN: Duration = Duration::from_millis(20);
const CALLS: &str = include_str!("../conformance/calls.txt");
