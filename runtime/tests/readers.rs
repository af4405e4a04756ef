//! Every reader works in a busy `select!` loop, through an outage, and as a stream.

use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::time::Duration;

use futures_core::Stream;
use libring::raw::Action;
use libring::simulation::{Sim, Simulation};
use libring::{
    Error, Failure, HandlerError, Incoming, JobFilter, Limits, MemberId, Node, Offset, Options,
    Range, Request, ScanError, StreamReader, Tracked, Way,
};
use tokio::time::{Instant, sleep, timeout};

use crate::common::hosts::{client_options, open, seconds, small};
use crate::common::{in_memory, simulate};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Runs a scenario with a client of one member. A page has 2 items, so that reads take several
/// calls. The call table is small, so that calls that are left behind fill it.
fn with_client(scenario: impl AsyncFn(&Sim, Node)) {
    Simulation::new().run(async |sim| {
        let limits = Limits { scan_keys: 2, calls: 16, ..Limits::default() };
        let join = sim.cluster_with(1, &Options { limits: limits.clone(), ..small() });
        let node = open(Options { limits, deadline: seconds(2), ..client_options(&join) }).await;
        scenario(&sim, node).await;
    });
}

/// Polls a new future once every millisecond, and drops it unless it is ready.
async fn busy<T>(mut next: impl AsyncFnMut() -> T) -> T {
    for _ in 0..90_000 {
        tokio::select! {
            biased;
            item = next() => return item,
            () = ready(()) => {}
        }
        sleep(Duration::from_millis(1)).await;
    }
    panic!("the reader makes no progress");
}

async fn next<S: Stream + Send + Unpin + 'static>(stream: &mut S) -> Option<S::Item> {
    busy(async || poll_fn(|cx| Pin::new(&mut *stream).poll_next(cx)).await).await
}

