//! A member without a secret admits only its own user and root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;

use tempfile::TempDir;
use tests::ports::Ports;
use tests::program::{Exit, Program, install, ring};
use tests::skip::skip;

const ROOT: u32 = 0;
const OWNER: u32 = 65533;
const OTHER: u32 = 65534;
const REFUSAL: [&str; 3] = ["admits only its own user and root", "secret", "`insecure`"];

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

    fn start(&self, user: u32, line: &str) -> Program {
        let mut command = Command::new(self.dir.path().join("ring"));
        command.args(line.split_whitespace()).current_dir(self.dir.path()).uid(user).gid(user);
        command.env_clear().env("XDG_STATE_HOME", self.dir.path());
        Program::spawn(command)
    }

    /// Starts a member of `OWNER` at the first address.
    fn serve(&self, flags: &str) -> Program {
        let address = self.ports.address(0);
        let line = format!("serve --name a --memory --shards 1 --listen {address} {flags}");
        let member = self.start(OWNER, &line);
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
