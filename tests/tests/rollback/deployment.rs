//! Member processes, each of which can run either release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use serde_json::Value;
use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::members::Members;
use tests::program::{Exit, Program};
use tests::sans_io_hosts::compile_host;

pub(crate) struct Deployment {
    running: BTreeMap<usize, Program>,
    pub(crate) kind: Kind,
    /// The names, addresses and directories.
    pub(crate) members: Members,
}

/// The program that runs a member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Serve,
    /// `embedded.c`.
    Embedded,
    /// The example `sans_io_host.c`.
    SansIo,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Release {
    Previous,
    Current,
}

impl Deployment {
    pub(crate) fn new(kind: Kind, count: u16) -> Self {
        let members = Members::new(count, 4);
        let binary = members.dir().join(BINARY);
        let source = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/rollback/embedded.c"));
        match kind {
            Kind::Serve => {}
            Kind::Embedded => compile(&["cc"], source, "c11", &binary, (&libraries(), "ring")),
            Kind::SansIo => compile_host(&binary),
        }
        Self { running: BTreeMap::new(), kind, members }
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
        command.args([self.members.name(k), self.members.address(k)]).arg(self.members.data(k));
        command.env("LD_LIBRARY_PATH", release.folder());
        Program::spawn(command)
    }

    /// Starts these members, and waits until they are up.
    pub(crate) fn start(&mut self, members: &[usize], release: Release) {
        for &k in members {
            self.running.insert(k, self.spawn(k, release));
        }
        let line = match self.kind {
            Kind::Serve => " is up: ",
            Kind::Embedded => "open",
            Kind::SansIo => "a majority is connected",
        };
        members.iter().for_each(|&k| drop(self.program(k).wait_line(line)));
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
        command.args(["--connect", &self.members.addresses()]).args(words);
        command.current_dir(self.members.dir());
        Program::spawn(command).wait_exit()
    }

    /// Waits until the cluster has recovered, with these formats in force and available.
    pub(crate) fn wait_formats(&self, format: u8, available: u8) {
        let state = if self.all().len() == 1 { "at risk" } else { "healthy" };
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let exit = self.run(Release::Current, &["--json", "status"]);
            let status: Value = serde_json::from_str(&exit.stdout).unwrap_or_default();
            let has_formats = status["format"] == format && status["format_available"] == available;
            if has_formats && status["state"] == state {
                return;
            }
            assert!(Instant::now() < deadline, "expected formats {format}, {available}: {exit:?}");
        }
    }
}

impl Release {
    pub(crate) fn command(self) -> Command {
        let mut command = Command::new(self.folder().join("ring"));
        command.env("RING_LOG", "off");
        command
    }

    /// The folder with `ring` and `libring.so`.
    fn folder(self) -> PathBuf {
        match self {
            Self::Previous => env::var_os("RING_PREVIOUS").expect("run `.ci/run rollback`").into(),
            Self::Current => libraries(),
        }
    }
}

const BINARY: &str = "member";
