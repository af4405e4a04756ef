//! Operator features of a node: metrics, and adding addresses.

use std::time::Duration;

use libring::diagnostics::Activity;
use libring::{Event, Node, Options, Refused};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::common::{alone, client, members, open_all};

/// Sends an HTTP request head, and returns the status line and body of the response.
async fn ask(address: std::net::SocketAddr, head: &str) -> (String, String) {
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(Duration::from_secs(10), socket.read_to_string(&mut answer))
        .await
        .expect("an answer, and the end of it")
        .unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{head}");
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

fn sample(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
    line.unwrap_or_else(|| panic!("no {name} in:\n{text}")).parse().unwrap()
}

#[tokio::test]
async fn metrics_are_served_over_http() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { metrics: Some("127.0.0.1:0".into()), ..alone(dir.path()) };
    let node = Node::open(options).await.unwrap();
    let p = node.partition("p");
    for key in ["a", "b", "c"] {
        p.put(key, "v").await.unwrap();
    }
    let address = node.metrics_address().unwrap();
    let all_led = async {
        loop {
            let (status, text) = ask(address, "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n").await;
            assert_eq!(status, "HTTP/1.1 200 OK");
            // The puts needed a leader in only one group, so the others may still be electing.
            if sample(&text, "ring_replicas_leaderless") == 0 {
                return text;
            }
        }
    };
    let text = tokio::time::timeout(Duration::from_secs(10), all_led).await.unwrap();
    assert_eq!(sample(&text, "ring_calls_answered_total"), 3);
    assert_eq!(sample(&text, "ring_calls_open"), 0);
    assert_eq!(sample(&text, "ring_members_registered"), 1);
    assert_eq!(sample(&text, "ring_ready"), 1);
    assert_eq!(sample(&text, "ring_replicas_leading"), sample(&text, "ring_replicas"));
    assert!(sample(&text, "ring_log_bytes") > 0 && sample(&text, "ring_log_batches_total") > 0);
    assert_eq!(sample(&text, "ring_call_duration_seconds_count{kind=\"write\"}"), 3);
    assert_eq!(sample(&text, "ring_call_duration_seconds_count{kind=\"read\"}"), 0);
    assert!(sample(&text, "ring_wal_sync_duration_seconds_count") >= 3);
    assert!(sample(&text, "ring_commit_duration_seconds_count") >= 3);
    assert_eq!(sample(&text, "ring_shards_under_replicated"), 0);
    let version = concat!("ring_build_info{version=\"", env!("CARGO_PKG_VERSION"), "\"}");
    assert_eq!(sample(&text, version), 1);
    assert_eq!((sample(&text, "ring_format"), node.format()), (12, 12));
    assert_eq!(sample(&text, "ring_format_supported"), 12);
    let timeout = alone(dir.path()).timers.election_min.as_secs_f64();
    assert!(text.contains(&format!("\nring_election_timeout_seconds {timeout}\n")), "{text}");
    let metrics = node.metrics().await.unwrap();
    assert_eq!((metrics.calls.answered, metrics.calls.open, metrics.registered), (3, 0, 1));

    let (status, _) = ask(address, "POST /metrics HTTP/1.1\r\n\r\n").await;
    assert_eq!(status, "HTTP/1.1 405 Method Not Allowed");
    let (status, _) = ask(address, "GET /secrets HTTP/1.1\r\n\r\n").await;
    assert_eq!(status, "HTTP/1.1 404 Not Found");
    let (status, _) = ask(address, &"x".repeat(8 << 10)).await;
    assert_eq!(status, "HTTP/1.1 431 Request Header Fields Too Large");
    node.close().await.unwrap();
    assert!(TcpStream::connect(address).await.is_err(), "the port is free again");
}

/// The sum of one value of [`Activity`] over the members, as a client reads it.
async fn total(caller: &Node, members: &[Node], value: fn(Activity) -> u64) -> u64 {
    let mut total = 0;
    for member in members {
        total += value(caller.activity(member.whoami()).await.unwrap());
    }
    total
}

#[tokio::test]
async fn a_client_sees_the_work_of_the_members_and_the_loss_of_one() {
    let options = members(3, None);
    let mut nodes = open_all(&options).await;
    let caller = Node::open(client(&options)).await.unwrap();
    let p = caller.partition("p");
    p.put("k", "v").await.unwrap();
    let reads = total(&caller, &nodes, |activity| activity.reads_served).await;
    let writes = total(&caller, &nodes, |activity| activity.writes_served).await;
    let commits = total(&caller, &nodes, |activity| activity.commit.count()).await;
    for _ in 0..20 {
        p.put("k", "v").await.unwrap();
        p.get("k").await.unwrap();
    }
    assert!(total(&caller, &nodes, |activity| activity.reads_served).await >= reads + 20);
    assert!(total(&caller, &nodes, |activity| activity.commit.count()).await >= commits + 20);
    // Followers apply the writes too, but do not count them.
    let writes = total(&caller, &nodes, |activity| activity.writes_served).await - writes;
    assert!((20..60).contains(&writes), "{writes}");
    let text = caller.metrics_text().await.unwrap();
    assert_eq!(sample(&text, "ring_call_duration_seconds_count{kind=\"read\"}"), 20);
    assert_eq!(sample(&text, "ring_call_duration_seconds_count{kind=\"write\"}"), 21);

    let leader = p.info().await.unwrap().leader.unwrap();
    let leader = nodes.remove(nodes.iter().position(|node| node.whoami() == leader).unwrap());
    let changes = total(&caller, &nodes, |activity| activity.leader_changes).await;
    let shards = leader.metrics().await.unwrap().status.groups.len() - 1;
    leader.close().await.unwrap();
    let all_short = async {
        let shards = u64::try_from(shards).unwrap();
        while total(&caller, &nodes, |activity| activity.under_replicated).await != shards {}
    };
    tokio::time::timeout(Duration::from_secs(30), all_short).await.unwrap();
    assert!(total(&caller, &nodes, |activity| activity.leader_changes).await > changes);
}

/// Addresses added later are dialled too. An invalid address is rejected.
#[tokio::test]
async fn more_addresses_may_be_added_later() {
    let options = members(3, None);
    let nodes = open_all(&options).await;
    let lone = Options { join: vec![options[0].members[0].1.clone()], ..client(&options) };
    let caller = Node::open(lone).await.unwrap();
    let unused_address = crate::common::free_addresses(1).remove(0);
    let mut events = caller.events();
    caller.join([&unused_address, &options[1].members[1].1]).await.unwrap();
    let failed = Event::PeerFailed { member: None, address: unused_address };
    let reported = async { while events.next().await.unwrap() != failed {} };
    tokio::time::timeout(Duration::from_secs(10), reported).await.unwrap();
    caller.partition("p").put("k", "v").await.unwrap();
    let refused = caller.join(["a\nb"]).await.unwrap_err();
    let invalid = Refused::Invalid { what: "an address that is neither host:port nor unix:/path" };
    assert_eq!(refused, libring::Error::Refused(invalid));
    assert_eq!(caller.slot("k"), nodes[0].slot("k"));
    assert!(caller.slot("k") < libring::SLOTS);
    caller.close().await.unwrap();
    for node in nodes {
        node.close().await.unwrap();
    }
}
