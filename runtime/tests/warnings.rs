//! Doubtful input is accepted, with one warning in the node's log output.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::{Bytes, CommitOptions, Data, JobOptions, Node, Options, Secret, expires_at};

use crate::common::log_capture::LogCapture;
use crate::common::quick;

fn logging_to(log: &LogCapture) -> Options {
    Options { data: Data::Memory, logger: Some(log.dispatch()), ..quick() }
}

async fn write_at(node: &Node, call: &str, time: SystemTime) {
    let queue = node.queue::<Bytes>("q");
    let record = CommitOptions::new().at(time);
    let job = JobOptions::from(record.clone());
    let transaction = node.transaction();
    match call {
        "put" => _ = node.partition("p").put_with("k", "v", expires_at(time)).await.unwrap(),
        "commit" => _ = node.topic("t").commit_with("r", record).await.unwrap(),
        "add" => _ = queue.add_with(Bytes::new(), job).await.unwrap(),
        "t.put" => transaction.put_with("p", "k", "v", expires_at(time)),
        "t.append" => transaction.append_with("t", "r", record).unwrap(),
        "t.add" => transaction.add_with(&queue, Bytes::new(), job).unwrap(),
        _ => unreachable!("{call}"),
    }
    transaction.commit().await.unwrap();
}

#[tokio::test]
async fn a_time_in_seconds_is_logged_once() {
    let seconds = UNIX_EPOCH + Duration::from_millis(1_800_000_000);
    for call in ["put", "commit", "add", "t.put", "t.append", "t.add"] {
        let log = LogCapture::default();
        let node = Node::open(logging_to(&log)).await.unwrap();
        for time in [UNIX_EPOCH, SystemTime::now(), seconds, seconds] {
            write_at(&node, call, time).await;
        }
        node.close().await.unwrap();
        let mut lines = log.lines("");
        lines.retain(|line| line.contains("before 1973"));
        assert!(matches!(&lines[..], [line] if line.contains("1800000000")), "{call}: {lines:?}");
    }
}

#[tokio::test]
async fn an_odd_secret_is_logged_without_its_text() {
    let log = LogCapture::default();
    let secret = Some(Secret::new("'correct horse battery'").unwrap());
    Node::open(Options { secret, ..logging_to(&log) }).await.unwrap().close().await.unwrap();
    assert_eq!(log.lines("the secret is in quotes").len(), 1);
    assert!(!log.lines("").concat().contains("horse"));
}
