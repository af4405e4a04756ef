//! The workload of `bench cost`: each kind of call, on simulated hosts. It is a program of its own,
//! so that its counting allocator does not slow the other benchmarks.
//!
//! It prints one line for each kind: the name, the number of calls, their allocations, and their
//! allocated bytes. With `--check` it fails if the allocations of a kind exceed those that are
//! recorded here by more than 5 %.

use std::alloc::System;
use std::hint::black_box;
use std::process::exit;

use bytes::Bytes;
use libring::simulation::{Sim, Simulation};
use libring::{
    Data, Error, HandlerError, Incoming, Job, JobError, Node, Options, Request, WorkerOptions,
};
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
    (Kind::Lock, "lock", 69.1),
    (Kind::Transaction, "transaction", 126.0),
    (Kind::Request, "request", 22.2),
    (Kind::Job, "job", 96.8),
];

type Problem = Box<dyn std::error::Error>;

fn main() {
    let is_check = std::env::args().nth(1).as_deref() == Some("--check");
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

#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
async fn measure(sim: &Sim, is_check: bool) -> Result<(), Problem> {
    let (members, client) = start(sim).await?;
    let mut increases = Vec::new();
    for (kind, name, recorded) in KINDS {
        let callers = if matches!(kind, Kind::PutInMember) { &members[..] } else { &client[..] };
        run(kind, callers, WARM_UP_CALLS).await?;
        callgrind_mark();
        let region = Region::new(ALLOCATOR);
        run(kind, callers, CALLS).await?;
        let used = region.change();
        callgrind_mark();

        let allocations = u32::try_from(used.allocations + used.reallocations)?;
        println!("{name} {CALLS} {allocations} {}", used.bytes_allocated);
        let per_call = f64::from(allocations) / f64::from(CALLS);
        if is_check && per_call > recorded * 1.05 {
            increases.push(format!("{name} from {recorded} to {per_call:.1}"));
        }
    }
    if increases.is_empty() {
        return Ok(());
    }
    let remedy = "remove the new ones, or record them in bench/src/bin/cost.rs";
    Err(format!("allocations per call have risen: {}; {remedy}", increases.join(", ")).into())
}

/// Opens three members, which echo requests, and a client.
async fn start(sim: &Sim) -> Result<([Node; 3], [Node; 1]), Problem> {
    let all = ["a", "b", "c"].map(|name| (name.to_owned(), format!("{name}:7000")));
    let open = async |name: &str| {
        let data = Data::Dir("data".into());
        let options =
            Options { name: name.into(), members: all.to_vec(), data, ..Options::default() };
        sim.on(name, Node::open(options)).await
    };
    let members: [Node; 3] = tokio::try_join!(biased; open("a"), open("b"), open("c"))?.into();
    for (member, (name, _)) in members.iter().zip(&all) {
        let echo = async |request: Incoming| Ok::<_, HandlerError>(request.body().clone());
        sim.on(name, async { member.handle("echo", echo) }).await?;
    }
    let join = all.into_iter().map(|(_, address)| address).collect();
    let client = Node::open(Options { client: true, join, ..Options::default() }).await?;
    Ok((members, [client]))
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
    let (route_key, value) = (Bytes::from(name.clone()), Bytes::from_static(&[7; 64]));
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

const CALLERS: u32 = 64;
const WARM_UP_CALLS: u32 = 4 * CALLERS;
const CALLS: u32 = 32 * CALLERS;
