//! Certificates and permissions change while a cluster runs.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use libring::security::Right;
use libring::{Event, Keys, MemberState, Node, Options};
use tests::WAIT_TIMEOUT;

use super::User;

impl User {
    async fn client(&self, keys: &str) -> Node {
        let keys = Some(Keys::read(self.path(keys)).expect("made by `ring keys`"));
        let join = vec![self.ports.address(0)];
        let options =
            Options { client: true, join, keys, deadline: WAIT_TIMEOUT, ..Options::default() };
        Node::open(options).await.expect("the client is admitted")
    }

    /// Copies a client's keys to a place that later updates do not reach.
    fn copy(&self, from: &str, to: &str) {
        fs::create_dir(self.path(to)).expect("the directory is writable");
        for file in ["ca.pem", "certificate.pem", "key.pem"] {
            fs::copy(self.path(from).join(file), self.path(to).join(file))
                .expect("the path exists");
        }
    }
}

/// Waits until a client is connected to this many members.
async fn until_connected(client: &Node, count: usize) {
    let mut events = client.events();
    let reached = async {
        while client.members().iter().filter(|member| member.connected).count() != count {
            events.next().await.expect("the node is running");
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, reached)
        .await
        .expect("the client reaches the number of connections");
}

/// No write fails while all certificates are renewed, or while one member's certificate is then
/// revoked.
#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_renewed_and_revoked_under_load() {
    let user = User::new();
    let all = "--member a --member b --member c --client app";
    user.run(&format!("keys new k {all} --right write")).ok();
    user.copy("k/clients/app", "copy");
    let flags = "--shards 4 --log info --probe-interval 200ms";
    let members = ["a", "b", "c"].map(|n| user.serve(n, &format!("--keys k/members/{n} {flags}")));
    let all_print = |text| members.iter().for_each(|member| drop(member.wait_line(text)));
    all_print(" is up: ");
    let (app, copy) = (user.client("k/clients/app").await, user.client("copy").await);
    let stop = Arc::new(AtomicBool::new(false));
    let load = ["p", "q", "r", "s"].map(|name| {
        let (partition, stop) = (app.partition(name), Arc::clone(&stop));
        tokio::spawn(async move {
            let mut count = 0;
            while !stop.load(Ordering::Relaxed) {
                partition.put(count.to_string(), "v").await.expect("no write fails");
                count += 1;
            }
            assert_eq!(partition.info().await.expect("a majority is up").keys, count);
        })
    });

    user.run(&format!("keys renew k {all}")).ok();
    all_print("took the new certificate");
    copy.partition("c").put("k", "v").await.expect("a renewal revokes no certificate");

    until_connected(&copy, 3).await;
    assert!(user.run(&format!("keys revoke k --replaced {all}")).ok().starts_with("4 revoked"));
    all_print("took a new revocation list");
    until_connected(&copy, 0).await;
    let late = copy.partition("c").with_deadline(Duration::from_millis(300));
    late.get("k").await.expect_err("all members refuse the old certificate");
    let call = format!("--connect {} --timeout 2s --keys copy kv get k", user.ports.address(0));
    user.run(&call).refused(3, &["it was revoked"]);
    app.partition("c").put("k", "v").await.expect("all have new certificates");

    // Revoke member `b`. It has a connection in each direction: `a` dials `b`, and `b` dials `c`.
    // Both peers must also reject its gossip, and declare it dead.
    user.run("keys revoke k --member b").ok();
    drop(members[1].wait_line("certificate.pem was revoked"));
    let id = |name| app.members().iter().find(|it| it.name == name).expect("a member").id;
    let (dead, began) = ((id("b"), MemberState::Dead), Instant::now());
    for name in ["a", "c"] {
        while !app.status(id(name)).await.expect("the member is up").members.contains(&dead) {
            assert!(began.elapsed() < WAIT_TIMEOUT, "{name} still sees b as alive");
        }
    }
    stop.store(true, Ordering::Relaxed);
    for writer in load {
        writer.await.expect("all writes succeeded");
    }

    user.run("keys renew k --member b").ok();
    members[2].kill();
    app.partition("c").put("k", "v").await.expect("b is back, and makes a majority with a");
}

#[tokio::test]
async fn a_renewal_keeps_or_changes_the_right_of_a_running_client() {
    let user = User::new();
    user.run("keys new k --member a --client x --right read").ok();
    user.run("keys renew k --client x").ok();
    let at = user.ports.address(0);
    let a =
        user.start(&format!("serve --name a --memory --shards 2 --listen {at} --keys k/members/a"));
    drop(a.wait_line(" is up: "));
    let call = |line: &str| user.run(&format!("--connect {at} --keys k/clients/x {line}"));
    for line in ["kv put k v", "lock l -- true", "request work --member a", "bench"] {
        call(line).refused(8, &["denied", "--right write"]);
    }
    call("members").ok();

    let x = user.client("k/clients/x").await;
    let mut events = x.events();
    user.run("keys renew k --client x --right write").ok();
    let ended = async {
        while !matches!(
            events.next().await.expect("the node is running"),
            Event::PeerDisconnected { .. }
        ) {}
    };
    tokio::time::timeout(WAIT_TIMEOUT, ended).await.expect("the client is disconnected");
    x.partition("p").put("k", "v").await.expect("the client has its new permission");
}

