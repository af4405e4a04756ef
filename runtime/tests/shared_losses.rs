//! The processes of a shared member that has lost its directory, or some of its files.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use libring::backup::Control;
use libring::{ErrorKind, Node, Options, Unready};

use crate::common::{alone, until};

const LIMIT: Duration = Duration::from_secs(60);

async fn open(dir: &Path) -> Node {
    Node::open(Options { shared: true, ..alone(dir) }).await.unwrap()
}

/// A host, a candidate and a process with `client`, which have stored a session.
async fn service(dir: &Path) -> [Node; 3] {
    let (host, candidate) = (open(dir).await, open(dir).await);
    let client = Node::open(Options { shared: true, client: true, ..alone(dir) }).await.unwrap();
    client.partition("sessions").put("ada", "logged in").await.unwrap();
    let nodes = [host, candidate, client];
    all_report(&nodes, Ok(())).await;
    nodes
}

async fn all_report(nodes: &[Node], expected: Result<(), Unready>) {
    let what = format!("each readiness is {expected:?}");
    until(&what, LIMIT, async || nodes.iter().all(|node| node.readiness() == expected)).await;
}

async fn has_session(node: &Node) -> Result<bool, ErrorKind> {
    let found = node.partition("sessions").get("ada").await;
    found.map(|found| found.is_some()).map_err(|error| error.kind())
}

#[tokio::test]
async fn each_process_is_unready_after_any_loss_and_still_reads() {
    let losses: [fn(&Path) -> std::io::Result<()>; 4] = [
        |dir| fs::rename(dir, dir.with_extension("moved")),
        |dir| fs::remove_file(dir.join("LOCK")),
        |dir| fs::rename(dir.join("log"), dir.with_extension("log")),
        |dir| fs::remove_file(dir.join("LIBRING")),
    ];
    for lose in losses {
        let root = tempfile::tempdir().unwrap();
        let nodes = service(&root.path().join("data")).await;
        lose(&root.path().join("data")).unwrap();
        all_report(&nodes, Err(Unready::Stalled)).await;
        for node in &nodes {
            assert_eq!((node.liveness(), has_session(node).await), (Ok(()), Ok(true)));
        }
    }
}

#[tokio::test]
async fn a_directory_that_returns_needs_a_new_host_before_its_processes_are_ready() {
    let root = tempfile::tempdir().unwrap();
    let (dir, aside) = (root.path().join("data"), root.path().join("aside"));
    let [host, others @ ..] = service(&dir).await;
    fs::rename(&dir, &aside).unwrap();
    until("writes fail", LIMIT, async || host.partition("p").put("k", "v").await.is_err()).await;
    fs::rename(&aside, &dir).unwrap();
    let is_published = || fs::read_to_string(dir.join("HOST")).unwrap().contains("\nlost true\n");
    until("the host has published the loss", LIMIT, async || is_published()).await;
    all_report(&others, Err(Unready::Stalled)).await;

    host.close().await.unwrap();
    all_report(&others, Ok(())).await;
    others[1].partition("p").put("k", "v").await.unwrap();
}

#[tokio::test]
async fn only_a_backup_reads_the_old_data_once_a_copy_has_a_member() {
    for is_emptied_in_place in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let [dir, copy, old] = ["data", "copy", "old"].map(|name| root.path().join(name));
        open(&dir).await.close().await.unwrap();
        assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().unwrap().success());
        let nodes = service(&dir).await;
        for (from, to) in [(&dir, &old), (&copy, &dir)] {
            if is_emptied_in_place {
                fs::create_dir_all(to).unwrap();
                for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
                    fs::rename(entry.path(), to.join(entry.file_name())).unwrap();
                }
            } else {
                fs::rename(from, to).unwrap();
            }
        }
        let new = open(&dir).await;
        assert_eq!(has_session(&new).await, Ok(false));

        for node in &nodes {
            let is_refused = async || has_session(node).await == Err(ErrorKind::DirectoryLost);
            until("an old process refuses the read", LIMIT, is_refused).await;
            assert_eq!(node.readiness(), Err(Unready::Stalled));
        }
        let backup = root.path().join("backup");
        assert_eq!(nodes[1].backup(&backup, Control::default()).await.unwrap().contents.keys, 1);
        new.close().await.unwrap();
    }
}
