//! A member without a secret admits only its own user and root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;

use tempfile::TempDir;
use tests::native;
use tests::ports::Ports;
use tests::program::{Exit, Program, install, ring};
use tests::skip::skip;

const ROOT: u32 = 0;
const OWNER: u32 = 65533;
const OTHER: u32 = 65534;
const REFUSAL: [&str; 3] = ["admits only its own user and root", "secret", "`insecure`"];
const WITHOUT_NETLINK: &str = "LD_PRELOAD=./no_netlink.so";

/// A copy of the command that every user can run.
struct Machine {
    dir: TempDir,
    ports: Ports,
}

impl Machine {
    fn new(test: &str) -> Option<Self> {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        if chown(dir.path(), Some(OWNER), None).is_err() {
            skip(test, "only root can act as several users");
            return None;
        }
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("permitted for root");
        install(ring().get_program(), &dir.path().join("ring"));
        Some(Self { dir, ports: Ports::reserve(2) })
    }

    /// A machine with the library of `WITHOUT_NETLINK`, on which `user` can enter `sandbox`.
    fn with_sandbox(test: &str, user: u32, sandbox: &[&str]) -> Option<Self> {
        let machine = Self::new(test)?;
        let Some(library) = native::no_netlink() else {
            skip(test, "needs Linux and a C compiler");
            return None;
        };
        install(library, &machine.dir.path().join("no_netlink.so"));
        if machine.start_in(user, sandbox, "--version").wait_exit().code != Some(0) {
            skip(test, "needs user and mount namespaces");
            return None;
        }
        Some(machine)
    }

    fn start(&self, user: u32, line: &str) -> Program {
        self.start_in(user, &[], line)
    }

    /// `sandbox` is a command that runs its arguments.
    fn start_in(&self, user: u32, sandbox: &[&str], line: &str) -> Program {
        let mut command = Command::new("/usr/bin/env");
        command.args(sandbox).arg(self.dir.path().join("ring"));
        command.args(line.split_whitespace()).current_dir(self.dir.path()).uid(user).gid(user);
        command.env_clear().env("XDG_STATE_HOME", self.dir.path());
        Program::spawn(command)
    }

    /// Starts a member at the first address, without waiting for it.
    fn serve_in(&self, user: u32, sandbox: &[&str], flags: &str) -> Program {
        let address = self.ports.address(0);
        let line = format!("serve --name a --memory --shards 1 --listen {address} {flags}");
        self.start_in(user, sandbox, &line)
    }

    /// Checks that a member refuses to listen, unless it has one of the options that it names.
    fn assert_needs_an_option(&self, user: u32, sandbox: &[&str], cause: &str) {
        self.serve_in(user, sandbox, "").wait_exit().refused(2, &[cause, "secret", "insecure"]);
        let secret = self.dir.path().join("secret");
        fs::write(&secret, "correct horse battery").expect("the directory is writable");
        fs::set_permissions(secret, Permissions::from_mode(0o644)).expect("permitted for root");
        for flags in ["--insecure", "--secret-file secret"] {
            let member = self.serve_in(user, sandbox, flags);
            drop(member.wait_line(" is up: "));
            self.put(OTHER, flags.trim_start_matches("--insecure")).ok();
            member.kill();
        }
    }

    /// Starts a member of `OWNER` at the first address.
    fn serve(&self, flags: &str) -> Program {
        let member = self.serve_in(OWNER, &[], flags);
        drop(member.wait_line(" is up: "));
        member
    }

    fn join(&self, user: u32, flags: &str) -> Program {
        let (seed, own) = (self.ports.address(0), self.ports.address(1));
        self.start(user, &format!("serve --name b --memory --listen {own} --join {seed} {flags}"))
    }

    /// The timeout is so long that only a refusal ends a call that does not succeed.
    fn put(&self, user: u32, flags: &str) -> Exit {
        let line = format!("--connect {} --timeout 1h {flags} kv put k v", self.ports.address(0));
        self.start(user, &line).wait_exit()
    }
}

#[test]
fn a_client_of_another_user_is_refused_at_once_with_the_remedy() {
    const NAME: &str = "a_client_of_another_user_is_refused_at_once_with_the_remedy";
    let Some(machine) = Machine::new(NAME) else { return };
    let member = machine.serve("");
    machine.put(OTHER, "").refused(3, &REFUSAL);
    machine.put(OTHER, "--single-connection").refused(3, &REFUSAL);
    assert!(machine.put(OWNER, "").ok().contains("revision 1"));
    machine.put(ROOT, "").ok();
    member.terminate();
    let Exit { stderr, .. } = member.wait_exit();
    assert!(stderr.contains("it runs as another user: give all nodes a secret"), "{stderr}");
}

#[test]
fn a_secret_or_insecure_admits_another_user() {
    let Some(machine) = Machine::new("a_secret_or_insecure_admits_another_user") else { return };
    let secret = machine.dir.path().join("secret");
    fs::write(&secret, "correct horse battery").expect("the directory is writable");
    fs::set_permissions(secret, Permissions::from_mode(0o644)).expect("permitted for root");
    for (flags, of_client) in [("--insecure", ""), ("--secret-file secret", "--secret-file secret")]
    {
        let member = machine.serve(flags);
        machine.put(OTHER, of_client).ok();
        member.terminate();
        member.wait_exit().ok();
    }
}