async fn write(node: &Node, names: &[&'static str]) {
    for &name in names {
        node.partition("p").put(name, "").await.unwrap();
        node.topic("t").commit(name).await.unwrap();
        node.queue::<String>("q").add(name.into()).await.unwrap();
    }
}

#[test]
fn readers_lose_nothing_in_a_busy_loop() {
    with_client(async |_, node| {
        let mut watch = node.partition("p").watch(Range::all()).await.unwrap();
        let mut tail = node.topic("t").tail(Offset::All).await.unwrap();
        let subscription = node.topic("t").subscribe(Offset::All, 1).await.unwrap();
        let mut observer = node.election("e").observe();
        write(&node, &NAMES).await;
        let mut scan = node.partition("p").scan(Range::all());
        let mut range = node.topic("t").range(..);
        let mut jobs = node.queue::<String>("q").jobs(JobFilter::new());

        for name in NAMES {
            assert_eq!(busy(async || scan.next().await).await.unwrap().unwrap().key, name);
            assert_eq!(busy(async || watch.next().await).await.unwrap().key, name);
            assert_eq!(busy(async || range.next().await).await.unwrap().unwrap().body, name);
            assert_eq!(busy(async || tail.next().await).await.unwrap().unwrap().body, name);
            assert_eq!(busy(async || jobs.next().await).await.unwrap().unwrap().payload, name);
            let claim = busy(async || subscription.next().await).await.unwrap();
            assert_eq!(claim.records()[0].body, name);
            claim.ack().await.unwrap();
            let lease = node.election("e").elect(name).await.unwrap();
            assert_eq!(busy(async || observer.next().await).await.unwrap().unwrap().value, name);
            lease.release().await.unwrap();
        }
        assert_eq!(busy(async || scan.next().await).await, Ok(None));
        assert_eq!(busy(async || range.next().await).await, Ok(None));
        assert_eq!(busy(async || jobs.next().await).await, Ok(None));
    });
}

#[test]
fn endless_readers_wait_through_overload_and_an_outage_in_a_busy_loop() {
    with_client(async |sim, node| {
        let mut watch = node.partition("p").watch(Range::all()).await.unwrap();
        let mut tail = node.topic("t").tail(Offset::All).await.unwrap();
        let subscription = node.topic("t").subscribe(Offset::All, 1).await.unwrap();
        let mut observer = node.election("e").observe();
        assert_eq!(observer.next().await, Ok(None));
        let absent = Action::Status { member: MemberId(77) };
        while node.submit("", absent.clone(), Some(seconds(1)), |_, _| ()).is_ok() {}

        let faults = async {
            sleep(seconds(2)).await;
            node.partition("other").put("k", "").await.expect("no call is left behind");
            sim.pause("m1", seconds(35));
            sleep(seconds(35)).await; // longer than any one call of these readers
            node.partition("p").with_deadline(seconds(30)).get("k").await.unwrap();
            write(&node, &["a"]).await;
            node.election("e").elect("a").await.unwrap()
        };
        let (change, record, claim, leader, _lease) = tokio::join!(
            busy(async || watch.next().await),
            busy(async || tail.next().await),
            busy(async || subscription.next().await),
            busy(async || observer.next().await),
            faults,
        );
        assert_eq!(change.unwrap().key, "a");
        assert_eq!(record.unwrap().unwrap().body, "a");
        assert_eq!(claim.unwrap().records()[0].body, "a");
        assert_eq!(leader.unwrap().unwrap().value, "a");
    });
}

#[test]
fn a_busy_loop_neither_skips_nor_restarts_the_pause_before_a_retry() {
    with_client(async |_, node| {
        let mut observer = node.election("e").observe();
        node.election("e").observe().next().await.unwrap();
        let absent = Action::Status { member: MemberId(77) };
        let brief = Some(Duration::from_millis(10));
        while node.submit("", absent.clone(), brief, |_, _| ()).is_ok() {}

        let began = Instant::now();
        assert_eq!(busy(async || observer.next().await).await, Ok(None));
        assert!((100..200).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    });
}

#[test]
fn finite_readers_report_an_outage_in_a_busy_loop() {
    with_client(async |sim, node| {
        write(&node, &NAMES).await;
        let mut scan = node.partition("p").scan(Range::all());
        let mut range = node.topic("t").range(..);
        let mut jobs = node.queue::<String>("q").jobs(JobFilter::new());
        let mut tail = node.topic("t").tail(Offset::All).await.unwrap().without_retry();
        for name in ["a", "b"] {
            assert_eq!(scan.next().await.unwrap().unwrap().key, name);
            assert_eq!(range.next().await.unwrap().unwrap().body, name);
        }

        sim.crash("m1");
        let deadline = Error::Failed(Failure::Deadline);
        assert_eq!(busy(async || range.next().await).await.unwrap_err(), deadline);
        assert_eq!(busy(async || jobs.next().await).await.unwrap_err(), deadline);
        assert_eq!(busy(async || tail.next().await).await.unwrap_err(), deadline);
        let interrupted = ScanError::Interrupted { resume: "b\0".into() };
        assert_eq!(busy(async || scan.next().await).await, Err(interrupted));

        sim.restart("m1");
        node.partition("p").with_deadline(seconds(30)).get("k").await.unwrap();
        assert_eq!(scan.next().await, Ok(None));
        assert_eq!(range.next().await.unwrap().unwrap().body, "c");
        assert_eq!(jobs.next().await.unwrap().unwrap().payload, "a");
        assert_eq!(tail.next().await.unwrap().unwrap().body, "a");
    });
}

#[test]
fn a_busy_loop_receives_the_same_events_of_an_outage() {
    with_client(async |sim, node| {
        let mut calm = node.events();
        let mut events = node.events();
        let mut stream = node.events().into_stream();

        sim.crash("m1");
        let mut received = vec![busy(async || events.next().await).await.unwrap()];
        sim.restart("m1");
        let reading = async {
            while let Some(event) = busy(async || events.next().await).await {
                received.push(event);
            }
        };
        let closing = async {
            node.partition("p").with_deadline(seconds(30)).get("k").await.unwrap();
            node.close().await.unwrap();
        };
        tokio::join!(reading, closing);

        for expected in received.into_iter().map(Some).chain([None]) {
            assert_eq!(calm.next().await, expected);
            assert_eq!(next(&mut stream).await, expected);
        }
    });
}

#[test]
fn tracks_and_byte_streams_report_a_stopped_node_in_a_busy_loop() {
    async fn drip(mut request: Incoming) -> Result<&'static str, HandlerError> {
        let mut writer = request.writer("s").unwrap();
        for name in NAMES {
            sleep(Duration::from_millis(50)).await;
            writer.write(name).await?;
        }
        Err(writer.broken().await.into())
    }

    simulate(async || {
        let node = in_memory().await;
        node.handle("drip", drip).unwrap();
        let mut track = node.track("k").await.unwrap();
        let mut tracks = node.track("k").await.unwrap().into_stream();
        let call = |()| node.call("k", Request::new("drip").stream("s", Way::Down)).unwrap();
        let mut calls = [(); 2].map(call);
        let mut reader = calls[0].reader("s").unwrap();
        let mut chunks = calls[1].reader("s").map(StreamReader::into_stream).unwrap();
        for name in NAMES {
            assert_eq!(busy(async || reader.next().await).await.unwrap().unwrap(), name);
            assert_eq!(next(&mut chunks).await.unwrap().unwrap(), name);
        }
        timeout(seconds(1), busy(async || track.next().await)).await.unwrap_err();

        node.fail_stop();
        assert_eq!(busy(async || track.next().await).await, Some(Tracked::Left { to: None }));
        assert_eq!(next(&mut tracks).await, Some(Tracked::Left { to: None }));
        assert_eq!(next(&mut tracks).await, None);
        busy(async || reader.next().await).await.unwrap_err();
        next(&mut chunks).await.unwrap().unwrap_err();
        assert!(next(&mut chunks).await.is_none());
    });
}

#[test]
fn streams_end_with_their_reader_or_after_its_first_error() {
    with_client(async |_, node| {
        let topic = node.topic("t");
        let mut watch = node.partition("p").watch(Range::all()).await.unwrap().into_stream();
        let mut tail = topic.tail(Offset::All).await.unwrap().into_stream_with_headers();
        let mut claims = topic.subscribe(Offset::All, 1).await.unwrap().into_stream();
        let mut leaders = node.election("e").observe().into_stream();
        let mut scan = node.partition("p").scan(Range::all()).into_stream();
        let mut range = topic.range(..).into_stream();
        let mut jobs = node.queue::<String>("q").jobs(JobFilter::new()).into_stream();
        write(&node, &NAMES).await;

        for name in NAMES {
            assert_eq!(next(&mut scan).await.unwrap().unwrap().key, name);
            assert_eq!(next(&mut watch).await.unwrap().unwrap().key, name);
            assert_eq!(next(&mut range).await.unwrap().unwrap().body, name);
            assert_eq!(next(&mut tail).await.unwrap().unwrap().0.body, name);
            assert_eq!(next(&mut jobs).await.unwrap().unwrap().payload, name);
            let claim = next(&mut claims).await.unwrap().unwrap();
            assert_eq!(claim.records()[0].body, name);
            claim.ack().await.unwrap();
        }
        assert_eq!(next(&mut leaders).await, Some(Ok(None)));
        for _ in 0..2 {
            assert_eq!(next(&mut scan).await, None);
            assert_eq!(next(&mut range).await, None);
            assert_eq!(next(&mut jobs).await, None);
        }

        node.close().await.unwrap();
        for expected in [Some(true), None] {
            assert_eq!(next(&mut watch).await.map(|item| item.is_err()), expected);
            assert_eq!(next(&mut tail).await.map(|item| item.is_err()), expected);
            assert_eq!(next(&mut claims).await.map(|item| item.is_err()), expected);
            assert_eq!(next(&mut leaders).await.map(|item| item.is_err()), expected);
        }
    });
}

#[test]
fn a_limit_counts_the_records_that_are_already_buffered() {
    with_client(async |_, node| {
        write(&node, &NAMES).await;
        for limit in 0..=4_u8 {
            let mut range = node.topic("t").range(..).limit(2);
            range.next().await.unwrap();
            let rest = range.limit(limit.into()).collect().await.unwrap();
            let bodies: Vec<_> = rest.into_iter().map(|record| record.body).collect();
            assert_eq!(bodies, NAMES[1..][..limit.into()]);
        }
    });
}

#[test]
fn a_range_never_leaves_its_prefix() {
    with_client(async |_, node| {
        let bob = || Range::prefix("bob/");
        assert_eq!(bob(), Range::all().from("bob/").to("bob0"));
        let cases: [(Range, &[&str]); 8] = [
            (bob().from("").to("z"), &["bob/1", "bob/2"]),
            (bob().from("bob/2"), &["bob/2"]),
            (bob().to("bob/2"), &["bob/1"]),
            (bob().from("bob/2").from("a").to("bob/2").to("z"), &["bob/1", "bob/2"]),
            (bob().from("c").to("z"), &[]),
            (bob().from("").to("b"), &[]),
            (Range::prefix(&b"\xff"[..]).from("").to("z"), &[]),
            (Range::all().from("e").from("").to("a").to("b"), &["ada/1"]),
        ];
        let files = node.partition("files");
        for (range, expected) in cases {
            let mut watch = files.watch(range.clone()).await.unwrap();
            for key in ["ada/1", "bob/1", "bob/2", "eve/1"] {
                files.put(key, "").await.unwrap();
            }
            let mut scan = files.scan(range.clone());
            for &key in expected {
                assert_eq!(scan.next().await.unwrap().unwrap().key, key);
                assert_eq!(watch.next().await.unwrap().key, key);
            }
            assert_eq!(scan.next().await, Ok(None), "{range:?}");
            timeout(seconds(1), watch.next()).await.unwrap_err();

            let transaction = node.transaction();
            transaction.put("files", "eve/2", "");
            let items = transaction.scan("files", range.clone()).await.unwrap();
            assert_eq!(items.len(), expected.len(), "{range:?}");
            transaction.commit().await.unwrap();

            assert_eq!(files.delete_range(range).await, Ok(expected.len().try_into().unwrap()));
        }
    });
}
