//! Long-running reads, such as watches, resume after an outage, and calls that fail during the
//! outage report the cause.

use std::time::Duration;

use libring::raw::Action;
use libring::{
    Error, Failure, Limits, Node, Offset, Options, ProcSettings, QueueSettings, Range, Refused,
    Request, Revision, WatchError, WorkerOptions,
};
use tokio::time::{sleep, timeout};

use crate::common::log_capture::LogCapture;
use crate::common::{client, close, members, open_all, simulate};

const SHORT: Duration = Duration::from_millis(200);
const MINUTE: Duration = Duration::from_secs(60);

/// Opens a client with this default deadline, and returns it with its log output. The deadline also
/// applies to opening the client.
async fn open_client(members: &[Options], deadline: Duration) -> (Node, LogCapture) {
    let log_output = LogCapture::default();
    let options = Options { deadline, logger: Some(log_output.dispatch()), ..client(members) };
    (persist(async || Node::open(options.clone()).await).await, log_output)
}

/// Repeats a call whose short deadline may pass on a loaded machine.
async fn persist<T, E>(call: impl AsyncFn() -> Result<T, E>) -> T {
    let succeeded = async {
        loop {
            if let Ok(value) = call().await {
                return value;
            }
        }
    };
    timeout(MINUTE, succeeded).await.unwrap()
}

/// Repeats a get until the explanation of its error contains this text. The node needs a moment to
/// detect the cause.
async fn await_cause(node: &Node, cause: &str) -> String {
    let explained = async {
        loop {
            let Err(error) = node.partition("users").with_deadline(SHORT).get("k").await else {
                continue;
            };
            assert_eq!(error, Error::Failed(Failure::Deadline));
            let text = node.diagnostics().explain(&error);
            if text.starts_with(cause) {
                return text;
            }
        }
    };
    timeout(MINUTE, explained).await.expect(cause)
}

#[test]
fn streams_and_waits_resume_after_all_members_have_restarted() {
    simulate(async || {
        let dir = tempfile::tempdir().unwrap();
        let options = members(3, Some(dir.path()));
        let nodes = open_all(&options).await;
        let (node, log_output) = open_client(&options, SHORT).await;
        let (p, t) = (nodes[0].partition("p"), nodes[0].topic("t"));
        let revision = p.put("first", "").await.unwrap();
        t.proc_with("worker", ProcSettings::new()).create().await.unwrap();
        t.commit("first").await.unwrap();

        let before = Revision(revision.0 - 1);
        let mut watch = node.partition("p").watch_after(Range::all(), before).unwrap();
        let mut tail = persist(async || node.topic("t").tail(Offset::All).await).await;
        let mut observer = node.election("e").observe();
        assert_eq!(watch.next().await.unwrap().key, "first");
        assert_eq!(tail.next().await.unwrap().unwrap().body, "first");
        assert_eq!(observer.next().await.unwrap(), None);

        close(nodes).await;
        let waiter = node.clone();
        let waits = tokio::spawn(async move {
            let (lock, other) = (waiter.lock("l").with_wait(MINUTE), waiter.election("other"));
            let procs = waiter.wait_for_procs(&["worker"], MINUTE);
            let (change, log, leader, procs, lock, lead) = tokio::join!(
                watch.next(),
                tail.next(),
                observer.next(),
                procs,
                lock.exclusive(),
                other.elect("")
            );
            assert_eq!(change.unwrap().key, "second");
            assert_eq!(log.unwrap().unwrap().body, "second");
            assert_eq!(leader.unwrap().unwrap().value, "boss");
            assert_eq!((procs, lock.err(), lead.err()), (Ok(()), None, None));
        });
        for call in
            ["watch of \"p\"", "tail of topic \"t\"", "observe of election \"e\"", "list of procs"]
        {
            log_output
                .until(&format!("{call}: no member is reachable; the call had no effect"))
                .await;
        }
        assert_eq!(log_output.lines("list of procs: no member").len(), 1, "rate-limited");

        let nodes = open_all(&options).await;
        nodes[0].partition("p").put("second", "").await.unwrap();
        nodes[0].topic("t").commit("second").await.unwrap();
        nodes[0].topic("t").existing_proc("worker").seek(Offset::Live).await.unwrap();
        let _lease = nodes[0].election("e").elect("boss").await.unwrap();
        timeout(MINUTE, waits).await.unwrap().unwrap();
    });
}

