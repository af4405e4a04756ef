//! Mirrors: their reads, their errors, and their cost. `chaos mirrors` checks them under faults.

use std::time::Duration;

use libring::simulation::Sim;
use libring::{
    Bytes, Change, Data, Error, Expiry, Failure, Limits, Mirror, MirrorError, MirrorOptions, Node,
    Options, Partition, Range, Refused, WatchError,
};
use tokio::time::{sleep, timeout};

use super::quick;
use crate::common::hosts::{client_options, open, seconds, small};

/// A member in memory on the host `m`, and a client on the host `c`.
async fn start(sim: &Sim, limits: Limits) -> (Node, Node) {
    let member = sim.on("m", Node::open(Options { limits, ..member_options() })).await.unwrap();
    (member, sim.on("c", open(client_options(&["m:7000".into()]))).await)
}

fn member_options() -> Options {
    Options { listen: Some("m:7000".into()), data: Data::Memory, ..small() }
}

async fn fill(partition: &Partition, count: usize) {
    let put = |number| Change { key: format!("k{number:03}").into(), value: Some("v".into()) };
    partition.batch((0..count).map(put).collect()).await.unwrap();
}

fn keys(mirror: &Mirror, range: Range) -> Vec<Bytes> {
    mirror.scan(range).unwrap().map(|item| item.key).collect()
}

#[test]
fn a_mirror_has_its_range_in_order() {
    quick().run(async |sim| {
        let (_member, client) = start(&sim, Limits { scan_keys: 50, ..Limits::default() }).await;
        let partition = client.partition("p");
        fill(&partition, 200).await;
        partition.put("other", "v").await.unwrap();
        let mirror = partition.mirror(Range::prefix("k")).await.unwrap();

        let mut all: Vec<Bytes> = (0..200).map(|number| format!("k{number:03}").into()).collect();
        assert_eq!((mirror.len(), keys(&mirror, Range::all())), (Ok(200), all.clone()));
        assert_eq!(keys(&mirror, Range::all().from("k010").to("k150").limit(70)), all[10..80]);
        assert!(keys(&mirror, Range::all().from("k150").to("k010")).is_empty());
        all.reverse();
        assert_eq!(keys(&mirror, Range::all().reverse()), all);
        assert_eq!(keys(&mirror, Range::prefix("k0").reverse().limit(65)), all[100..165]);
        assert_eq!(mirror.get("k007").unwrap(), partition.get("k007").await.unwrap());
        assert_eq!(mirror.get("k200"), Ok(None));
        assert_eq!(mirror.get("other"), Err(MirrorError::OutOfRange));
        for outside in [Range::prefix("j"), Range::all().from("l")] {
            assert_eq!(mirror.scan(outside).unwrap_err(), MirrorError::OutOfRange);
        }
    });
}

#[test]
fn changed_reports_each_new_state_and_nothing_else() {
    quick().run(async |sim| {
        let (_member, client) = start(&sim, Limits::default()).await;
        let partition = client.partition("p");
        let mirror = partition.mirror(Range::prefix("k")).await.unwrap();
        partition.put("other", "v").await.unwrap();
        assert!(timeout(seconds(20), mirror.changed()).await.is_err());

        let revision = partition.put_with_ttl("k", "v", seconds(5)).await.unwrap();
        mirror.refresh().await.unwrap();
        assert_eq!(mirror.changed().await, Ok(revision), "the change preceded the call");
        assert!(mirror.changed().await.unwrap() > revision);
        assert_eq!(mirror.is_empty(), Ok(true), "the key has expired");
    });
}

#[test]
fn an_outage_fails_only_the_reads_of_a_mirror_with_a_bound() {
    quick().run(async |sim| {
        let (member, client) = start(&sim, Limits { history_bytes: 0, ..Limits::default() }).await;
        let partition = client.partition("p");
        fill(&partition, 1).await;
        let lasting = partition.mirror(Range::all()).await.unwrap();
        let options = MirrorOptions::new().max_staleness(seconds(1));
        let bounded = partition.mirror_with(Range::all(), options).await.unwrap();
        for _ in 0..600 {
            sleep(Duration::from_millis(50)).await;
            assert_eq!(bounded.len(), Ok(1));
        }

        sim.partition(&["c"], &["m"]);
        for count in 2..50 {
            fill(&member.partition("p"), count).await;
        }
        assert_eq!(lasting.refresh().await, Err(MirrorError::Call(Failure::Deadline.into())));
        assert!(lasting.staleness().unwrap() >= Options::default().deadline);
        assert_eq!(lasting.len(), Ok(1));
        assert!(matches!(bounded.get("k000"), Err(MirrorError::Stale { .. })));

        sim.heal();
        for mirror in [lasting, bounded] {
            mirror.with_deadline(seconds(60)).refresh().await.unwrap();
            assert_eq!(mirror.len(), Ok(49), "the mirror has reloaded");
        }
    });
}

