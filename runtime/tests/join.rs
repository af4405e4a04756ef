//! Joining over real sockets: bad seed lists, members that change address, and duplicate members.

use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use libring::diagnostics::{GroupId, Loss};
use libring::errors::Refusal;
use libring::security::{Fault, Role, Subject};
use libring::{Data, Event, Halt, Keys, Node, OpenError, Options};
use ring_core::ids::{Boot, MemberId};
use ring_core::wire::message::{Identity, VERSION_MAX, VERSION_MIN, Welcome};
use ring_core::wire::{Encoder, Message};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::common::keys::{Authority, subject};
use crate::common::split::Network;
use crate::common::{client, close, free_addresses, members, open_all, poll, quick, until};

/// A timeout that expires only if the test hangs.
const LIMIT: Duration = Duration::from_secs(30);

/// Gives each member its keys, if there is a CA.
fn keyed(options: Vec<Options>, authority: Option<&Authority>) -> Vec<Options> {
    let keys = |o: &Options| authority.map(|authority| authority.keys(Role::Member, &o.name));
    options.into_iter().map(|o| Options { keys: keys(&o), ..o }).collect()
}

/// Options with which the first member bootstraps alone, and the others join through all addresses.
fn joining(addresses: &[String], dir: &Path) -> Vec<Options> {
    let options = |(n, address): (usize, &String)| {
        let name = format!("n{}", n + 1);
        Options {
            data: Data::Dir(dir.join(&name)),
            name,
            listen: Some(address.clone()),
            join: if n == 0 { Vec::new() } else { addresses.to_vec() },
            ..quick()
        }
    };
    addresses.iter().enumerate().map(options).collect()
}

/// The same members at other addresses.
fn moved(options: &[Options], addresses: &[String]) -> Vec<Options> {
    let elsewhere = |(options, address): (&Options, &String)| {
        let mut options = options.clone();
        for ((_, member), address) in options.members.iter_mut().zip(addresses) {
            member.clone_from(address);
        }
        options.listen = options.listen.map(|_| address.clone());
        options.join = options.join.iter().zip(addresses).map(|(_, new)| new.clone()).collect();
        options
    };
    options.iter().zip(addresses).map(elsewhere).collect()
}

/// Waits until a node's registry lists exactly these addresses, every shard has all its voters (up
/// to three), and no replica is moving.
async fn knows(node: &Node, addresses: &[String]) {
    let mut events = node.events();
    let converged = async {
        loop {
            let table = node.registry();
            let has_converged = table.is_some_and(|table| {
                let mut listed: Vec<_> = table.members.iter().map(|m| m.address.clone()).collect();
                let mut expected = addresses.to_vec();
                listed.sort();
                expected.sort();
                let shards = table.groups.iter().filter(|g| g.group != GroupId::DIRECTORY);
                let whole = { shards }.all(|g| g.voters.len() == addresses.len().min(3));
                listed == expected && whole && table.moving() == 0
            });
            if has_converged {
                return;
            }
            events.next().await.unwrap();
        }
    };
    let converged = timeout(LIMIT, converged).await;
    assert!(converged.is_ok(), "{:?}: {addresses:?}, not {:#?}", node.whoami(), node.registry());
}

async fn get(node: &Node, key: &str) -> Option<String> {
    let found = node.partition("p").get(key.to_owned()).await.unwrap()?;
    Some(String::from_utf8(found.value.to_vec()).unwrap())
}

/// Listens until the test ends, and sends these bytes on every connection, whatever it receives.
fn speaker(bytes: Vec<u8>) -> Speaker {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let callers = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&callers);
    std::thread::spawn(move || {
        for caller in listener.incoming() {
            count.fetch_add(1, Ordering::Relaxed);
            let (mut caller, bytes) = (caller.unwrap(), bytes.clone());
            std::thread::spawn(move || {
                let _ = caller.write_all(&bytes);
                // Read until the peer closes.
                let _ = caller.read_to_end(&mut Vec::new());
            });
        }
    });
    Speaker { address, callers }
}

struct Speaker {
    address: String,
    callers: Arc<AtomicUsize>,
}

fn frames(message: &Message) -> Vec<u8> {
    let (mut encoder, mut bytes) = (Encoder::new(), Vec::new());
    encoder.push(message).unwrap();
    while encoder.frame(&mut bytes) {}
    bytes
}

