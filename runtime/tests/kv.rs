//! Expiries, counters, operations on many keys and listings of partitions, over real sockets.

use std::time::{Duration, SystemTime};

use libring::backup::Control;
use libring::errors::KeyError;
use libring::{Bytes, Change, Error, Expect, Expiry, Node, Range, Refused, Token, Ttl, Write};
use tokio::task::JoinSet;

use crate::common::{alone, members, one, open_all, until};

const HOUR: Duration = Duration::from_secs(3600);

async fn left(node: &Node, partition: &str, key: &'static str) -> Duration {
    let ttl = node.partition(partition).ttl(key).await.unwrap();
    let Some(Ttl::Left(left)) = ttl else { panic!("{ttl:?}") };
    left
}

#[tokio::test]
async fn a_budget_spares_small_keys_and_reports_its_use() {
    let node = one(4).await;
    let p = node.partition("p");
    let cache = p.with_max_bytes(8 << 10);
    p.put_with_ttl("session", "1", HOUR).await.unwrap();
    assert_eq!(p.info().await.unwrap().budget, None);

    cache.put_with_ttl("lock", "1", HOUR).await.unwrap();
    for page in 0..10 {
        cache.put_with_ttl(format!("{page}"), vec![0; 2999], HOUR).await.unwrap();
    }
    let budget = p.info().await.unwrap().budget.unwrap();
    assert_eq!((budget.max_bytes, budget.bytes, budget.keys, budget.evictions), (8192, 7024, 3, 8));
    let text = node.metrics_text().await.unwrap();
    for line in ["ring_budget_max_bytes 8192", "ring_budget_bytes 7024", "ring_budget_keys 3"] {
        assert!(text.lines().any(|written| written == line), "no {line} in:\n{text}");
    }

    for (key, is_evictable) in [("lock", Some(true)), ("session", Some(false)), ("0", None)] {
        // The second read follows a get, which may have filled the read cache.
        for _ in 0..2 {
            assert_eq!(p.lifetime(key).await.unwrap().map(|it| it.is_evictable), is_evictable);
            p.get(key).await.unwrap();
        }
    }
}

#[tokio::test]
async fn every_write_takes_a_ttl_or_keeps_it() {
    let node = one(4).await;
    let (p, hour) = (node.partition("p"), Expiry::After(HOUR));
    let if_absent = |expiry| p.compare_and_set_with("cas", Expect::Value(None), "1", expiry);
    assert!(if_absent(hour).await.unwrap().swapped);
    assert!(!if_absent(Expiry::Never).await.unwrap().swapped);
    let write = Write::Put { key: "batch".into(), value: "1".into(), expiry: hour };
    p.batch_with(vec![write]).await.unwrap();
    p.increment_with("counter", 1, hour).await.unwrap();
    let t = node.transaction();
    t.put_with("p", "txn", "0", hour);
    t.put_with("p", "txn", "1", Expiry::Keep);
    t.commit().await.unwrap();

    for key in ["cas", "batch", "counter", "txn"] {
        p.put_with(key, "2", Expiry::Keep).await.unwrap();
        assert_eq!(p.increment(key, 1).await, Ok(3));
        assert!((HOUR / 2..=HOUR).contains(&left(&node, "p", key).await), "{key}");
        p.put(key, "text").await.unwrap();
        assert_eq!(p.ttl(key).await, Ok(Some(Ttl::Never)));
        assert_eq!(p.get(key).await.unwrap().unwrap().text(), Ok("text"));
    }
    assert_eq!(p.ttl("absent").await, Ok(None));
    assert_eq!(p.increment("cas", 1).await, Err(Error::Key(KeyError::NotAnInteger)));
    for expiry in [Expiry::After(Duration::ZERO), Expiry::Lease(Token(1))] {
        assert!(matches!(if_absent(expiry).await, Err(Error::Refused(Refused::Invalid { .. }))));
    }
}

