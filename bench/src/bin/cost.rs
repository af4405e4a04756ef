//! The workload of `bench cost`: each kind of call, on simulated hosts. It is a program of its own,
//! so that its counting allocator does not slow the other benchmarks.
//!
//! It prints one line for each kind: the name, the number of calls, their allocations and
//! allocated bytes, and the Raft entries and the commands that they have caused. With `--check` it
//! fails if the allocations of a kind exceed those that are recorded here by more than 5 %, and
//! omits the kinds that have no record.

use std::alloc::System;
use std::hint::black_box;
use std::process::exit;
use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::Role;
use libring::simulation::{Sim, Simulation};
use libring::{
    Data, Error, HandlerError, Incoming, Job, JobError, JobOptions, Node, Options, Queue,
    QueueSettings, Request, Revision, WorkerOptions,
};
use ring_core::call::Reply;
use ring_core::reader::MirrorReader;
use ring_core::shard::command::{Changed, Page};
use ring_core::store::{Store, View, WriteBatch};
use ring_core::time::Instant;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Put,
    PutInMember,
    Get,
    Lock,
    Transaction,
    Request,
    Job,
}

/// Each kind, with its name and its allocations per call, which are the same in every profile.
const KINDS: [(Kind, &str, f64); 7] = [
    (Kind::Put, "put", 26.8),
    (Kind::PutInMember, "put-in-member", 39.4),
    (Kind::Get, "get", 13.2),
    (Kind::Lock, "lock", 68.8),
    (Kind::Transaction, "transaction", 126.0),
    (Kind::Request, "request", 22.2),
    (Kind::Job, "job", 96.8),
];

/// Three members, which echo requests, and a client.
struct Cluster {
    members: [Node; 3],
    client: [Node; 1],
}

type Problem = Box<dyn std::error::Error>;

fn main() {
    let is_check = std::env::args().nth(1).as_deref() == Some("--check");
    if !is_check && let Err(error) = count_table_gets().and_then(|()| count_mirrors()) {
        eprintln!("cost: {error}");
        exit(1)
    }
    libring::bench::disable_call_records();
    // The scenario exits, because a simulation would run it again to check its determinism.
    Simulation::new().seed(1).run::<()>(async |sim| match measure(&sim, is_check).await {
        Ok(()) => exit(0),
        Err(error) => {
            eprintln!("cost: {error}");
            exit(1)
        }
    });
}

/// Measures the lookup of a key in the tables of a store on disk, which simulated hosts lack.
fn count_table_gets() -> Result<(), Problem> {
    let dir = tempfile::tempdir()?;
    let keys: Vec<Bytes> = (0..CALLS).map(|number| format!("{number:020}").into()).collect();
    let mut store = libring::bench::open_store(dir.path())?;
    let writes = keys.iter().map(|key| (key.clone(), Some(VALUE))).collect();
    store.write(WriteBatch { writes, whole: true })?;
    store.sync()?;
    drop(store);

    let store = libring::bench::open_store(dir.path())?;
    let read_all = || -> Result<(), Problem> {
        for key in &keys {
            black_box(store.get(key)?.ok_or("the store has lost a key")?);
        }
        Ok(())
    };
    read_all()?;
    count_alone("get-from-table", read_all)
}

