//! Follows the README's quick start. The program and the commands are those of the page, with other
//! ports.

use std::collections::VecDeque;
use std::fs;
use std::process::Command;

use tempfile::TempDir;
use tests::packages;
use tests::ports::Ports;
use tests::program::Program;
use tests::skip::skip;

use super::{blocks, read};

/// The heading of the section.
pub(super) const HEADING: &str = "Quick start\n";

#[test]
fn the_program_keeps_its_orders_through_kills() {
    let test = "the_program_keeps_its_orders_through_kills";
    if !packages::has_node(test) {
        return;
    }
    if Command::new("curl").arg("--version").output().is_err() {
        return skip(test, "no curl");
    }
    let readme = read("README.md");
    let section = readme.split("\n## ").find(|section| section.starts_with(HEADING));
    let mut terminal = Terminal::new();
    packages::build_node_package(&terminal.home.path().join("node_modules/libring"));

    for block in blocks(section.expect("the README has a quick start")) {
        match &*block.language {
            "js" => terminal.save("orders.mjs", &block.text),
            "sh" => block.text.lines().for_each(|line| terminal.type_line(line)),
            other => panic!("no test runs a block in {other:?}"),
        }
    }
    assert_eq!(terminal.copies.len(), 2, "the page starts three copies, and kills one");

    // The last copy now hosts the member, and has to run every job that remains.
    terminal.kill_oldest();
    terminal.type_line("curl -d pears 127.0.0.1:8003 # order 4");
    for order in ["1: apples", "2: plums", "3: figs", "4: pears"] {
        terminal.wait_shipped(order);
    }

    // Only the directory is left.
    terminal.kill_oldest();
    terminal.type_line("node orders.mjs 8001 & # ready");
    terminal.type_line("curl -d dates 127.0.0.1:8001 # order 5");
    terminal.wait_shipped("5: dates");
}

/// The shell of a reader, with a private directory and ports.
struct Terminal {
    /// The running copies, oldest first. They must end before their directory is removed.
    copies: VecDeque<Program>,
    home: TempDir,
    ports: Ports,
    /// The output of the copies that were killed.
    killed_output: String,
}

impl Terminal {
    fn new() -> Self {
        Self {
            copies: VecDeque::new(),
            home: tempfile::tempdir().expect("the temporary directory can be written"),
            ports: Ports::reserve(3),
            killed_output: String::new(),
        }
    }

    fn save(&self, name: &str, text: &str) {
        fs::write(self.home.path().join(name), text).expect("the file can be written");
    }

    fn type_line(&mut self, line: &str) {
        let (command, expected) = line.split_once(" # ").unwrap_or((line, ""));
        if command == "kill -9 %1" {
            self.kill_oldest();
        } else if let Some(command) = command.strip_suffix(" &") {
            let copy = self.spawn(command);
            assert_eq!(copy.wait_line(expected), expected, "{line}");
            self.copies.push_back(copy);
        } else {
            assert_eq!(self.spawn(command).wait_exit().ok().trim_end(), expected, "{line}");
        }
    }

    fn spawn(&self, command: &str) -> Program {
        let mut ports = PRINTED_PORTS.into_iter().zip(self.ports.first()..);
        // One replacement, because an own port may contain a printed one.
        let command = match ports.find(|(printed, _)| command.contains(printed)) {
            Some((printed, port)) => command.replace(printed, &port.to_string()),
            None => command.to_owned(),
        };
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec {command}")).current_dir(self.home.path());
        shell.env("LD_LIBRARY_PATH", packages::library_path_without_cargo()).env("no_proxy", "*");
        Program::spawn(shell)
    }

    /// The first copy opened the directory alone, so its kill causes a takeover.
    fn kill_oldest(&mut self) {
        let copy = self.copies.pop_front().expect("a copy is running");
        copy.kill();
        self.killed_output.push_str(&copy.wait_exit().stdout);
    }

    /// Waits until the only running copy has shipped an order, unless a killed one did.
    fn wait_shipped(&self, order: &str) {
        assert_eq!(self.copies.len(), 1);
        let line = format!("shipped order {order}");
        if !self.killed_output.lines().any(|printed| printed == line) {
            assert_eq!(self.copies[0].wait_line(&line), line);
        }
    }
}

const PRINTED_PORTS: [&str; 3] = ["8001", "8002", "8003"];
