//! Child processes that exchange lines of JSON with this process over pipes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A child process. Dropping this value kills it. It should also exit when its input pipe closes.
pub(crate) struct Process {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Result<Self, String> {
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = started
            .map_err(|e| format!("cannot start {}: {e}", command.get_program().display()))?;
        let input = child.stdin.take().expect("piped");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        Ok(Self { child, input, output })
    }

    pub(crate) fn send(&mut self, message: &impl Serialize) -> Result<(), String> {
        send(&mut self.input, message)
    }

    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        receive(&mut self.output)?.ok_or_else(|| String::from("a client process has ended"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(crate) fn send(pipe: &mut impl Write, message: &impl Serialize) -> Result<(), String> {
    let line = serde_json::to_string(message).expect("plain data") + "\n";
    pipe.write_all(line.as_bytes()).and_then(|()| pipe.flush()).map_err(broken)
}

/// The next message, or none if the other process has ended.
pub(crate) fn receive<T: DeserializeOwned>(pipe: &mut impl BufRead) -> Result<Option<T>, String> {
    let line = pipe.lines().next().transpose().map_err(broken)?;
    line.map(|line| serde_json::from_str(&line).map_err(broken)).transpose()
}

fn broken(error: impl std::error::Error) -> String {
    format!("the pipe of a client process: {error}")
}
