//! Rolling deployments under load: members in memory are replaced, and a secret is rotated.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use libring::{Node, Options, Secret};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::ports::Ports;
use tests::program::{Program, ring};
use tokio::task::JoinHandle;

const SECURITY: &str = include_str!("../../../docs/guide/security.md");
const LEAVE_LIMIT: Duration = Duration::from_secs(40);

/// A client that increments a counter in each of 64 partitions, round after round. Each reply shows
/// that all earlier writes of its counter have survived.
struct Load {
    is_stopping: Arc<AtomicBool>,
    task: JoinHandle<i64>,
}

impl Load {
    /// Completes a first round before it returns. `rounds` is the value of the counters.
    async fn start(options: Options, mut rounds: i64) -> Self {
        let client = Node::open(options).await.expect("the client is admitted");
        round(&client, &mut rounds).await;
        let is_stopping = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&is_stopping);
        let task = tokio::spawn(async move {
            while !seen.load(Ordering::Relaxed) {
                round(&client, &mut rounds).await;
            }
            round(&client, &mut rounds).await;
            client.close().await.expect("the client closes");
            rounds
        });
        Self { is_stopping, task }
    }

    /// Completes a last round, and returns the value of the counters.
    async fn stop(self) -> i64 {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.task.await.expect("no call fails, and no write is lost")
    }
}

async fn round(client: &Node, rounds: &mut i64) {
    *rounds += 1;
    for name in 0..64 {
        let partition = client.partition(&format!("p{name}"));
        assert_eq!(partition.increment("rounds", 1).await, Ok(*rounds), "p{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_in_memory_are_replaced_twice_and_then_all_close() {
    let ports = Ports::reserve(9);
    let start = |k: usize| {
        let mut command = ring();
        command.args(["serve", "--memory", "--name", &format!("pod-{k}")]);
        command.args(["--listen", &ports.address(k)]).env("RING_LOG", "warn");
        command.arg(format!("--leave-on-close={}s", LEAVE_LIMIT.as_secs()));
        command.args(k.checked_sub(1).map(|seed| format!("--join={}", ports.address(seed))));
        let member = Program::spawn(command);
        drop(member.wait_line(" is up: "));
        member
    };
    let mut members: Vec<Program> = (0..3).map(start).collect();
    let join = (0..3).map(|k| ports.address(k)).collect();
    let options = Options { client: true, join, deadline: WAIT_TIMEOUT, ..Options::default() };
    let load = Load::start(options, 0).await;

    for k in 3..9 {
        members.push(start(k));
        let old = members.remove(0);
        old.terminate();
        let exit = old.wait_exit();
        assert!(exit.code == Some(0) && !exit.stderr.contains("closing before"), "{exit:?}");
    }
    load.stop().await;

    let begun = Instant::now();
    members.iter().for_each(Program::terminate);
    for member in members {
        assert_eq!(member.wait_exit().code, Some(0));
    }
    assert!(begun.elapsed() < LEAVE_LIMIT, "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_is_rotated_by_the_steps_of_the_manual() {
    let mut members = Members::new(3, 4).with_metrics().with_args(&["--probe-interval", "200ms"]);
    let old = members.dir().join("old.secret");
    fs::write(&old, "correct-horse-battery").unwrap();
    fs::write(members.dir().join("new.secret"), "horse-battery-staple").unwrap();
    let options = configure(&mut members, &["old.secret"]);
    members.start_all();
    let mut load = Load::start(options, 0).await;

    for step in 1..=3 {
        let row = SECURITY.lines().find(|line| line.starts_with(&format!("| {step} | `")));
        let files: Vec<&str> = row.unwrap().split('`').skip(1).step_by(2).collect();
        let options = configure(&mut members, &files);
        for k in 0..3 {
            members.stop(k);
            members.start_all();
            await_metric(&members, "ring_members_connected", |_, count| count >= 2);
            await_metric(&members, "ring_readyz", |_, ready| ready == 1);
            // Any restart costs the datagrams that precede the handshake.
            let refused = refused_after_gossip(&members);
            assert_eq!(refused_after_gossip(&members), refused, "step {step}, member {k}");
        }
        let gauge = "ring_accepted_secret_connections";
        await_metric(&members, gauge, |_, count| count == u64::from(step == 2));
        load = Load::start(options, load.stop().await).await;
        await_metric(&members, gauge, |_, count| count == 0);
    }
    load.stop().await;

    let outdated = members.run(&["--secret-file", old.to_str().unwrap(), "members"]);
    outdated.refused(3, &["it has another secret"]);
}

/// Gives the files of the main and the accepted secret to the members that start from now on.
/// Returns the options of a client with the same secrets.
fn configure(members: &mut Members, files: &[&str]) -> Options {
    let paths: Vec<_> = files.iter().map(|file| members.dir().join(file)).collect();
    members.clear_env();
    for (name, path) in ["RING_SECRET_FILE", "RING_ACCEPT_SECRET_FILE"].into_iter().zip(&paths) {
        members.set_env(name, path);
    }
    let secrets = paths.iter().map(|path| Secret::read(path).expect("the test has written it"));
    Options { secret: secrets.reduce(Secret::accepting), ..members.client_options(&[0, 1, 2]) }
}

/// Waits for several rounds of gossip, and returns each member's count of refused datagrams.
fn refused_after_gossip(members: &Members) -> [u64; 3] {
    let read = |name: &str| [0, 1, 2].map(|k| members.metrics(k)[name]);
    let received = r#"ring_datagrams_total{what="received"}"#;
    let before = read(received);
    await_metric(members, received, |k, count| count >= before[k] + 10);
    read(r#"ring_datagrams_total{what="refused"}"#)
}

fn await_metric(members: &Members, name: &str, holds: impl Fn(usize, u64) -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    for k in 0..3 {
        while !holds(k, members.metrics(k)[name]) {
            assert!(Instant::now() < deadline, "member {k}: {name} {}", members.metrics(k)[name]);
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
