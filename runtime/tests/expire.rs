//! Changes of only a key's expiry.

use std::time::Duration;

use libring::errors::KeyError;
use libring::{Compared, Error, ErrorKind, Expect, Expiry, Partition, Range, Revision, Ttl, Value};

use crate::common::{close, in_memory, members, one, open_all, until};

const HOUR: Duration = Duration::from_secs(3600);
const IN_AN_HOUR: Expiry = Expiry::After(HOUR);
const LIMIT: Duration = Duration::from_secs(30);

async fn has_an_hour(partition: &Partition, key: &'static str) -> bool {
    let ttl = partition.ttl(key).await.unwrap();
    matches!(ttl, Some(Ttl::Left(left)) if (HOUR / 2..=HOUR).contains(&left))
}

#[tokio::test]
async fn the_result_is_a_new_revision_an_absent_key_or_another_revision() {
    let node = in_memory().await;
    let p = node.partition("p");
    let put = p.put("k", "v").await.unwrap();
    let revision = p.expire("k", IN_AN_HOUR).await.unwrap().unwrap();
    assert!(revision > put && has_an_hour(&p, "k").await);
    assert_eq!(p.get("k").await, Ok(Some(Value { value: "v".into(), revision })));

    let stale = p.expire_if("k", put, Expiry::Never).await;
    assert_eq!(stale, Ok(Compared { swapped: false, revision }));
    assert!(has_an_hour(&p, "k").await);
    let removed = p.expire_if("k", revision, Expiry::Never).await.unwrap();
    assert!(removed.swapped && removed.revision > revision);
    assert_eq!(p.ttl("k").await, Ok(Some(Ttl::Never)));

    p.expire("k", Expiry::At(1)).await.unwrap().unwrap();
    assert_eq!(p.expire("k", IN_AN_HOUR).await, Ok(None));
    let absent = p.expire_if("k", removed.revision, IN_AN_HOUR).await;
    assert_eq!(absent, Ok(Compared { swapped: false, revision: Revision(0) }));
    assert_eq!(p.get("k").await, Ok(None));
}

#[tokio::test]
async fn an_invalid_expiry_is_refused() {
    let node = in_memory().await;
    let p = node.partition("p");
    let revision = p.put("k", "v").await.unwrap();
    let in_seconds = Expiry::At(1_800_000_000);
    for expiry in [Expiry::Keep, Expiry::WhileUp, Expiry::After(Duration::ZERO), in_seconds] {
        assert_eq!(p.expire("k", expiry).await.unwrap_err().kind(), ErrorKind::Invalid);
        let t = node.transaction();
        t.expire("p", "k", expiry);
        assert_eq!(t.commit().await.unwrap_err().kind(), ErrorKind::Invalid);
    }
    assert_eq!(p.get("k").await.unwrap().unwrap().revision, revision);
}

#[tokio::test]
async fn watches_and_mirrors_of_other_members_see_the_change() {
    let nodes = open_all(&members(3, None)).await;
    let (p, remote) = (nodes[0].partition("p"), nodes[1].partition("p"));
    p.put("k", "v").await.unwrap();
    let mut watch = remote.watch(Range::all()).await.unwrap();
    let mirror = remote.mirror(Range::all()).await.unwrap();

    let revision = p.expire("k", IN_AN_HOUR).await.unwrap().unwrap();
    let change = watch.next().await.unwrap();
    assert_eq!((change.revision, change.value), (revision, Some("v".into())));
    mirror.refresh().await.unwrap();
    assert_eq!(mirror.get("k").unwrap(), Some(Value { value: "v".into(), revision }));

    p.expire("k", Expiry::After(Duration::from_millis(1))).await.unwrap().unwrap();
    until("the mirror loses the key", LIMIT, async || mirror.get("k").unwrap().is_none()).await;
    close(nodes).await;
}

