//! The secret on a shared member's socket: other users, and the status of a service that grows.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use super::processes::{Fixture, Process, SECRET};
use super::{OWNER, by_path, user, wait_status, with_owner};

#[test]
fn the_status_names_each_next_step_and_needs_no_secret() {
    let Some(fixture) = Fixture::new("the_status_names_each_next_step") else { return };
    let data = fixture.data(0);
    let mut visits = 0;
    let mut start = |machine, options: &[String]| {
        let mut process = fixture.start(machine, &[options, &["shards=2".into()]].concat());
        visits += 1;
        assert_eq!(process.call("increment"), visits);
        process
    };
    let notes = || {
        let status = by_path(&data, &[], &["--json", "status"]);
        let status: serde_json::Value = serde_json::from_str(status.ok()).expect("it is JSON");
        status["notes"].as_array().cloned().unwrap_or_default()
    };
    let old = start(0, &[]);
    wait_status(&data, &[], "healthy: 1 member, 2 shards");
    assert!(notes().is_empty());

    let new = start(0, &fixture.with_peers(0));
    wait_status(&data, &[], &format!(":{}): to grow, reload", old.program.id()));
    old.end().ok();
    wait_status(&data, &[], "ready for other machines to join");
    let two = start(1, &fixture.with_peers(1));
    wait_status(&data, &[], "add a third");
    let three = start(2, &fixture.with_peers(2));
    wait_status(&data, &[], "healthy: 3 members, 2 shards, nothing on");
    assert!(notes().is_empty());

    let script = start(0, &[]);
    wait_status(&data, &[], &format!(":{}), and cannot host", script.program.id()));
    script.end().ok();
    // A machine can remove its own member too.
    by_path(&fixture.data(2), &[], &["leave", "three"]).ok();
    by_path(&data, &[], &["leave", "two"]).ok();
    for process in [two, three] {
        process.end().ok();
    }
    wait_status(&data, &[], "can be removed");

    let mut last = start(0, &[]);
    new.end().ok();
    assert_eq!((last.call("increment"), last.is_host()), (visits + 1, true));
    wait_status(&data, &[], "healthy: 1 member, 2 shards");
    assert!(notes().is_empty());
}

#[test]
fn another_user_needs_the_secret_even_if_the_socket_is_open() {
    let Some(fixture) = with_owner("another_user_needs_the_secret") else { return };
    let mut owner = fixture.start(0, &[&user(OWNER)[..], &[secret()]].concat());
    assert_eq!(owner.call("increment"), 1);
    let socket = format!("{}/LIBRING.sock", fixture.data(0));
    fs::set_permissions(fixture.data(0), Permissions::from_mode(0o755)).expect("it exists");
    fs::set_permissions(&socket, Permissions::from_mode(0o666)).expect("it exists");

    let mut stranger = client(&fixture, &socket, &user(OWNER + 1));
    stranger.send("increment");
    drop(stranger.program.wait_line("it speaks TLS"));
    let with_secret = [&user(OWNER + 1)[..], &[secret()]].concat();
    for (sum, options) in (2..).zip([&with_secret[..], &user(OWNER), &[]]) {
        assert_eq!(client(&fixture, &socket, options).call("increment"), sum);
    }
}

/// A member of the directory's group can put its own socket and file `HOST` there.
#[test]
fn a_process_with_the_secret_uses_no_plaintext_with_another_user() {
    let Some(fixture) = with_owner("a_process_with_the_secret_uses_no_plaintext") else { return };
    let mut other = fixture.start(0, &user(OWNER));
    assert_eq!(other.call("increment"), 1);
    let socket = format!("{}/LIBRING.sock", fixture.data(0));
    assert_eq!(client(&fixture, &socket, &[secret()]).call("increment"), 2);

    chown(fixture.data(0), Some(OWNER + 1), None).expect("root may do that");
    let mut process = client(&fixture, &socket, &[secret()]);
    process.send("increment");
    drop(process.program.wait_line("does it have the secret"));
    assert_eq!(other.call("increment"), 3);
}

/// Starts an ordinary client, which does not examine the directory.
fn client(fixture: &Fixture, socket: &str, options: &[String]) -> Process {
    let mut command = fixture.command(options);
    command.arg(format!("client=unix:{socket}"));
    Process::spawn(command)
}

fn secret() -> String {
    format!("secret={SECRET}")
}
