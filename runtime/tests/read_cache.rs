//! The read cache on real threads and sockets, and the program order of calls.

use std::time::Duration;

use libring::{Error, Expiry, Failure, Limits, Node, Options, Partition, Ttl};

use crate::common::{alone, close, in_memory, members, open_all, until};

const LIMIT: Duration = Duration::from_secs(30);

async fn hits(node: &Node) -> u64 {
    node.metrics().await.unwrap().calls.cache_hits
}

async fn text(partition: &Partition, key: &'static str) -> Option<String> {
    let found = partition.get(key).await.unwrap();
    found.map(|found| String::from_utf8(found.value.into()).unwrap())
}

/// Reads a key until that hits. A new member needs a moment to lead all its groups.
async fn warm(node: &Node, key: &'static str) {
    until("a get hits", LIMIT, async || {
        let before = hits(node).await;
        node.partition("p").get(key).await.unwrap();
        hits(node).await > before
    })
    .await;
}

async fn open_shared(options: &Options) -> Node {
    Node::open(Options { shared: true, ..options.clone() }).await.unwrap()
}

#[tokio::test]
async fn each_kind_of_read_hits_until_its_key_changes() {
    let node = in_memory().await;
    let p = node.partition("p");
    p.put("a", "1").await.unwrap();
    warm(&node, "a").await;
    warm(&node, "absent").await;

    let before = hits(&node).await;
    assert_eq!(text(&p, "a").await.as_deref(), Some("1"));
    assert_eq!(p.ttl("a").await, Ok(Some(Ttl::Never)));
    let both = p.get_many(["absent", "a"]).await.unwrap();
    assert_eq!(both, [None, p.get("a").await.unwrap()]);
    assert_eq!(hits(&node).await, before + 4);

    p.put("absent", "2").await.unwrap();
    p.delete("a").await.unwrap();
    assert_eq!((text(&p, "a").await, text(&p, "absent").await), (None, Some("2".into())));
    assert_eq!(hits(&node).await, before + 4);

    node.clone().close().await.unwrap();
    assert_eq!(p.get("a").await, Err(Error::Failed(Failure::Closed { maybe: false })));
}

#[tokio::test]
async fn a_change_of_only_the_expiry_ends_the_hits() {
    let node = in_memory().await;
    let p = node.partition("p");
    p.put("a", "1").await.unwrap();
    warm(&node, "a").await;
    let revision = p.expire("a", Expiry::After(LIMIT * 100)).await.unwrap();
    assert!(matches!(p.ttl("a").await, Ok(Some(Ttl::Left(_)))));
    assert_eq!(p.get("a").await.unwrap().map(|found| found.revision), revision);

    warm(&node, "a").await;
    p.expire("a", Expiry::At(1)).await.unwrap();
    assert_eq!(text(&p, "a").await, None);
}

#[tokio::test]
async fn the_processes_of_a_shared_member_hit_and_see_each_other_through_takeovers() {
    let dir = tempfile::tempdir().unwrap();
    let options = alone(dir.path());
    let mut host = open_shared(&options).await;
    let reader = open_shared(&Options { client: true, ..options.clone() }).await;
    for round in ["clean", "crash", "last"] {
        warm(&reader, "k").await;
        match round {
            "clean" => host.close().await.unwrap(),
            _ => drop(host),
        }
        host = open_shared(&options).await;
        for value in [round, "again"] {
            host.partition("p").put("k", value).await.unwrap();
            assert_eq!(text(&reader.partition("p"), "k").await.as_deref(), Some(value));
            warm(&reader, "k").await;
        }
    }
    close(vec![reader, host]).await;
}

#[tokio::test]
async fn nothing_hits_without_a_budget_or_beside_other_members() {
    let mut off = members(1, None);
    off[0].limits = Limits { cache_bytes: 0, ..Limits::default() };
    for options in [off, members(3, None)] {
        let nodes = open_all(&options).await;
        for _ in 0..20 {
            assert_eq!(text(&nodes[0].partition("p"), "k").await, None);
        }
        assert_eq!(hits(&nodes[0]).await, 0);
        drop(nodes);
    }
}

#[tokio::test]
async fn a_cycle_through_many_keys_leaves_a_hot_one() {
    let limits = Limits { cache_bytes: 256 << 10, ..Limits::default() };
    let node = Node::open(Options { limits, ..members(1, None).remove(0) }).await.unwrap();
    let p = node.partition("p");
    warm(&node, "hot").await;
    for round in 0..4 {
        p.get_many((0..1000).map(|key| format!("{round}.{key}"))).await.unwrap();
        let before = hits(&node).await;
        p.get("hot").await.unwrap();
        assert_eq!(hits(&node).await, before + 1, "round {round}");
    }
    let before = hits(&node).await;
    for round in 0..4 {
        p.get_many((0..1000).map(|key| format!("{round}.{key}"))).await.unwrap();
    }
    assert_eq!(hits(&node).await, before, "4,000 keys do not fit");
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_loop_that_polls_a_key_lets_a_timer_of_its_thread_write_it() {
    let node = in_memory().await;
    warm(&node, "done").await;
    let p = node.partition("p");
    let timer = tokio::spawn({
        let p = p.clone();
        async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            p.put("done", "").await
        }
    });
    while p.get("done").await.unwrap().is_none() {}
    timer.await.unwrap().unwrap();
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_read_sees_an_earlier_write_that_was_not_awaited() {
    for count in [1, 3] {
        let nodes = open_all(&members(count, None)).await;
        let (node, p) = (&nodes[0], nodes[0].partition("p"));
        for round in 0..50 {
            let value = round.to_string();
            let (put, read) = tokio::join!(biased; p.put("k", value.clone()), text(&p, "k"));
            assert_eq!((put.is_ok(), read), (true, Some(value.clone())));

            let transaction = node.transaction();
            ["p", "q"].into_iter().for_each(|name| transaction.put(name, "t", value.clone()));
            let (commit, read) = tokio::join!(biased; transaction.commit(), text(&p, "t"));
            assert_eq!((commit, read), (Ok(()), Some(value)));
        }
        drop(nodes);
    }
}

#[tokio::test]
async fn a_transaction_reads_many_keys_beside_its_own_changes() {
    let node = in_memory().await;
    let p = node.partition("p");
    for key in ["kept", "deleted", "changed"] {
        p.put(key, "old").await.unwrap();
    }
    let keys = ["changed", "absent", "kept", "deleted", "kept"];
    for changed_meanwhile in [None, Some("absent"), Some("kept")] {
        let transaction = node.transaction();
        transaction.put("p", "changed", "new");
        transaction.delete("p", "deleted");
        let values = transaction.get_many("p", keys).await.unwrap();
        let Some(key) = changed_meanwhile else {
            let expected = [Some("new"), None, Some("old"), None, Some("old")];
            assert_eq!(values, expected.map(|value| value.map(Into::into)));
            transaction.commit().await.unwrap();
            continue;
        };
        p.put(key, "other").await.unwrap();
        assert_eq!(transaction.get_many("p", keys).await.unwrap(), values);
        assert!(matches!(transaction.commit().await, Err(Error::Conflict(it)) if it.key == key));
    }
    let transaction = node.transaction();
    transaction.increment("p", "count", 1, ..);
    assert!(matches!(transaction.get_many("p", ["count"]).await, Err(Error::Refused(_))));
    node.close().await.unwrap();
}