/// The welcome message of a member with a future protocol version.
fn welcome_of_the_future() -> Message {
    let identity = Identity {
        cluster_name: "ring".into(),
        cluster: None,
        member: MemberId(1),
        name: "future".into(),
        boot: Boot(1),
        earlier: Vec::new(),
        birth: 1,
        agreement: 0,
        ring: ring_core::ring::parameters(),
    };
    Message::Welcome(Box::new(Welcome { version: VERSION_MAX + 1, who: identity, genesis: None }))
}

/// A member of another cluster, with keys from the same CA if there is one.
async fn stranger(authority: Option<&Authority>) -> Node {
    let cluster = String::from("other");
    let keys = authority.map(|authority| {
        let until = SystemTime::now() + Duration::from_secs(3600);
        let member_subject = Subject { cluster: cluster.clone(), ..subject(Role::Member, "n1") };
        let pair = authority.issue(&member_subject, until);
        let datagram = libring::security::datagram::new_file().unwrap();
        let (certificate, key) = (pair.certificate.as_bytes(), pair.key.as_bytes());
        Keys::from_pem(authority.pem().as_bytes(), certificate, key, Some(&*datagram)).unwrap()
    });
    let listen = Some(free_addresses(1).remove(0));
    let options =
        Options { name: "n1".into(), cluster, listen, data: Data::Memory, keys, ..quick() };
    Node::open(options).await.unwrap()
}

/// The join list has a dead address, another cluster, a peer of another version, programs that send
/// garbage or nothing, the member's own address, and an unresolvable name. The member at the only
/// valid address starts later. The joining member still succeeds, and no peer is harmed.
async fn a_bad_list_is_no_obstacle(authority: Option<Authority>) {
    let dir = tempfile::tempdir().unwrap();
    let other = stranger(authority.as_ref()).await;
    let mut other_events = other.events();
    let addresses = free_addresses(2);
    let mut options = keyed(joining(&addresses, dir.path()), authority.as_ref());
    let refusal = Message::Refuse(Refusal::Version { min: VERSION_MAX + 1, max: VERSION_MAX + 9 });
    let speakers = [
        frames(&welcome_of_the_future()),
        frames(&refusal),
        b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(),
        vec![0xff; 4096],
        Vec::new(),
    ];
    let speakers = speakers.map(speaker);
    let mut join = vec![free_addresses(1).remove(0), other.address().unwrap().to_string()];
    join.extend(speakers.iter().map(|speaker| speaker.address.clone()));
    let own = addresses[1].clone();
    join.extend([own, String::from("nobody.invalid:1"), addresses[0].clone()]);
    options[1].join = join.clone();
    let (sender, received) = mpsc::unbounded_channel();
    let listener = move |event| {
        // The test may have stopped receiving.
        let _ = sender.send(event);
    };
    let late = tokio::spawn(Node::open_listening(options[1].clone(), listener));
    let refused = async {
        loop {
            let event = other_events.next().await.unwrap();
            if let Event::PeerRefused { address, reason, by_us: true, .. } = &event {
                let expected = Refusal::ClusterName { expected: "other".into() };
                assert_eq!(
                    *address, None,
                    "it is not a member of this cluster, and was not dialled"
                );
                return assert_eq!(*reason, expected);
            }
            // With keys, the TLS handshake fails first, so expect a peer fault instead.
            if authority.is_some() && matches!(event, Event::PeerFault { .. }) {
                return;
            }
        }
    };
    timeout(LIMIT, refused).await.expect("the other cluster's member is dialled, and refuses");
    let is_silent = |speaker: &Speaker| speaker.callers.load(Ordering::Relaxed) == 0;
    until("every entry of the list is dialled", LIMIT, async || !speakers.iter().any(is_silent))
        .await;
    assert!(!late.is_finished(), "it creates no cluster of its own");
    let speakers: Vec<&str> = speakers.iter().map(|speaker| &*speaker.address).collect();
    expect_each_problem(received, &join[0], &speakers, authority.is_some()).await;

    let first = Node::open(options[0].clone()).await.unwrap();
    let late = timeout(LIMIT, late).await.expect("it joins").unwrap().unwrap();
    let nodes = vec![first, late];
    for node in &nodes {
        knows(node, &addresses).await;
        node.partition("p").put(node.whoami().to_string(), "v").await.unwrap();
    }
    assert_eq!(other.members().len(), 1, "the other cluster has no new member");
    other.close().await.unwrap();
    close(nodes).await;
}

