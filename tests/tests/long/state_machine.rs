//! The example `state_machine` on three processes, through `kill -9`.

use std::io::{PipeWriter, Write, pipe};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use tests::ports::Ports;
use tests::program::Program;

#[test]
fn the_bank_survives_the_kill_of_each_process_and_of_all() {
    let cluster = Cluster::new();
    let mut replicas = cluster.start_all();
    let mut deposits = 0;

    // The victim is killed while it works on a burst of deposits. Another replica repeats all of
    // them, and adds enough for further snapshots.
    for victim in 0..3 {
        let survivor = (victim + 1) % 3;
        for number in deposits + 1..=deposits + 20 {
            replicas[victim].send_deposit(number);
        }
        replicas[victim].expect_deposit(deposits + 5);
        replicas[victim].program.kill();

        for number in deposits + 1..=deposits + 50 {
            replicas[survivor].send_deposit(number);
            replicas[survivor].expect_deposit(number);
        }
        deposits += 50;

        replicas[victim] = cluster.start(NAMES[victim]);
        replicas.iter_mut().for_each(|replica| replica.expect_balance(deposits));
    }

    replicas.iter().for_each(|replica| replica.program.kill());
    replicas = cluster.start_all();
    for replica in &mut replicas {
        // The output of the first deposit is now only in the snapshot.
        replica.send_deposit(1);
        replica.expect_deposit(1);
        replica.expect_balance(deposits);
        assert!(!replica.program.wait_line("restores: ").contains("restores: 0"));
    }
}

struct Cluster {
    example: PathBuf,
    ports: Ports,
    dir: TempDir,
}

struct Replica {
    program: Program,
    input: PipeWriter,
}

impl Cluster {
    fn new() -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        Self { example: build_example(), ports: Ports::reserve(3), dir }
    }

    fn start_all(&self) -> [Replica; 3] {
        NAMES.map(|name| self.start(name))
    }

    fn start(&self, name: &str) -> Replica {
        let mut command = Command::new(&self.example);
        command.arg(name).args((0..3).map(|k| self.ports.address(k))).current_dir(&self.dir);
        let (stdin, input) = pipe().expect("a pipe");
        Replica { program: Program::spawn_with_input(command, stdin.into()), input }
    }
}

impl Replica {
    fn send_deposit(&mut self, number: u64) {
        self.send(&format!("t{number} deposit ada 1"));
    }

    /// Each deposit adds 1, so a lost or repeated one changes the outputs of all later ones.
    fn expect_deposit(&self, number: u64) {
        let line = self.program.wait_line(&format!("t{number}: "));
        assert_eq!(line, format!("t{number}: the balance is {number}"));
    }

    fn expect_balance(&mut self, deposits: u64) {
        self.send("balances");
        let line = self.program.wait_line(&format!("applied: {deposits},"));
        assert!(line.ends_with(&format!("{{\"ada\": {deposits}}}")), "{line}");
    }

    fn send(&mut self, line: &str) {
        let written = writeln!(self.input, "{line}");
        written.unwrap_or_else(|error| panic!("{error}:\n{}", self.program.output()));
    }
}

/// `cargo test` builds the example only as a test. Selecting the workspace shares its build.
fn build_example() -> PathBuf {
    let built = tests::library::profile_folder();
    let profile = match built.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(profile) => profile,
    };
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["build", "--quiet", "--workspace", "--example", "state_machine"])
        .args(["--profile", profile, "--target-dir"])
        .arg(built.parent().expect("the target directory"))
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    assert!(cargo.status().expect("cargo can be started").success(), "the example does not build");
    built.join("examples/state_machine")
}

const NAMES: [&str; 3] = ["a", "b", "c"];
