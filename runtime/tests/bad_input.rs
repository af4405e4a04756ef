//! When a node fails to open, the error states the remedy and no data is damaged.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libring::errors::{Remedy, ReplacementObstacle};
use libring::{Data, Node, OpenError, Options};

use crate::common::{alone, client, free_addresses, members, quick, simulate};

async fn error(options: Options) -> OpenError {
    match Node::open(options).await {
        Ok(node) => panic!("{node:?} is up"),
        Err(error) => error,
    }
}

/// Opens a node, writes to it and closes it, leaving a directory with a WAL and a store.
async fn lived_in(dir: &Path) {
    let node = Node::open(alone(dir)).await.unwrap();
    node.partition("p").put("k", "v").await.unwrap();
    node.close().await.unwrap();
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("log")).unwrap();
    let mut segments: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    segments.sort();
    segments
}

#[tokio::test]
async fn a_port_in_use_is_named_and_the_directory_stays_usable() {
    let dir = tempfile::tempdir().unwrap();
    let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = held.local_addr().unwrap().to_string();
    let options = Options { listen: Some(address.clone()), ..alone(dir.path()) };
    let error = error(options.clone()).await;
    assert!(matches!(error, OpenError::Listen { .. }), "{error}");
    assert!(error.to_string().contains(&address), "{error}");
    assert!(error.to_string().contains("stop the process that listens there"), "{error}");
    let socket = format!("unix:{}/missing/socket", dir.path().display());
    let missing = self::error(Options { listen: Some(socket), ..options.clone() }).await;
    assert!(missing.to_string().contains("create the socket's directory"), "{missing}");
    drop(held);
    Node::open(options).await.unwrap().close().await.unwrap();
}

#[tokio::test]
async fn a_new_directory_with_an_unexpanded_variable_is_refused_and_an_existing_one_opens() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("${NAME}");
    for shared in [false, true] {
        let error = error(Options { shared, ..alone(&dir) }).await;
        assert!(matches!(&error, OpenError::Config(wrong) if wrong.field == "data"), "{error}");
        assert!(error.to_string().contains("put `./` before it"), "{error}");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
    lived_in(&root.path().join("./${NAME}")).await;
    let node = Node::open(alone(&dir)).await.unwrap();
    assert_eq!(node.partition("p").get("k").await.unwrap().unwrap().value, "v");
}

#[tokio::test]
async fn other_machines_are_kept_out_unless_asked_for() {
    let options = Options { listen: Some("0.0.0.0:0".into()), data: Data::Memory, ..quick() };
    let error = error(options.clone()).await;
    assert!(matches!(error, OpenError::NotLoopback { .. }), "{error}");
    assert!(error.to_string().contains("`insecure`"), "{error}");
    let node = Node::open(Options { insecure: true, ..options }).await.unwrap();
    assert!(node.address().is_some());
    node.close().await.unwrap();
}

/// A wildcard address is not reachable by other members, so it is not advertised.
#[tokio::test]
async fn where_a_member_listens_need_not_be_where_it_is_reached() {
    let open = Options {
        listen: Some("0.0.0.0:4701".into()),
        insecure: true,
        data: Data::Memory,
        ..quick()
    };
    let (join, members) =
        (vec!["127.0.0.1:4702".into()], vec![("n1".into(), "0.0.0.0:4701".into())]);
    let wrong = [
        ("advertise", Options { join: join.clone(), ..open.clone() }),
        ("advertise", Options { advertise: Some("[::]:4701".into()), join, ..open.clone() }),
        ("members", Options { name: "n1".into(), members, ..open.clone() }),
    ];
    for (field, options) in wrong {
        let error = error(options).await;
        assert!(matches!(&error, OpenError::Config(wrong) if wrong.field == field), "{error}");
        assert!(error.to_string().contains("reach"), "{error}");
    }

    let free = free_addresses(1).remove(0);
    let everywhere = free.replace("127.0.0.1", "0.0.0.0");
    for (members, advertised) in
        [(vec![("n1".to_string(), free.clone())], free), (Vec::new(), String::new())]
    {
        let listen = Some(everywhere.clone());
        let options = Options { name: "n1".into(), members, listen, ..open.clone() };
        let node = Node::open(options).await.unwrap();
        let mut events = node.events();
        let table = loop {
            match node.registry() {
                Some(table) => break table,
                None => events.next().await.unwrap(),
            };
        };
        assert_eq!(table.members[0].address, advertised);
        node.close().await.unwrap();
    }
}

#[tokio::test]
async fn one_node_in_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(alone(dir.path())).await.unwrap();
    let error = error(alone(dir.path())).await;
    assert!(matches!(error, OpenError::InUse { .. }), "{error}");
    node.partition("p").put("k", "v").await.unwrap();
    node.close().await.unwrap();
    lived_in(dir.path()).await;
}