/// Checks that a joining member reports the problem with each entry: no listener, another version
/// (shown by a welcome or by a refusal), or an invalid message. With keys, nothing is read from a
/// peer that does not speak TLS.
async fn expect_each_problem(
    mut received: mpsc::UnboundedReceiver<Event>,
    unused_address: &str,
    speakers: &[&str],
    with_keys: bool,
) {
    let refused = |address: &str, (min, max), by_us: bool| Event::PeerRefused {
        older: None,
        member: by_us.then_some(MemberId(1)),
        address: Some(address.to_owned()),
        reason: Refusal::Version { min, max },
        by_us,
    };
    let fault = |what, address: &str| Event::PeerFault {
        member: None,
        address: Some(address.to_owned()),
        what,
    };
    let mut missing = vec![Event::PeerFailed { member: None, address: unused_address.to_owned() }];
    if with_keys {
        missing.extend(speakers[..4].iter().map(|speaker| fault(Fault::NotTls.what(), speaker)));
    } else {
        missing.push(refused(speakers[0], (VERSION_MIN, VERSION_MAX), true));
        missing.push(refused(speakers[1], (VERSION_MAX + 1, VERSION_MAX + 9), false));
        // Expect one fault for the HTTP peer, and one for the peer with an unknown protocol.
        missing
            .extend(speakers[2..4].iter().map(|speaker| fault("sent an invalid message", speaker)));
    }
    let reported = async {
        while !missing.is_empty() {
            let event = received.recv().await.unwrap();
            if let Some(place) = missing.iter().position(|one| *one == event) {
                missing.swap_remove(place);
            }
        }
    };
    let reported = timeout(LIMIT, reported).await;
    assert!(reported.is_ok(), "never told: {missing:?}");
}

#[tokio::test]
async fn a_bad_join_list_is_no_obstacle() {
    a_bad_list_is_no_obstacle(None).await;
}

#[tokio::test]
async fn a_bad_join_list_is_no_obstacle_with_keys() {
    a_bad_list_is_no_obstacle(Some(Authority::new())).await;
}

/// Opens the first member, then the others, and waits until they are one cluster.
async fn grown(options: &[Options], addresses: &[String]) -> Vec<Node> {
    let mut nodes = vec![Node::open(options[0].clone()).await.unwrap()];
    for options in &options[1..] {
        nodes.push(timeout(LIMIT, Node::open(options.clone())).await.unwrap().unwrap());
    }
    for node in &nodes {
        knows(node, addresses).await;
    }
    nodes
}

fn addresses_of(options: &[Options]) -> Vec<String> {
    options[0].members.iter().map(|(_, address)| address.clone()).collect()
}

/// All members are stopped and restarted at new addresses. They find each other through their new
/// lists and update the registry. A client that knows one new address reaches all members.
async fn all_move(founders: bool, authority: Option<Authority>) {
    let dir = tempfile::tempdir().unwrap();
    let (options, nodes) = if founders {
        let options = keyed(members(3, Some(dir.path())), authority.as_ref());
        let nodes = open_all(&options).await;
        for node in &nodes {
            // Wait until the registry has committed the old addresses.
            knows(node, &addresses_of(&options)).await;
        }
        (options, nodes)
    } else {
        let addresses = free_addresses(3);
        let options = keyed(joining(&addresses, dir.path()), authority.as_ref());
        (options.clone(), grown(&options, &addresses).await)
    };
    nodes[1].partition("p").put("k", "v").await.unwrap();
    close(nodes).await;

    let addresses = free_addresses(3);
    let nodes = open_all(&moved(&options, &addresses)).await;
    for node in &nodes {
        knows(node, &addresses).await;
        assert_eq!(get(node, "k").await.as_deref(), Some("v"));
    }
    let keys = authority.map(|authority| authority.keys(Role::Client, "client"));
    let caller = Options { join: vec![addresses[2].clone()], keys, ..client(&members(3, None)) };
    let caller = Node::open(caller).await.unwrap();
    for node in &nodes {
        let status = timeout(LIMIT, caller.status(node.whoami())).await.unwrap();
        assert_eq!(status.unwrap().member, node.whoami());
    }
    caller.close().await.unwrap();
    close(nodes).await;
}

#[tokio::test]
async fn initial_members_that_all_moved_find_each_other() {
    all_move(true, None).await;
}

#[tokio::test]
async fn initial_members_with_keys_that_all_moved_find_each_other() {
    all_move(true, Some(Authority::new())).await;
}

