//! Requests and streams when a member dies, is closed, or its connections are cut or fall silent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use libring::errors::{Broken, RequestFailure};
use libring::security::Role;
use libring::{Error, Event, Incoming, Limits, MemberId, Node, Request, Way};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::common::keys::Authority;
use crate::common::proxy::Proxy;
use crate::common::{linked, members, open_all};

/// A timeout that expires only if the test hangs.
const LIMIT: Duration = Duration::from_secs(60);
/// The time allowed for detecting a fault and ending the pending requests: a silent link is dropped
/// after 3 s, and machines can be slow.
const NOTICED: Duration = Duration::from_secs(10);
/// The default request deadline. No request in these tests should reach it.
const DEADLINE: Duration = Duration::from_secs(20);

/// Three members, each reached through a proxy.
struct Cluster {
    nodes: Vec<Node>,
    proxies: Vec<Proxy>,
    silence: Duration,
}

/// The fault injected into the last member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The node is dropped, as if its process had been killed.
    Dropped,
    /// The member shuts down cleanly.
    Closed,
    /// The member keeps running, and all connections are closed.
    Cut,
    /// The member keeps running, and all connections stay open but carry no data.
    Silent,
}

const FATES: [Fate; 4] = [Fate::Dropped, Fate::Closed, Fate::Cut, Fate::Silent];

impl Cluster {
    async fn open(authority: Option<&Authority>, limits: Limits) -> Self {
        let mut options = members(3, None);
        let proxies = crate::common::behind_proxies(&mut options).await;
        for options in &mut options {
            let name = options.name.clone();
            options.keys = authority.map(|authority| authority.keys(Role::Member, &name));
            options.limits = limits.clone();
            options.deadline = DEADLINE;
            // Machines can stall for more than a second, and only an injected fault may break a
            // link.
            options.timers.election_max = Duration::from_millis(750);
        }
        let cluster = Self {
            nodes: open_all(&options).await,
            proxies,
            silence: options[0].timers.election_max * 4,
        };
        linked(&cluster.nodes, 3, LIMIT).await;
        cluster
    }

    /// Injects a fault into the last member. Returns the member if it still runs.
    async fn befalls(&mut self, fate: Fate) -> Option<Node> {
        let last = self.nodes.pop().unwrap();
        match fate {
            Fate::Dropped => drop(last),
            Fate::Closed => last.close().await.unwrap(),
            Fate::Cut => {
                self.cut();
                return Some(last);
            }
            Fate::Silent => {
                self.carry(false);
                return Some(last);
            }
        }
        None
    }

    fn cut(&self) {
        for proxy in &self.proxies {
            proxy.cut();
        }
    }

    /// Pauses the `silent` proxies. Resumes them once `losers` members have lost a link, and all
    /// requests that can fail over have made progress. Datagrams still pass, so gossip shows all
    /// members as alive and only the silent links reveal the fault.
    async fn falls_silent(&self, silent: &[&Proxy], losers: usize, callers: &Callers) {
        let mut losing = JoinSet::new();
        for node in &self.nodes {
            losing.spawn(loses(node.events()));
        }
        for proxy in silent {
            proxy.carry(false);
        }
        // Requests that began before the pause may be stuck until forwarding resumes. Later
        // requests must complete during the pause.
        callers.go_on(Kind::goes_elsewhere).await;
        for _ in 0..losers {
            losing.join_next().await.unwrap().unwrap();
        }
        for proxy in silent {
            proxy.carry(true);
        }
        linked(&self.nodes, 3, LIMIT).await;
        callers.go_on(|_| true).await;
    }

    fn carry(&self, carries: bool) {
        for proxy in &self.proxies {
            proxy.carry(carries);
        }
    }

    async fn close(self, last: Option<Node>) {
        self.carry(true);
        for node in self.nodes.into_iter().chain(last) {
            node.close().await.unwrap();
        }
    }
}

/// A key that this member owns.
fn key_of(node: &Node) -> String {
    let keys = (0..).map(|n: u32| format!("key {n}"));
    keys.into_iter().find(|key| node.is_mine(key)).unwrap()
}