/// While a watch waits, writes to other keys advance the shard's revision. A restart then empties
/// the shard's history of changes. The watch must not report a gap.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_missed_nothing_survives_a_restart_after_writes_to_other_keys() {
    let dir = tempfile::tempdir().unwrap();
    let options = members(1, Some(dir.path()));
    let nodes = open_all(&options).await;
    let (node, _) = open_client(&options, MINUTE).await;
    let p = node.partition("p");
    let mut watch = p.watch(Range::prefix("watched")).await.unwrap();
    timeout(Duration::ZERO, watch.next()).await.unwrap_err();
    p.put("other", "").await.unwrap();

    close(nodes).await;
    let nodes = open_all(&options).await;
    nodes[0].partition("p").put("watched", "").await.unwrap();
    assert_eq!(watch.next().await.unwrap().key, "watched");

    // A missed change to a watched key is still reported as a gap.
    p.put("watched", "missed").await.unwrap();
    close(nodes).await;
    let _nodes = open_all(&options).await;
    assert!(matches!(watch.next().await, Err(WatchError::Compacted { .. })));
}

#[test]
fn a_watch_turns_to_a_replica_that_still_has_the_history() {
    simulate(async || {
        let dir = tempfile::tempdir().unwrap();
        let options = members(3, Some(dir.path()));
        let mut nodes = open_all(&options).await;
        let revision = nodes[2].partition("p").put("k", "").await.unwrap();
        // After this read, the member's replica has applied the put.
        nodes[2].partition("p").get("k").await.unwrap().unwrap();
        nodes.pop().unwrap().close().await.unwrap();

        let restarted = open_all(&options[2..]).await;
        let before = Revision(revision.0 - 1);
        let mut watch = restarted[0].partition("p").watch_after(Range::all(), before).unwrap();
        assert_eq!(watch.next().await.unwrap().revision, revision);
    });
}