#[tokio::test]
async fn members_that_all_moved_find_each_other() {
    all_move(false, None).await;
}

#[tokio::test]
async fn members_with_keys_that_all_moved_find_each_other() {
    all_move(false, Some(Authority::new())).await;
}

/// One member restarts at another address, which the others learn only from that member.
async fn one_moves(authority: Option<Authority>) {
    let dir = tempfile::tempdir().unwrap();
    let options = keyed(members(3, Some(dir.path())), authority.as_ref());
    let mut nodes = open_all(&options).await;
    nodes.pop().unwrap().close().await.unwrap();
    nodes[0].partition("p").put("k", "v").await.unwrap();

    let mut addresses = addresses_of(&options);
    addresses[2] = free_addresses(1).remove(0);
    let mut there = options[2].clone();
    there.members[2].1.clone_from(&addresses[2]);
    nodes.push(Node::open(there).await.unwrap());
    for node in &nodes {
        knows(node, &addresses).await;
    }
    assert_eq!(get(&nodes[2], "k").await.as_deref(), Some("v"));

    // A member whose list has the old address finds the moved member through the registry.
    nodes.remove(0).close().await.unwrap();
    nodes.push(Node::open(options[0].clone()).await.unwrap());
    for node in &nodes {
        knows(node, &addresses).await;
        assert_eq!(get(node, "k").await.as_deref(), Some("v"));
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_member_that_moved_is_found() {
    one_moves(None).await;
}

#[tokio::test]
async fn a_member_with_keys_that_moved_is_found() {
    one_moves(Some(Authority::new())).await;
}

/// A member joins while the network is split. The joiner reaches only the registry's old leader, on
/// the minority side. The joiner is not admitted, even if the old leader still believes that it
/// leads. The majority continues without these two members. Once the network heals, the joiner is
/// admitted.
#[tokio::test]
async fn a_join_through_the_minority_waits_for_the_heal() {
    let dir = tempfile::tempdir().unwrap();
    let network = Arc::new(Network::default());
    let plugged = |options: Options, own: &str| Options {
        transport: Some(network.plug(own)),
        gossip: false,
        ..options
    };
    let mut founders = members(3, Some(dir.path()));
    for options in &mut founders {
        let own = options.members.iter().find(|(name, _)| *name == options.name).unwrap().1.clone();
        *options = plugged(options.clone(), &own);
    }
    let nodes = open_all(&founders).await;
    let mut addresses = addresses_of(&founders);
    for node in &nodes {
        knows(node, &addresses).await;
    }
    nodes[0].partition("p").put("k", "before").await.unwrap();

    let cut_off = directory_leader(&nodes).await;
    let (minority, fourth) = (addresses[cut_off].clone(), free_addresses(1).remove(0));
    network.split(&[&minority, &fourth]);
    let joins = Options {
        name: "n4".into(),
        listen: Some(fourth.clone()),
        join: addresses.clone(),
        data: Data::Dir(dir.path().join("n4")),
        ..quick()
    };
    let mut events = nodes[cut_off].events();
    let joining = tokio::spawn(Node::open(plugged(joins, &fourth)));
    let asked = async {
        let is_fourth = |id: MemberId| nodes.iter().all(|node| node.whoami() != id);
        let is_there =
            |event| matches!(event, Event::PeerConnected { member, .. } if is_fourth(member));
        while !is_there(events.next().await.unwrap()) {}
    };
    timeout(LIMIT, asked).await.expect("it reaches the minority");
    let others: Vec<&Node> =
        nodes.iter().enumerate().filter(|(n, _)| *n != cut_off).map(|(_, node)| node).collect();
    // Wait for many election timeouts, so that both sides have time to attempt elections.
    let end = Instant::now() + quick().timers.election_max * 8;
    while Instant::now() < end {
        others[0].partition("p").put("k", "meanwhile").await.unwrap();
        assert!(!joining.is_finished(), "a minority admits no member");
        sleep(Duration::from_millis(10)).await;
    }
    for node in &nodes {
        let table = node.registry().unwrap();
        assert_eq!(
            table.members.len(),
            3,
            "{:?} must not list a fourth member: {table:?}",
            node.whoami()
        );
    }

    network.heal();
    let joined = timeout(LIMIT, joining).await.expect("it joins").unwrap().unwrap();
    addresses.push(fourth);
    for node in nodes.iter().chain([&joined]) {
        knows(node, &addresses).await;
        assert_eq!(get(node, "k").await.as_deref(), Some("meanwhile"));
    }
    close(nodes).await;
    joined.close().await.unwrap();
}

/// The index of the node that leads the registry.
async fn directory_leader(nodes: &[Node]) -> usize {
    poll("the registry has a leader", LIMIT, async || {
        for (n, node) in nodes.iter().enumerate() {
            let groups = node.metrics().await.unwrap().status.groups;
            let mut directory = groups.iter().filter(|held| held.group == GroupId::DIRECTORY);
            if directory.any(|held| held.role == libring::diagnostics::Role::Leader) {
                return Some(n);
            }
        }
        None
    })
    .await
}

/// Copies a directory. It is read until two readings agree, because a running member replaces
/// files, and overwrites the zeros at the end of its WAL.
fn copy(from: &Path, to: &Path) {
    let mut earlier = None;
    let tree = loop {
        match read_tree(from) {
            Ok(tree) if earlier.as_ref() == Some(&tree) => break tree,
            Ok(tree) => earlier = Some(tree),
            Err(error) => assert!(error.kind() == ErrorKind::NotFound && from.exists(), "{error}"),
        }
    };
    for (path, contents) in tree {
        let there = to.join(path.strip_prefix(from).unwrap());
        match contents {
            Some(bytes) => fs::write(there, bytes).unwrap(),
            None => fs::create_dir_all(there).unwrap(),
        }
    }
}

/// A directory and everything in it, with the contents of each file. A parent precedes its entries.
fn read_tree(dir: &Path) -> io::Result<Vec<(PathBuf, Option<Vec<u8>>)>> {
    let mut tree = vec![(dir.to_owned(), None)];
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => tree.extend(read_tree(&path)?),
            false => tree.push((path.clone(), Some(fs::read(path)?))),
        }
    }
    Ok(tree)
}