#[test]
fn members_of_two_users_connect_only_if_both_are_insecure() {
    const NAME: &str = "members_of_two_users_connect_only_if_both_are_insecure";
    let Some(machine) = Machine::new(NAME) else { return };
    for (first, second, line) in [
        ("", "--insecure", REFUSAL[0]),
        ("--insecure", "", "user 65533 listens there"),
        ("--insecure", "--insecure", " is up: "),
    ] {
        let members = [machine.serve(first), machine.join(OTHER, second)];
        drop(members[1].wait_line(line));
        for member in members {
            member.kill();
        }
    }
}

#[test]
fn a_dev_cluster_admits_another_user_only_with_insecure() {
    const NAME: &str = "a_dev_cluster_admits_another_user_only_with_insecure";
    let Some(machine) = Machine::new(NAME) else { return };
    let line = format!("dev --memory -n 1 --shards 1 --port {}", machine.ports.first());
    let dev = machine.start(OWNER, &line);
    drop(dev.wait_line("ready."));
    machine.put(OTHER, "").refused(3, &REFUSAL);
    dev.terminate();
    dev.wait_exit().ok();

    let dev = machine.start(OWNER, &format!("{line} --insecure"));
    drop(dev.wait_line("ready."));
    machine.put(OTHER, "").ok();
}

#[test]
fn a_member_without_netlink_still_distinguishes_users() {
    const NAME: &str = "a_member_without_netlink_still_distinguishes_users";
    let sandbox = &[WITHOUT_NETLINK];
    let Some(machine) = Machine::with_sandbox(NAME, OWNER, sandbox) else { return };
    let member = machine.serve_in(OWNER, sandbox, "");
    drop(member.wait_line(" is up: "));
    machine.put(OTHER, "").refused(3, &REFUSAL);
    machine.put(OWNER, "").ok();
    machine.put(ROOT, "").ok();
    member.kill();

    let _first = machine.serve("--insecure");
    let (seed, own) = (machine.ports.address(0), machine.ports.address(1));
    let join = format!("serve --name b --memory --listen {own} --join {seed}");
    for (user, line) in [(OTHER, "user 65533 listens there"), (OWNER, " is up: ")] {
        let second = machine.start_in(user, sandbox, &join);
        drop(second.wait_line(line));
        second.kill();
    }
}

#[test]
fn a_member_without_netlink_and_proc_refuses_to_listen() {
    const NAME: &str = "a_member_without_netlink_and_proc_refuses_to_listen";
    let hide = "mount -t tmpfs none /proc && exec \"$0\" \"$@\"";
    let sandbox = &[WITHOUT_NETLINK, "unshare", "--mount", "sh", "-c", hide];
    let Some(machine) = Machine::with_sandbox(NAME, ROOT, sandbox) else { return };
    machine.assert_needs_an_option(ROOT, sandbox, "neither netlink nor /proc/net/tcp");

    let with_netlink = machine.serve_in(ROOT, &sandbox[1..], "");
    drop(with_netlink.wait_line(" is up: "));
    machine.put(OTHER, "").refused(3, &REFUSAL);
    machine.put(ROOT, "").ok();
}

#[test]
fn a_member_in_a_user_namespace_admits_no_user_outside_it() {
    const NAME: &str = "a_member_in_a_user_namespace_admits_no_user_outside_it";
    let sandbox = [WITHOUT_NETLINK, "unshare", "--map-root-user"];
    let Some(machine) = Machine::with_sandbox(NAME, OWNER, &sandbox) else { return };
    for sandbox in [&sandbox[..], &sandbox[1..]] {
        let member = machine.serve_in(OWNER, sandbox, "");
        drop(member.wait_line(" is up: "));
        machine.put(OWNER, "").ok();
        for user in [OTHER, ROOT] {
            machine.put(user, "").refused(3, &REFUSAL);
        }
        drop(member.wait_line("a user outside this member's user namespace"));
        member.kill();
    }
}

/// The kernel reports all users outside a namespace as 65534.
#[test]
fn a_member_with_the_id_of_unmapped_users_listens_only_if_there_are_none() {
    const NAME: &str = "a_member_with_the_id_of_unmapped_users_listens_only_if_there_are_none";
    let mapped = &["unshare", "--map-user=65534"];
    let Some(machine) = Machine::with_sandbox(NAME, OWNER, mapped) else { return };
    for sandbox in [&mapped[..], &["unshare", "--user"], &[WITHOUT_NETLINK, mapped[0], mapped[1]]] {
        machine.assert_needs_an_option(OWNER, sandbox, "user namespace");
    }

    if !fs::read_to_string("/proc/self/uid_map").unwrap().contains("4294967295") {
        return skip(NAME, "its last part needs the initial user namespace");
    }
    let member = machine.serve_in(OTHER, &[], "");
    drop(member.wait_line(" is up: "));
    machine.put(OTHER, "").ok();
    machine.put(OWNER, "").refused(3, &REFUSAL);
}
