//! The phases of a run: chaos, a rolling restart, stalled workers, and the checks of what is left.
//! Three programs embed the members, and two are clients. With shared members, each of the three
//! machines runs two such programs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use libring::errors::SemaphoreError;
use libring::simulation::Sim;
use libring::{Claim, Data, Error, Node, OpenError, Options, ProcessorSettings};
use tokio::time::sleep;

use crate::journal::{Event, Journal};
use crate::workloads::{KEYS, Life, number};
use crate::{checker, steady};

/// What the scenario and the hosts share.
#[derive(Default)]
pub(crate) struct Control {
    pub(crate) is_shared: bool,
    /// Whether the programs no longer close their nodes at random.
    pub(crate) is_calm: Cell<bool>,
    pub(crate) is_ending: Cell<bool>,
    /// The program that is to close and reopen. It resets this when it is ready again.
    restart: Cell<Option<&'static str>>,
    /// The nodes whose programs have ended all calls and dropped all other handles.
    idle: RefCell<BTreeMap<&'static str, Node>>,
}

pub(crate) async fn run(sim: Sim, is_shared: bool) -> Result<(), String> {
    let journal = Journal::new(sim.clone());
    let control = Rc::new(Control { is_shared, ..Control::default() });
    let second_workers = if is_shared { &SECOND_WORKERS[..] } else { &[] };
    for (index, host) in MEMBERS.into_iter().chain(CLIENTS).enumerate() {
        let (journal, control) = (journal.clone(), Rc::clone(&control));
        let second = second_workers.get(index).copied();
        sim.host(host, move || machine(host, second, journal.clone(), Rc::clone(&control)));
    }
    sleep(seconds(2)).await;
    sim.chaos(seconds(60)).await;
    control.is_calm.set(true);
    // These pauses outlast the wait for a lock, but not its lease.
    for client in CLIENTS.repeat(2) {
        sleep(seconds(4)).await;
        sim.pause(client, seconds(6));
    }
    sleep(seconds(15)).await;
    let observer = tokio::spawn(observe(Node::open(options("a")).await.unwrap(), journal.clone()));
    journal.record(Event::Calm);
    for &member in MEMBERS.iter().chain(second_workers) {
        control.restart.set(Some(member));
        until("a member has not restarted", async || control.restart.get().is_none()).await;
        sleep(seconds(2)).await;
    }
    CLIENTS.into_iter().for_each(|client| sim.stall(client, seconds(8)));
    sleep(seconds(12)).await;
    control.is_ending.set(true);
    let programs = MEMBERS.len() + CLIENTS.len() + second_workers.len();
    until("a call has not ended", async || control.idle.borrow().len() == programs).await;
    let nodes: Vec<Node> = control.idle.borrow().values().cloned().collect();
    observer.abort();
    check_stop(&nodes[0]).await;
    check_remains(&nodes, &journal).await;
    let client = control.idle.borrow()[CLIENTS[0]].clone();
    steady::check(&sim, CLIENTS[0], &client).await;
    checker::check(&journal.entries(), !is_shared)
}

async fn machine(
    host: &'static str,
    second: Option<&'static str>,
    journal: Journal,
    control: Rc<Control>,
) {
    let first = program(host, host, &journal, &control);
    match second {
        Some(name) => _ = tokio::join!(biased; first, program(host, name, &journal, &control)),
        None => first.await,
    }
}

