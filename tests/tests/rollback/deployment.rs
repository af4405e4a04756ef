//! Member processes, each of which can run any release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use libring::{Node, Options};
use serde_json::Value;
use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::members::Members;
use tests::program::{Exit, Program};
use tests::sans_io_hosts::compile_host;

pub(crate) struct Deployment {
    running: BTreeMap<usize, Program>,
    pub(crate) kind: Kind,
    /// Whether `embedded.c` creates its cluster with format 9, whatever the kind.
    pub(crate) creates_format_9: bool,
    /// The names, addresses and directories.
    pub(crate) members: Members,
}

/// The program that runs a member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Serve,
    /// `embedded.c`.
    Embedded,
    /// `embedded.c`, which creates its cluster with format 9.
    PreviousFormat,
    /// The example `sans_io_host.c`.
    SansIo,
    /// `embedded.c` as a shared member.
    Shared,
    /// As `Shared`, but without `listen`, so that the shared member uses its directory's socket.
    SharedOnSocket,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    /// It is refused.
    V0_7,
    V0_8,
    Current,
}

impl Deployment {
    pub(crate) fn new(kind: Kind, count: u16) -> Self {
        let new = if kind == Kind::SharedOnSocket { Members::joining } else { Members::new };
        let members = new(count, 4);
        let binary = members.dir().join(BINARY);
        let source = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/rollback/embedded.c"));
        match kind {
            Kind::Serve => {}
            Kind::Embedded | Kind::PreviousFormat | Kind::Shared | Kind::SharedOnSocket => {
                compile(&["cc"], source, "c11", &binary, (&libraries(), "ring"));
            }
            Kind::SansIo => compile_host(&binary),
        }
        Self { running: BTreeMap::new(), kind, creates_format_9: false, members }
    }

    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.members.addresses().split(',').count()).collect()
    }

    pub(crate) fn spawn(&self, k: usize, release: Release) -> Program {
        if self.kind == Kind::Serve {
            let mut serve = release.command();
            serve.args(self.members.command(k).get_args()).env("RING_LOG", "info");
            return Program::spawn(serve);
        }
        fs::create_dir_all(self.members.disk(k)).expect("the temporary directory can be written");
        let mut command = Command::new(self.members.dir().join(BINARY));
        let is_on_socket = self.kind == Kind::SharedOnSocket;
        let listen = if is_on_socket { String::new() } else { self.members.address(k) };
        command.args([self.members.name(k), listen]).arg(self.members.data(k));
        if self.kind.is_shared() {
            command.arg("shared");
        } else if self.kind == Kind::PreviousFormat {
            command.arg("previous-format");
        }
        if matches!(self.kind, Kind::Shared | Kind::PreviousFormat) {
            let member = |k| format!("{}={}", self.members.name(k), self.members.address(k));
            command.args(self.all().into_iter().map(member));
        }
        if self.creates_format_9 {
            command.env("FORMAT_9", "1");
        }
        command.env("LD_LIBRARY_PATH", release.folder());
        Program::spawn(command)
    }

    /// Starts these members, and waits until they are up.
    pub(crate) fn start(&mut self, members: &[usize], release: Release) {
        self.start_each(&members.iter().map(|&k| (k, release)).collect::<Vec<_>>());
    }

    /// Like [`Deployment::start`], with a release for each member.
    pub(crate) fn start_each(&mut self, members: &[(usize, Release)]) {
        for &(k, release) in members {
            self.running.insert(k, self.spawn(k, release));
        }
        for &(k, release) in members {
            let program = self.program(k);
            if self.kind == Kind::Serve {
                drop(program.wait_line(" is up: "));
            } else if self.kind == Kind::SansIo {
                drop(program.wait_line("a majority is connected"));
            } else {
                assert_eq!(program.wait_line("open"), format!("open with {}", release.version()));
            }
        }
    }

    /// Moves a member to a release. A shared member gets its new process while the old one still is
    /// the host, as in the reload of a web server.
    pub(crate) fn replace(&mut self, k: usize, release: Release) {
        if !self.kind.is_shared() {
            self.stop(k);
            return self.start(&[k], release);
        }
        let host = self.running.remove(&k).expect("the member is running");
        self.start(&[k], release);
        host.terminate();
        host.wait_exit().ok();
    }

    pub(crate) fn program(&self, k: usize) -> &Program {
        &self.running[&k]
    }

    /// Shuts a member down. The sans-IO host has no procedure for that, so it is killed.
    pub(crate) fn stop(&mut self, k: usize) {
        let program = self.running.remove(&k).expect("the member is running");
        if self.kind == Kind::SansIo {
            return program.kill();
        }
        program.terminate();
        program.wait_exit().ok();
    }

    pub(crate) fn kill_all(&mut self) {
        std::mem::take(&mut self.running).values().for_each(Program::kill);
    }

    /// Runs a release's command as a client.
    pub(crate) fn run(&self, release: Release, words: &[&str]) -> Exit {
        let mut command = release.command();
        command.args(["--connect", &self.addresses().join(",")]).args(words);
        command.current_dir(self.members.dir());
        Program::spawn(command).wait_exit()
    }

    /// A client in this process.
    pub(crate) async fn client(&self) -> Node {
        let options = Options { join: self.addresses(), ..self.members.client_options(&[]) };
        self.members.client_with(options).await
    }

    /// Waits until the cluster has recovered, with these formats in force and available.
    pub(crate) fn wait_formats(&self, format: u8, available: u8) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let exit = self.run(Release::Current, &["--json", "status"]);
            let status: Value = serde_json::from_str(&exit.stdout).unwrap_or_default();
            let has_formats = status["format"] == format && status["format_available"] == available;
            if has_formats && status["state"] == "healthy" {
                return;
            }
            assert!(Instant::now() < deadline, "expected formats {format}, {available}: {exit:?}");
        }
    }

    fn addresses(&self) -> Vec<String> {
        if self.kind == Kind::SharedOnSocket {
            return vec![format!("unix:{}/LIBRING.sock", self.members.data(0).display())];
        }
        self.all().into_iter().map(|k| self.members.address(k)).collect()
    }
}

impl Kind {
    fn is_shared(self) -> bool {
        matches!(self, Self::Shared | Self::SharedOnSocket)
    }
}

impl Release {
    pub(crate) fn version(self) -> &'static str {
        match self {
            Self::V0_7 => "0.7.0",
            Self::V0_8 => "0.8.0",
            Self::Current => env!("CARGO_PKG_VERSION"),
        }
    }

    /// The newest format that it supports.
    pub(crate) fn format(self) -> u8 {
        match self {
            Self::V0_7 => 9,
            Self::V0_8 => 11,
            Self::Current => 12,
        }
    }

    pub(crate) fn command(self) -> Command {
        let mut command = Command::new(self.folder().join("ring"));
        command.env("RING_LOG", "off");
        command
    }

    /// The folder with `ring` and `libring.so`.
    pub(crate) fn folder(self) -> PathBuf {
        if self == Self::Current {
            return libraries();
        }
        let releases = env::var_os("RING_PREVIOUS").expect("run `.ci/run rollback`");
        Path::new(&releases).join(self.version())
    }
}

const BINARY: &str = "member";