#[tokio::test]
async fn members_share_counters_ttls_and_ephemeral_keys() {
    let mut nodes = open_all(&members(3, None)).await;
    let mut callers = JoinSet::new();
    for node in nodes.iter().cycle().take(60) {
        let p = node.partition("p");
        callers.spawn(async move { p.increment_with("n", 1, Expiry::After(HOUR)).await.unwrap() });
    }
    let mut sums = callers.join_all().await;
    sums.sort_unstable();
    assert_eq!(sums, (1..=60).collect::<Vec<i64>>());
    let mut before = HOUR;
    for node in &nodes {
        let left = left(node, "p", "n").await;
        assert!(left < before, "the TTL runs down in an idle shard, seen from any member");
        before = left;
    }

    let (writer, names) = (nodes.pop().unwrap(), ["a", "b", "c", "d", "e"]);
    let t = writer.transaction();
    for name in names {
        t.put_with(name, "txn", "v", Expiry::WhileUp);
    }
    t.commit().await.unwrap();
    writer.partition("f").increment_with("n", 1, Expiry::WhileUp).await.unwrap();
    let mut watches = Vec::new();
    for (name, key) in names.map(|name| (name, "txn")).into_iter().chain([("f", "n")]) {
        assert_eq!(nodes[0].partition(name).ttl(key).await, Ok(Some(Ttl::WhileUp)));
        watches.push(nodes[0].partition(name).watch(Range::all()).await.unwrap());
    }
    writer.close().await.unwrap();
    for mut watch in watches {
        let change = tokio::time::timeout(HOUR / 60, watch.next()).await.unwrap().unwrap();
        assert_eq!(change.value, None);
    }
}

#[tokio::test]
async fn many_keys_are_read_and_deleted() {
    let node = one(1).await;
    let (p, key) = (node.partition("p"), |n: u32| Bytes::from(format!("{n:04}")));
    p.batch((0..3000).map(|n| Change { key: key(n), value: Some(key(n)) }).collect())
        .await
        .unwrap();
    node.partition("q").put("0500", vec![0; 7 << 20]).await.unwrap();

    assert_eq!(p.delete_range(Range::all().from(key(10)).to(key(2990))).await, Ok(2980));
    let found = p.get_many([2990, 10, 9, 2989].map(key)).await.unwrap();
    let found: Vec<_> = found.into_iter().map(|found| found.map(|found| found.value)).collect();
    assert_eq!(found, [Some(key(2990)), None, Some(key(9)), None]);
    let too_large = node.partition("q").get_many(["0500"; 2]).await;
    assert_eq!(too_large, Err(Error::Key(KeyError::TooLarge)));
    let too_many = p.get_many((0..4097).map(key)).await;
    assert!(matches!(too_many, Err(Error::Refused(Refused::TooLarge { limit: 4096, .. }))));
    let limited = p.delete_range(Range::all().limit(1)).await;
    assert!(matches!(limited, Err(Error::Refused(Refused::Invalid { .. }))));

    assert_eq!(p.clear().await, Ok(20));
    assert_eq!(node.partitions().await.unwrap(), ["q"]);
}

#[tokio::test]
async fn partitions_are_listed_in_pages() {
    let node = one(4).await;
    let mut names: Vec<String> = (0..30).map(|n| format!("{}-{n}", ["a", "b"][n % 2])).collect();
    for name in &names {
        node.partition(name).put("k", "v").await.unwrap();
    }
    let mut all = node.partitions().await.unwrap();
    let mut paged: Vec<String> = Vec::new();
    loop {
        let page = node.partitions_page("b-", paged.last().map(String::as_str), 4).await.unwrap();
        paged.extend_from_slice(&page);
        if page.len() != 4 {
            break;
        }
    }
    assert!(all.iter().filter(|name| name.starts_with("b-")).eq(&paged), "{paged:?}");
    all.sort();
    names.sort();
    assert_eq!(all, names);
    let refused = node.partitions_page("", Some(""), 1).await;
    assert!(matches!(refused, Err(Error::Refused(Refused::Invalid { .. }))));
}

#[tokio::test]
async fn a_key_expires_at_its_time_while_its_node_is_closed_and_in_a_backup() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (file, node) = (copy.path().join("backup"), Node::open(alone(dir.path())).await.unwrap());
    let (p, soon) = (node.partition("p"), SystemTime::now() + Duration::from_millis(300));
    p.put_until("session", "s", soon + HOUR).await.unwrap();
    p.put_until("code", "c", soon).await.unwrap();
    node.backup(&file, Control::default()).await.unwrap();
    node.close().await.unwrap();
    drop(p);
    until("the code's time has come", HOUR, async || SystemTime::now() > soon + HOUR / 3_600_000)
        .await;

    let node = Node::open(alone(dir.path())).await.unwrap();
    assert_eq!(node.partition("p").get("code").await, Ok(None));
    node.partition("p").clear().await.unwrap();
    node.partition("p").restore(&file, Default::default(), Control::default()).await.unwrap();
    assert_eq!(node.partition("p").get("code").await, Ok(None));
    assert!((HOUR / 2..=HOUR).contains(&left(&node, "p", "session").await));
}
