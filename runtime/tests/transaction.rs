//! Transactions, over real sockets.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libring::errors::{KeyError, SemaphoreError};
use libring::{Bytes, Error, ErrorKind, Expect, Range, Refused, Transaction};
use tokio::task::JoinSet;

use crate::common::{members, one, open_all, simulate};

const MINUTE: Duration = Duration::from_secs(60);

async fn number(t: &Transaction, partition: &str) -> Result<u32, Error> {
    let found = t.get(partition, "n").await?;
    Ok(found.map_or(0, |text| str::from_utf8(&text).unwrap().parse().unwrap()))
}

async fn keys(t: &Transaction, range: Range) -> Vec<Bytes> {
    t.scan("p", range).await.unwrap().into_iter().map(|(key, _)| key).collect()
}

#[tokio::test]
async fn no_increment_of_rivals_is_lost() {
    let nodes = open_all(&members(3, None)).await;
    let mut rivals = JoinSet::new();
    for node in nodes.iter().cycle().take(12) {
        let node = node.clone();
        rivals.spawn(async move {
            let names = ["a", "b", "c", "d"].map(String::from);
            let increment = async |t: &Transaction| {
                let mut seen = Vec::new();
                for name in &names {
                    let before = number(t, name).await?;
                    t.put(name, "n", (before + 1).to_string());
                    seen.push(before);
                }
                Ok::<_, Error>(seen)
            };
            node.transact_within(MINUTE, increment).await.unwrap()
        });
    }
    let mut seen = rivals.join_all().await;
    seen.sort();
    assert_eq!(seen, (0..12).map(|before| [before; 4]).collect::<Vec<_>>());
}

#[tokio::test]
async fn reads_repeat_and_see_own_changes_and_a_conflict_names_its_key() {
    let node = one(4).await;
    let t = node.transaction();
    assert_eq!(t.get("a", "k").await, Ok(None));
    node.partition("a").put("k", "theirs").await.unwrap();
    assert_eq!(t.get("a", "k").await, Ok(None));
    t.put("b", "k", "first");
    t.put("b", "k", "ours");
    assert_eq!(t.get("b", "k").await, Ok(Some("ours".into())));

    let Err(Error::Conflict(conflict)) = t.commit().await else { panic!("it has committed") };
    assert_eq!((&*conflict.partition, &*conflict.key), ("a", &b"k"[..]));
    assert_eq!(node.partition("b").get("k").await, Ok(None));
}

#[tokio::test]
async fn a_scan_sees_own_changes_and_conflicts_as_far_as_it_has_read() {
    let node = one(4).await;
    let partition = node.partition("p");
    for key in ["b", "d", "f", "h"] {
        partition.put(key, "").await.unwrap();
    }
    let t = node.transaction();
    t.delete("p", "b");
    t.put("p", "g", "");
    t.put("q", "a", "");
    assert_eq!(keys(&t, Range::all()).await, ["d", "f", "g", "h"]);
    assert_eq!(keys(&t, Range::all().limit(2)).await, ["d", "f"]);
    assert_eq!(keys(&t, Range::all().to("h").reverse().limit(2)).await, ["g", "f"]);

    for (range, added, commits) in [
        (Range::all(), "z", false),
        (Range::all().limit(2), "c", false),
        (Range::all().limit(2), "e", true),
        (Range::all().reverse().limit(2), "g", false),
        (Range::all().reverse().limit(2), "e", true),
    ] {
        let t = node.transaction();
        keys(&t, range.clone()).await;
        partition.put(added, "").await.unwrap();
        assert_eq!(t.commit().await.is_ok(), commits, "{range:?} and {added}");
        partition.delete(added).await.unwrap();
    }
}

#[tokio::test]
async fn work_runs_again_only_after_stale_reads() {
    let node = one(4).await;
    let runs = AtomicU32::new(0);
    let failed = node.transact(async |t| {
        runs.fetch_add(1, Ordering::Relaxed);
        t.expect("a", "n", Expect::Value(Some("7".into())));
        Ok(())
    });
    assert!(matches!(failed.await, Err(Error::Conflict(_))));
    assert_eq!(runs.swap(0, Ordering::Relaxed), 1);

    let failed = node.transact(async |t| -> Result<(), Box<dyn std::error::Error>> {
        let sum = number(t, "a").await? + number(t, "b").await?;
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            node.partition("a").put("n", "5").await?;
        }
        t.put("b", "n", "1");
        Err(format!("only {sum}").into())
    });
    assert_eq!(failed.await.unwrap_err().to_string(), "only 5");
    assert_eq!(node.partition("b").get("n").await, Ok(None));
}

#[test]
fn contention_is_retryable_and_a_failed_expectation_is_not() {
    simulate(async || {
        let node = one(4).await;
        let overtaken = async |t: &Transaction| {
            t.get("a", "n").await?;
            node.partition("a").increment("n", 1).await?;
            t.put("a", "n", "0");
            Ok::<_, Error>(())
        };
        let t = node.transaction();
        overtaken(&t).await.unwrap();
        let once = t.commit().await.unwrap_err();
        let repeated = node.transact_within(Duration::from_secs(1), overtaken).await.unwrap_err();
        for error in [once, repeated] {
            assert!(matches!(error, Error::Conflict(_)), "{error:?}");
            assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Contention, true));
            assert!(error.to_string().ends_with("run the transaction again"), "{error}");
        }

        let t = node.transaction();
        t.get("a", "n").await.unwrap();
        t.expect("a", "n", Expect::Value(None));
        let error = t.commit().await.unwrap_err();
        assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Conflict, false));
    });
}

