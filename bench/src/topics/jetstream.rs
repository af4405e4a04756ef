//! JetStream: three `nats-server` processes, called through the JSON API (docs.nats.io, "JetStream
//! wire API Reference").

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

use super::{COMMIT, CONSUME, COUNT, PROCS, SMALL, WARMUP};
use crate::cluster::load::{Caller, Span};
use crate::cluster::{self, Measured, Place, Servers};
use crate::machine::version_of;
use crate::process::{Server, free_ports};
use crate::requests::nats::{self, Message, Outgoing};
use crate::transactions::Plan;

/// One connection, with a mailbox for each caller.
pub(crate) struct Connection {
    inbox: String,
    outgoing: Arc<Outgoing>,
    mailboxes: Arc<Mutex<HashMap<String, UnboundedSender<Message>>>>,
}

/// One caller: a publisher or, if `consumes` is set, a reader of the consumer `name`.
pub(crate) struct Requester {
    name: String,
    reply: String,
    consumes: bool,
    outgoing: Arc<Outgoing>,
    mailbox: UnboundedReceiver<Message>,
}

/// The server's version, if it is new enough to sync every write.
pub(crate) fn version() -> Option<String> {
    let version = version_of("nats-server")?;
    let numbers: Vec<u32> = version.split([' ', '.']).flat_map(str::parse).collect();
    (numbers[..] >= [2, 10][..]).then_some(version)
}

pub(super) async fn run_round(
    plan: &Plan,
    dir: &Path,
    round: usize,
) -> Result<Vec<(Place, Measured)>, String> {
    let (servers, connection) = start_stream(dir).await?;
    let publish = async |callers, window| {
        let requesters = (0..callers).map(|_| connection.requester(false)).collect();
        cluster::measure(&servers, round, Span { warmup: WARMUP, window }, requesters).await
    };
    let mut all = Vec::new();
    for &callers in &plan.callers {
        all.push(((COMMIT, callers), publish(callers, plan.window).await));
    }
    let length = async || connection.set_up("STREAM.INFO.t", &json!({})).await;
    while length().await?["state"]["messages"].as_u64() < Some(BACKLOG) {
        publish(256, plan.window).await;
    }
    let requesters: Vec<Requester> = (0..PROCS).map(|_| connection.requester(true)).collect();
    for Requester { name, .. } in &requesters {
        let config = json!({ "durable_name": name, "ack_policy": "all" });
        let consumer = json!({ "stream_name": "t", "config": config });
        connection.set_up(&format!("CONSUMER.DURABLE.CREATE.t.{name}"), &consumer).await?;
    }
    let span = Span { warmup: WARMUP, window: plan.window };
    all.push(((CONSUME, PROCS), cluster::measure(&servers, round, span, requesters).await));
    Ok(all)
}

/// Starts three servers, creates the stream `t`, and connects to its leader.
pub(crate) async fn start_stream(dir: &Path) -> Result<(Servers, Connection), String> {
    let ports = free_ports(6)?;
    let servers = start(dir, &ports)?;
    let stream = json!({ "name": "t", "subjects": ["t"], "num_replicas": 3, "storage": "file" });
    let made =
        Connection::open(ports[0], "first").await?.set_up("STREAM.CREATE.t", &stream).await?;
    Ok((servers, Connection::to_leader(&made, "load").await?))
}

fn start(dir: &Path, ports: &[u16]) -> Result<Servers, String> {
    let (clients, peers) = ports.split_at(3);
    let routes: Vec<String> = peers.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    let mut servers = Vec::new();
    for (client, peer) in clients.iter().zip(peers) {
        let name = format!("n{client}");
        let config = json!({
            "server_name": name,
            "listen": format!("127.0.0.1:{client}"),
            "jetstream": { "store_dir": dir.join(&name), "sync_interval": "always" },
            "cluster": { "name": "bench", "listen": format!("127.0.0.1:{peer}"), "routes": routes },
        });
        let file = dir.join(format!("{name}.conf"));
        fs::write(&file, format!("{config:#}\n"))
            .map_err(|e| format!("{}: {e}", file.display()))?;
        let words = ["nats-server", "--config", &file.to_string_lossy()].map(String::from);
        servers.push(Server::spawn(&name, &words, dir)?);
    }
    Ok(Servers::new(servers, Vec::new()))
}

