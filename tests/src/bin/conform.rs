//! The Rust driver of the suite that all languages share: see `tests/conformance/README.md`.

#[path = "conform/backup.rs"]
mod backup;
#[path = "conform/job.rs"]
mod job;
#[path = "conform/keys.rs"]
mod keys;
#[path = "conform/queue.rs"]
mod queue;
#[path = "conform/semaphore.rs"]
mod semaphore;
#[path = "conform/single_job.rs"]
mod single_job;
#[path = "conform/taken.rs"]
mod taken;
#[path = "conform/topic.rs"]
mod topic;
#[path = "conform/transaction.rs"]
mod transaction;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use libring::errors::{HandleError, RequestFailure};
use libring::{
    Bytes, Canceller, Change, Compared, Consistency, Data, Error, ErrorKind, Event, Events, Expect,
    Expiry, HandlerError, Incoming, MemberId, MemberState, Node, Options, Range, Request, Response,
    Revision, RingEvent, Track, Tracked, Transaction, Watch, Way, Write,
};
use semaphore::Held;
use tests::answers::{self, upper, upper_stream};
use tests::lock;
use tokio::sync::mpsc;

/// Each call and its name in Rust.
const CALLS: &[(&str, &str)] = &[
    ("open", "Node::open"),
    ("whoami", "Node::whoami"),
    ("members", "Node::members"),
    ("status", "Node::status"),
    ("metrics", "Node::metrics_text"),
    ("event", "Node::events"),
    ("join", "Node::join"),
    ("slot", "Node::slot"),
    ("owner", "Node::owner"),
    ("owners", "Node::owners"),
    ("next", "Node::next"),
    ("is_mine", "Node::is_mine"),
    ("track", "Node::track_with_replica"),
    ("replica", "Node::replica"),
    ("handle", "Node::handle"),
    ("handle_rest", "Node::handle_rest"),
    ("unhandle", "Node::unhandle"),
    ("serve", "Node::serve"),
    ("request", "Node::request"),
    ("request_to", "Node::request_to"),
    ("partition_request", "Partition::request"),
    ("stream", "Request::stream"),
    ("fire", "Node::fire"),
    ("cancel", "Call::canceller"),
    ("put", "Partition::put"),
    ("get", "Partition::get"),
    ("get_local", "Partition::get_local"),
    ("delete", "Partition::delete"),
    ("compare_and_set", "Partition::compare_and_set"),
    ("batch", "Partition::batch"),
    ("scan", "Partition::scan"),
    ("watch", "Partition::watch_after"),
    ("info", "Partition::info"),
    ("leave", "Node::leave"),
    ("tell_to_leave", "Node::tell_to_leave"),
    ("close", "Node::close"),
];

#[tokio::main]
async fn main() {
    let mut driver = Driver::default();
    for line in io::stdin().lock().lines() {
        let line = line.expect("stdin can be read");
        let answer = match driver.call(&Call::parse(&line)).await {
            Ok(answer) => format!("ok{}", answer.0),
            Err(Failed(code, answer)) => format!("failed {code}{}", answer.0),
        };
        let mut out = io::stdout().lock();
        writeln!(out, "{answer}").and_then(|()| out.flush()).expect("stdout can be written");
    }
}

/// A line of the input.
struct Call {
    name: String,
    words: Vec<(String, String)>,
}

impl Call {
    fn parse(line: &str) -> Self {
        let mut words = line.split(' ');
        let name = words.next().unwrap_or_default().to_owned();
        let pair = |word: &str| {
            let (name, value) = word.split_once('=').expect("a word is name=value");
            (name.to_owned(), value.to_owned())
        };
        Self { name, words: words.map(pair).collect() }
    }

    fn raw(&self, name: &str) -> Option<&str> {
        self.words.iter().find(|(word, _)| word == name).map(|(_, value)| &**value)
    }

    fn bytes(&self, name: &str) -> Bytes {
        decode(self.raw(name).unwrap_or_default())
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8(self.bytes(name).to_vec()).expect("texts are UTF-8")
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.raw(name).map(|text| text.parse().expect("a number"))
    }

    fn is(&self, name: &str) -> bool {
        self.raw(name) == Some("true")
    }