#[test]
fn work_does_not_run_again_after_an_unknown_outcome() {
    simulate(async || {
        let mut nodes = open_all(&members(3, None)).await;
        let runs = AtomicU32::new(0);
        let work = async |t: &Transaction| {
            runs.fetch_add(1, Ordering::Relaxed);
            t.put("a", "k", "v");
            Ok::<_, Error>(())
        };
        nodes[0].transact(work).await.unwrap();
        let lease = nodes[0].lock("door").with_lease(MINUTE).exclusive().await.unwrap();
        for node in nodes.split_off(1) {
            node.close().await.unwrap();
        }
        let time = Duration::from_secs(3);
        let t = nodes[0].transaction().with_deadline(time);
        t.release(&lease);
        let meanwhile = async { assert!(!lease.is_held(), "the next holder may have it") };
        let (failed, _, ()) =
            tokio::join!(nodes[0].transact_within(time, work), t.commit(), meanwhile);
        assert!(failed.unwrap_err().is_outcome_unknown());
        assert_eq!(runs.load(Ordering::Relaxed), 2);
    });
}

#[tokio::test]
async fn a_commit_releases_a_lease_and_needs_it() {
    let node = one(4).await;
    let lock = node.lock("{a}door");
    let finish = async |lease: &libring::Lease, value: &'static str| {
        let t = node.transaction();
        t.put("a", "k", value);
        t.release(lease);
        t.commit().await
    };
    let twice = lock.run(async |lease| {
        let t = node.transaction();
        t.release(lease);
        t.expect("b", "k", Expect::Value(Some("other".into())));
        assert!(t.commit().await.is_err() && lease.is_held());
        finish(lease, "once").await.unwrap();
        assert!(!lease.is_held() && lock.try_exclusive().await.unwrap().is_some());
        finish(lease, "twice").await
    });
    assert_eq!(twice.await, Ok(Err(SemaphoreError::NotHeld.into())));
    assert_eq!(node.partition("a").get("k").await.unwrap().unwrap().value, "once");
}

#[tokio::test]
async fn empty_and_widest_transactions_commit_and_larger_ones_are_refused() {
    let node = one(64).await;
    let puts = |count: usize, bytes: usize| {
        let (t, value) = (node.transaction(), Bytes::from(vec![0; bytes]));
        (0..count).for_each(|number| t.put(&format!("p{number}"), "k", value.clone()));
        t.commit()
    };
    assert_eq!(puts(0, 0).await, Ok(()));
    assert_eq!(puts(4096, 1).await, Ok(()));
    assert!(node.partition("p4095").get("k").await.unwrap().is_some());
    assert_eq!(puts(2, 5 << 20).await, Ok(()));

    for (count, bytes, named) in
        [(4097, 0, "transaction (operations)"), (1, 9 << 20, "value"), (2, 7 << 20, "transaction")]
    {
        let refused = puts(count, bytes).await;
        let Err(Error::Refused(Refused::TooLarge { what, .. })) = refused else {
            panic!("{named}")
        };
        assert_eq!(what, named);
    }
    let t = node.transaction();
    t.delete("", "k");
    assert!(matches!(t.commit().await, Err(Error::Refused(Refused::Invalid { .. }))));
    let forgotten = async { while !node.open_transactions(MINUTE).await.unwrap().is_empty() {} };
    tokio::time::timeout(MINUTE, forgotten).await.expect("nothing stays open");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_increments_never_conflict_and_keep_their_bounds() {
    let nodes = open_all(&members(3, None)).await;
    nodes[0].partition("stock").put("n", "20").await.unwrap();
    let mut buyers = JoinSet::new();
    for (buyer, node) in nodes.iter().cycle().take(32).enumerate() {
        let t = node.transaction().with_deadline(MINUTE);
        t.increment(&format!("basket-{}", buyer % 8), "n", 1, ..);
        t.increment("stock", "n", -1, 0..);
        buyers.spawn(t.commit());
    }
    let refusals = buyers.join_all().await.into_iter().filter_map(Result::err);
    let cause = |error| if let Error::Conflict(it) = error { it.increment } else { None };
    assert_eq!(refusals.map(cause).collect::<Vec<_>>(), [Some(KeyError::OutOfBounds); 12]);

    let (t, mut sold) = (nodes[0].transaction(), 0);
    for basket in 0..8 {
        sold += number(&t, &format!("basket-{basket}")).await.unwrap();
    }
    assert_eq!((sold, number(&t, "stock").await), (20, Ok(0)));
    t.increment("stock", "n", 1, ..);
    assert!(matches!(t.get("stock", "n").await, Err(Error::Refused(Refused::Invalid { .. }))));
}

#[tokio::test]
async fn a_commit_can_depend_on_a_lease_that_it_keeps() {
    let node = one(4).await;
    let lease = node.election("boss").elect("me").await.unwrap();
    let (name, holder, token) = (lease.name().to_owned(), lease.holder().clone(), lease.token());
    let commit = async |value: &'static str| {
        let t = node.transaction();
        t.expect_held_as(&name, holder.clone(), token);
        ["a", "b", "c"].into_iter().for_each(|partition| t.put(partition, "n", value));
        t.commit().await
    };
    assert_eq!((commit("1").await, lease.is_held()), (Ok(()), true));
    lease.release().await.unwrap();
    assert_eq!(commit("2").await, Err(SemaphoreError::NotHeld.into()));
    assert_eq!(number(&node.transaction(), "a").await, Ok(1));
}