/// Measures a change of a small and of a large mirror, while an iteration holds the previous state.
fn count_mirrors() -> Result<(), Problem> {
    let key = |number: u32| Bytes::from(format!("{number:020}"));
    let now = Instant::default();
    for keys in [1_000, 1_000_000] {
        let mut reader = MirrorReader::new(Bytes::new(), None, u64::MAX, None);
        let answer = |reader: &mut MirrorReader, reply| -> Result<(), Problem> {
            let call = reader.poll(now).ok_or("the mirror makes no call")?;
            Ok(reader.on_reply(now, call.id, reply).map_err(|end| format!("{end:?}"))?)
        };
        let opened = Reply::Changes { changes: Vec::new(), upto: Revision(0), expiries: None };
        answer(&mut reader, opened.clone())?;
        let watch = reader.poll(now).ok_or("the mirror does not watch")?;
        let items = (0..keys).map(|number| (key(number), VALUE, Revision(0))).collect();
        let page = Page { items, more: false, revision: Revision(0) };
        answer(&mut reader, Reply::Page { page, cursor: None, age: None, expiries: None })?;
        reader.on_reply(now, watch.id, opened).map_err(|end| format!("{end:?}"))?;

        count_alone(&format!("change-in-mirror-of-{keys}"), || {
            for number in 1..=CALLS {
                let _iteration = reader.copy();
                let (revision, key) = (Revision(number.into()), key(number * 7919 % keys));
                let changes = vec![Changed { revision, key, value: Some(VALUE) }];
                answer(&mut reader, Reply::Changes { changes, upto: revision, expiries: None })?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Measures `CALLS` calls that need no cluster.
#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
fn count_alone(name: &str, work: impl FnOnce() -> Result<(), Problem>) -> Result<(), Problem> {
    callgrind_mark();
    let region = Region::new(ALLOCATOR);
    work()?;
    let used = region.change();
    callgrind_mark();
    let allocations = used.allocations + used.reallocations;
    println!("{name} {CALLS} {allocations} {} 0 0", used.bytes_allocated);
    Ok(())
}

async fn measure(sim: &Sim, is_check: bool) -> Result<(), Problem> {
    let cluster = start(sim, ["a", "b", "c"], Options::default().shards).await?;
    let Cluster { members, client } = &cluster;
    let mut increases = Vec::new();
    for (kind, name, recorded) in KINDS {
        let callers = if matches!(kind, Kind::PutInMember) { &members[..] } else { &client[..] };
        run(kind, callers, WARM_UP_CALLS).await?;
        let per_call = count(&cluster, name, CALLS, run(kind, callers, CALLS)).await?;
        if is_check && per_call > recorded * 1.05 {
            increases.push(format!("{name} from {recorded} to {per_call:.1}"));
        }
    }
    if !is_check {
        complete_children(&cluster).await?;
        complete_beside_waiters(&cluster).await?;
        // Idle work counts too, so only one cluster runs at a time.
        for node in cluster.client.into_iter().chain(cluster.members) {
            node.close().await?;
        }
        let wide = start(sim, ["d", "e", "f"], 96).await?;
        run(Kind::Put, &wide.client, WARM_UP_CALLS).await?;
        count(&wide, "put-96-shards", CALLS, run(Kind::Put, &wide.client, CALLS)).await?;
    }
    if increases.is_empty() {
        return Ok(());
    }
    let remedy = "remove the new ones, or record them in bench/src/bin/cost.rs";
    Err(format!("allocations per call have risen: {}; {remedy}", increases.join(", ")).into())
}

/// Measures work that consists of `calls` calls. Returns the allocations of one.
#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
async fn count(
    cluster: &Cluster,
    name: &str,
    calls: u32,
    work: impl Future<Output = Result<(), Problem>>,
) -> Result<f64, Problem> {
    let (entries_before, commands_before) = written(cluster).await?;
    callgrind_mark();
    let region = Region::new(ALLOCATOR);
    work.await?;
    let used = region.change();
    callgrind_mark();

    let allocations = u32::try_from(used.allocations + used.reallocations)?;
    let (entries, commands) = written(cluster).await?;
    let entries = entries - entries_before;
    let commands = commands - commands_before;
    println!("{name} {calls} {allocations} {} {entries} {commands}", used.bytes_allocated);
    Ok(f64::from(allocations) / f64::from(calls))
}

/// The numbers of entries and of commands that the cluster has committed.
async fn written(cluster: &Cluster) -> Result<(u64, u64), Error> {
    let mut entries = 0;
    let mut commands = 0;
    for member in &cluster.members {
        let groups = member.status(member.whoami()).await?.groups;
        let led = groups.iter().filter(|group| group.role == Role::Leader);
        entries += led.map(|group| group.commit.0).sum::<u64>();
        commands += member.activity(member.whoami()).await?.writes_served;
    }
    Ok((entries, commands))
}

/// Measures the completion of children, in small and in large families.
async fn complete_children(cluster: &Cluster) -> Result<(), Problem> {
    for siblings in [100, 999] {
        let name = format!("child-of-{siblings}");
        let queue = keeping_queue(&cluster.client[0], &name).await?;
        let families = CALLS / siblings;
        for _ in 0..families {
            let children = (0..siblings).map(|_| (VALUE, JobOptions::new()));
            queue.add_with(VALUE, JobOptions::new().children(children)).await?;
        }
        count(cluster, &name, families * (siblings + 1), complete_all(&queue)).await?;
    }
    Ok(())
}

/// Measures the completion of jobs while callers wait for other jobs of the same queue.
async fn complete_beside_waiters(cluster: &Cluster) -> Result<(), Problem> {
    for waiters in [1000, 10_000] {
        let name = format!("beside-{waiters}-waits");
        let queue = keeping_queue(&cluster.client[0], &name).await?;
        for _ in 0..CALLS / CALLERS {
            queue.add_many((0..CALLERS).map(|_| (VALUE, JobOptions::new()))).await?;
        }
        let mut waits = JoinSet::new();
        while waits.len() < waiters {
            let delayed = (0..1000).map(|_| (VALUE, JobOptions::new().delay(HOUR)));
            for id in queue.add_many(delayed).await?.ids {
                let queue = queue.clone();
                waits.spawn(async move { queue.wait(id, HOUR).await });
            }
        }
        // In virtual time, this lets every wait reach the shard's leader.
        tokio::time::sleep(Duration::from_millis(200)).await;
        count(cluster, &name, CALLS, complete_all(&queue)).await?;
        if waits.try_join_next().is_some() {
            return Err("a wait has ended before its job".into());
        }
    }
    Ok(())
}

async fn keeping_queue(node: &Node, name: &str) -> Result<Queue, Error> {
    let queue = node.queue(name);
    queue.configure(QueueSettings::new().keep_completed(HOUR)).await?;
    Ok(queue)
}

/// Completes every job that is due, with a result.
async fn complete_all(queue: &Queue) -> Result<(), Problem> {
    let options = WorkerOptions::new().concurrency(CALLERS.try_into()?);
    let worker = queue.work(options, async |job: Job| Ok(job.set_result(VALUE)?)).await?;
    queue.wait_until_done(HOUR).await?;
    worker.stop().await;
    Ok(())
}

async fn start(sim: &Sim, hosts: [&str; 3], shards: u32) -> Result<Cluster, Problem> {
    let all = hosts.map(|name| (name.to_owned(), format!("{name}:7000")));
    let open = async |name: &str| {
        let data = Data::Dir("data".into());
        let options = Options {
            name: name.into(),
            members: all.to_vec(),
            data,
            shards,
            ..Options::default()
        };
        sim.on(name, Node::open(options)).await
    };
    let members: [Node; 3] =
        tokio::try_join!(biased; open(hosts[0]), open(hosts[1]), open(hosts[2]))?.into();
    for (member, (name, _)) in members.iter().zip(&all) {
        let echo = async |request: Incoming| Ok::<_, HandlerError>(request.body().clone());
        sim.on(name, async { member.handle("echo", echo) }).await?;
    }
    let join = all.into_iter().map(|(_, address)| address).collect();
    let client = Node::open(Options { client: true, join, ..Options::default() }).await?;
    Ok(Cluster { members, client: [client] })
}

/// Makes `calls` calls, with [`CALLERS`] in flight, which are divided among the nodes.
async fn run(kind: Kind, nodes: &[Node], calls: u32) -> Result<(), Problem> {
    let worker = match kind {
        Kind::Job => Some(start_worker(&nodes[0]).await?),
        Kind::Put | Kind::PutInMember | Kind::Get => None,
        Kind::Lock | Kind::Transaction | Kind::Request => None,
    };
    let mut callers = JoinSet::new();
    for (caller, node) in (0..CALLERS).zip(nodes.iter().cycle().cloned()) {
        callers.spawn(async move { call(kind, &node, caller, calls / CALLERS).await });
    }
    while let Some(ended) = callers.join_next().await {
        ended??;
    }
    if let Some((worker, mut ran)) = worker {
        for _ in 0..calls {
            ran.recv().await.ok_or("the worker has ended")?;
        }
        worker.stop().await;
    }
    Ok(())
}

/// Starts a worker, which reports each job that it runs.
async fn start_worker(
    node: &Node,
) -> Result<(libring::Worker, mpsc::UnboundedReceiver<()>), Problem> {
    let (report, ran) = mpsc::unbounded_channel();
    let handler = move |_: Job<Bytes>| std::future::ready(report.send(()).map_err(JobError::from));
    let options = WorkerOptions::new().concurrency(CALLERS.try_into()?);
    Ok((node.queue::<Bytes>("jobs").work(options, handler).await?, ran))
}

/// Makes one caller's calls, in its own partition.
async fn call(kind: Kind, node: &Node, caller: u32, calls: u32) -> Result<(), Error> {
    let [name, other] = [caller, caller + CALLERS].map(|number| format!("partition-{number}"));
    let (partition, lock) = (node.partition(&name), node.lock(&name));
    let queue = node.queue::<Bytes>("jobs");
    let keys: Vec<Bytes> = (0..4).map(|number| format!("{number:020}").into()).collect();
    let (route_key, value) = (Bytes::from(name.clone()), VALUE);
    for (_, key) in (0..calls).zip(keys.iter().cycle().cloned()) {
        match kind {
            Kind::Put | Kind::PutInMember => drop(partition.put(key, value.clone()).await?),
            Kind::Get => drop(partition.get(key).await?.expect("the puts have written it")),
            Kind::Lock => lock.exclusive().await?.release().await?,
            Kind::Transaction => {
                let transaction = node.transaction();
                transaction.put(&name, key.clone(), value.clone());
                transaction.put(&other, key, value.clone());
                transaction.commit().await?;
            }
            Kind::Request => {
                node.request(route_key.clone(), Request::new("echo").body(value.clone())).await?;
            }
            Kind::Job => drop(queue.add(value.clone()).await?),
        }
    }
    Ok(())
}

/// `bench cost` makes callgrind write its counts at each call of this function.
#[inline(never)]
fn callgrind_mark() {
    black_box("callgrind_mark");
}

const VALUE: Bytes = Bytes::from_static(&[7; 64]);
const HOUR: Duration = Duration::from_secs(3600);
const CALLERS: u32 = 64;
const WARM_UP_CALLS: u32 = 4 * CALLERS;
const CALLS: u32 = 32 * CALLERS;
