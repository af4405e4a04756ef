//! The log output about administrative calls, and the metric of the last backup.

use std::time::Duration;

use libring::backup::Control;
use libring::{Bytes, Node, Options, Secret};

use crate::common::log_capture::LogCapture;
use crate::common::{client, close, linked, members, open_all, until};

/// Takes the request from each line of a caller.
fn requests(log: &LogCapture, caller: &str) -> Vec<String> {
    let request = |line: &String| {
        line.split_once(" asks to ").unwrap().1.strip_suffix(" member=\"n1\"").unwrap().to_owned()
    };
    log.lines(caller).iter().map(request).collect()
}

#[tokio::test]
async fn a_member_logs_destructive_calls_with_the_name_of_their_caller() {
    let (log, dir) = (LogCapture::default(), tempfile::tempdir().unwrap());
    let (options, secret) = (members(1, None), Some(Secret::new("correct horse battery").unwrap()));
    let caller = Options { name: "o\"ps".into(), secret: secret.clone(), ..client(&options) };
    let member = Options { logger: Some(log.dispatch()), secret, ..options[0].clone() };
    let member = Node::open(member).await.unwrap();
    let caller = Node::open(caller).await.unwrap();

    let mut expected = Vec::new();
    // The shards of a name determine which step of a transaction destroys the queue.
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let queue = caller.queue::<Bytes>(name);
        queue.add(Bytes::new()).await.unwrap();
        queue.clear().await.unwrap();
        queue.destroy().await.unwrap();
        let calls = ["clear the queue", "destroy the queue", "delete the topic"];
        expected.extend(calls.map(|call| format!("{call} {name:?}")));
    }
    caller.partition("p").put("k", "v").await.unwrap();
    caller.backup(dir.path().join("backup"), Control::default()).await.unwrap();
    caller.set_replication(1).await.unwrap();
    expected.extend(["take a backup", "set the number of replicas to 1"].map(String::from));

    close(vec![caller, member]).await;
    let mut logged = requests(&log, r#"client "o\"ps" with the certificate ""#);
    // A transaction that meets a lock is attempted again.
    logged.dedup_by(|a, b| a == b && !a.contains("backup"));
    assert_eq!(logged, expected);
}

#[tokio::test]
async fn the_running_members_learn_of_a_complete_backup() {
    let (options, dir) = (members(3, None), tempfile::tempdir().unwrap());
    let mut nodes = open_all(&options).await;
    let caller = Node::open(client(&options)).await.unwrap();
    linked(std::slice::from_ref(&caller), 3, LIMIT).await;
    caller.backup(dir.path(), Control::default()).await.unwrap_err();
    nodes.pop().unwrap().close().await.unwrap();
    assert_eq!(last_backup(&nodes[0]).await, 0);

    caller.backup(dir.path().join("backup"), Control::default()).await.unwrap();
    caller.close().await.unwrap();
    for node in &nodes {
        let is_set = async || (1 << 30..1 << 33).contains(&last_backup(node).await);
        until("the metric is a time in seconds", LIMIT, is_set).await;
    }
    close(nodes).await;
}

async fn last_backup(node: &Node) -> u64 {
    let text = node.metrics_text().await.unwrap();
    let value = text.lines().find_map(|it| it.strip_prefix("ring_last_backup_timestamp_seconds "));
    value.unwrap().parse().unwrap()
}

const LIMIT: Duration = Duration::from_secs(30);
