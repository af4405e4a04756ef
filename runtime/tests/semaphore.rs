//! Semaphores, locks, elections and ephemeral keys, over real sockets.

use std::time::{Duration, Instant};

use libring::backup::{self, Control, NewMember};
use libring::diagnostics::Kind;
use libring::errors::SemaphoreError;
use libring::{Data, Error, Event, Failure, Node, Options, Range, Refused, Token};

use crate::common::{alone, client, close, in_memory, members, open_all, simulate, until};

const SECOND: Duration = Duration::from_secs(1);

fn semaphore_error<T: std::fmt::Debug>(result: Result<T, Error>) -> SemaphoreError {
    match result {
        Err(Error::Semaphore(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn permits_are_limited_and_handed_on() {
    let nodes = open_all(&members(3, None)).await;
    let jobs = |node: usize| nodes[node].semaphore("jobs", 2);
    let first = jobs(0).acquire().await.unwrap();
    let second = jobs(1).acquire().await.unwrap();
    assert!(jobs(2).try_acquire().await.unwrap().is_none());
    assert_eq!(
        semaphore_error(jobs(2).with_wait(SECOND / 5).acquire().await),
        SemaphoreError::Taken
    );

    let third = tokio::spawn({
        let jobs = jobs(2);
        async move { jobs.acquire().await.unwrap() }
    });
    let waits = async { while jobs(0).read().await.unwrap().waiting == 0 {} };
    tokio::time::timeout(SECOND * 10, waits).await.expect("it waits");
    let info = jobs(0).read().await.unwrap();
    assert_eq!((info.permits, info.active, info.waiting), (2, 2, 1));
    assert_eq!(nodes[1].contended().await.unwrap()[0].name, "jobs");

    first.release().await.unwrap();
    let third = third.await.unwrap();
    assert!(third.token() > second.token());
    drop((second, third));

    let free = async { while jobs(0).read().await.unwrap().active > 0 {} };
    tokio::time::timeout(SECOND * 10, free).await.expect("dropped leases are released");
    jobs(0).destroy().await.unwrap();
    assert_eq!(semaphore_error(jobs(0).destroy().await), SemaphoreError::NotFound);
    close(nodes).await;
}

#[tokio::test]
async fn old_and_new_processes_share_a_resized_semaphore() {
    let nodes = open_all(&members(3, None)).await;
    let old = nodes[0].semaphore("jobs", 1).with_wait(SECOND * 60);
    let new = nodes[1].semaphore("jobs", 3);
    let first = old.acquire().await.unwrap();
    let waiter = tokio::spawn({
        let old = old.clone();
        async move { old.acquire().await.unwrap() }
    });
    until("it waits", SECOND * 30, async || old.read().await.unwrap().waiting == 1).await;
    let refusal = semaphore_error(new.acquire().await);
    assert_eq!(refusal, SemaphoreError::Exists { permits: 1 });
    assert!(refusal.to_string().contains("resize"), "{refusal}");

    assert_eq!(new.resize(3).await, Ok(1));
    let second = waiter.await.unwrap();
    let third = new.acquire().await.unwrap();
    assert!(old.try_acquire().await.unwrap().is_none());

    assert_eq!(nodes[2].semaphore("jobs", None).resize(2).await, Ok(3));
    let info = old.read().await.unwrap();
    assert_eq!((info.permits, info.active), (2, 3));
    first.release().await.unwrap();
    assert!(new.try_acquire().await.unwrap().is_none());
    second.release().await.unwrap();
    third.release().await.unwrap();

    old.create().await.unwrap();
    let _both = (old.acquire().await.unwrap(), old.acquire().await.unwrap());
    assert_eq!(new.read().await.unwrap().permits, 2);
    close(nodes).await;
}

#[tokio::test]
async fn a_resize_needs_a_semaphore_a_permit_and_the_finalization() {
    let options = Options { data: Data::Memory, ..Options::default() };
    let node = Node::builder(options).previous_format(true).open().await.unwrap();
    let resize = async |name, first: Option<u32>, to| node.semaphore(name, first).resize(to).await;
    assert_eq!(resize("s", Some(2), 3).await, Err(Failure::Older.into()));

    node.finalize_upgrade(12).await.unwrap();
    assert_eq!(semaphore_error(resize("s", None, 3).await), SemaphoreError::NotFound);
    for (first, to) in [(2, 0), (0, 2)] {
        let refused = resize("s", Some(first), to).await;
        assert!(matches!(refused, Err(Error::Refused(Refused::Invalid { .. }))), "{refused:?}");
    }
    let _lock = node.lock("l").exclusive().await.unwrap();
    assert_eq!(
        semaphore_error(resize("l", Some(1), 2).await),
        SemaphoreError::OtherKind(Kind::Lock)
    );
    assert_eq!(resize("s", Some(2), u32::MAX).await, Ok(2));
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_restored_semaphore_has_its_new_number_and_accepts_the_old_one() {
    let (dir, old) = (tempfile::tempdir().unwrap(), in_memory().await);
    let (at, control) = (|name: &str| dir.path().join(name), Control::default);
    old.semaphore("s", 2).resize(1).await.unwrap();
    old.backup(at("file"), control()).await.unwrap();
    assert_eq!(backup::list(at("file"), control()).await.unwrap().1.semaphores["s"], 1);

    backup::restore(at("file"), NewMember::at(at("restored")), control()).await.unwrap();
    let member = NewMember::at(at("resharded"));
    backup::restore_with_shards(at("file"), member, 3, control()).await.unwrap();
    for name in ["restored", "resharded"] {
        let new = Node::open(alone(&at(name))).await.unwrap();
        let _lease = new.semaphore("s", 2).acquire().await.unwrap();
        assert!(new.semaphore("s", 2).try_acquire().await.unwrap().is_none(), "{name}");
        let refusal = semaphore_error(new.semaphore("s", 3).acquire().await);
        assert_eq!(refusal, SemaphoreError::Exists { permits: 1 }, "{name}");
    }
}

#[tokio::test]
async fn a_name_has_one_kind_and_errors_report_it() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    node.semaphore("s", 2).create().await.unwrap();
    node.semaphore("s", 2).create().await.unwrap();
    let exists = SemaphoreError::Exists { permits: 2 };
    assert_eq!(semaphore_error(node.semaphore("s", 3).create().await), exists);
    assert_eq!(
        semaphore_error(node.lock("s").exclusive().await),
        SemaphoreError::OtherKind(Kind::Semaphore)
    );
    assert_eq!(
        semaphore_error(node.semaphore("unknown", None).acquire().await),
        SemaphoreError::NotFound
    );

    let lock = node.lock("l");
    let reader = lock.shared().await.unwrap();
    let other = lock.shared().await.unwrap();
    assert!(lock.try_exclusive().await.unwrap().is_none());
    drop((reader, other));
    let writer = lock.exclusive().await.unwrap();
    assert!(lock.try_shared().await.unwrap().is_none());
    drop(writer);

    let invalid =
        |result: Result<_, Error>| matches!(result, Err(Error::Refused(Refused::Invalid { .. })));
    assert!(invalid(node.semaphore("zero", 0).create().await));
    assert!(invalid(lock.clone().with_lease(Duration::ZERO).exclusive().await.map(drop)));
    assert!(invalid(lock.with_lease(SECOND * 100_000_000).exclusive().await.map(drop)));
    let long = node.semaphore("s", 2).acquire_as(vec![b'x'; 100 << 10]).await;
    assert!(matches!(long, Err(Error::Refused(Refused::TooLarge { .. }))), "{long:?}");
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_holder_that_names_itself_has_one_permit() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    let one = node.semaphore("s", 1).with_lease(SECOND * 5);
    let first = one.acquire_as("me").await.unwrap();
    assert!(
        first.left > SECOND * 4 && first.left < SECOND * 5,
        "less than the lease: clocks drift"
    );
    assert_eq!(one.acquire_as("me").await.unwrap().token, first.token);
    assert_eq!(one.renew("me", first.token).await.unwrap().token, first.token);
    assert_eq!(semaphore_error(one.renew("me", Token(99)).await), SemaphoreError::NotHeld);

    assert!(one.release("me", first.token).await.unwrap());
    assert!(!one.release("me", first.token).await.unwrap(), "twice");
    let second = one.acquire_as("you").await.unwrap();
    assert!(second.token > first.token);
    assert_eq!(semaphore_error(one.release("me", first.token).await), SemaphoreError::Fenced);
    node.close().await.unwrap();
}

/// A holder that cannot renew loses its lease, and the work under the lease is cancelled.
#[tokio::test]
async fn what_runs_under_a_lost_lease_is_cancelled() {
    let options = members(3, None);
    let mut nodes = open_all(&options).await;
    let lock = nodes[0].lock("l").with_lease(SECOND);
    let lease = lock.exclusive().await.unwrap();
    let mut events = nodes[0].events();
    // Without the other members there is no majority, so the lease is not renewed.
    let others = nodes.split_off(1);
    drop(others);

    let begin = Instant::now();
    let result = lease.run(async |lease| {
        std::future::pending::<()>().await;
        lease.token()
    });
    assert_eq!(semaphore_error(result.await), SemaphoreError::Lost);

    assert!(begin.elapsed() < SECOND * 2);
    while !matches!(events.next().await, Some(Event::LeaseLost { .. })) {}
    close(nodes).await;
}

#[tokio::test]
async fn every_node_sees_the_leader() {
    let options = members(3, None);
    let nodes = open_all(&options).await;
    let client = Node::open(client(&options)).await.unwrap();
    let mut observer = client.election("boss").observe();
    assert_eq!(observer.next().await.unwrap(), None);

    let first = nodes[0].election("boss").elect("one").await.unwrap();
    let leader = observer.next().await.unwrap().unwrap();
    assert_eq!((&leader.value[..], leader.token), (&b"one"[..], first.token()));
    let second = tokio::spawn({
        let election = nodes[1].election("boss");
        async move { election.elect("two").await.unwrap() }
    });
    let stands = async { while client.election("boss").read().await.unwrap().waiting == 0 {} };
    tokio::time::timeout(SECOND * 10, stands).await.expect("it stands");
    first.release().await.unwrap();

    let second = second.await.unwrap();
    loop {
        // The observer may report a moment without a leader.
        if let Some(leader) = observer.next().await.unwrap() {
            assert_eq!((&leader.value[..], leader.token), (&b"two"[..], second.token()));
            break;
        }
    }
    drop(second);
    client.close().await.unwrap();
    close(nodes).await;
}

/// A node that closes cleanly releases its permits, so waiters need not wait for its leases to
/// expire.
#[tokio::test]
async fn a_closed_node_holds_nothing() {
    let mut nodes = open_all(&members(3, None)).await;
    let services = nodes[1].partition("services");
    let last = nodes.remove(0);
    let lease = last.lock("l").with_lease(SECOND * 600).exclusive().await.unwrap();
    last.partition("services").put_while_up("web", "here").await.unwrap();
    assert!(services.get("web").await.unwrap().is_some());
    let mut watch = services.watch(Range::all()).await.unwrap();

    last.close().await.unwrap();
    let begin = Instant::now();
    let next = nodes[0].lock("l").exclusive().await.unwrap();

    assert!(begin.elapsed() < SECOND * 5);
    assert!(!lease.is_held());
    assert_eq!(watch.next().await.unwrap().value, None, "watchers see it end");
    drop((next, watch, services));
    close(nodes).await;
}

#[tokio::test]
async fn keys_expire_on_time() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    let p = node.partition("p");
    let mut watch = p.watch(Range::all()).await.unwrap();
    let begin = Instant::now();
    p.put_with_ttl("a", "1", SECOND).await.unwrap();

    assert!(watch.next().await.unwrap().value.is_some());
    assert_eq!(watch.next().await.unwrap().value, None);

    assert!(begin.elapsed() >= SECOND && begin.elapsed() < SECOND * 3, "{:?}", begin.elapsed());
    drop((watch, p));
    node.close().await.unwrap();
}

/// When a waiter cancels, the next waiter takes its position in the queue at once.
#[tokio::test]
async fn a_dropped_wait_leaves_the_queue() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    let lock = node.lock("l");
    let lease = lock.exclusive().await.unwrap();
    assert!(tokio::time::timeout(SECOND / 10, lock.exclusive()).await.is_err());

    let gone = async { while lock.read().await.unwrap().waiting > 0 {} };
    tokio::time::timeout(SECOND * 5, gone).await.expect("it has left");
    lease.release().await.unwrap();
    lock.exclusive().await.unwrap().release().await.unwrap();
    node.close().await.unwrap();
    let closed = lock.exclusive().await;
    assert!(matches!(closed, Err(Error::Failed(Failure::Closed { .. }))), "{closed:?}");
}

/// Each of 10,000 waiters acquires the lock, with a distinct fencing token.
#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_wait_in_line() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    let lock = node.lock("l").with_wait(SECOND * 600);
    let first = lock.exclusive().await.unwrap();
    let waiters: Vec<_> = (0..10_000)
        .map(|_| {
            let lock = lock.clone();
            tokio::spawn(async move { lock.exclusive().await.unwrap().token() })
        })
        .collect();
    let waits = async { while lock.read().await.unwrap().waiting < 10_000 {} };
    tokio::time::timeout(SECOND * 60, waits).await.expect("all callers are waiting");
    let begin = Instant::now();
    first.release().await.unwrap();

    let mut tokens = Vec::new();
    for waiter in waiters {
        tokens.push(waiter.await.unwrap());
    }
    eprintln!("10,000 turns in {:?}", begin.elapsed());
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 10_000);
    node.close().await.unwrap();
}

