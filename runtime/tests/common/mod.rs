//! Shared code for the tests of whole nodes.
#![allow(dead_code, reason = "each test executable uses its part")]

pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod log_capture;
#[allow(unreachable_pub, reason = "the end-to-end tests use it too")]
#[path = "../../../tests/src/ports.rs"]
mod ports;
pub(crate) mod proxy;
pub(crate) mod split;
pub(crate) mod tap;

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use ports::Ports;
use proxy::Proxy;

use libring::simulation::{Simulation, embedding};
use libring::{Data, Node, Options, Timers};

/// Runs a test in virtual time. Its nodes share one simulated host.
pub(crate) fn simulate(test: impl AsyncFn()) {
    Simulation::new().tick(Duration::from_millis(5)).run(async |_| test().await);
}

/// Addresses that are reserved until the calling test ends. In a simulation, each call returns the
/// same ones.
pub(crate) fn free_addresses(count: usize) -> Vec<String> {
    if embedding::is_active() {
        return (1..=count).map(|k| format!("127.0.0.1:{}", 7000 + k)).collect();
    }
    thread_local!(static RESERVED: RefCell<Vec<Ports>> = RefCell::default());
    let ports = Ports::reserve(count.try_into().unwrap());
    let addresses = (0..count).map(|k| ports.address(k)).collect();
    RESERVED.with_borrow_mut(|reserved| reserved.push(ports));
    addresses
}

/// Options for the members `n1` to `n<count>` of a cluster. Each has a directory under `dir`, or
/// runs in memory if `dir` is `None`. None leaves on close, so a close imitates a failure.
pub(crate) fn members(count: usize, dir: Option<&Path>) -> Vec<Options> {
    let addresses = free_addresses(count);
    let name = |n: usize| format!("n{}", n + 1);
    let members: Vec<_> = addresses.iter().enumerate().map(|(n, a)| (name(n), a.clone())).collect();
    let options = |n: usize| Options {
        name: name(n),
        members: members.clone(),
        data: dir.map_or(Data::Memory, |dir| Data::Dir(dir.join(name(n)))),
        leave_on_close: Some(Duration::ZERO),
        ..quick()
    };
    (0..count).map(options).collect()
}

/// Puts a proxy in front of each member, in order. The other members and the cluster's member list
/// have only the proxy's address; otherwise members would bypass the proxy once they learn the real
/// address.
pub(crate) async fn behind_proxies(members: &mut [Options]) -> Vec<Proxy> {
    let reals = free_addresses(members.len());
    let mut proxies = Vec::new();
    for (options, real) in members.iter_mut().zip(reals) {
        let own = options.members.iter().find(|(name, _)| *name == options.name).unwrap();
        proxies.push(Proxy::new(&own.1, real.clone()).await);
        options.advertise = Some(own.1.clone());
        options.listen = Some(real);
    }
    proxies
}

/// Options for a client of these members.
pub(crate) fn client(members: &[Options]) -> Options {
    let join = members[0].members.iter().map(|(_, address)| address.clone()).collect();
    Options { client: true, join, name: "client".into(), ..quick() }
}

/// Options for a cluster of one, with its data in `dir`.
pub(crate) fn alone(dir: &Path) -> Options {
    Options { data: Data::Dir(dir.to_path_buf()), ..quick() }
}

/// Options with fewer shards and shorter timers than in production, to keep tests fast.
pub(crate) fn quick() -> Options {
    Options {
        shards: 4,
        timers: Timers {
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            heartbeat: Duration::from_millis(40),
            handshake: Duration::from_secs(1),
            ..Timers::default()
        },
        ..Options::default()
    }
}

/// Opens all members concurrently, because a new cluster starts only when all initial members have
/// met.
pub(crate) async fn open_all(options: &[Options]) -> Vec<Node> {
    let opening: Vec<_> = options.iter().cloned().map(|o| tokio::spawn(Node::open(o))).collect();
    let mut nodes = Vec::new();
    for node in opening {
        let up = tokio::time::timeout(Duration::from_secs(30), node).await;
        nodes.push(up.expect("up in time").unwrap().unwrap());
    }
    nodes
}

/// Opens a cluster of one in memory, with the default timers and a deadline of a minute.
pub(crate) async fn one(shards: u32) -> Node {
    let deadline = Duration::from_secs(60);
    let options = Options { data: Data::Memory, shards, deadline, ..Options::default() };
    Node::open(options).await.unwrap()
}

/// Opens a cluster of one in memory, with the [`quick`] options.
pub(crate) async fn in_memory() -> Node {
    Node::open(Options { data: Data::Memory, ..quick() }).await.unwrap()
}

pub(crate) async fn close(nodes: Vec<Node>) {
    for node in nodes {
        node.close().await.unwrap();
    }
}

/// Polls until `attempt` returns a value. For states that no event reports.
pub(crate) async fn poll<T>(
    what: &str,
    limit: Duration,
    attempt: impl AsyncFn() -> Option<T>,
) -> T {
    let polling = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let polled = tokio::time::timeout(limit, polling).await;
    polled.unwrap_or_else(|_| panic!("timed out waiting until {what}"))
}

/// Polls until a condition holds.
pub(crate) async fn until(what: &str, limit: Duration, holds: impl AsyncFn() -> bool) {
    poll(what, limit, async || holds().await.then_some(())).await;
}

/// Waits until each node's hash ring contains `members` members.
pub(crate) async fn linked(nodes: &[Node], members: usize, limit: Duration) {
    let is_complete = |node: &Node| node.ring().owners(0, members).len() == members;
    until("each ring has all members", limit, async || nodes.iter().all(is_complete)).await;
}
