//! Processes that share the directory, but have their own network or mounts.

use std::process::Command;

use tests::program::{Program, ring};
use tests::skip::skip;

use super::processes::{Fixture, Process, until};

#[test]
fn a_member_with_listen_is_reached_from_another_network() {
    let Some(fixture) = with_namespaces("a_member_is_reached_from_another_network") else { return };
    let (data, listen) = (fixture.data(0), [format!("listen={}", fixture.address(0))]);
    let mut host = fixture.start(0, &listen);
    assert_eq!(host.call("increment"), 1);
    let mut script = contain(&fixture, "true", &data, &["role=client"]);
    let mut worker = contain(&fixture, "true", &data, &["role=client", &listen[0]]);
    assert_eq!((script.call("increment"), worker.call("increment")), (2, 3));

    host.end().ok();
    let mut host = fixture.start(0, &listen);
    assert_eq!([&mut host, &mut script, &mut worker].map(|it| it.call("increment")), [4, 5, 6]);
    let mut get = unshare();
    get.arg(ring().get_program()).args([
        "--data",
        &data,
        "--timeout",
        "60s",
        "kv",
        "get",
        "visits",
    ]);
    Program::spawn(get).wait_exit().ok();
}

#[test]
fn a_process_with_a_read_only_mount_is_a_client() {
    let Some(fixture) = with_namespaces("a_process_with_a_read_only_mount") else { return };
    let data = fixture.data(0);
    let mount = format!("mount --bind -o ro '{data}' '{data}'");
    let mut host = fixture.start(0, &[]);
    assert_eq!(host.call("increment"), 1);
    let mut worker = contain(&fixture, &mount, &data, &[]);
    let mut client = contain(&fixture, &mount, &data, &["role=client"]);
    assert_eq!((worker.call("increment"), client.call("increment")), (2, 3));

    host.end().ok();
    contain(&fixture, &mount, &data, &[]).assert_open_fails(&["mount its file system read-write"]);
    contain(&fixture, &mount, &data, &["role=client"]).assert_open_fails(&["no process hosts"]);
    let mut host = fixture.start(0, &[]);
    assert_eq!([&mut host, &mut worker, &mut client].map(|it| it.call("increment")), [4, 5, 6]);
}

#[test]
fn a_long_path_needs_either_proc_or_tmp() {
    let Some(fixture) = with_namespaces("a_long_path_needs_either_proc_or_tmp") else { return };
    let (data, hide) = (format!("{:x<200}", fixture.data(0)), "mount -t tmpfs none /proc");
    let [mut first, mut second] = [(); 2].map(|()| contain(&fixture, hide, &data, &[]));
    assert_eq!((first.call("increment"), second.call("increment")), (1, 2));
    first.end().ok();
    until("the other process hosts", || second.is_host().then_some(()).ok_or_else(String::new));
    assert_eq!(second.call("increment"), 3);

    let neither = format!("{hide} && mount --bind -o ro /tmp /tmp");
    contain(&fixture, &neither, &data, &[]).assert_open_fails(&["too long", "a shorter path"]);
}

fn with_namespaces(test: &str) -> Option<Fixture> {
    let probe = unshare().args(["mount", "-t", "tmpfs", "none", "/proc"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        skip(test, "needs user, mount and network namespaces");
        return None;
    }
    Fixture::new(test)
}

/// Starts a process without a network, after the shell command `setup` has changed its mounts.
fn contain(fixture: &Fixture, setup: &str, data: &str, options: &[&str]) -> Process {
    let mut command = unshare();
    command.args(["sh", "-c", &format!("{setup} && exec \"$@\""), "sh", &fixture.path("shared")]);
    command.arg(format!("data={data}")).args(options);
    Process::spawn(command)
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "--net"]);
    command
}