/// If a holder acquires a permit again under the same name, its lease is not falsely reported as
/// lost.
#[test]
fn a_holder_that_acquires_twice_keeps_its_lease() {
    simulate(async || {
        let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
        let one = node.semaphore("s", 1).with_lease(SECOND);
        let mut events = node.events();
        let first = one.acquire_as("me").await.unwrap();
        one.acquire_as("me").await.unwrap();
        one.release("me", first.token).await.unwrap();
        // Wait for longer than both leases would have lasted. No `LeaseLost` event may arrive.
        let next = one.acquire().await.unwrap();
        let reported = tokio::time::timeout(SECOND * 2, async {
            while !matches!(events.next().await, Some(Event::LeaseLost { .. })) {}
        });
        assert!(reported.await.is_err(), "it was released");
        next.release().await.unwrap();
        node.close().await.unwrap();
    });
}

#[tokio::test]
async fn a_dropped_acquire_of_a_named_holder_undoes_only_itself() {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
    let jobs = node.semaphore("jobs", 1).with_lease(SECOND * 600).with_wait(SECOND * 600);
    let first = jobs.acquire_as("me").await.unwrap();
    for holder in ["me", "other"] {
        tokio::select! {
            biased;
            _ = jobs.acquire_as(holder) => {}
            () = async {} => {}
        }
    }
    // A node's writes apply in order, so the cancellations are applied when this write returns.
    jobs.create().await.unwrap();
    let info = jobs.read().await.unwrap();
    assert_eq!((info.active, info.waiting), (1, 0));
    assert_eq!(info.holders[0].token, first.token);
    node.close().await.unwrap();
}