/// Whatever happens to the owner of a key while it handles a request, the request is handled again,
/// by the same or another member, and the handler sees that it is a retry.
#[tokio::test]
async fn a_request_survives_its_owner() {
    for fate in FATES {
        let mut cluster = Cluster::open(None, Limits::default()).await;
        let (begun, mut begins) = mpsc::unbounded_channel();
        for (n, node) in cluster.nodes.iter().enumerate() {
            let begun = begun.clone();
            let handler = move |incoming: Incoming| {
                let begun = begun.clone();
                async move {
                    begun.send((n, incoming.attempt(), incoming.id()))?;
                    if incoming.attempt() == 1 {
                        std::future::pending::<()>().await;
                    }
                    Ok("done")
                }
            };
            node.handle("work", handler).unwrap();
        }
        let (key, caller) = (key_of(&cluster.nodes[2]), cluster.nodes[0].clone());
        let call = tokio::spawn(async move { caller.request(key, Request::new("work")).await });
        let (first, attempt, id) = begins.recv().await.unwrap();
        assert_eq!((first, attempt), (2, 1));
        let last = cluster.befalls(fate).await;
        let response = timeout(NOTICED, call).await.unwrap_or_else(|_| panic!("{fate:?}"));
        assert_eq!(response.unwrap().unwrap().body, "done");
        let (second, attempt, again) = begins.recv().await.unwrap();
        assert!(attempt > 1 && (second < 2 || fate == Fate::Cut), "{fate:?}: by {second}");
        assert_eq!(id, again);
        cluster.close(last).await;
    }
}

/// An at-most-once request whose owner fails ends with an unknown outcome, and is not handled
/// again.
#[tokio::test]
async fn an_at_most_once_request_is_not_handled_again() {
    for fate in FATES {
        let mut cluster = Cluster::open(None, Limits::default()).await;
        let (begun, mut begins) = mpsc::unbounded_channel();
        for node in &cluster.nodes {
            let begun = begun.clone();
            let handler = move |_: Incoming| {
                let begun = begun.clone();
                async move {
                    begun.send(())?;
                    std::future::pending::<()>().await;
                    Ok("")
                }
            };
            node.handle("work", handler).unwrap();
        }
        let (key, caller) = (key_of(&cluster.nodes[2]), cluster.nodes[0].clone());
        let request = Request::new("work").once();
        let call = tokio::spawn(async move { caller.request(key, request).await });
        begins.recv().await.unwrap();
        let last = cluster.befalls(fate).await;
        let result = timeout(NOTICED, call).await.unwrap_or_else(|_| panic!("{fate:?}")).unwrap();
        let unknown = Error::Request(RequestFailure::OutcomeUnknown);
        assert_eq!(result.unwrap_err(), unknown, "{fate:?}");
        assert!(unknown.is_outcome_unknown());
        cluster.close(last).await;
        assert!(begins.try_recv().is_err(), "{fate:?}: handled once");
    }
}

/// A request with streams is not retried: it and its streams end with an error.
#[tokio::test]
async fn streams_break_with_their_owner() {
    for fate in FATES {
        let mut cluster = Cluster::open(None, Limits::default()).await;
        for node in &cluster.nodes {
            let handler = |mut incoming: Incoming| async move {
                let (mut from, mut to) =
                    (incoming.reader("s").unwrap(), incoming.writer("s").unwrap());
                while let Some(part) = from.next().await? {
                    to.write(part).await?;
                }
                Ok("the end")
            };
            node.handle("echo", handler).unwrap();
        }
        let request = Request::new("echo").stream("s", Way::Both);
        let key = key_of(&cluster.nodes[2]);
        let mut call = cluster.nodes[0].call(key, request).unwrap();
        let (mut reader, mut writer) = (call.reader("s").unwrap(), call.writer("s").unwrap());
        writer.write("x").await.unwrap();
        assert_eq!(reader.next().await.unwrap().unwrap(), "x");
        let last = cluster.befalls(fate).await;
        let all = async { (reader.next().await, writer.broken().await, call.response().await) };
        let ended = timeout(NOTICED, all).await.unwrap_or_else(|_| panic!("{fate:?}: open"));
        let unknown = Error::Request(RequestFailure::OutcomeUnknown);
        assert_eq!((ended.0, ended.1), (Err(Broken::Lost), Broken::Lost), "{fate:?}");
        assert_eq!(ended.2.unwrap_err(), unknown, "{fate:?}");
        cluster.close(last).await;
    }
}