#[test]
fn the_authority_forgets_no_certificate_and_no_revocation() {
    let user = User::new();
    let expect_output =
        |line: &str, text: &str| assert!(user.run(line).ok().starts_with(text), "{line}");
    user.run("keys new k --member a --client x --client y").ok();
    // Release 0.1.0 wrote no `issued.pem`.
    fs::remove_file(user.path("k/issued.pem")).expect("the path exists");
    user.run("keys renew k --client x").ok();
    fs::remove_dir_all(user.path("k/clients/x")).expect("the path exists");
    expect_output("keys revoke k --client x", "2 revoked, 2 in all");
    expect_output("keys revoke k --client x", "0 revoked, 2 in all");
    fs::remove_file(user.path("k/revoked.pem")).expect("the path exists");
    expect_output("keys revoke k --certificate k/clients/y/certificate.pem", "1 revoked, 3 in all");
    let error = Keys::read(user.path("k/clients/y")).expect_err("the certificate is revoked");
    assert!(error.problem.contains("it was revoked"), "{error}");
    user.run("keys add k --member b").ok();
    assert!(user.path("k/members/b/revoked.pem").exists());

    user.run("keys new other --member a").ok();
    user.run("keys revoke k --certificate other/members/a/certificate.pem")
        .refused(2, &["another CA"]);
    user.run("keys revoke k --certificate k/cluster").refused(7, &["no certificate"]);
    user.run("keys revoke k --client a").refused(2, &["no certificate for"]);
    user.run("keys renew k --member z").refused(2, &["no certificate for"]);
    user.run("keys add k --member z --right read").refused(2, &["--client"]);
    fs::write(user.path("k/revoked.pem"), "cut").expect("the directory is writable");
    user.run("keys revoke k --member a").refused(7, &["revoked.pem", "a member's copy"]);
}

/// During a change of the root CA, `ca.pem` holds two CAs and `revoked.pem` holds the revocation
/// lists of both.
#[test]
fn a_revocation_keeps_the_lists_of_other_authorities() {
    let user = User::new();
    for dir in ["old", "new"] {
        user.run(&format!("keys new {dir} --member a --client x --client y")).ok();
        user.run(&format!("keys revoke {dir} --client x")).ok();
    }
    let read = |path: &str| fs::read_to_string(user.path(path)).expect("the path exists");
    let write = |path, text| fs::write(user.path(path), text).expect("the directory is writable");
    write("new/revoked.pem", read("old/revoked.pem") + &read("new/revoked.pem"));
    assert!(user.run("keys revoke new --client y").ok().starts_with("1 revoked, 2 in all"));

    let (both, lists) =
        (read("old/ca.pem") + &read("new/ca.pem"), read("new/members/a/revoked.pem"));
    for (place, is_revoked) in
        [("old/clients/x", true), ("old/clients/y", false), ("new/clients/y", true)]
    {
        for (file, text) in [("ca.pem", &both), ("revoked.pem", &lists)] {
            fs::write(user.path(place).join(file), text).expect("the directory is writable");
        }
        let problem = Keys::read(user.path(place)).err().map(|error| error.problem);
        assert_eq!(problem.map(|it| it.contains("it was revoked")), is_revoked.then_some(true));
    }
    write("new/revoked.pem", lists[..lists.len() - 50].to_owned());
    user.run("keys revoke new --member a").refused(7, &["revoked.pem", "a member's copy"]);
}

#[test]
fn the_certificate_in_its_place_is_the_newest() {
    let user = User::new();
    user.run("keys new k --member a --client x").ok();
    // Simulate a renewal that failed after it wrote `issued.pem`.
    user.copy("k/clients/x", "before");
    user.run("keys renew k --client x").ok();
    fs::remove_dir_all(user.path("k/clients/x")).expect("the path exists");
    user.copy("before", "k/clients/x");
    // Simulate a user who restores an old `issued.pem` after a renewal.
    let record = fs::read(user.path("k/issued.pem")).expect("the path exists");
    user.run("keys renew k --member a").ok();
    fs::write(user.path("k/issued.pem"), record).expect("the directory is writable");

    let revoke = "keys revoke k --replaced --member a --client x";
    assert!(user.run(revoke).ok().starts_with("2 revoked"));
    for place in ["k/members/a", "k/clients/x"] {
        Keys::read(user.path(place)).expect("the certificate is not revoked");
    }
}

#[test]
fn a_client_that_is_added_again_keeps_its_right() {
    let user = User::new();
    user.run("keys new k --member a --client x --right read").ok();
    for (flag, right) in [("", Right::Read), ("--right write", Right::Write), ("", Right::Write)] {
        fs::remove_dir_all(user.path("k/clients/x")).expect("the path exists");
        user.run(&format!("keys add k --client x {flag}")).ok();
        assert_eq!(Keys::read(user.path("k/clients/x")).expect("the path exists").right(), right);
    }
}