#[tokio::test]
async fn directories_that_cannot_be_used() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("letter.txt"), "dear").unwrap();
    let foreign = error(alone(dir.path())).await;
    assert!(matches!(foreign, OpenError::Foreign { .. }), "{foreign}");
    assert!(foreign.to_string().contains("letter.txt"), "{foreign}");

    let file = error(alone(&dir.path().join("letter.txt"))).await;
    assert!(matches!(file, OpenError::Directory { .. }), "{file}");
    let nowhere = error(alone(Path::new("/proc/nowhere/data"))).await;
    assert!(nowhere.to_string().contains("/proc/nowhere"), "{nowhere}");
}

#[tokio::test]
async fn a_damaged_wal_is_named_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    lived_in(dir.path()).await;
    lived_in(dir.path()).await; // The restart closes the first WAL segment.
    let sealed = segments(dir.path()).remove(0);
    let mut bytes = fs::read(&sealed).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&sealed, &bytes).unwrap();
    let error = error(alone(dir.path())).await;
    assert!(matches!(error, OpenError::Log { .. }), "{error}");
    let name = sealed.file_name().unwrap().to_string_lossy().into_owned();
    assert!(error.to_string().contains(&name), "{error}");
    assert_eq!(fs::read(&sealed).unwrap(), bytes, "nothing is repaired silently");
}

/// An empty directory would lose all data of a member without peers.
#[tokio::test]
async fn the_remedy_for_a_member_without_peers_keeps_its_directory() {
    let damages: [fn(&Path); 4] = [
        |dir| fs::write(dir.join("store/current"), "rotten").unwrap(),
        |dir| fs::remove_dir_all(dir.join("store/tables")).unwrap(),
        |dir| fs::remove_dir_all(dir.join("store")).unwrap(),
        |dir| segments(dir).iter().for_each(|path| fs::write(path, [0xa5; 8192]).unwrap()),
    ];
    for (damage, replace_if_damaged) in damages.iter().flat_map(|it| [(it, None), (it, Some(true))])
    {
        let dir = tempfile::tempdir().unwrap();
        lived_in(dir.path()).await;
        damage(dir.path());
        let error = error(Options { replace_if_damaged, ..alone(dir.path()) }).await;
        let text = error.to_string();
        assert!(text.contains("keep the directory and run `ring recover DIR"), "{text}");
        assert!(!text.contains("empty directory"), "{text}");
        let is_refused =
            matches!(error, OpenError::NotReplaced { obstacle: ReplacementObstacle::NoSeeds, .. });
        assert_eq!(is_refused, replace_if_damaged.is_some(), "{text}");
    }
}

/// The first member of a cluster has no `join`, so only its WAL shows its peers.
#[tokio::test]
async fn the_remedy_for_a_member_that_others_have_joined_is_a_replacement() {
    let (dir, addresses) = (tempfile::tempdir().unwrap(), free_addresses(2));
    let first = Options { listen: Some(addresses[0].clone()), ..alone(dir.path()) };
    let second = Options {
        name: "two".into(),
        listen: Some(addresses[1].clone()),
        join: addresses[..1].to_vec(),
        data: Data::Memory,
        ..quick()
    };
    let nodes = [Node::open(first.clone()).await.unwrap(), Node::open(second).await.unwrap()];
    for node in nodes {
        node.close().await.unwrap();
    }
    fs::write(dir.path().join("store/current"), "rotten").unwrap();
    let error = error(first).await;
    assert!(matches!(error, OpenError::Store { remedy: Remedy::Replace, .. }), "{error}");
}

/// The words of a remedy in a file's name must not make a member move its files aside.
#[tokio::test]
async fn a_foreign_file_is_no_damage_whatever_its_name() {
    let dir = tempfile::tempdir().unwrap();
    lived_in(dir.path()).await;
    fs::write(dir.path().join("store/tables/replace this member"), "").unwrap();
    let error = error(Options { replace_if_damaged: Some(true), ..alone(dir.path()) }).await;
    assert!(matches!(error, OpenError::Store { remedy: Remedy::RemoveFile, .. }), "{error}");
}

#[tokio::test]
async fn half_a_directory_is_no_member() {
    let dir = tempfile::tempdir().unwrap();
    lived_in(dir.path()).await;
    fs::rename(dir.path().join("store"), dir.path().join("store.kept")).unwrap();
    let no_store = error(alone(dir.path())).await;
    assert!(matches!(no_store, OpenError::Torn { .. }), "{no_store}");
    fs::rename(dir.path().join("store.kept"), dir.path().join("store")).unwrap();

    for segment in segments(dir.path()) {
        fs::remove_file(segment).unwrap();
    }
    let no_log = error(alone(dir.path())).await;
    assert!(matches!(no_log, OpenError::Torn { .. }), "{no_log}");
    assert!(no_log.to_string().contains("WAL is gone"), "{no_log}");
}

