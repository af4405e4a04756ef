//! Shared members on real files and sockets. Two nodes of one process compete for the lock as two
//! processes do.

mod growth;

use std::fs::{self, Permissions};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use libring::errors::{HandleError, Remedy, UnreachableCause};
use libring::raw::Located;
use libring::security::Role;
use libring::{Data, Error, Failure, Incoming, Node, OpenError, Options, Secret, Unready};

use crate::common::keys::Authority;
use crate::common::log_capture::LogCapture;
use crate::common::{alone, close, free_addresses, members, quick, until};

const LIMIT: Duration = Duration::from_secs(30);

async fn try_open(options: &Options) -> Result<Node, OpenError> {
    Node::open(Options { shared: true, ..options.clone() }).await
}

async fn open(options: &Options) -> Node {
    try_open(options).await.unwrap()
}

async fn refusal(options: &Options) -> String {
    try_open(options).await.unwrap_err().to_string()
}

async fn open_together(all: &[Options]) -> Vec<Node> {
    let start = |options: Options| tokio::spawn(async move { open(&options).await });
    let mut nodes = Vec::new();
    for task in all.iter().cloned().map(start).collect::<Vec<_>>() {
        nodes.push(task.await.unwrap());
    }
    nodes
}

async fn count(node: &Node) -> i64 {
    node.partition("counts").increment("n", 1).await.unwrap()
}

/// Counts through a clean takeover and one after a crash.
async fn count_through_takeovers(options: &Options) {
    let (first, second) = (open(options).await, open(options).await);
    assert_eq!((count(&first).await, count(&second).await), (1, 2));
    first.close().await.unwrap();
    assert_eq!(count(&second).await, 3);

    let third = open(options).await;
    assert!(second.is_host() && !third.is_host());
    drop(second);
    assert_eq!(count(&third).await, 4);
    third.close().await.unwrap();
}

fn damage_wal(dir: &Path) {
    for segment in fs::read_dir(dir.join("log")).unwrap() {
        fs::write(segment.unwrap().path(), [0xa5; 8192]).unwrap();
    }
}

#[tokio::test]
async fn a_directory_works_on_a_path_of_any_length_and_after_a_move() {
    let root = tempfile::tempdir().unwrap();
    let long = root.path().join("d".repeat(200)).join("e".repeat(200));
    count_through_takeovers(&alone(&long)).await;

    let moved = root.path().join("moved");
    fs::rename(long, &moved).unwrap();
    let node = open(&alone(&moved)).await;
    assert_eq!(count(&node).await, 5);
    node.close().await.unwrap();
    assert!(!moved.join("LIBRING.sock").exists());
    Node::open(alone(&moved)).await.unwrap().close().await.unwrap();
}

#[tokio::test]
async fn takeovers_work_with_a_secret_and_with_keys() {
    let root = tempfile::tempdir().unwrap();
    let secret = Secret::new("0123456789abcdef0123456789abcdef").ok();
    count_through_takeovers(&Options { secret, ..alone(&root.path().join("a")) }).await;

    let (keys, listen) =
        (Some(Authority::new().keys(Role::Member, "one")), free_addresses(1).pop());
    count_through_takeovers(&Options { keys, listen, ..alone(&root.path().join("b")) }).await;
}

#[tokio::test]
async fn processes_that_start_together_get_one_cluster_and_one_recovery() {
    let (root, log) = (tempfile::tempdir().unwrap(), LogCapture::default());
    let options = Options { logger: Some(log.dispatch()), ..alone(&root.path().join("new")) };
    let nodes = open_together(&vec![options; 12]).await;

    assert!(nodes.iter().all(|node| node.cluster_id() == nodes[0].cluster_id()));
    assert_eq!(log.lines("this process hosts").len(), 1);
    let (hosts, others): (Vec<Node>, Vec<Node>) = nodes.into_iter().partition(Node::is_host);
    close(others).await;
    close(hosts).await;
}

#[tokio::test]
async fn an_ordinary_member_excludes_a_host_and_serves_its_clients() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { listen: free_addresses(1).pop(), ..alone(dir.path()) };
    let member = Node::open(options.clone()).await.unwrap();
    let node = open(&options).await;
    assert_eq!((count(&node).await, node.is_host()), (1, false));

    member.close().await.unwrap();
    assert_eq!((count(&node).await, node.is_host()), (2, true));
    let in_use = Node::open(alone(dir.path())).await.unwrap_err();
    assert!(in_use.to_string().contains("`shared`"), "{in_use}");
    node.close().await.unwrap();
}