impl Connection {
    /// Connects to the leader of the stream or consumer that `info` describes, because libring's
    /// client also calls leaders directly. Each server is named after its port.
    pub(crate) async fn to_leader(info: &Value, inbox: &str) -> Result<Self, String> {
        let leader = info["cluster"]["leader"].as_str().and_then(|name| name[1..].parse().ok());
        Self::open(leader.ok_or("no leader")?, inbox).await
    }

    async fn open(port: u16, inbox: &str) -> Result<Self, String> {
        let mailboxes = Arc::<Mutex<HashMap<String, UnboundedSender<Message>>>>::default();
        let known = Arc::clone(&mailboxes);
        let subjects = format!("{inbox}.*");
        let outgoing = nats::connect(port, &subjects, move |_, message| {
            // A delivered record keeps the subject under which it was published, so look for the
            // consumer's name in the reply subject, to which the ack is sent.
            let mut words = message.reply.as_ref().unwrap_or(&message.subject).split('.');
            let known = known.lock();
            if let Some(mailbox) = words.find_map(|word| known.get(word)) {
                drop(mailbox.send(message));
            }
        });
        Ok(Self { inbox: String::from(inbox), outgoing: outgoing.await?, mailboxes })
    }

    pub(crate) fn requester(&self, consumes: bool) -> Requester {
        let name = format!("c{}", self.mailboxes.lock().len());
        self.named(name, consumes)
    }

    pub(crate) fn named(&self, name: String, consumes: bool) -> Requester {
        let (sender, mailbox) = unbounded_channel();
        self.mailboxes.lock().insert(name.clone(), sender);
        let (reply, outgoing) = (format!("{}.{name}", self.inbox), Arc::clone(&self.outgoing));
        Requester { name, reply, consumes, outgoing, mailbox }
    }

    /// Sends a request to the JetStream API, and retries until the cluster is ready.
    pub(crate) async fn set_up(&self, what: &str, body: &Value) -> Result<Value, String> {
        let mut problem = String::new();
        for _ in 0..30 {
            let (subject, body) = (format!("$JS.API.{what}"), body.to_string());
            match self.requester(false).ask(&subject, body.as_bytes()).await {
                Ok(answer) => {
                    return serde_json::from_slice(&answer.body).map_err(|e| e.to_string());
                }
                Err(error) => problem = error,
            }
            sleep(Duration::from_millis(500)).await;
        }
        Err(format!("{what}: {problem}"))
    }
}

impl Requester {
    /// Requests `count` records from a consumer. They are delivered to the `Requester` that is
    /// named after the consumer.
    pub(crate) fn pull(&self, consumer: &str, count: usize) {
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.t.{consumer}");
        self.outgoing.publish(&next, &self.reply, count.to_string().as_bytes());
    }

    /// Acks a record, and waits for the confirmation.
    pub(crate) async fn ack(&mut self, record: Message) -> Result<(), String> {
        self.ask(&record.reply.ok_or("a record cannot be acked")?, b"+ACK").await.map(drop)
    }

    async fn ask(&mut self, subject: &str, body: &[u8]) -> Result<Message, String> {
        self.outgoing.publish(subject, &self.reply, body);
        self.receive(1).await
    }

    /// Receives `answers` messages, and returns the last message.
    pub(crate) async fn receive(&mut self, answers: u16) -> Result<Message, String> {
        let last = async {
            for _ in 1..answers {
                self.mailbox.recv().await;
            }
            self.mailbox.recv().await
        };
        let last = timeout(Duration::from_secs(5), last).await.ok().flatten().ok_or("no answer")?;
        let text = String::from_utf8_lossy(&last.body);
        if text.contains("\"error\"") { Err(text.into_owned()) } else { Ok(last) }
    }
}

impl Caller for Requester {
    async fn call(&mut self) -> Result<(), String> {
        if !self.consumes {
            return self.ask("t", &[b'x'; SMALL]).await.map(drop);
        }
        self.pull(&self.name, COUNT.into());
        let last = self.receive(COUNT).await?;
        self.ack(last).await
    }
}

/// The number of records in the prefilled stream: more than a consumer can read during one
/// measurement.
const BACKLOG: u64 = 20_000;
