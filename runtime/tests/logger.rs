//! Nodes with their own loggers: the log output of each goes only to its logger.
#![expect(clippy::unwrap_used, reason = "tests")]

mod common;

use std::io::Write as _;
use std::net::TcpStream;

use common::log_capture::{LogCapture, put};
use common::quick;
use libring::{Data, Dispatch, Node, Options};

fn options(name: &str, logger: Option<Dispatch>) -> Options {
    Options { name: name.into(), data: Data::Memory, logger, ..quick() }
}

#[test]
fn each_node_logs_to_its_own_logger() {
    let (global, one, two, caller) = (
        LogCapture::default(),
        LogCapture::default(),
        LogCapture::default(),
        LogCapture::default(),
    );
    tracing::dispatcher::set_global_default(global.dispatch()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let open = |options| runtime.block_on(Node::open(options)).unwrap();
    let first = open(Options {
        data: Data::Dir(dir.path().to_path_buf()),
        listen: Some("127.0.0.1:0".into()),
        ..options("one", Some(one.dispatch()))
    });
    let second = open(options("two", Some(two.dispatch())));
    let third = open(options("three", None));

    // Log output from the WAL thread and the socket threads goes to the node's logger.
    one.wait("WAL segment opened");
    let mut stranger = TcpStream::connect(first.address().unwrap()).unwrap();
    stranger.write_all(&[0xff; 64]).unwrap();
    one.wait("closed: it sent an invalid message");
    // When a caller's thread does work for a node, the log output goes to that node's logger. This
    // holds even if the thread has its own subscriber, or makes the call from inside one.
    let refused = || runtime.block_on(first.tell_to_leave(first.whoami(), false)).unwrap();
    tracing::dispatcher::with_default(&caller.dispatch(), || {
        refused();
        first.submit("p", put(), None, |_, _| {}).unwrap();
    });
    one.wait("refused by the registry");
    *two.calls.lock().unwrap() = Some(first.clone());
    runtime.block_on(second.tell_to_leave(second.whoami(), false)).unwrap();
    two.wait("refused by the registry");
    runtime.block_on(second.partition("p").put("k", "v")).unwrap();
    *two.calls.lock().unwrap() = None;

    for node in [first, second, third] {
        runtime.block_on(node.close()).unwrap();
    }
    for (log_output, name) in [(&one, "one"), (&two, "two"), (&global, "three")] {
        let started = log_output.lines("started");
        assert!(
            started.len() == 1 && started[0].contains(&format!("name=\"{name}\"")),
            "{started:?}"
        );
        assert_eq!(log_output.lines("up").len(), 1, "{name}");
        assert_eq!(log_output.lines("closed").len(), if name == "one" { 2 } else { 1 }, "{name}");
    }
    assert_eq!(caller.lines(""), [""; 0]);
    assert_eq!(global.lines("refused"), [""; 0]);
}