#[test]
fn expired_keys_are_hidden_during_an_outage() {
    quick().run(async |sim| {
        let (member, client) = start(&sim, Limits { scan_keys: 2, ..Limits::default() }).await;
        let partition = member.partition("p");
        partition.put("lasting", "v").await.unwrap();
        partition.put_with("up", "v", Expiry::WhileUp).await.unwrap();
        partition.put_with_ttl("loaded", "v", seconds(10)).await.unwrap();
        let mirror = client.partition("p").mirror(Range::all()).await.unwrap();
        partition.put_with_ttl("counter", "1", seconds(20)).await.unwrap();
        partition.increment("counter", 1).await.unwrap();
        mirror.refresh().await.unwrap();

        sim.partition(&["c"], &["m"]);
        sleep(seconds(9)).await;
        let begun = mirror.scan(Range::all()).unwrap();
        assert_eq!((mirror.len(), mirror.get("loaded").unwrap().is_some()), (Ok(4), true));
        sleep(seconds(2)).await;
        assert_eq!((mirror.len(), mirror.get("loaded"), begun.count()), (Ok(3), Ok(None), 4));
        sleep(seconds(10)).await;
        assert_eq!(keys(&mirror, Range::all()), ["lasting", "up"]);
        assert_eq!(keys(&mirror, Range::all().limit(1)), ["lasting"]);
    });
}

#[test]
fn a_mirror_that_outgrows_its_limit_ends() {
    quick().run(async |sim| {
        let (_member, client) = start(&sim, Limits::default()).await;
        let (partition, options) = (client.partition("p"), MirrorOptions::new().max_bytes(1000));
        let mirror = partition.mirror_with(Range::all(), options).await.unwrap();
        fill(&partition, 10).await;

        let error = mirror.changed().await.unwrap_err();
        assert!(matches!(error, MirrorError::TooLarge { max_bytes: 1000, .. }), "{error}");
        assert_eq!(mirror.get("k000"), Err(error.clone()));
        assert_eq!(partition.mirror_with(Range::all(), options).await.unwrap_err(), error);
    });
}

#[test]
fn a_mirror_ends_with_its_node_and_with_its_cluster() {
    quick().run(async |sim| {
        let (member, client) = start(&sim, Limits::default()).await;
        let embedded = member.partition("p").mirror(Range::all()).await.unwrap();
        let remote = client.partition("p").mirror(Range::all()).await.unwrap();

        let (changed, closed) = tokio::join!(biased; embedded.changed(), member.clone().close());
        assert_eq!((changed, closed), (Err(MirrorError::Closed), Ok(())));
        assert_eq!(embedded.get("k"), Err(MirrorError::Closed));
        let late = member.partition("p").mirror(Range::all()).await;
        assert_eq!(late.unwrap_err(), MirrorError::Closed);

        let _other = sim.on("m", Node::open(member_options())).await.unwrap();
        assert_eq!(remote.changed().await, Err(MirrorError::Replaced));
        assert_eq!(remote.get("k"), Err(MirrorError::Replaced));
    });
}

/// The address `m:7000` stands for a host name or a load balancer. The member's own address leads
/// nowhere, as that of a deleted pod.
#[test]
fn long_waits_end_when_only_the_join_address_leads_to_another_cluster() {
    let join = ["m:7000".to_owned()];
    let weightless = Options { listen: Some("c:7000".into()), weight: 0, ..member_options() };
    let nodes = [
        client_options(&join),
        client_options(&["gone:7000".into(), "m:7000".into()]),
        Options { single_connection: true, ..client_options(&join) },
        Options { deadline: seconds(3600), ..client_options(&join) },
        Options { name: "c".into(), join: join.to_vec(), gossip: false, ..weightless },
    ];
    for options in nodes {
        quick().run(async |sim| {
            for host in ["c", "pod"] {
                sim.on(host, async {}).await;
            }
            sim.partition(&["c"], &["pod"]);
            let advertise = Some("pod:7000".to_owned());
            let old = Options { advertise, gossip: false, ..member_options() };
            let old = sim.on("m", Node::open(old)).await.unwrap();
            let node = sim.on("c", open(options.clone())).await;
            let mirror = node.partition("p").mirror(Range::all()).await.unwrap();
            let mut watch = node.partition("p").watch(Range::all()).await.unwrap();
            let pool = node.semaphore("pool", 1).with_lease(seconds(3600));
            let pool = pool.with_wait(seconds(3600));
            pool.acquire_as("other").await.unwrap();

            old.close().await.unwrap();
            let new = Node::builder(member_options()).start_alone(true);
            let _new = sim.on("m", new.open()).await.unwrap();
            let waits =
                async { tokio::join!(biased; mirror.changed(), watch.next(), pool.acquire()) };
            let (changed, watched, acquired) = timeout(seconds(60), waits).await.unwrap();
            assert_eq!(changed, Err(MirrorError::Replaced));
            assert_eq!(watched, Err(WatchError::Call(Failure::Deadline.into())));
            assert_eq!(acquired.map(drop), Err(Failure::Deadline.into()));
        });
    }
}

