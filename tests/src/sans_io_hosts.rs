//! A cluster of processes of the example `sans_io_host.c`.

use std::path::{Path, PathBuf};
use std::process::Command;

use tokio::runtime::Runtime;

use crate::WAIT_TIMEOUT;
use crate::library::{compile, libraries};
use crate::members::Members;
use crate::program::Program;
use crate::skip::skip;

/// Three hosts, and the place of a fourth member that can join them.
#[derive(Debug)]
pub struct Hosts {
    /// The running hosts.
    pub programs: Vec<Program>,
    /// The names, addresses and directories of all four members. Runs any of them as `ring serve`.
    pub members: Members,
    binary: PathBuf,
}

impl Hosts {
    /// Compiles the example. Returns `None` and records a skip if there is no C compiler.
    #[must_use]
    pub fn new(test: &str) -> Option<Self> {
        if Command::new("cc").arg("--version").output().is_err() {
            skip(test, "no C compiler (cc)");
            return None;
        }
        let members = Members::joining(4, 16).with_metrics();
        let binary = members.dir().join("host");
        compile_host(&binary);
        Some(Self { programs: Vec::new(), members, binary })
    }

    /// Runs member `k` as a host. `peers` are the initial members, or addresses to join.
    #[must_use]
    pub fn spawn(&self, k: usize, peers: &[String]) -> Program {
        let mut command = Command::new(&self.binary);
        command.arg(self.members.name(k)).arg(self.members.address(k));
        command.arg(self.members.disk(k)).args(peers);
        Program::spawn(command)
    }

    /// Starts the three hosts, and waits until every shard has a leader.
    pub fn start_all(&mut self) {
        let initial =
            HOSTS.map(|k| format!("{}={}", self.members.name(k), self.members.address(k)));
        self.programs = HOSTS.iter().map(|&k| self.spawn(k, &initial)).collect();
        for program in &self.programs {
            drop(program.wait_line("a majority is connected"));
        }
        self.members.wait_led();
    }

    /// Writes this amount of data in two halves. After each half, kills and restarts all hosts, and
    /// reads back everything so far.
    ///
    /// # Panics
    /// When a call fails, or a value is lost.
    pub fn write_and_crash(&mut self, mebibytes: usize) {
        let runtime = Runtime::new().expect("worker threads can be started");
        let client = runtime.block_on(self.members.client_through(&HOSTS));
        let partition =
            |key: usize| client.partition(&partition_of(key)).with_deadline(WAIT_TIMEOUT);
        let count = (mebibytes << 20) / VALUE_BYTES;
        for keys in [0..count / 2, count / 2..count] {
            for key in keys.clone() {
                let put = runtime.block_on(partition(key).put(key.to_string(), value_of(key)));
                put.expect("all hosts are up");
            }

            self.programs.iter().for_each(Program::kill);
            self.start_all();

            for key in 0..keys.end {
                let read = runtime.block_on(partition(key).get(key.to_string()));
                let read = read.expect("all hosts are up");
                let is_intact = read.is_some_and(|it| it.value == value_of(key).as_bytes());
                assert!(is_intact, "key {key} is lost or damaged");
            }
        }
        let get = self.members.run(&["kv", "--partition", &partition_of(1), "get", "1"]);
        assert!(get.ok().trim_end() == value_of(1), "`ring kv get` printed another value");
    }
}

/// Compiles the example, and links it with the library of this source.
pub fn compile_host(binary: &Path) {
    let parts = ["files", "network", "service"].map(|it| format!("{EXAMPLES}/sans_io/{it}.c"));
    let mut compiler = vec!["cc"];
    compiler.extend(parts.iter().map(String::as_str));
    let main = Path::new(EXAMPLES).join("sans_io_host.c");
    compile(&compiler, &main, "c11", binary, (&libraries(), "ring"));
}

fn partition_of(key: usize) -> String {
    format!("part-{}", key % 64)
}

fn value_of(key: usize) -> String {
    format!("{key:08}").repeat(VALUE_BYTES / 8)
}

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../bindings/c/examples");
const HOSTS: [usize; 3] = [0, 1, 2];
const VALUE_BYTES: usize = 64 << 10;