#[test]
fn streams_wait_while_the_table_of_calls_is_full() {
    simulate(async || {
        let limits = Limits { calls: 8, ..Limits::default() };
        let node = open_all(&[Options { limits, ..members(1, None).remove(0) }]).await.remove(0);
        let (p, t) = (node.partition("p"), node.topic("t"));
        let mut watch = p.watch(Range::all()).await.unwrap();
        let mut tail = t.tail(Offset::All).await.unwrap();
        let subscription = t.subscribe(Offset::All, 1).await.unwrap();
        let mut observer = node.election("e").observe();
        p.put("k", "").await.unwrap();
        t.commit("log").await.unwrap();

        // This member does not exist, so each call counts in `limits.calls` until its deadline.
        let absent = Action::Status { member: libring::MemberId(77) };
        let hold = || node.submit("", absent.clone(), Some(Duration::from_secs(1)), |_, _| ());
        let full = std::iter::repeat_with(hold).find_map(Result::err).unwrap();
        assert!(matches!(full, Error::Refused(Refused::Full { .. })), "{full}");
        let (change, log, claim, leader) =
            tokio::join!(watch.next(), tail.next(), subscription.next(), observer.next());
        assert_eq!(change.unwrap().key, "k");
        assert_eq!(log.unwrap().unwrap().body, "log");
        assert_eq!(claim.unwrap().records()[0].body, "log");
        assert_eq!(leader.unwrap(), None);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_when_their_node_closes_during_an_outage() {
    let options = members(1, None);
    let nodes = open_all(&options).await;
    let (node, _) = open_client(&options, MINUTE).await;
    let mut watch = node.partition("p").watch(Range::all()).await.unwrap();
    let mut tail = node.topic("t").tail(Offset::All).await.unwrap();
    let mut observer = node.election("e").observe();
    close(nodes).await;

    let (change, log, leader, _) =
        tokio::join!(watch.next(), tail.next(), observer.next(), node.close());
    let closed = Error::Failed(Failure::Closed { maybe: false });
    assert_eq!(change, Err(WatchError::Call(closed.clone())));
    assert_eq!((log, leader), (Err(closed.clone()), Err(closed)));
}

#[test]
fn a_client_of_a_replaced_cluster_reports_it_and_ends_its_streams() {
    simulate(async || {
        let options = members(1, None);
        let nodes = open_all(&options).await;
        let (node, log_output) = open_client(&options, SHORT).await;
        let mut watch = node.partition("p").watch_after(Range::all(), Revision(0)).unwrap();
        close(nodes).await;
        await_cause(&node, "no member is reachable").await;
        assert!(!node.is_cluster_replaced());

        let _other = open_all(&options).await;
        let ended = timeout(MINUTE, watch.next()).await.unwrap();
        assert!(node.is_cluster_replaced());
        assert_eq!(ended, Err(WatchError::Call(Failure::Deadline.into())));
        let text = await_cause(&node, "refused by the cluster; the call had no effect (127.").await;
        assert!(text.ends_with("open a new client)"), "{text}");
        log_output.until("watch of \"p\": refused by the cluster").await;
    });
}

#[test]
fn every_long_wait_ends_when_its_cluster_is_replaced() {
    simulate(async || {
        let year = MINUTE * 60 * 24 * 365;
        let options = members(1, None);
        let nodes = open_all(&options).await;
        let (node, _) = open_client(&options, MINUTE / 6).await;
        let queue = node.queue::<String>("paused");
        queue.configure(QueueSettings::new().keep_completed(year)).await.unwrap();
        queue.pause().await.unwrap();
        let id = queue.add("job".into()).await.unwrap();
        let mut worker = queue.work(WorkerOptions::new(), |_| async { Ok(()) }).await.unwrap();
        let pool = node.semaphore("pool", 1).with_lease(MINUTE * 60).with_wait(year);
        pool.acquire_as("other").await.unwrap();

        let replace = async {
            sleep(MINUTE).await;
            close(nodes).await;
            let other = open_all(&options).await;
            (node.election("later").elect("me").await, other)
        };
        let waits = async {
            let (done, ended) = (queue.wait_until_done(year), queue.wait(id, year));
            tokio::join!(pool.acquire(), done, ended, worker.ended(), replace)
        };
        let (permit, done, ended, worked, (elected, _)) = timeout(2 * MINUTE, waits).await.unwrap();
        for result in [permit.map(drop), done, ended.map(drop), Err(worked), elected.map(drop)] {
            assert_eq!(result, Err(Failure::Deadline.into()));
        }
    });
}

#[test]
fn the_cause_of_a_timeout_follows_the_members_that_are_left() {
    simulate(async || {
        let options: Vec<_> =
            members(3, None).into_iter().map(|o| Options { replication: 1, ..o }).collect();
        let mut nodes = open_all(&options).await;
        let (node, log_output) = open_client(&options, MINUTE).await;
        let holder = node.partition("users").info().await.unwrap().replicas[0];
        node.topic("none").status().await.unwrap_err();
        log_output.until("info of topic \"none\": there is no such topic").await;

        let place = nodes.iter().position(|node| node.whoami() == holder).unwrap();
        nodes.remove(place).close().await.unwrap();
        let absent = format!("(not connected to member \"{}\")", options[place].name);
        await_cause(&node, &format!("timed out; the call had no effect {absent}")).await;

        nodes.pop().unwrap().close().await.unwrap();
        for node in [&node, &nodes[0]] {
            await_cause(node, "no majority is connected; the call had no effect").await;
        }
        log_output
            .until("get in \"users\": no majority is connected; the call had no effect")
            .await;

        close(nodes).await;
        await_cause(&node, "no member is reachable; the call had no effect").await;
        node.request("k", Request::new("resize").deadline(SHORT)).await.unwrap_err();
        log_output
            .until(
                "request to route \"resize\": no member is reachable; the request was not handled",
            )
            .await;
    });
}

/// The seed accepts connections and never responds, as a frozen member does.
#[tokio::test(flavor = "multi_thread")]
async fn closing_does_not_wait_for_a_handshake() {
    let options = members(1, None);
    let nodes = open_all(&options).await;
    let frozen = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut options = client(&options);
    options.join.push(frozen.local_addr().unwrap().to_string());
    options.timers.handshake = MINUTE;
    let (node, connection) = tokio::join!(Node::open(options), frozen.accept());

    // A close waits up to 4 s for established connections.
    timeout(Duration::from_secs(3), node.unwrap().close()).await.unwrap().unwrap();
    drop(connection);
    close(nodes).await;
}