    /// All values of a name, each split into its parts.
    fn all(&self, name: &str) -> impl Iterator<Item = Vec<Bytes>> {
        let values = self.words.iter().filter(move |(word, _)| word == name);
        values.map(|(_, value)| value.split(',').map(decode).collect())
    }
}

/// The name-value pairs of a response.
#[derive(Default)]
struct Answer(String);

impl Answer {
    fn with(mut self, name: &str, value: impl ToString) -> Self {
        write!(self.0, " {name}={}", value.to_string()).expect("writing to a string succeeds");
        self
    }

    fn bytes(self, name: &str, parts: &[&[u8]]) -> Self {
        let parts: Vec<String> = parts.iter().map(|part| encode(part)).collect();
        self.with(name, parts.join(","))
    }
}

struct Failed(&'static str, Answer);

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        let answer = Answer::default();
        let answer = if let Error::Request(RequestFailure::Handler { code, text }) = &error {
            answer.with("code", code).bytes("text", &[text.as_bytes()])
        } else if let Error::Conflict(conflict) = &error
            && conflict.increment.is_none()
        {
            answer.bytes("in", &[conflict.partition.as_bytes()]).bytes("key", &[&conflict.key])
        } else {
            answer
        };
        Self(code_of(error.kind()), answer)
    }
}

impl From<HandleError> for Failed {
    fn from(error: HandleError) -> Self {
        Error::from(error).into()
    }
}

fn code_of(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::OutcomeUnknown => "outcome_unknown",
        ErrorKind::HandlerError => "handler_error",
        ErrorKind::Timeout => "timeout",
        ErrorKind::Busy | ErrorKind::NotReady => "again",
        ErrorKind::Locked => "locked",
        ErrorKind::DiskFull => "disk_full",
        ErrorKind::Taken => "taken",
        ErrorKind::Closed => "closed",
        ErrorKind::Halted => "halted",
        ErrorKind::Forked => "forked",
        ErrorKind::Cancelled => "cancelled",
        ErrorKind::Denied => "denied",
        ErrorKind::OldCluster => "old_cluster",
        ErrorKind::Io => "io",
        ErrorKind::DirectoryLost => "directory_lost",
        ErrorKind::Conflict | ErrorKind::Contention => "conflict",
        ErrorKind::NotFound => "not_found",
        ErrorKind::NotInteger => "not_integer",
        ErrorKind::Overflow => "overflow",
        ErrorKind::OutOfBounds => "out_of_bounds",
        ErrorKind::TooLarge => "too_large",
        ErrorKind::Interrupted => "interrupted",
        ErrorKind::Compacted => "compacted",
        ErrorKind::NoHandler => "no_handler",
        ErrorKind::NotHeld => "not_held",
        ErrorKind::Fenced => "fenced",
        ErrorKind::NoTopic => "no_topic",
        ErrorKind::NoProc => "no_proc",
        ErrorKind::NameTaken => "name_taken",
        ErrorKind::WrongKind => "wrong_kind",
        ErrorKind::Disabled => "disabled",
        ErrorKind::Acked => "acked",
        ErrorKind::NoClaim => "no_claim",
        ErrorKind::Collected => "collected",
        ErrorKind::Deleted => "deleted",
        ErrorKind::InUse => "in_use",
        ErrorKind::Running => "running",
        ErrorKind::HasWorkers => "has_workers",
        ErrorKind::Invalid | _ => "invalid",
    }
}

/// A node, and the objects that its calls left open.
struct Open {
    node: Node,
    events: Events,
    tracks: BTreeMap<Bytes, Track>,
    watches: BTreeMap<String, Watch>,
    held: Held,
    taken: taken::Jobs,
    transaction: Option<Transaction>,
    /// The channel through which handlers report to the driver.
    notes: (mpsc::UnboundedSender<Bytes>, mpsc::UnboundedReceiver<Bytes>),
}

#[derive(Default)]
struct Driver {
    nodes: BTreeMap<String, Open>,
    /// Cancels the request that the suite's `cancel` call sent. The request's handler uses this
    /// canceller once the request has arrived.
    waiting: Arc<Mutex<Option<Canceller>>>,
}