#[test]
fn a_join_address_of_another_cluster_ends_no_mirror_whose_own_is_only_briefly_away() {
    quick().run(async |sim| {
        let member = sim.on("m", Node::open(member_options())).await.unwrap();
        let options = client_options(&["m:7000".into(), "x:7000".into()]);
        let options = Options { deadline: seconds(1), ..options };
        let client = sim.on("c", open(options)).await;
        let mirror = client.partition("p").mirror(Range::all()).await.unwrap();
        let other = Options { listen: Some("x:7000".into()), ..member_options() };
        let _other = sim.on("x", Node::open(other)).await.unwrap();

        for _ in 0..3 {
            sleep(seconds(30)).await;
            sim.partition(&["c"], &["m"]);
            sleep(seconds(15)).await;
            sim.heal();
        }
        let revision = member.partition("p").put("k", "v").await.unwrap();
        assert_eq!(mirror.changed().await, Ok(revision));
    });
}

#[test]
fn reads_make_no_call_and_neither_does_a_mirror_that_has_ended() {
    quick().run(async |sim| {
        let (member, _client) = start(&sim, Limits::default()).await;
        let partition = member.partition("p");
        fill(&partition, 1).await;
        let dropped = partition.mirror(Range::all()).await.unwrap();
        let closed = partition.mirror(Range::all()).await.unwrap();
        let calls = async || member.metrics().await.unwrap().calls;

        let (first, before) = (calls().await, calls().await);
        assert!((0..10_000).all(|_| closed.get("k000").unwrap().is_some()));
        assert_eq!(calls().await.answered - before.answered, before.answered - first.answered);

        drop(dropped);
        closed.close();
        assert_eq!(closed.refresh().await, Err(MirrorError::Closed));
        sleep(seconds(10)).await;
        assert_eq!(calls().await.open, 0);
    });
}

#[test]
fn invalid_options_are_refused() {
    quick().run(async |sim| {
        let (member, _client) = start(&sim, Limits::default()).await;
        let (all, default) = (Range::all(), MirrorOptions::new());
        let cases = [
            ("p", all.clone().reverse(), default),
            ("p", all.clone().limit(1), default),
            ("p", all.clone(), default.max_staleness(Duration::from_millis(999))),
            ("", all, default),
        ];
        for (name, range, options) in cases {
            let error = member.partition(name).mirror_with(range, options).await.unwrap_err();
            assert!(matches!(error, MirrorError::Call(Error::Refused(Refused::Invalid { .. }))));
        }
    });
}

/// Released programs keep a cache in this way.
#[test]
fn a_watch_can_follow_a_long_scan_on_a_busy_shard() {
    for (pause, is_retained) in [(20, true), (40, false)] {
        quick().run(async |sim| {
            let limits = Limits { scan_keys: 10, history_bytes: 1 << 10, ..Limits::default() };
            let (_member, client) = start(&sim, limits).await;
            let partition = client.partition("p");
            fill(&partition, 30).await;
            let mut scan = partition.scan(Range::all());
            scan.next().await.unwrap();
            let revision = partition.put("k000", "new").await.unwrap();
            fill(&client.partition("busy"), 100).await;
            while scan.next().await.unwrap().is_some() {}
            sleep(seconds(pause)).await;

            let mut watch = partition.watch_after(Range::all(), scan.revision().unwrap()).unwrap();
            let first = watch.next().await.ok().map(|changed| changed.revision);
            assert_eq!(first, is_retained.then_some(revision));
        });
    }
}