async fn program(host: &str, name: &'static str, journal: &Journal, control: &Rc<Control>) {
    let is_shared = control.is_shared && MEMBERS.contains(&host);
    loop {
        let node = match Node::builder(options(host)).shared(is_shared).open().await {
            Err(OpenError::Unreachable { .. }) => continue,
            opened => opened.unwrap(),
        };
        let life = Life::new(&node, journal, control, CLIENTS.contains(&host));
        let lifetime = life.up_to(Duration::from_secs(120));
        let close = async {
            if control.restart.get() == Some(name) {
                until("a member is not ready", async || node.readiness().is_ok()).await;
                control.restart.set(None);
            }
            let end = journal.sim.now() + lifetime;
            let is_due = || !control.is_calm.get() && journal.sim.now() > end;
            while !is_due() && control.restart.get() != Some(name) {
                if control.is_ending.get() {
                    return false;
                }
                sleep(Duration::from_millis(100)).await;
            }
            life.close().await;
            true
        };
        if let ((), false) = tokio::join!(biased; life.work(), close) {
            control.idle.borrow_mut().insert(name, node);
            return pending().await;
        }
    }
}

pub(crate) fn options(host: &str) -> Options {
    let address = |member| format!("{member}:7000");
    let options = Options { name: host.into(), deadline: seconds(5), ..Options::default() };
    if CLIENTS.contains(&host) {
        return Options { client: true, join: MEMBERS.map(address).into(), ..options };
    }
    let members = MEMBERS.map(|member| (member.to_owned(), address(member))).into();
    Options { members, shards: 2, data: Data::Dir("data".into()), hold_requests: true, ..options }
}

async fn observe(node: Node, journal: Journal) {
    let mut observer = node.election("election").observe();
    while let Ok(leader) = observer.next().await {
        leader.iter().for_each(|leader| journal.record(Event::Observed { token: leader.token.0 }));
    }
}

/// Checks that a handler which `stop` interrupts costs its job no attempt.
async fn check_stop(node: &Node) {
    node.topic("slow").commit("job").await.unwrap();
    for _ in 0..2 {
        let (charges, mut charged) = tokio::sync::mpsc::unbounded_channel();
        let hang = move |claim: Claim| {
            charges.send(claim.reclaims).unwrap();
            pending()
        };
        let settings = ProcessorSettings::new(&["slow"]).shared();
        let worker = node.processor_with("slow", settings, hang).await.unwrap();
        assert_eq!(charged.recv().await, Some(0), "a stop has cost a job an attempt");
        worker.stop_within(seconds(1)).await;
    }
}

/// Checks that no node renews or waits for anything, and records the final state.
async fn check_remains(nodes: &[Node], journal: &Journal) {
    let node = &nodes[0];
    until("a node holds or awaits a lease that no program has", async || {
        let lock = node.lock("lock").read().await;
        let permit = node.semaphore("permit", 1).read().await;
        let long = node.semaphore("long", 1).read().await;
        let election = node.election("election").read().await;
        [lock, permit, long, election].iter().all(|info| match info {
            Ok(info) => info.active + info.waiting == 0,
            Err(error) => matches!(error, Error::Semaphore(SemaphoreError::NotFound)),
        })
    })
    .await;
    let life = Life::new(node, journal, &Rc::default(), true);
    let worker = life.start_worker().await.unwrap();
    node.wait_for_procs(&["work"], seconds(300)).await.unwrap();
    worker.stop().await;
    life.finish_queue().await.unwrap();
    for key in 0..KEYS {
        assert!(life.get(key).await, "a key cannot be read");
        assert!(life.append(key, (key + 1) % KEYS).await, "a list is still locked");
    }
    let output = node.topic("done").range(..).collect().await.unwrap();
    for node in nodes {
        until("a call or request is left in a node", async || {
            let metrics = node.metrics().await.unwrap();
            metrics.calls.open + metrics.requests_waiting == 0
        })
        .await;
    }
    journal.record(Event::Output { jobs: output.iter().map(|job| number(&job.body)).collect() });
}

pub(crate) async fn until(problem: &str, is_done: impl AsyncFn() -> bool) {
    for _ in 0..600 {
        if is_done().await {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("{problem} after a minute");
}

pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub(crate) const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
/// The names of the programs that share the members with the first ones.
const SECOND_WORKERS: [&str; 3] = ["m1-second", "m2-second", "m3-second"];
pub(crate) const CLIENTS: [&str; 2] = ["a", "b"];
