//! Clusters that are secured by a shared secret.

use std::time::Duration;

use libring::security::Role;
use libring::{Data, Node, OpenError, Options, Secret};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::common::keys::Authority;
use crate::common::log_capture::LogCapture;
use crate::common::{client, free_addresses, members, open_all, quick, until};

const SECRET: &str = "correct horse battery";
const WRONG: &str = "wrong horse battery";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

fn with(secret: &str, options: Options) -> Options {
    Options { secret: Some(Secret::new(secret).unwrap()), ..options }
}

/// Opens a single member that has the secret. Returns the member, its log output, and options for a
/// client that lacks the secret.
async fn alone() -> (Node, LogCapture, Options) {
    let (options, log_output) = (members(1, None), LogCapture::default());
    let member =
        with(SECRET, Options { logger: Some(log_output.dispatch()), ..options[0].clone() });
    (Node::open(member).await.unwrap(), log_output, client(&options))
}

async fn why_not(options: Options) -> String {
    match timeout(WAIT_TIMEOUT, Node::open(options)).await.expect("it gives up") {
        Err(error @ OpenError::Unreachable { .. }) => error.to_string(),
        other => panic!("connected, or another error: {other:?}"),
    }
}

async fn wait_for(log_output: &LogCapture, line: &'static str) {
    let log_output = log_output.clone();
    tokio::task::spawn_blocking(move || log_output.wait(line)).await.unwrap();
}

#[tokio::test]
async fn members_and_clients_with_the_secret_talk_and_gossip() {
    let options: Vec<Options> = members(2, None).into_iter().map(|o| with(SECRET, o)).collect();
    let nodes = open_all(&options).await;
    let caller = Node::open(with(SECRET, client(&options))).await.unwrap();
    caller.partition("p").put("k", "v").await.unwrap();
    assert_eq!(nodes[1].partition("p").get("k").await.unwrap().unwrap().value, "v");
    let has_opened =
        async || nodes[0].datagrams().is_some_and(|counts| counts.received > counts.refused + 1);
    until("both derive the same gossip key", WAIT_TIMEOUT, has_opened).await;
}

#[tokio::test]
async fn a_client_with_a_wrong_secret_or_cluster_name_fails_before_its_deadline() {
    let (_member, log_output, client) = alone().await;
    let patient = Options { deadline: 100 * WAIT_TIMEOUT, ..client };
    let why = why_not(with(WRONG, patient.clone())).await;
    assert!(why.contains("it has another secret"), "{why}");
    wait_for(&log_output, "not connected: it has another secret").await;
    let why = why_not(with(SECRET, Options { cluster: "shop".into(), ..patient })).await;
    assert!(why.contains("its name is \"ring\", and a secret works only with the same"), "{why}");
    wait_for(&log_output, "not connected: it refused this node's certificate: give all nodes")
        .await;
}