#[tokio::test]
async fn conflicting_options_and_handlers_are_refused_with_the_reason() {
    let root = tempfile::tempdir().unwrap();
    let options = alone(&root.path().join("data"));
    let join = vec!["127.0.0.1:1".to_owned()];
    for (wrong, reason) in [
        (Options { data: Data::Memory, ..quick() }, "conflicts with `memory`"),
        (Options { client: true, ..options.clone() }, "check the path"),
        (Options { listen: Some("127.0.0.1:0".into()), ..options.clone() }, "a fixed port"),
        (Options { advertise: Some("a:1".into()), ..options.clone() }, "needs `listen`"),
        (Options { join, ..options.clone() }, "listen: missing"),
        (Options { leave_on_close: Some(LIMIT), ..options.clone() }, "cannot leave on close"),
        (Options { replication: 99, ..options.clone() }, "replication"),
    ] {
        let text = refusal(&wrong).await;
        assert!(text.contains(reason), "{text}");
    }
    assert!(!root.path().join("data").exists());

    let log = LogCapture::default();
    let node = open(&Options { logger: Some(log.dispatch()), ..options }).await;
    assert_eq!(node.handle("a", |_: Incoming| async { Ok("") }), Err(HandleError::Taken));
    node.leave_on_close(LIMIT);
    assert_eq!(log.lines("a shared node cannot").len(), 2);
    node.close().await.unwrap();
}

#[tokio::test]
async fn a_wrong_directory_port_or_secret_fails_the_open_with_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { deadline: 2 * LIMIT, ..alone(dir.path()) };
    fs::write(dir.path().join("thesis.tex"), "").unwrap();
    assert!(matches!(try_open(&options).await, Err(OpenError::Foreign { .. })));
    fs::remove_file(dir.path().join("thesis.tex")).unwrap();

    fs::set_permissions(dir.path(), Permissions::from_mode(0o777)).unwrap();
    assert!(refusal(&options).await.contains("chmod 700"));
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();

    let stranger = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = Some(stranger.local_addr().unwrap().to_string());
    let in_use = try_open(&Options { listen, ..options.clone() }).await;
    assert!(matches!(in_use, Err(OpenError::Listen { .. })), "{in_use:?}");

    let with = |secret: &str| Options { secret: Secret::new(secret).ok(), ..options.clone() };
    let host = open(&with("0123456789abcdef0123456789abcdef")).await;
    let text = refusal(&with("fedcba9876543210fedcba9876543210")).await;
    assert!(text.contains("secret"), "{text}");
    host.close().await.unwrap();
}

#[tokio::test]
async fn a_host_that_does_not_answer_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(&alone(dir.path())).await;
    let located = Located::find(dir.path()).unwrap().unwrap();
    // The host does not replace a file with content.
    fs::write(dir.path().join("notes"), "mine").unwrap();
    fs::rename(dir.path().join("notes"), dir.path().join("LIBRING.sock")).unwrap();

    let hasty = Options { deadline: Duration::from_millis(300), ..alone(dir.path()) };
    let error = try_open(&hasty).await.unwrap_err();
    let OpenError::Host { problem: text } = error else { panic!("{error}") };
    assert!(text.contains(&format!(":{}, does not answer", std::process::id())), "{text}");
    assert!(text.contains(&located.address), "{text}");
    host.close().await.unwrap();
    assert_eq!(Located::find(dir.path()).unwrap(), None);
}

#[tokio::test]
async fn the_host_restores_the_files_that_lead_to_it() {
    for listen in [None, free_addresses(1).pop()] {
        let (dir, log) = (tempfile::tempdir().unwrap(), LogCapture::default());
        let options = Options { listen, cluster: "shop".into(), ..alone(dir.path()) };
        let host = open(&Options { logger: Some(log.dispatch()), ..options }).await;
        let (socket, file) = (dir.path().join("LIBRING.sock"), dir.path().join("HOST"));
        let is_whole = async || {
            Located::find(dir.path()).is_ok()
                && socket.metadata().is_ok_and(|it| it.file_type().is_socket())
        };
        until("the host has written its files", LIMIT, is_whole).await;

        for (round, is_emptied) in [(1, false), (2, true)] {
            for path in [&socket, &file] {
                if is_emptied {
                    fs::write(dir.path().join("empty"), "").unwrap();
                    fs::rename(dir.path().join("empty"), path).unwrap();
                } else {
                    fs::remove_file(path).unwrap();
                }
            }
            until("the files are back", LIMIT, is_whole).await;
            let script = open(&alone(dir.path())).await;
            assert_eq!(count(&script).await, round);
            script.close().await.unwrap();
        }
        assert_eq!(log.lines("the socket").len(), 2);
        host.close().await.unwrap();
        assert!(!socket.exists());
    }
}

#[tokio::test]
async fn a_file_in_place_of_the_socket_is_replaced_only_if_it_is_empty() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("LIBRING.sock");
    fs::write(&socket, "mine").unwrap();
    let text = refusal(&alone(dir.path())).await;
    assert!(text.ends_with("not a socket has that name; move that file away"), "{text}");
    assert_eq!(fs::read(&socket).unwrap(), b"mine");

    fs::write(&socket, "").unwrap();
    count_through_takeovers(&alone(dir.path())).await;
}

#[tokio::test]
async fn a_client_creates_nothing_and_needs_only_the_keys_of_a_client() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let with = |role, name| Options { keys: Some(authority.keys(role, name)), ..alone(dir.path()) };
    let client = Options { client: true, ..with(Role::Client, "script") };
    let text = refusal(&client).await;
    assert!(text.contains("no process hosts") && text.contains("start the service"), "{text}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

    let host = open(&with(Role::Member, "one")).await;
    let node = open(&client).await;
    host.close().await.unwrap();
    let host = open(&with(Role::Member, "one")).await;
    assert_eq!((count(&node).await, node.is_host()), (1, false));
    close(vec![node, host]).await;
}