impl Driver {
    async fn call(&mut self, call: &Call) -> Result<Answer, Failed> {
        let done = Answer::default();
        match &*call.name {
            "calls" => {
                let add = |answer: Answer, (name, spelled): &(&str, &str)| {
                    answer.bytes(name, &[spelled.as_bytes()])
                };
                let all = CALLS.iter().chain(semaphore::CALLS).chain(transaction::CALLS);
                let all = all.chain(keys::CALLS).chain(topic::CALLS).chain(queue::CALLS);
                let all = all.chain(job::CALLS).chain(taken::CALLS).chain(backup::CALLS);
                return Ok(all.fold(done, add));
            }
            "open" => return self.open(call).await,
            _ => {}
        }
        let name = call.text("on");
        if call.name == "close" {
            let open = self.nodes.get(&name).expect("the node is open");
            open.node.clone().close().await?;
            return Ok(done);
        }
        let waiting = Arc::clone(&self.waiting);
        let open = self.nodes.get_mut(&name).expect("the node is open");
        match &*call.name {
            "handle" | "handle_rest" | "unhandle" | "serve" | "noted" => {
                open.handling(call, waiting).await
            }
            "request" | "request_to" | "partition_request" | "stream" | "fire" | "cancel" => {
                open.asking(call, &waiting).await
            }
            "put" | "get" | "get_local" | "delete" | "compare_and_set" | "batch" | "scan"
            | "info" => open.partition(call).await,
            "watch" | "watched" | "unwatch" => open.watch(call).await,
            "slot" | "owner" | "owners" | "next" | "is_mine" | "find" | "track" | "tracked"
            | "replica" | "replicated" => open.ring(call).await,
            name if semaphore::CALLS.iter().any(|(call, _)| *call == name) => {
                open.held.call(&open.node, call).await
            }
            name if transaction::CALLS.iter().any(|(call, _)| *call == name) => {
                open.transacting(call).await
            }
            name if topic::CALLS.iter().any(|(call, _)| *call == name) => {
                Ok(topic::call(&open.node, call).await?)
            }
            name if keys::CALLS.iter().any(|(call, _)| *call == name) => {
                Ok(keys::call(&open.node, call).await?)
            }
            name if queue::CALLS.iter().any(|(call, _)| *call == name) => {
                Ok(queue::call(&open.node, call).await?)
            }
            name if job::CALLS.iter().any(|(call, _)| *call == name) => {
                Ok(job::call(&open.node, call).await?)
            }
            name if taken::CALLS.iter().any(|(call, _)| *call == name) => {
                Ok(open.taken.call(&open.node, call).await?)
            }
            name if backup::CALLS.iter().any(|(call, _)| *call == name) => {
                backup::call(&open.node, call).await
            }
            _ => open.cluster(call).await,
        }
    }

    async fn open(&mut self, call: &Call) -> Result<Answer, Failed> {
        let data = match call.raw("data") {
            Some(_) => Data::Dir(PathBuf::from(call.text("data"))),
            None => Data::Memory,
        };
        let join = call.all("join").flatten();
        let options = Options {
            name: call.text("name"),
            client: call.is("client"),
            join: join.map(|at| String::from_utf8_lossy(&at).into_owned()).collect(),
            listen: call.raw("listen").map(|_| call.text("listen")),
            hold_requests: call.is("hold"),
            data,
            ..Options::default()
        };
        let node = Node::open(options).await.unwrap_or_else(|error| panic!("{error}"));
        let id = node.whoami().0;
        let open = Open {
            events: node.events(),
            node,
            tracks: BTreeMap::new(),
            watches: BTreeMap::new(),
            held: Held::default(),
            taken: taken::Jobs::default(),
            transaction: None,
            notes: mpsc::unbounded_channel(),
        };
        self.nodes.insert(call.text("on"), open);
        Ok(Answer::default().with("id", id))
    }
}