#[tokio::test]
async fn a_client_waits_for_its_other_addresses() {
    let (_other, _, mut caller) = alone().await;
    let (late, log_output) = (members(1, None), LogCapture::default());
    caller.join.extend(client(&late).join);
    let caller = Options { logger: Some(log_output.dispatch()), deadline: WAIT_TIMEOUT, ..caller };
    let opening = tokio::spawn(Node::open(with(WRONG, caller)));
    wait_for(&log_output, "not connected: it has another secret").await;
    let _late = Node::open(with(WRONG, late[0].clone())).await.unwrap();
    opening.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_member_with_a_wrong_secret_logs_that_and_stays_out() {
    let (member, _, client) = alone().await;
    let log_output = LogCapture::default();
    let joiner = Options {
        name: "n2".into(),
        join: client.join,
        listen: free_addresses(1).pop(),
        data: Data::Memory,
        ..quick()
    };
    let wrong = with(WRONG, Options { logger: Some(log_output.dispatch()), ..joiner.clone() });
    tokio::select! {
        opened = Node::open(wrong) => panic!("{opened:?}"),
        () = wait_for(&log_output, "not connected: it has another secret") => {}
    }
    assert_eq!(member.members().len(), 1);
    let right = with(SECRET, Options { listen: free_addresses(1).pop(), ..joiner });
    timeout(WAIT_TIMEOUT, Node::open(right)).await.expect("it joins").unwrap();
}

#[tokio::test]
async fn a_client_without_the_secret_stays_out() {
    let (member, log_output, client) = alone().await;
    let keys = Some(Authority::new().keys(Role::Client, "ops"));
    for (keys, line) in [
        (None, "not connected: it does not speak TLS: does it have the secret"),
        (keys, "not connected: it has another secret, or keys"),
    ] {
        tokio::select! {
            opened = Node::open(Options { keys, deadline: WAIT_TIMEOUT, ..client.clone() }) => {
                panic!("{opened:?}")
            }
            () = wait_for(&log_output, line) => {}
        }
    }
    member.partition("p").put("k", "v").await.unwrap();
}

#[tokio::test]
async fn the_data_of_a_member_outlasts_a_change_of_the_secret() {
    let dir = tempfile::tempdir().unwrap();
    let options = members(2, Some(dir.path()));
    for (secret, before) in [(SECRET, None), (WRONG, Some(SECRET.into()))] {
        let options: Vec<Options> = options.iter().map(|o| with(secret, o.clone())).collect();
        let nodes = open_all(&options).await;
        let partition = nodes[0].partition("p");
        assert_eq!(partition.get("k").await.unwrap().map(|found| found.value), before);
        partition.put("k", secret).await.unwrap();
        for node in nodes {
            node.close().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_secret_allows_listening_beyond_loopback() {
    let options = Options { listen: Some("0.0.0.0:0".into()), ..quick() };
    let refusal = options.listening().await.unwrap_err().to_string();
    assert!(refusal.contains("`secret`") && refusal.contains("`insecure`"), "{refusal}");
    let listening = with(SECRET, options).listening().await.unwrap().unwrap();
    assert!(listening.addresses[0].ip().is_unspecified());
}

#[tokio::test]
async fn options_that_do_not_go_with_a_secret_are_named() {
    let options = with(SECRET, Options { data: Data::Memory, ..quick() });
    let keys = Some(Authority::new().keys(Role::Member, "one"));
    for (options, field) in [
        (Options { keys, ..options.clone() }, "secret"),
        (Options { name: String::new(), ..options.clone() }, "name"),
        (Options { cluster: String::new(), ..options }, "cluster"),
    ] {
        let error = Node::open(options).await.unwrap_err();
        assert!(matches!(&error, OpenError::Config(wrong) if wrong.field == field), "{error:?}");
    }
}

#[tokio::test]
async fn a_weak_secret_is_refused_before_the_directory_is_created() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let member = Options { data: Data::Dir(dir.clone()), ..quick() };
    let accepting = |other| Secret::new(SECRET).unwrap().accepting(Secret::new(other).unwrap());
    for (options, field) in [
        (with("/run/secrets/ring", member.clone()), "secret"),
        (with("undefined", Options { shared: true, ..member.clone() }), "secret"),
        (Options { secret: Some(accepting("none")), ..member }, "accept_secret"),
        (
            Options { secret: Some(accepting("$(OLD)")), ..client(&members(1, None)) },
            "accept_secret",
        ),
    ] {
        let error = Node::open(options).await.unwrap_err();
        assert!(matches!(&error, OpenError::Config(wrong) if wrong.field == field), "{error:?}");
        assert!(error.to_string().contains("set `insecure` before the upgrade"), "{error}");
        assert!(!dir.exists());
    }
}

#[tokio::test]
async fn insecure_lets_a_cluster_rotate_away_from_a_weak_secret() {
    let dir = tempfile::tempdir().unwrap();
    let options = members(1, Some(dir.path()));
    let (old, new) = (|| Secret::new("undefined").unwrap(), || Secret::new(SECRET).unwrap());
    let steps = [(old().accepting(new()), true), (new().accepting(old()), true), (new(), false)];
    for (step, (secret, insecure)) in (1..).zip(steps) {
        let secret = Some(secret);
        let member = Options { secret: secret.clone(), insecure, ..options[0].clone() };
        let member = Node::open(member).await.unwrap();
        let caller = Node::open(Options { secret, insecure, ..client(&options) }).await.unwrap();
        assert_eq!(caller.partition("p").increment("steps", 1).await.unwrap(), step);
        member.close().await.unwrap();
    }
}

#[test]
fn debug_output_does_not_depend_on_the_secret() {
    let shown = |secret| format!("{:?}", with(secret, quick()));
    assert_eq!(shown(SECRET), shown("x"));
}

#[tokio::test]
async fn the_outage_of_a_member_that_has_accepted_the_secret_is_not_blamed_on_it() {
    let (member, _, client) = alone().await;
    let address = client.join[0].clone();
    let client = Node::open(with(SECRET, client)).await.unwrap();
    member.close().await.unwrap();
    // A proxy in front of the member accepts connections, and then closes them.
    let proxy = tokio::net::TcpListener::bind(address).await.unwrap();
    for _ in 0..3 {
        let (mut socket, _) = proxy.accept().await.unwrap();
        socket.shutdown().await.unwrap();
        let _ = socket.read_to_end(&mut Vec::new()).await;
    }
    let error = client.partition("p").with_deadline(Duration::from_millis(100)).get("k").await;
    let why = client.diagnostics().explain(&error.unwrap_err());
    assert!(client.connections().unsecured > 0 && !why.contains("secret"), "{why}");
}