#[tokio::test]
async fn a_process_over_the_limit_of_clients_gets_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = alone(dir.path());
    options.limits.clients = 1;
    let host = open(&options).await;

    let error = try_open(&Options { deadline: Duration::from_secs(2), ..options.clone() }).await;
    let error = error.unwrap_err();
    let is_rejected =
        matches!(error, OpenError::Unreachable { cause: UnreachableCause::Rejected, .. });
    assert!(is_rejected && error.to_string().contains("limits.clients"), "{error}");

    let limited = Options { open_timeout: Some(Duration::from_secs(2)), ..options };
    let error = try_open(&limited).await.unwrap_err();
    let OpenError::TimedOut { reason } = error else { panic!("{error}") };
    assert!(reason.contains("limits.clients"), "{reason}");
    host.close().await.unwrap();
}

#[tokio::test]
async fn damage_fails_the_open_of_a_machine_that_is_alone() {
    let dir = tempfile::tempdir().unwrap();
    count_through_takeovers(&alone(dir.path())).await;
    damage_wal(dir.path());
    let failed = try_open(&alone(dir.path())).await;
    assert!(matches!(failed, Err(OpenError::Log { .. } | OpenError::Torn { .. })), "{failed:?}");
}

#[tokio::test]
async fn other_machines_serve_one_whose_member_cannot_start_until_it_can() {
    let (root, log) = (tempfile::tempdir().unwrap(), LogCapture::default());
    let mut options = members(3, Some(root.path()));
    let mut nodes = open_together(&options).await;
    count(&nodes[0]).await;
    nodes.remove(0).close().await.unwrap();
    let (store, aside) = (root.path().join("n1/store"), root.path().join("aside"));
    fs::rename(&store, &aside).unwrap();

    options[0].logger = Some(log.dispatch());
    let builder = Node::builder(options[0].clone()).shared(true).replace_if_damaged(false);
    let node = builder.open().await.unwrap();
    assert_eq!((count(&node).await, node.is_host()), (2, false));
    assert!(log.lines("the shared member cannot run")[0].contains("is gone"));

    fs::rename(&aside, &store).unwrap();
    until("the member has started", LIMIT, async || node.is_host()).await;
    nodes.push(node);
    close(nodes).await;
}

#[tokio::test]
async fn a_removed_lock_fails_writes_for_good_and_with_one_remedy() {
    let (dir, log) = (tempfile::tempdir().unwrap(), LogCapture::default());
    let host = open(&Options { logger: Some(log.dispatch()), ..alone(dir.path()) }).await;
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    let partition = host.partition("p");
    let error = loop {
        if let Err(error) = partition.put("k", "v").await {
            break error;
        }
    };
    assert!(matches!(error, Error::Failed(Failure::DirectoryLost(_))), "{error}");
    assert!(!error.is_retryable() && !error.is_outcome_unknown());
    // A handler that passes it on is postponed, as for a full disk, and gives no cause of its own.
    assert!(!libring::JobError::from(error.clone()).to_string().contains(&error.to_string()));
    let remedy = Remedy::BackUpAndRestart.to_string();
    for text in [&error.to_string(), &log.lines("the file LOCK")[0]] {
        assert!(text.contains(&remedy), "{text}");
    }
    let located = libring::raw::Located::find(dir.path()).unwrap();
    assert!(located.is_some(), "the command must reach the member, for that backup");

    host.close().await.unwrap();
    let host = open(&alone(dir.path())).await;
    assert_eq!(count(&host).await, 1);
    host.close().await.unwrap();
}

#[tokio::test]
async fn a_deleted_directory_makes_its_host_unready_and_is_not_created_again() {
    let (root, log) = (tempfile::tempdir().unwrap(), LogCapture::default());
    let dir = root.path().join("data");
    let host = open(&alone(&dir)).await;
    let (logger, deadline) = (Some(log.dispatch()), Duration::from_secs(2));
    let other = open(&Options { logger, deadline, ..alone(&dir) }).await;
    fs::rename(&dir, root.path().join("deleted")).unwrap();
    until("the host is unready", LIMIT, async || host.readiness() == Err(Unready::Stalled)).await;

    log.until(&format!("{} was removed or replaced", dir.display())).await;
    assert!(!dir.exists());

    // Neither does it host the cluster that a new process starts there.
    open(&alone(&dir)).await.close().await.unwrap();
    drop(host);
    assert!(other.partition("counts").get("n").await.is_err());
    assert!(!other.is_host());
}

#[tokio::test]
async fn an_ordinary_member_removes_the_address_of_an_earlier_host() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(&alone(dir.path())).await);
    let member = Node::open(alone(dir.path())).await.unwrap();
    let error = Located::find(dir.path()).unwrap_err();
    assert!(error.to_string().contains("not the directory of a shared member"), "{error}");
    member.close().await.unwrap();
}
