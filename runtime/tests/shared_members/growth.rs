//! A service gains and loses a secret and other machines, while old and new processes overlap.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libring::errors::UnreachableCause;
use libring::security::Role;
use libring::{Data, Node, OpenError, Options, Secret};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::{LIMIT, count, open, refusal, try_open};
use crate::common::keys::Authority;
use crate::common::log_capture::LogCapture;
use crate::common::{alone, close, free_addresses, quick, until};

/// The options of three machines, and those of the first one before it grows.
struct Machines {
    alone: Options,
    grown: [Options; 3],
    root: TempDir,
}

/// A process that calls until it is stopped.
struct Worker {
    node: Node,
    is_stopped: Arc<AtomicBool>,
    calls: JoinHandle<i64>,
}

impl Machines {
    fn new() -> Self {
        let (root, join) = (tempfile::tempdir().unwrap(), free_addresses(3));
        let in_dir = |name: &str| Options { deadline: LIMIT, ..alone(&root.path().join(name)) };
        let grown = [(0, "one"), (1, "two"), (2, "three")].map(|(index, name)| Options {
            name: name.into(),
            listen: Some(join[index].clone()),
            join: join.clone(),
            secret: Secret::new(SECRET).ok(),
            ..in_dir(name)
        });
        Self { alone: in_dir("one"), grown, root }
    }
}

impl Worker {
    async fn start(options: &Options) -> Self {
        let (node, is_stopped) = (open(options).await, Arc::new(AtomicBool::new(false)));
        let (caller, flag) = (node.clone(), Arc::clone(&is_stopped));
        let calls = tokio::spawn(async move {
            let mut calls = 0;
            while calls == 0 || !flag.load(Ordering::Relaxed) {
                count(&caller).await;
                calls += 1;
            }
            calls
        });
        Self { node, is_stopped, calls }
    }

    /// Returns the number of its calls, none of which has failed.
    async fn stop(self) -> i64 {
        self.is_stopped.store(true, Ordering::Relaxed);
        let calls = self.calls.await.unwrap();
        self.node.close().await.unwrap();
        calls
    }
}

/// Replaces each worker after its successor has opened, and returns their calls.
async fn reload(workers: &mut Vec<Worker>, options: &Options, is_host_first: bool) -> i64 {
    let (mut old, mut calls) = (std::mem::take(workers), 0);
    while !old.is_empty() {
        workers.push(Worker::start(options).await);
        let next = old.iter().position(|it| it.node.is_host() == is_host_first);
        calls += old.remove(next.unwrap_or(0)).stop().await;
    }
    calls
}

async fn settle(node: &Node, members: usize) {
    let is_settled = async || {
        node.registry().is_some_and(|table| table.members.len() == members && table.moving() == 0)
    };
    until("the replicas have moved", 4 * LIMIT, is_settled).await;
}

async fn remove(node: &Node, name: &str) {
    let members = node.members();
    let member = members.iter().find(|member| member.name == name).unwrap();
    assert_eq!(node.tell_to_leave(member.id, false).await.unwrap().stays, None);
    settle(node, members.len() - 1).await;
}

fn dir_of(options: &Options) -> &Path {
    let Data::Dir(dir) = &options.data else { panic!("it is in memory") };
    dir
}

fn socket_of(options: &Options) -> String {
    format!("unix:{}/LIBRING.sock", dir_of(options).canonicalize().unwrap().display())
}

/// Asserts that the member at `address` refuses an ordinary client without a secret or keys.
async fn assert_needs_tls(address: String) {
    let log = LogCapture::default();
    let logger = Some(log.dispatch());
    let client = Options { client: true, join: vec![address], logger, deadline: LIMIT, ..quick() };
    tokio::select! {
        opened = Node::open(client) => panic!("{opened:?}"),
        () = log.until("not connected: it speaks TLS") => {}
    }
}

#[tokio::test]
async fn a_service_grows_and_shrinks_twice_and_no_call_fails() {
    let Machines { alone, grown: [one, two, three], root: _root } = Machines::new();
    let (mut workers, mut calls) = (Vec::new(), 0);
    for _ in 0..3 {
        workers.push(Worker::start(&alone).await);
    }
    for is_host_first in [true, false] {
        calls += reload(&mut workers, &one, is_host_first).await;
        let others = [(&three, Worker::start(&three).await), (&two, Worker::start(&two).await)];
        settle(&workers[0].node, 3).await;

        for (options, worker) in others {
            remove(&workers[0].node, &options.name).await;
            calls += worker.stop().await;
            std::fs::remove_dir_all(dir_of(options)).unwrap();
        }
        calls += reload(&mut workers, &alone, is_host_first).await;
    }
    for worker in workers {
        calls += worker.stop().await;
    }
    let script = open(&alone).await;
    assert_eq!(count(&script).await, calls + 1);
    script.close().await.unwrap();
}