/// A copy of a member's data directory is started while the original member is still running. The
/// original continues, and the copy halts and reports why. A copy made before the original's last
/// restart is immediately detected as a rolled-back directory.
async fn a_copy_beside_its_original_halts(copied_while_it_runs: bool) {
    let dir = tempfile::tempdir().unwrap();
    let options = members(3, Some(dir.path()));
    let mut nodes = open_all(&options).await;
    nodes[0].partition("p").put("k", "v").await.unwrap();
    let (original, twin) = (dir.path().join("n3"), dir.path().join("twin"));
    if copied_while_it_runs {
        copy(&original, &twin);
    } else {
        nodes.pop().unwrap().close().await.unwrap();
        copy(&original, &twin);
        nodes.push(Node::open(options[2].clone()).await.unwrap());
        assert_eq!(get(&nodes[2], "k").await.as_deref(), Some("v"), "it is back");
    }
    let listen = Some(free_addresses(1).remove(0));
    let twin = Options { data: Data::Dir(twin), listen, ..options[2].clone() };
    // The copy may halt before or after it is up.
    let halt = match timeout(LIMIT, Node::open(twin)).await.unwrap() {
        Err(OpenError::Halted(halt)) => halt,
        Err(error) => panic!("{error}"),
        Ok(twin) => timeout(LIMIT, twin.halted()).await.expect("the copy halts"),
    };
    match copied_while_it_runs {
        true => assert_eq!(halt, Halt::Twin),
        false => assert!(matches!(halt, Halt::RolledBack { .. }), "{halt}"),
    }
    for (n, node) in nodes.iter().enumerate() {
        node.partition("p").put(n.to_string(), "w").await.unwrap();
        assert_eq!(get(node, "k").await.as_deref(), Some("v"));
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_copy_that_lacks_a_start_halts() {
    a_copy_beside_its_original_halts(false).await;
}

#[tokio::test]
async fn a_copy_of_a_running_member_halts() {
    a_copy_beside_its_original_halts(true).await;
}

/// The data directory of a running member is copied. The member then acknowledges more entries, and
/// finally the copy replaces its directory. The other members report the lost acknowledged writes,
/// and bring the member up to date.
#[tokio::test]
async fn a_copy_that_is_put_back_catches_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = members(3, Some(dir.path()));
    // Only a leader that received the acknowledgements can detect their loss. So another member
    // must lead a shard, and must remain its leader on a busy machine.
    for member in &mut options {
        member.timers.set_election_timeout(Duration::from_secs(1)).unwrap();
    }
    let mut nodes = open_all(&options).await;
    let partitions: Vec<String> = (0..16).map(|n| format!("p{n}")).collect();
    until("another member leads a shard", LIMIT, async || {
        for partition in &partitions {
            let leader = nodes[0].partition(partition).info().await.unwrap().leader;
            if leader.is_some_and(|leader| leader != nodes[2].whoami()) {
                return true;
            }
        }
        false
    })
    .await;
    let write = async |node: &Node, value: &'static str| {
        for partition in &partitions {
            node.partition(partition).put("k", value).await.unwrap();
        }
    };
    let has_new = async |node: &Node| {
        for partition in &partitions {
            let read = async || node.partition(partition).get_local("k").await.unwrap().value;
            let is_new = async || read().await.is_some_and(|entry| entry.value == "new");
            until("the replica has the new value", LIMIT, is_new).await;
        }
    };
    write(&nodes[0], "old").await;
    let (place, kept) = (dir.path().join("n3"), dir.path().join("kept"));
    copy(&place, &kept);
    let (sender, mut notified) = mpsc::channel(1);
    for node in &nodes[..2] {
        let (mut events, sender) = (node.events(), sender.clone());
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                if matches!(event, Event::PromiseLost { loss: Loss::End { .. }, .. }) {
                    let _ = sender.try_send(()); // One notification is enough.
                }
            }
        });
    }
    write(&nodes[0], "new").await;
    // The other two members are a majority, so the writes can complete without this member.
    timeout(LIMIT, has_new(&nodes[2])).await.expect("the member receives the writes");
    drop(nodes.pop());
    fs::remove_dir_all(&place).unwrap();
    fs::rename(&kept, &place).unwrap();
    nodes.push(Node::open(options[2].clone()).await.unwrap());
    timeout(LIMIT, notified.recv()).await.expect("a member reports the lost writes").unwrap();
    timeout(LIMIT, has_new(&nodes[2])).await.expect("it is brought up to date");
    // Stop another member, so that the majority needs the restored member. No data may be missing.
    drop(nodes.remove(0));
    for partition in &partitions {
        let found = nodes[1].partition(partition).get("k").await.unwrap();
        assert!(found.is_some_and(|entry| entry.value == "new"));
    }
    close(nodes).await;
}

