//! A member returns the memory that it no longer uses.

use std::fs;
use std::time::{Duration, Instant};

use libring::{Bytes, Change, Node, Options};
use tests::WAIT_TIMEOUT;
use tests::ports::Ports;
use tests::program::{Program, ring};
use tests::skip::skip_unless_linux;

/// The keys that stay lie between the deleted ones, so glibc's allocator would return nothing.
#[tokio::test]
async fn a_member_returns_the_memory_of_deleted_keys() {
    if skip_unless_linux("a_member_returns_the_memory_of_deleted_keys", "/proc") {
        return;
    }
    let ports = Ports::reserve(1);
    let mut serve = ring();
    serve.args("serve --memory --shards 1 --limits history_bytes=1048576 --listen".split(' '));
    serve.arg(ports.address(0));
    let member = Program::spawn(serve);
    drop(member.wait_line(" is up: "));
    let (join, deadline) = (vec![ports.address(0)], WAIT_TIMEOUT);
    let client = Node::open(Options { client: true, join, deadline, ..Options::default() }).await;
    let (client, value) = (client.expect("it connects"), Bytes::from(vec![7; 8000]));
    let keys = |round: u8| (0..64).map(move |key| Bytes::from(vec![round, key]));
    for round in 0..=u8::MAX {
        let puts = keys(round).map(|key| Change { key, value: Some(value.clone()) }).collect();
        client.partition("burst").batch(puts).await.expect("the member is up");
        client.partition("kept").put(vec![round], value.clone()).await.expect("the member is up");
    }
    let peak = resident_kib(&member);

    for round in 0..=u8::MAX {
        let deletes = keys(round).map(|key| Change { key, value: None }).collect();
        client.partition("burst").batch(deletes).await.expect("the member is up");
    }

    let began = Instant::now();
    while resident_kib(&member) > peak / 2 {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{} of {peak} KiB", resident_kib(&member));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn resident_kib(member: &Program) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", member.id())).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).expect("a number of KiB")
}