#[tokio::test]
async fn other_machines_join_once_every_process_has_the_secret() {
    for expect in [None, Some(3)] {
        let Machines { alone, grown, root: _root } = Machines::new();
        let [one, two, three] = grown.map(|options| Options { expect, ..options });
        let (old_host, new) = (open(&alone).await, open(&one).await);
        let old = open(&Options { client: true, ..alone }).await;
        old_host.close().await.unwrap();
        until("the member has the secret", LIMIT, async || new.is_host()).await;
        assert_eq!(count(&old).await, 1);

        let log = LogCapture::default();
        let early = open(&Options { logger: Some(log.dispatch()), ..two }).await;
        let third = open(&three).await;
        log.until("refused: some processes on its machine still lack the secret").await;
        assert_eq!((count(&early).await, count(&old).await), (2, 3));
        assert_eq!(new.members().len(), 1);

        old.close().await.unwrap();
        settle(&new, 3).await;
        close(vec![third, early, new]).await;
    }
}

#[tokio::test]
async fn a_script_without_the_secret_reaches_every_shard_and_hosts_only_without_peers() {
    let Machines { alone, grown: [one, two, _], root: _root } = Machines::new();
    open(&alone).await.close().await.unwrap();
    let (first, second) = (open(&one).await, open(&two).await);
    settle(&first, 2).await;

    // The remaining machine need not be the first.
    let alone = Options { data: two.data.clone(), ..alone };
    let log = LogCapture::default();
    let script = open(&Options { logger: Some(log.dispatch()), ..alone.clone() }).await;
    until("it reaches both", LIMIT, async || script.members().iter().all(|it| it.connected)).await;
    for partition in 0..16 {
        script.partition(&format!("p{partition}")).put("k", "v").await.unwrap();
    }
    second.close().await.unwrap();
    let text = refusal(&alone).await;
    assert!(text.contains("has peers") && text.contains("`ring leave`"), "{text}");
    assert!(!script.is_host());
    let file = dir_of(&two).join("HOST");
    let has_secret =
        async || std::fs::read_to_string(&file).is_ok_and(|it| it.contains("protection secret"));
    until("the file still names the secret", LIMIT, has_secret).await;
    let skips_tcp =
        async || log.lines("cannot connect").iter().any(|it| it.contains("without the secret"));
    until("it gives up a dial", LIMIT, skips_tcp).await;
    assert_eq!(log.lines("not connected: it speaks TLS"), Vec::<String>::new());

    let second = open(&two).await;
    remove(&script, "one").await;
    close(vec![first, second]).await;
    assert_eq!((count(&script).await, script.is_host()), (1, true));
    script.close().await.unwrap();
}

