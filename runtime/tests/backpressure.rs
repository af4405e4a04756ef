//! When responses exceed a connection's queue, all of them arrive and the connection stays open.

use std::time::Duration;

use bytes::Bytes;
use libring::{Node, Options, Range};
use tokio::task::JoinSet;

use crate::common::{client, members, open_all};

/// Opens a member, and a client whose deadline is long enough for a loaded machine.
async fn member_and_client() -> (Node, Node) {
    let options = members(1, None);
    let member = open_all(&options).await.remove(0);
    let options = Options { deadline: Duration::from_secs(120), ..client(&options) };
    (member, Node::open(options).await.unwrap())
}

async fn close(member: Node, client: Node) {
    assert_eq!(member.metrics().await.unwrap().connections.overflows, 0);
    client.close().await.unwrap();
    member.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn many_large_gets_and_scans_at_once_succeed() {
    let (member, client) = member_and_client().await;
    let value = Bytes::from(vec![7; 2 << 20]);
    client.partition("p").put("k", value.clone()).await.unwrap();
    let mut reads = JoinSet::new();
    for _ in 0..32 {
        let (get, mut scan) = (client.partition("p"), client.partition("p").scan(Range::all()));
        reads.spawn(async move { get.get("k").await.unwrap().unwrap().value.len() });
        reads.spawn(async move { scan.next().await.unwrap().unwrap().value.len() });
    }
    assert_eq!(reads.join_all().await, [value.len(); 64]);
    close(member, client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_writes_reach_many_watches_that_read_late() {
    let (member, client) = member_and_client().await;
    let partition = client.partition("p");
    let mut watches = Vec::new();
    for _ in 0..20 {
        watches.push(partition.watch(Range::prefix("k")).await.unwrap());
    }
    for key in ["k1", "other", "k2", "other"] {
        partition.put(key, vec![7; 2 << 20]).await.unwrap();
    }
    let mut readers = JoinSet::new();
    for mut watch in watches {
        readers.spawn(
            async move { [watch.next().await.unwrap().key, watch.next().await.unwrap().key] },
        );
    }
    assert_eq!(readers.join_all().await, [["k1", "k2"]; 20]);
    drop(partition);
    close(member, client).await;
}