impl Open {
    async fn cluster(&mut self, call: &Call) -> Result<Answer, Failed> {
        let done = Answer::default();
        let member = || MemberId(call.number("member").expect("a member"));
        match &*call.name {
            "whoami" => Ok(done.with("id", self.node.whoami().0)),
            "members" => {
                let mut members = self.node.members();
                members.sort_by(|a, b| a.name.cmp(&b.name));
                Ok(members.iter().fold(done, |answer, member| {
                    let state = match member.state {
                        Some(MemberState::Alive) => "alive",
                        Some(MemberState::Suspect) => "suspect",
                        Some(MemberState::Dead) => "failed",
                        Some(MemberState::Left) => "left",
                        None => "",
                    };
                    answer.bytes("member", &[member.name.as_bytes(), state.as_bytes()])
                }))
            }
            "status" => Ok(done.with("id", self.node.status(member()).await?.member.0)),
            "metrics" => {
                let text = self.node.metrics_text().await?;
                let line = text.lines().find(|line| line.starts_with("ring_"));
                let name = line.and_then(|line| line.split([' ', '{']).next());
                Ok(done.bytes("metric", &[name.unwrap_or_default().as_bytes()]))
            }
            "event" => loop {
                let event = self.events.next().await.expect("the node is open");
                let is_it = match call.raw("kind") {
                    Some("steal") => matches!(event, Event::Ring(RingEvent::Steal { .. })),
                    _ => matches!(event, Event::Member { .. }),
                };
                if is_it {
                    return Ok(done);
                }
            },
            "join" => {
                self.node.join([call.text("address")]).await?;
                Ok(done)
            }
            "leave" => {
                self.node.leave().await?;
                Ok(done)
            }
            "tell_to_leave" => {
                self.node.tell_to_leave(member(), false).await?;
                Ok(done)
            }
            unknown => panic!("no such call: {unknown}"),
        }
    }

    async fn ring(&mut self, call: &Call) -> Result<Answer, Failed> {
        let (done, key) = (Answer::default(), call.bytes("key"));
        let ids =
            |ids: Vec<MemberId>| ids.iter().fold(Answer::default(), |a, id| a.with("id", id.0));
        match &*call.name {
            "slot" => Ok(done.with("slot", self.node.slot(&key))),
            "owner" => Ok(ids(self.node.owner(&key).into_iter().collect())),
            "owners" => {
                let count = call.number("count").unwrap_or(1);
                Ok(ids(self.node.owners(&key, usize::try_from(count).expect("few"))))
            }
            "next" => {
                let skipped = call.words.iter().filter(|(name, _)| name == "skip");
                let skip: Vec<MemberId> =
                    skipped.map(|(_, id)| MemberId(id.parse().expect("a member"))).collect();
                Ok(ids(self.node.next(&key, &skip).into_iter().collect()))
            }
            "is_mine" => Ok(done.with("mine", self.node.is_mine(&key))),
            "find" => {
                let place = usize::try_from(call.number("place").unwrap_or(0)).expect("few");
                let me = self.node.whoami();
                let here = |key: &String| self.node.owners(key, place + 1).get(place) == Some(&me);
                let key =
                    (0..).map(|k| format!("k{k}")).find(here).expect("the search is unbounded");
                Ok(done.bytes("key", &[key.as_bytes()]))
            }
            "track" => {
                let mut track = self.node.track_with_replica(&key).await?;
                let Some(Tracked::Next { new, .. }) = track.next().await else {
                    panic!("no member is next in line");
                };
                self.tracks.insert(key, track);
                Ok(done.with("next", new.0))
            }
            "replica" => {
                let track = self.node.replica(&key).await?;
                self.tracks.insert(key, track);
                Ok(done)
            }
            "tracked" => loop {
                match self.tracks.get_mut(&key).expect("the key is tracked").next().await {
                    Some(Tracked::Left { to }) => {
                        return Ok(done.with("owner", to.map_or(0, |to| to.0)));
                    }
                    Some(Tracked::Next { .. }) => {}
                    tracked @ (Some(Tracked::Came) | None) => panic!("told: {tracked:?}"),
                }
            },
            _ => {
                let track = self.tracks.get_mut(&key).expect("the key is awaited");
                assert_eq!(track.next().await, Some(Tracked::Came));
                Ok(done)
            }
        }
    }