#[tokio::test]
async fn an_ephemeral_key_outlives_its_node_after_the_change() {
    let mut nodes = open_all(&members(3, None)).await;
    let (writer, p) = (nodes.pop().unwrap(), nodes[0].partition("p"));
    for key in ["kept", "tied"] {
        writer.partition("p").put_while_up(key, "v").await.unwrap();
    }
    p.expire("kept", IN_AN_HOUR).await.unwrap().unwrap();
    writer.close().await.unwrap();
    until("the other key goes", LIMIT, async || p.get("tied").await == Ok(None)).await;
    assert!(has_an_hour(&p, "kept").await);
}

#[tokio::test]
async fn a_handle_with_a_budget_makes_the_key_evictable_and_another_leaves_it_so() {
    let node = in_memory().await;
    let p = node.partition("p");
    let cache = p.with_max_bytes(1024);
    p.put("a", "v").await.unwrap();
    cache.expire("a", IN_AN_HOUR).await.unwrap().unwrap();
    p.expire("a", IN_AN_HOUR).await.unwrap().unwrap();
    cache.put_with("b", "v", IN_AN_HOUR).await.unwrap();
    assert_eq!(p.get("a").await, Ok(None));
}

#[tokio::test]
async fn a_transaction_applies_the_change_in_order_with_its_writes() {
    let node = one(4).await;
    for name in ["a", "b", "c", "d"] {
        node.partition(name).put("old", "v").await.unwrap();
    }
    let t = node.transaction();
    for name in ["a", "b", "c", "d"] {
        t.expire(name, "old", IN_AN_HOUR);
    }
    for key in ["new", "kept", "replaced", "counted"] {
        t.put("a", key, "1");
        t.expire("a", key, IN_AN_HOUR);
    }
    assert_eq!(t.get("a", "new").await, Ok(Some("1".into())));
    t.put_with("a", "kept", "2", Expiry::Keep);
    t.put("a", "replaced", "2");
    t.increment("a", "counted", 1, ..);
    t.expire("a", "later", IN_AN_HOUR);
    t.put_with("a", "later", "2", Expiry::Keep);
    t.expire("a", "absent", IN_AN_HOUR);
    t.commit().await.unwrap();

    for name in ["a", "b", "c", "d"] {
        assert!(has_an_hour(&node.partition(name), "old").await, "{name}");
    }
    let a = node.partition("a");
    let expected = [
        ("new", "1", true),
        ("kept", "2", true),
        ("counted", "2", true),
        ("replaced", "2", false),
        ("later", "2", false),
    ];
    for (key, value, expires) in expected {
        assert_eq!(a.get(key).await.unwrap().unwrap().value, value, "{key}");
        assert_eq!(has_an_hour(&a, key).await, expires, "{key}");
    }
    assert_eq!(a.get("absent").await, Ok(None));
}

#[tokio::test]
async fn the_change_conflicts_with_an_expected_revision() {
    let node = in_memory().await;
    let p = node.partition("p");
    let revision = p.put("k", "v").await.unwrap();
    p.expire("k", IN_AN_HOUR).await.unwrap();
    let t = node.transaction();
    t.expect("p", "k", Expect::Revision(revision));
    t.expire("p", "k", Expiry::Never);
    assert_eq!(t.commit().await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(has_an_hour(&p, "k").await);
}

/// The calls exceed what one entry rewrites, so the shard has some of them resent.
#[tokio::test]
async fn large_values_are_too_much_for_a_transaction_but_not_for_concurrent_calls() {
    let node = in_memory().await;
    let (p, keys) = (node.partition("p"), ["a", "b", "c", "d"]);
    let t = node.transaction();
    let mut last = Revision(0);
    for key in keys {
        last = p.put(key, vec![7; 5 << 20]).await.unwrap();
        t.expire("p", key, IN_AN_HOUR);
    }
    assert_eq!(t.commit().await, Err(Error::Key(KeyError::TooLarge)));

    let mut calls = tokio::task::JoinSet::new();
    for key in keys.into_iter().cycle().take(8) {
        let p = p.with_deadline(LIMIT);
        calls.spawn(async move { p.expire(key, IN_AN_HOUR).await.unwrap().unwrap().0 });
    }
    let mut revisions = calls.join_all().await;
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(last.0 + 1..=last.0 + 8));
    assert!(p.get("d").await.unwrap().unwrap().value == vec![7; 5 << 20]);
}
