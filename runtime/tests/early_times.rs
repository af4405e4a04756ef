//! A point in time that was given in seconds is refused.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::{
    Bytes, CommitOptions, Data, Error, ErrorKind, JobOptions, Node, Options, expires_at,
};

use crate::common::quick;

async fn write_at(node: &Node, call: &str, time: SystemTime) -> Result<(), Error> {
    let queue = node.queue::<Bytes>("q");
    let record = CommitOptions::new().at(time);
    let job = JobOptions::from(record.clone());
    let transaction = node.transaction();
    match call {
        "put" => _ = node.partition("p").put_with("k", "v", expires_at(time)).await?,
        "commit" => _ = node.topic("t").commit_with("r", record).await?,
        "add" => _ = queue.add_with(Bytes::new(), job).await?,
        "t.put" => transaction.put_with("p", "k", "v", expires_at(time)),
        "t.append" => transaction.append_with("t", "r", record)?,
        "t.add" => transaction.add_with(&queue, Bytes::new(), job)?,
        _ => unreachable!("{call}"),
    }
    transaction.commit().await.map(drop)
}

#[tokio::test]
async fn a_time_in_seconds_is_refused_and_the_epoch_is_not() {
    let seconds = UNIX_EPOCH + Duration::from_millis(1_800_000_000);
    let calls = ["put", "commit", "add", "t.put", "t.append", "t.add"];
    let node = Node::open(Options { data: Data::Memory, ..quick() }).await.unwrap();
    node.partition("p").put("k", "old").await.unwrap();
    for call in calls {
        let error = write_at(&node, call, seconds).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{call}");
        assert!(error.to_string().contains("before 1973"), "{call}: {error}");
    }
    assert!(node.partition("p").get("k").await.unwrap().is_some());
    assert_eq!(node.topic_statuses().await, Ok(Vec::new()));

    for call in calls {
        for time in [UNIX_EPOCH, SystemTime::now()] {
            write_at(&node, call, time).await.unwrap();
        }
    }
}
