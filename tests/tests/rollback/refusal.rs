//! Nodes of 0.7.0 are refused. They print only that the protocols differ, so this code must name
//! them, and give the remedy.

use tests::program::Program;

use crate::deployment::Release::{Current, V0_7, V0_8};
use crate::deployment::{Deployment, Kind};

#[test]
fn a_member_of_0_7_is_named_and_both_remedies_work() {
    let mut cluster = Deployment::new(Kind::Serve, 3);
    cluster.start(&cluster.all(), V0_7);
    cluster.run(V0_7, &["kv", "put", "key", "value"]).ok();
    cluster.run(Current, &["--timeout", "3s", "status"]).refused(3, &[TOO_OLD]);

    // A rolling upgrade that skips 0.8.0 ends at its first member.
    for k in [0, 2] {
        cluster.stop(k);
        let upgraded = cluster.spawn(k, Current);
        assert!(upgraded.wait_line(TOO_OLD).contains("member-"), "{}", upgraded.output());
        upgraded.kill();
        cluster.start(&[k], V0_7);
    }

    cluster.kill_all();
    cluster.start(&[0, 2], Current);
    assert_eq!(cluster.run(Current, &["kv", "get", "key"]).ok().trim_end(), "value");

    let old = cluster.spawn(1, V0_7);
    drop(old.wait_line(OLD_TEXT));
    for k in [0, 2] {
        let line = cluster.program(k).wait_line(TOO_OLD);
        assert!(line.contains("member-2"), "{line}");
    }
    let status = cluster.run(Current, &["status"]);
    let is_named = |line: &str| line.contains("member-2") && line.contains(TOO_OLD);
    assert!(status.stdout.lines().any(is_named), "{status:?}");

    old.kill();
    cluster.start(&[1], V0_8);
    cluster.wait_formats(9, 11);
}

#[test]
fn a_client_of_0_7_is_named() {
    let mut cluster = Deployment::new(Kind::Serve, 1);
    cluster.start(&[0], Current);
    let mut put = V0_7.command();
    put.args(["--connect", &cluster.members.addresses(), "--timeout", "3s"]);
    put.args(["kv", "put", "key", "value"]);
    let client = Program::spawn(put);
    client.wait_exit().refused(3, &[OLD_TEXT]);
    // The command's name is its host name and its process id.
    drop(cluster.program(0).wait_line(&format!(":{}\" {TOO_OLD}", client.id())));
    assert_eq!(cluster.run(V0_8, &["kv", "scan"]).ok(), "");
}

const TOO_OLD: &str = "runs a release before 0.8.0: upgrade it to 0.8.0 first, or stop all members \
                       and upgrade them together";
/// The refusal in the words of 0.7.0.
const OLD_TEXT: &str = "it speaks versions 11 to 12 of the protocol: use a release that speaks one";