    async fn partition(&mut self, call: &Call) -> Result<Answer, Failed> {
        let (done, key) = (Answer::default(), call.bytes("key"));
        let partition = keys::partition(&self.node, call);
        let expiry = keys::expiry(call);
        match &*call.name {
            "put" if expiry != Expiry::Never => Ok(done
                .with("revision", partition.put_with(key, call.bytes("value"), expiry).await?.0)),
            "put" => Ok(done.with("revision", partition.put(key, call.bytes("value")).await?.0)),
            "get" | "get_local" => {
                let found = match &*call.name {
                    "get" => partition.get(key).await?,
                    _ => partition.get_local(key).await?.value,
                };
                Ok(match found {
                    Some(found) => {
                        done.bytes("value", &[&found.value]).with("revision", found.revision.0)
                    }
                    None => done,
                })
            }
            "delete" => Ok(done.with("existed", partition.delete(key).await?)),
            "compare_and_set" => {
                let expect = expected(call);
                let value = call.raw("value").map(decode);
                let Compared { swapped, revision } = match value {
                    Some(value) if expiry != Expiry::Never => {
                        partition.compare_and_set_with(key, expect, value, expiry).await?
                    }
                    value => partition.compare_and_set(key, expect, value).await?,
                };
                Ok(done.with("swapped", swapped).with("revision", revision.0))
            }
            "batch" => {
                let change = |(name, value): &(String, String)| {
                    let mut parts = value.split(',').map(decode);
                    let key = parts.next().expect("a change has a key");
                    match &**name {
                        "put" => Some(Change { key, value: parts.next() }),
                        "delete" => Some(Change { key, value: None }),
                        _ => None,
                    }
                };
                let changes = call.words.iter().filter_map(change);
                if expiry == Expiry::Never {
                    return Ok(done.with("revision", partition.batch(changes.collect()).await?.0));
                }
                let writes = changes.map(|Change { key, value }| match value {
                    Some(value) => Write::Put { key, value, expiry },
                    None => Write::Delete { key },
                });
                Ok(done.with("revision", partition.batch_with(writes.collect()).await?.0))
            }
            "scan" => {
                let mut range = range(call);
                if call.is("reverse") {
                    range = range.reverse();
                }
                if let Some(limit) = call.number("limit") {
                    range = range.limit(limit);
                }
                if call.is("local") {
                    range = range.consistency(Consistency::Local);
                }
                let (mut scan, mut answer) = (partition.scan(range), done);
                while let Some(item) = scan.next().await.unwrap_or_else(|e| panic!("{e}")) {
                    let revision = item.revision.0.to_string();
                    answer = answer.bytes("item", &[&item.key, &item.value, revision.as_bytes()]);
                }
                let revision = scan.revision().expect("the scan was read");
                Ok(answer.with("revision", revision.0))
            }
            _ => Ok(done.with("keys", partition.info().await?.keys)),
        }
    }

    async fn watch(&mut self, call: &Call) -> Result<Answer, Failed> {
        let (done, partition) = (Answer::default(), self.node.partition(&call.text("in")));
        match &*call.name {
            "watch" => {
                let watch = match call.number("after") {
                    Some(after) => partition.watch_after(range(call), Revision(after))?,
                    None => partition.watch(range(call)).await?,
                };
                let after = watch.revision().0;
                self.watches.insert(call.text("as"), watch);
                Ok(done.with("after", after))
            }
            "watched" => {
                let watch = self.watches.get_mut(&call.text("as")).expect("the watch was started");
                let mut answer = done;
                for _ in 0..call.number("count").unwrap_or(1) {
                    let changed = watch.next().await.unwrap_or_else(|e| panic!("{e}"));
                    let revision = changed.revision.0.to_string();
                    answer = match changed.value {
                        Some(value) => {
                            answer.bytes("set", &[&changed.key, &value, revision.as_bytes()])
                        }
                        None => answer.bytes("removed", &[&changed.key, revision.as_bytes()]),
                    };
                }
                Ok(answer)
            }
            _ => {
                self.watches.remove(&call.text("as")).expect("the watch was started");
                Ok(done)
            }
        }
    }

    async fn handling(
        &mut self,
        call: &Call,
        waiting: Arc<Mutex<Option<Canceller>>>,
    ) -> Result<Answer, Failed> {
        let (done, route) = (Answer::default(), call.text("route"));
        let does = call.text("does");
        let notes = self.notes.0.clone();
        let handler = move |incoming: Incoming| {
            let (does, notes, waiting) = (does.clone(), notes.clone(), Arc::clone(&waiting));
            async move { answer(&does, incoming, &notes, &waiting).await }
        };
        match &*call.name {
            "handle" => self.node.handle(&route, handler)?,
            "handle_rest" => self.node.handle_rest(handler)?,
            "unhandle" => assert!(self.node.unhandle(Some(&route)), "{route} has a handler"),
            "serve" => self.node.serve(),
            _ => {
                let body = self.notes.1.recv().await.expect("this node keeps a sender");
                return Ok(done.bytes("body", &[&body]));
            }
        }
        Ok(done)
    }