/// Members on one machine that connect over Unix domain sockets, without ports or datagrams. Keys
/// work as on TCP.
async fn meet_at_sockets(keys: Option<&Authority>) {
    let dir = tempfile::tempdir().unwrap();
    let address = |name: &str| format!("unix:{}", dir.path().join(name).display());
    let keyed = |role, name: &str| keys.map(|authority| authority.keys(role, name));
    let founders: Vec<_> = ["n1", "n2"].map(|name| (name.to_owned(), address(name))).into();
    let options = |name: &str| Options {
        name: name.into(),
        data: Data::Memory,
        keys: keyed(Role::Member, name),
        ..quick()
    };
    // A socket file left by a killed process does not block the start.
    drop(std::os::unix::net::UnixListener::bind(dir.path().join("n1")).unwrap());
    let two = ["n1", "n2"].map(|name| Options { members: founders.clone(), ..options(name) });
    let mut nodes = open_all(&two).await;
    let third = Options { listen: Some(address("n3")), join: vec![address("n1")], ..options("n3") };
    nodes.extend(open_all(&[third]).await);

    let join = vec![address("n2")];
    let client = Options { client: true, join, keys: keyed(Role::Client, "c"), ..options("c") };
    let client = Node::open(client).await.unwrap();
    client.partition("p").put("k", "v").await.unwrap();
    assert_eq!(nodes[2].partition("p").get("k").await.unwrap().unwrap().value, "v");
    assert!(nodes[0].datagrams().is_none() && nodes[0].address().is_none());

    // A socket with a live listener is not removed.
    let again = Options { members: Vec::new(), listen: Some(address("n1")), ..options("n4") };
    let taken = Node::open(again).await.unwrap_err();
    assert!(matches!(taken, OpenError::Listen { .. }), "{taken}");
    for node in [client].into_iter().chain(nodes) {
        node.close().await.unwrap();
    }
    let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().collect();
    assert!(left.is_empty(), "{left:?}");
}

#[tokio::test]
async fn members_meet_at_sockets() {
    meet_at_sockets(None).await;
}

#[tokio::test]
async fn members_meet_at_sockets_with_keys() {
    meet_at_sockets(Some(&Authority::new())).await;
}