/// When a caller is lost (and has not just timed out), its handler is notified, its streams break,
/// and the request's slot is freed.
#[tokio::test]
async fn a_handler_is_cancelled_when_its_caller_is_gone() {
    for fate in FATES {
        let limits = Limits { handlers: 1, ..Limits::default() };
        let mut cluster = Cluster::open(None, limits).await;
        let (begun, mut begins) = mpsc::unbounded_channel();
        let (report, mut reports) = mpsc::unbounded_channel();
        let handler = move |mut incoming: Incoming| {
            let (begun, report) = (begun.clone(), report.clone());
            async move {
                let (mut from, mut to) =
                    (incoming.reader("s").unwrap(), incoming.writer("s").unwrap());
                begun.send(())?;
                incoming.cancelled().await;
                report.send((from.next().await, to.write("x").await))?;
                Ok("")
            }
        };
        cluster.nodes[0].handle("wait", handler).unwrap();
        cluster.nodes[0].handle("next", |_: Incoming| async { Ok("served") }).unwrap();
        let request = Request::new("wait").stream("s", Way::Both);
        let call = cluster.nodes[2].call(key_of(&cluster.nodes[0]), request).unwrap();
        timeout(LIMIT, begins.recv()).await.expect("it is handled").unwrap();
        let handles = cluster.nodes[0].whoami();
        let next = || Request::new("next").once().deadline(Duration::from_millis(200));
        let busy = cluster.nodes[1].request_to(handles, next()).await;
        assert!(busy.is_err(), "the request's slot is taken");

        let last = cluster.befalls(fate).await;
        let results = timeout(NOTICED, reports.recv()).await.unwrap_or_else(|_| panic!("{fate:?}"));
        let results = results.unwrap();
        assert!(matches!(results, (Err(_), Err(_))), "{fate:?}: {results:?}");
        cluster.carry(true);
        let next = Request::new("next").deadline(NOTICED);
        let served = cluster.nodes[1].request_to(handles, next).await;
        assert_eq!(served.unwrap().body, "served", "{fate:?}: the request's slot is free");
        drop(call);
        cluster.close(last).await;
    }
}

/// The target and retry policy of a request in the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The owner of a key, with retries.
    Owner,
    /// The owner of a key, without retries.
    Once,
    /// The owner of a key, one-way.
    Fire,
    /// One member, with retries.
    Member,
    /// The leader of a partition, with retries.
    Leader,
}

impl Kind {
    const ALL: [Self; 5] = [Self::Owner, Self::Once, Self::Fire, Self::Member, Self::Leader];

    /// Whether another member can respond in place of the target.
    fn goes_elsewhere(self) -> bool {
        matches!(self, Self::Owner | Self::Once | Self::Fire)
    }
}

/// Concurrent callers on all members, which together send every kind of request. Each caller sends
/// one request at a time, and each request must get a response.
struct Callers {
    tasks: JoinSet<()>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    act: AtomicU64,
    /// For each caller, the number of responses to requests that began since the last call of
    /// `go_on`.
    answered: Mutex<BTreeMap<usize, usize>>,
    worst: Mutex<BTreeMap<Kind, Duration>>,
}

impl Callers {
    fn start(nodes: &[Node]) -> Self {
        let shared = Arc::new(Shared::default());
        let mut tasks = JoinSet::new();
        let members: Vec<MemberId> = nodes.iter().map(Node::whoami).collect();
        for caller in 0..CALLERS {
            let (node, shared) = (nodes[caller % 3].clone(), Arc::clone(&shared));
            let members = members.clone();
            tasks.spawn(async move {
                let kind = kind_of(caller);
                for asked in 0.. {
                    if shared.stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let (act, began) = (shared.act.load(Ordering::SeqCst), Instant::now());
                    ask(&node, kind, members[asked % 3], format!("{caller} {asked}")).await;
                    let mut worst = shared.worst.lock().unwrap();
                    let worst = worst.entry(kind).or_default();
                    *worst = began.elapsed().max(*worst);
                    let mut answered = shared.answered.lock().unwrap();
                    if act == shared.act.load(Ordering::SeqCst) {
                        *answered.entry(caller).or_default() += 1;
                    }
                }
            });
        }
        Self { tasks, shared }
    }

