//! The program `worker.c`, whose processes share a member, and the channels to them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::Mutex;

use crate::cluster::Unit;

/// The channel to the latest process of each unit.
#[derive(Clone, Default)]
pub(crate) struct Channels(Rc<RefCell<BTreeMap<Unit, Rc<Channel>>>>);

/// A worker's standard input and output.
type Channel = Mutex<BufReader<UnixStream>>;

impl Channels {
    /// Connects the worker that `command` will start.
    pub(crate) fn attach(&self, unit: Unit, command: &mut Command) {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().expect("descriptors are free");
        let theirs = OwnedFd::from(theirs);
        command.stdin(theirs.try_clone().expect("a descriptor is free")).stdout(theirs);
        let ours = ours.set_nonblocking(true).and_then(|()| UnixStream::from_std(ours));
        let channel = Mutex::new(BufReader::new(ours.expect("the runtime accepts a socket")));
        self.0.borrow_mut().insert(unit, Rc::new(channel));
    }

    pub(crate) fn of(&self, unit: Unit) -> Rc<Channel> {
        Rc::clone(&self.0.borrow()[&unit])
    }
}

/// Compiles the program into `dir`, with the C library that lies beside the command `ring`.
pub(crate) fn compile(ring: &Path, dir: &Path) -> PathBuf {
    let source = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/bin/soak/worker.c"));
    let ring = std::path::absolute(ring).expect("the working directory exists");
    let libraries = ring.parent().expect("a file is in a directory");
    let program = dir.join("worker");
    tests::library::compile(&["cc"], source, "c99", &program, (libraries, "ring"));
    program
}