#[tokio::test]
async fn invalid_options_are_rejected() {
    let memory = || Options { data: Data::Memory, ..quick() };
    let listening = || Options { listen: Some("127.0.0.1:0".into()), ..memory() };
    let on_a_socket = || Options { listen: Some("unix:/nowhere/socket".into()), ..memory() };
    let tag = |n: u32| (n.to_string(), "v".to_owned());
    // These tags are too long together with a name of 255 bytes, but fit with a shorter name.
    let long = vec![("k".to_owned(), "v".repeat(300))];
    let wrong = [
        ("join", Options { client: true, ..memory() }),
        ("data", Options { data: Data::Dir("volume".into()), ..client(&members(1, None)) }),
        (
            "members",
            Options { client: true, join: free_addresses(1), ..members(1, None).remove(0) },
        ),
        ("listen", Options { join: free_addresses(1), ..memory() }),
        ("join", Options { join: free_addresses(1), ..members(3, None).remove(0) }),
        ("listen", Options { listen: Some("127.0.0.1:0".into()), ..client(&members(1, None)) }),
        ("join", Options { join: vec!["nowhere".into()], ..listening() }),
        ("join", Options { join: vec![String::new()], ..listening() }),
        ("join", Options { join: vec!["unix:relative/socket".into()], ..listening() }),
        ("listen", Options { listen: Some(format!("unix:/{}", "long".repeat(40))), ..memory() }),
        ("members", Options { members: vec![("one".into(), "localhost:http".into())], ..memory() }),
        ("advertise", Options { advertise: Some(":4701".into()), ..listening() }),
        ("join", Options { join: vec!["http://127.0.0.1:1".into()], ..listening() }),
        ("join", Options { join: vec!["127.0.0.1:1,127.0.0.1:2".into()], ..listening() }),
        ("join", Options { join: vec!["127.0.0.1:0".into()], ..listening() }),
        ("advertise", Options { advertise: Some("127.0.0.1:0".into()), ..on_a_socket() }),
        ("listen", Options { listen: Some("*:0".into()), ..memory() }),
        ("metrics", Options { metrics: Some("http://127.0.0.1:0/metrics".into()), ..memory() }),
        ("metrics", Options { metrics: Some("unix:/metrics".into()), ..memory() }),
        ("tags", Options { tags: vec![("k".into(), "v".repeat(600))], ..listening() }),
        ("tags", Options { tags: (0..33).map(tag).collect(), ..listening() }),
        ("tags", Options { tags: vec![tag(1), tag(2), tag(1)], ..listening() }),
        ("tags", Options { name: "n".repeat(255), tags: long, ..listening() }),
        ("deadline", Options { deadline: Duration::ZERO, ..memory() }),
        ("name", Options { name: "nobody".into(), ..members(3, None).remove(0) }),
        ("cluster", Options { cluster: String::new(), ..memory() }),
        ("shards", Options { shards: 65_537, ..memory() }),
    ];
    for (field, options) in wrong {
        let error = error(options).await;
        let OpenError::Config(config) = &error else { panic!("{field}: {error}") };
        assert_eq!(config.field, field, "{error}");
    }
}

/// Whitespace around an address is ignored, because splitting a hand-written list often leaves
/// spaces.
#[tokio::test]
async fn blanks_around_addresses_do_no_harm() {
    let blank = |address: &str| format!(" {address}\n");
    let mut options = members(1, None).remove(0);
    let address = options.members[0].1.clone();
    options.members[0].1 = blank(&address);
    let advertise = Some(blank(&address));
    let metrics = Some(" 127.0.0.1:0 ".into());
    let listen = Some(blank(&address));
    let options = Options { advertise, metrics, listen, ..options };
    let node = Node::open(options.clone()).await.unwrap();
    assert_eq!(node.address().unwrap().to_string(), address);

    let caller = Options { client: true, join: vec![blank(&address)], ..quick() };
    let caller = Node::open(caller).await.unwrap();
    caller.join([blank(&address)]).await.unwrap();
    caller.partition("p").put("k", "v").await.unwrap();
    caller.close().await.unwrap();
    node.close().await.unwrap();
}

/// Options that are refused leave no trace.
#[tokio::test]
async fn a_wrong_option_makes_no_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    error(Options { cluster: String::new(), ..alone(&path) }).await;
    assert!(!path.exists());
}

#[tokio::test]
async fn a_client_without_a_cluster_times_out() {
    let options = Options {
        client: true,
        join: free_addresses(1),
        deadline: Duration::from_millis(500),
        ..quick()
    };
    let join = options.join.join("");
    let error = error(options).await;
    assert!(matches!(error, OpenError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains(&join), "{error}");
}

#[test]
fn a_client_of_another_cluster_gets_an_error() {
    simulate(async || {
        let address = free_addresses(1).remove(0);
        let options = Options { listen: Some(address.clone()), data: Data::Memory, ..quick() };
        let node = Node::open(options).await.unwrap();
        let stray = Options {
            cluster: "other".into(),
            client: true,
            join: vec![address],
            deadline: Duration::from_secs(2),
            ..quick()
        };
        let error = error(stray).await;
        let OpenError::Unreachable { detail: Some(why), .. } = &error else { panic!("{error}") };
        assert!(why.contains("\"ring\""), "{error}");
        node.close().await.unwrap();
    });
}