    /// Waits until each selected caller has had many responses to requests begun after this call.
    async fn go_on(&self, is_selected: impl Fn(Kind) -> bool) {
        self.shared.answered.lock().unwrap().clear();
        self.shared.act.fetch_add(1, Ordering::SeqCst);
        let all = async {
            loop {
                let answered = self.shared.answered.lock().unwrap().clone();
                let missing = (0..CALLERS).filter(|caller| is_selected(kind_of(*caller)));
                let many = |caller| answered.get(&caller).is_some_and(|count| *count >= 10);
                if missing.into_iter().all(many) {
                    return;
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        let ended = timeout(LIMIT, all).await;
        ended.unwrap_or_else(|_| {
            panic!("some callers are stuck: {:?}", self.shared.answered.lock())
        });
    }

    /// Lets the requests in flight finish, and returns the longest latency of each kind.
    async fn end(mut self) -> BTreeMap<Kind, Duration> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = timeout(LIMIT, self.tasks.join_next()).await.expect("all end") {
            ended.unwrap();
        }
        self.shared.worst.lock().unwrap().clone()
    }
}

fn kind_of(caller: usize) -> Kind {
    // Every member sends every kind of request.
    Kind::ALL[caller / 3 % Kind::ALL.len()]
}

/// Sends one request, and checks that its outcome is permitted.
async fn ask(node: &Node, kind: Kind, member: MemberId, body: String) {
    let request = Request::new("work").body(body.clone()).deadline(LIMIT);
    let response = match kind {
        Kind::Owner => node.request(body.clone(), request).await,
        Kind::Once => match node.request(body.clone(), request.once()).await {
            Err(error) if error.is_outcome_unknown() => return,
            ended => ended,
        },
        Kind::Fire => return node.fire(body, request).await.unwrap(),
        Kind::Member => node.request_to(member, request).await,
        Kind::Leader => node.partition(&body).request(request).await,
    };
    assert_eq!(response.unwrap_or_else(|e| panic!("{kind:?}: {e}")).body, body);
}

/// Waits until a member has lost a link.
async fn loses(mut events: libring::Events) {
    let lost =
        async { while !matches!(events.next().await.unwrap(), Event::PeerDisconnected { .. }) {} };
    timeout(LIMIT, lost).await.expect("a silent link is eventually dropped");
}

/// Connections between live members are cut, under load and after an idle period, and then fall
/// silent. Every request gets a response, during and after the faults.
async fn no_request_stays_unanswered(authority: Option<Authority>) {
    let cluster = Cluster::open(authority.as_ref(), Limits::default()).await;
    for node in &cluster.nodes {
        let handler = |incoming: Incoming| async move {
            sleep(Duration::from_millis(5)).await;
            Ok(incoming.body().clone())
        };
        node.handle("work", handler).unwrap();
    }
    let callers = Callers::start(&cluster.nodes);
    callers.go_on(|_| true).await;
    // Silence the proxy with the most connections. At least two members must notice a lost link.
    let busiest = cluster.proxies.iter().max_by_key(|proxy| proxy.connections()).unwrap();
    cluster.falls_silent(&[busiest], 2, &callers).await;
    for round in 0..8_u64 {
        // Vary the age of the connections that are cut.
        sleep(Duration::from_millis(30 * (1 + round % 4))).await;
        cluster.cut();
    }
    linked(&cluster.nodes, 3, LIMIT).await;
    callers.go_on(|_| true).await;
    let all: Vec<&Proxy> = cluster.proxies.iter().collect();
    cluster.falls_silent(&all, 3, &callers).await;
    let worst = callers.end().await;
    let bounded = |(kind, took): (&Kind, &Duration)| !kind.goes_elsewhere() || *took < NOTICED;
    assert!(worst.iter().all(bounded), "{worst:?}");

    // The connections stay idle for longer than the silence timeout.
    sleep(cluster.silence + cluster.silence / 4).await;
    for kind in Kind::ALL {
        cluster.cut();
        for node in &cluster.nodes {
            for other in &cluster.nodes {
                let began = Instant::now();
                ask(node, kind, other.whoami(), key_of(other)).await;
                let took = began.elapsed();
                assert!(took < NOTICED, "{kind:?}, the first after a cut, took {took:?}");
            }
        }
    }
    cluster.close(None).await;
}

#[tokio::test]
async fn cut_connections_leave_no_request_unanswered() {
    no_request_stays_unanswered(None).await;
}

#[tokio::test]
async fn cut_connections_with_keys_leave_no_request_unanswered() {
    no_request_stays_unanswered(Some(Authority::new())).await;
}

const CALLERS: usize = 30;