#[tokio::test]
async fn a_script_without_the_secret_does_not_dial_the_port_of_a_member_that_is_down() {
    let Machines { alone, grown: [one, two, _], root: _root } = Machines::new();
    open(&alone).await.close().await.unwrap();
    let (first, second) = (open(&one).await, open(&two).await);
    settle(&first, 2).await;
    close(vec![first, second]).await;
    let stranger = std::net::TcpListener::bind(one.listen.unwrap()).unwrap();
    stranger.set_nonblocking(true).unwrap();

    // Each open tries to start the member, and meanwhile publishes that it has no secret.
    for _ in 0..10 {
        assert!(refusal(&alone).await.contains("has peers"));
    }

    assert_eq!(stranger.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn the_wal_overrules_peers_in_the_file_host() {
    let Machines { alone, grown: [_, two, _], root: _root } = Machines::new();
    let waiting = Options { open_timeout: Some(LIMIT), ..two.clone() };
    let file = dir_of(&two).join("HOST");
    let names_peers =
        async || std::fs::read_to_string(&file).is_ok_and(|it| it.contains("peers true"));
    tokio::select! {
        opened = try_open(&waiting) => panic!("{opened:?}"),
        () = until("the member waits", LIMIT, names_peers) => {}
    }
    assert!(refusal(&Options { data: two.data, ..alone.clone() }).await.contains("has peers"));

    open(&Options { name: "two".into(), ..alone.clone() }).await.close().await.unwrap();
    std::fs::copy(file, dir_of(&alone).join("HOST")).unwrap();
    let node = open(&alone).await;
    assert!(node.is_host());
    node.close().await.unwrap();
}

#[tokio::test]
async fn only_a_client_on_the_socket_of_a_shared_member_needs_no_secret() {
    let Machines { alone, grown: [one, ..], root } = Machines::new();
    let host = open(&Options { join: Vec::new(), ..one.clone() }).await;
    let join = vec![socket_of(&alone)];
    let script = open(&alone).await;
    let client = Node::open(Options { client: true, join: join.clone(), ..quick() }).await.unwrap();
    assert_eq!((count(&script).await, count(&client).await), (1, 2));
    close(vec![script, client]).await;

    assert_needs_tls(one.listen.clone().unwrap()).await;
    let (before, listen) = (host.members(), free_addresses(1).pop());
    let log = LogCapture::default();
    host.close().await.unwrap();
    let logger = Some(log.dispatch());
    let host = open(&Options { logger, ..one.clone() }).await;
    let data = Data::Dir(root.path().join("plain"));
    tokio::select! {
        opened = Node::open(Options { name: "b".into(), data, listen, join, ..quick() }) => {
            panic!("{opened:?}")
        }
        () = log.until("not connected: it does not speak TLS") => {}
    }
    assert_eq!(host.members().len(), before.len());
    host.close().await.unwrap();

    let listen = Some(socket_of(&alone));
    let unshared = Node::open(Options { listen, join: Vec::new(), ..one }).await.unwrap();
    assert_needs_tls(socket_of(&alone)).await;
    unshared.close().await.unwrap();
}

/// Like a host of 0.8.0, this member publishes no protection, and closes a connection with TLS.
#[tokio::test]
async fn a_process_with_a_secret_uses_and_replaces_a_member_that_publishes_nothing() {
    let Machines { alone, grown: [one, ..], root: _root } = Machines::new();
    open(&alone).await.close().await.unwrap();
    let old = Node::open(Options { listen: Some(socket_of(&alone)), ..alone }).await.unwrap();
    let new = open(&one).await;
    assert_eq!((count(&new).await, new.is_host()), (1, false));
    old.close().await.unwrap();
    assert_eq!(count(&new).await, 2);
    new.close().await.unwrap();
}

#[tokio::test]
async fn keys_are_needed_on_the_socket_too() {
    let Machines { alone, root: _root, .. } = Machines::new();
    let keys = Some(Authority::new().keys(Role::Member, "one"));
    let with_keys = Options { keys, ..alone.clone() };
    let host = open(&with_keys).await;
    assert!(refusal(&alone).await.contains("--keys"));
    let with_secret = Options { secret: Secret::new(SECRET).ok(), ..alone.clone() };
    assert!(refusal(&with_secret).await.contains("another secret, or keys"));
    assert_needs_tls(socket_of(&alone)).await;
    host.close().await.unwrap();

    let (host, log) = (open(&alone).await, LogCapture::default());
    let with_keys = Options { logger: Some(log.dispatch()), ..with_keys };
    tokio::select! {
        opened = try_open(&with_keys) => panic!("{opened:?}"),
        () = log.until("not connected: it closed the connection in the TLS handshake") => {}
    }
    host.close().await.unwrap();
}

#[tokio::test]
async fn a_wrong_secret_fails_an_open_but_not_the_calls_of_an_open_process() {
    let Machines { alone, grown: [one, two, _], root: _root } = Machines::new();
    let secret = Secret::new("fedcba9876543210fedcba9876543210").ok();
    let wrong = Options { secret, client: true, ..alone.clone() };
    let (old, mistaken, new) = (open(&alone).await, open(&wrong).await, open(&one).await);
    old.close().await.unwrap();
    assert_eq!((count(&mistaken).await, count(&new).await), (1, 2));

    let error = try_open(&wrong).await.unwrap_err();
    let is_rejected =
        matches!(error, OpenError::Unreachable { cause: UnreachableCause::Rejected, .. });
    assert!(is_rejected && error.to_string().contains("another secret"), "{error}");

    let log = LogCapture::default();
    let early = open(&Options { logger: Some(log.dispatch()), ..two }).await;
    log.until("refused: some processes on its machine still lack the secret").await;
    close(vec![early, mistaken, new]).await;
}

#[tokio::test]
async fn an_open_fails_if_its_takeover_would_fail_or_remove_the_protection() {
    let Machines { alone, grown: [one, two, _], root: _root } = Machines::new();
    let host = open(&alone).await;
    let stranger = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = Some(stranger.local_addr().unwrap().to_string());
    let in_use = try_open(&Options { listen, ..one.clone() }).await;
    assert!(matches!(in_use, Err(OpenError::Listen { .. })), "{in_use:?}");
    let listen = Some(one.listen.clone().unwrap().replace("127.0.0.1", "0.0.0.0"));
    let exposed = try_open(&Options { listen, ..alone.clone() }).await;
    assert!(matches!(exposed, Err(OpenError::NotLoopback { .. })), "{exposed:?}");
    let renamed = Options { name: "a".into(), ..one.clone() };
    assert!(refusal(&renamed).await.contains("set `name` to \"one\""));
    assert!(host.leave().await.unwrap_err().to_string().contains("`tell_to_leave`"));
    host.close().await.unwrap();
    assert!(refusal(&renamed).await.contains("set `name` to \"one\""));

    let host = open(&one).await;
    let plain = |options: &Options| Options { secret: None, insecure: true, ..options.clone() };
    assert!(refusal(&plain(&one)).await.contains("Give it the secret, or remove `listen`"));
    host.close().await.unwrap();

    let (host, peer) = (open(&plain(&one)).await, open(&plain(&two)).await);
    settle(&host, 2).await;
    let file = dir_of(&one).join("HOST");
    let names_peers =
        async || std::fs::read_to_string(&file).is_ok_and(|it| it.contains("peers true"));
    until("the host has published its peer", LIMIT, names_peers).await;
    assert!(refusal(&one).await.contains("has peers and no secret"));
    close(vec![host, peer]).await;
}

const SECRET: &str = "0123456789abcdef0123456789abcdef";