    async fn asking(
        &mut self,
        call: &Call,
        waiting: &Mutex<Option<Canceller>>,
    ) -> Result<Answer, Failed> {
        let (done, key) = (Answer::default(), call.bytes("key"));
        let mut request = Request::new(call.text("route")).body(call.bytes("body"));
        for parts in call.all("header") {
            let [name, value] = &*parts else { panic!("a header has a name and a value") };
            request = request.header(String::from_utf8_lossy(name), value.clone());
        }
        if call.is("once") {
            request = request.once();
        }
        let response = match &*call.name {
            "request" => self.node.request(key, request).await?,
            "request_to" => {
                let member = MemberId(call.number("member").expect("a member"));
                self.node.request_to(member, request).await?
            }
            "partition_request" => self.node.partition(&call.text("in")).request(request).await?,
            "stream" => {
                let mut asked = self.node.call(key, request.stream("text", Way::Both))?;
                let mut writer = asked.writer("text").expect("the stream was requested");
                let mut reader = asked.reader("text").expect("the stream was requested");
                writer.write(call.bytes("up")).await.expect("the handler reads");
                writer.finish().await.expect("the handler reads");
                let mut down = Vec::new();
                while let Some(part) = reader.next().await.expect("the handler writes to the end") {
                    down.extend_from_slice(&part);
                }
                asked.response().await?;
                return Ok(done.bytes("down", &[&down]));
            }
            "fire" => {
                self.node.fire(key, request).await?;
                return Ok(done);
            }
            _ => {
                // The handler may receive the request before `call` returns. Holding the lock makes
                // the handler wait until the canceller is stored.
                let asked = {
                    let mut waiting = lock(waiting);
                    let asked = self.node.call(key, request)?;
                    *waiting = Some(asked.canceller());
                    asked
                };
                asked.response().await?;
                return Ok(done);
            }
        };
        let answer = done.bytes("body", &[&response.body]);
        let add = |answer: Answer, (name, value): &(String, Bytes)| {
            answer.bytes("header", &[name.as_bytes(), value])
        };
        Ok(response.headers.iter().fold(answer, add))
    }
}

/// Handles a request with the behaviour that `does` names.
async fn answer(
    does: &str,
    incoming: Incoming,
    notes: &mpsc::UnboundedSender<Bytes>,
    waiting: &Mutex<Option<Canceller>>,
) -> Result<Response, HandlerError> {
    match does {
        "upper" => Ok(upper(&incoming)),
        "fail" => Err(HandlerError::new(7, String::from_utf8_lossy(incoming.body()))),
        "route" => Ok(Response::new(incoming.route().to_owned())),
        "note" => {
            notes.send(incoming.body().clone()).expect("the node keeps a receiver");
            Ok(Response::default())
        }
        "wait" => {
            lock(waiting).take().expect("the caller stored a canceller").cancel();
            incoming.cancelled().await;
            Ok(Response::default())
        }
        "stream" => upper_stream(incoming).await,
        unknown => panic!("unknown handler behaviour: {unknown}"),
    }
}

fn expected(call: &Call) -> Expect<Bytes> {
    match (call.number("revision"), call.raw("expect")) {
        (Some(revision), _) => Expect::Revision(Revision(revision)),
        (None, Some(_)) => Expect::Value(Some(call.bytes("expect"))),
        (None, None) => Expect::Value(None),
    }
}

fn range(call: &Call) -> Range {
    let mut range = match call.raw("prefix") {
        Some(prefix) => Range::prefix(decode(prefix)),
        None => Range::all().from(call.bytes("from")),
    };
    if let Some(to) = call.raw("to") {
        range = range.to(decode(to));
    }
    range
}

fn encode(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        if byte.is_ascii_alphanumeric() || b"_-.:/".contains(byte) {
            text.push(char::from(*byte));
        } else {
            write!(text, "%{byte:02X}").expect("writing to a string succeeds");
        }
    }
    text
}

fn decode(text: &str) -> Bytes {
    answers::decode(text).into()
}
