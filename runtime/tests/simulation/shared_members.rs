//! Shared members in virtual time. Several nodes on one simulated host stand for its processes.

use std::time::Duration;

use libring::simulation::Sim;
use libring::{Data, Job, Node, OpenError, Options, Range, WorkerOptions};
use tokio::time::{sleep, timeout};

use super::quick;
use crate::common::hosts::seconds;
use crate::common::log_capture::LogCapture;
use crate::common::until;

fn alone() -> Options {
    Options { data: Data::Dir("ring-data".into()), shards: 2, ..Options::default() }
}

/// The options of a machine of a new cluster of three.
fn of_three(machine: &str) -> Options {
    Options {
        name: machine.into(),
        listen: Some(format!("{machine}:7000")),
        join: MACHINES.map(|machine| format!("{machine}:7000")).into(),
        expect: Some(3),
        ..alone()
    }
}

async fn try_open(sim: &Sim, machine: &str, options: Options) -> Result<Node, OpenError> {
    sim.on(machine, Node::builder(options).shared(true).open()).await
}

async fn open(sim: &Sim, machine: &str, options: Options) -> Node {
    try_open(sim, machine, options).await.unwrap()
}

async fn open_in_terminal(sim: &Sim, options: Options) -> Node {
    sim.on("a", Node::builder(options).shared(true).terminal(true).open()).await.unwrap()
}

async fn open_three(sim: &Sim) -> [Node; 3] {
    let [a, b, c] = MACHINES.map(|machine| open(sim, machine, of_three(machine)));
    tokio::join!(biased; a, b, c).into()
}

/// Ends the host among `workers`, cleanly or as a crash does, and opens a new worker in its place.
async fn replace_host(sim: &Sim, workers: &mut Vec<Node>, options: Options, is_clean: bool) {
    until("a worker hosts", seconds(5), async || workers.iter().any(Node::is_host)).await;
    let host = workers.remove(workers.iter().position(Node::is_host).unwrap());
    if is_clean {
        sim.on("a", host.close()).await.unwrap();
    } else {
        sim.on("a", async { drop(host) }).await;
    }
    workers.push(open(sim, "a", options).await);
}

/// Takeovers cost a surviving process no call, no lease and no change of its mirror.
#[test]
fn a_surviving_process_does_not_notice_takeovers() {
    quick().seeds(6).run(async |sim| {
        let is_alone = sim.seed() % 2 == 1;
        let options = if is_alone { alone() } else { of_three("a") };
        let (mut workers, _others) = match is_alone {
            true => (vec![open(&sim, "a", alone()).await], Vec::new()),
            false => {
                let [a, b, c] = open_three(&sim).await;
                (vec![a], vec![b, c])
            }
        };
        workers.push(open(&sim, "a", options.clone()).await);
        // An ordinary client never hosts, so it survives all takeovers.
        let address = workers[0].members().into_iter().find(|it| it.name == options.name);
        let join = vec![address.unwrap().address];
        let client = Options { client: true, join, ..Options::default() };
        let survivor = sim.on("a", Node::open(client)).await.unwrap();
        let lease = survivor.lock("turn").exclusive().await.unwrap();
        let counts = survivor.partition("counts");
        let mirror = counts.mirror(Range::all()).await.unwrap();

        for round in 1..=12 {
            let began = sim.now();
            let replace = replace_host(&sim, &mut workers, options.clone(), round % 3 == 0);
            let (count, ()) = tokio::join!(biased; counts.increment("n", 1), replace);
            assert_eq!(count.unwrap(), 2 * round - 1);
            assert_eq!(workers[0].partition("counts").increment("n", 1).await.unwrap(), 2 * round);
            assert!(sim.now() - began < seconds(4), "round {round}: {:?}", sim.now() - began);
            assert!(workers.iter().filter(|worker| worker.is_host()).count() <= 1);
        }

        assert!(!lease.left().is_zero());
        mirror.refresh().await.unwrap();
        assert_eq!(mirror.get("n").unwrap().unwrap().value, "24");
    });
}

/// The process that takes over keeps its own lease, and applies its write in flight once.
#[test]
fn the_next_host_keeps_its_lease_and_its_writes() {
    quick().seeds(8).run(async |sim| {
        let (host, next) = (open(&sim, "a", alone()).await, open(&sim, "a", alone()).await);
        assert!(host.is_host() && !next.is_host());
        let lease = next.lock("turn").exclusive().await.unwrap();

        let counts = next.partition("counts");
        let crash = async {
            sleep(Duration::from_millis(sim.random() % 30)).await;
            sim.on("a", async { drop(host) }).await;
        };
        let count = async {
            for expected in 1..=20 {
                assert_eq!(counts.increment("n", 1).await.unwrap(), expected);
            }
        };
        tokio::join!(biased; count, crash);

        sleep(seconds(30)).await;
        assert!(next.is_host() && !lease.left().is_zero());
    });
}

#[test]
fn an_open_waits_for_machines_that_start_later_and_only_the_host_warns() {
    quick().seeds(2).run(async |sim| {
        let logs = [LogCapture::default(), LogCapture::default()];
        let logged = |log: &LogCapture| Options { logger: Some(log.dispatch()), ..of_three("a") };
        let later = async |machine, delay| {
            sleep(seconds(delay)).await;
            open(&sim, machine, of_three(machine)).await
        };
        let second = async {
            sleep(seconds(1)).await;
            open(&sim, "a", logged(&logs[1])).await
        };
        let (host, worker, _b, _c) = tokio::join!(
            biased;
            open(&sim, "a", logged(&logs[0])), second, later("b", 30), later("c", 60)
        );

        assert!(host.is_host());
        worker.partition("fruit").put("apple", "red").await.unwrap();
        assert!(logs[0].lines("node \"a\" is not up yet").concat().contains("1 of 3"));
        assert_eq!(logs[1].lines("node ").len() + logs[1].lines("the host").len(), 0);
    });
}

#[test]
fn after_a_restart_a_worker_waits_for_the_other_machines() {
    quick().run(async |sim| {
        let machines = open_three(&sim).await;
        machines[0].queue::<String>("mails").add("Ada".into()).await.unwrap();
        drop(machines);
        let a = open(&sim, "a", of_three("a")).await;
        let later = async {
            sleep(seconds(30)).await;
            open(&sim, "b", of_three("b")).await
        };
        let queue = a.queue::<String>("mails");
        let start = queue.work(WorkerOptions::new(), |_: Job<String>| async { Ok(()) });
        let (worker, _b) = tokio::join!(biased; start, later);
        worker.unwrap().stop().await;
    });
}

/// Invariant 7, before and after the bootstrap.
#[test]
fn a_process_without_listen_never_hosts_a_member_with_peers() {
    quick().seeds(2).run(async |sim| {
        let refusal = async || try_open(&sim, "a", alone()).await.unwrap_err().to_string();
        assert!(timeout(seconds(3), open(&sim, "a", of_three("a"))).await.is_err());
        assert!(refusal().await.contains("has peers"));

        let [a, b, _c] = open_three(&sim).await;
        let script = open(&sim, "a", alone()).await;
        script.partition("fruit").put("apple", "red").await.unwrap();
        sim.on("a", a.close()).await.unwrap();
        sleep(seconds(5)).await;
        assert!(!script.is_host());
        assert!(script.partition("fruit").get("apple").await.unwrap().is_some());
        assert!(refusal().await.contains("has peers"));

        assert!(b.members().iter().all(|it| it.address == format!("{}:7000", it.name)));
        assert!(open(&sim, "a", of_three("a")).await.is_host());
    });
}

#[test]
fn one_machine_grows_to_three_and_keeps_its_data() {
    quick().seeds(2).run(async |sim| {
        let first = open(&sim, "a", alone()).await;
        first.partition("fruit").put("apple", "red").await.unwrap();
        sim.on("a", first.close()).await.unwrap();

        let grown = |machine: &str| Options { expect: None, ..of_three(machine) };
        let first = Options { name: "one".into(), ..grown("a") };
        sim.on("a", open(&sim, "a", first.clone()).await.close()).await.unwrap();
        let script = open(&sim, "a", alone()).await;
        assert!(script.is_host(), "no peer has joined yet");
        sim.on("a", script.close()).await.unwrap();
        let a = open(&sim, "a", first).await;
        let (b, _c) = (open(&sim, "b", grown("b")).await, open(&sim, "c", grown("c")).await);
        until("the replicas have moved", seconds(60), async || {
            a.registry().is_some_and(|table| table.members.len() == 3 && table.moving() == 0)
        })
        .await;

        sim.on("a", a.close()).await.unwrap();
        assert_eq!(b.partition("fruit").get("apple").await.unwrap().unwrap().value, "red");
    });
}

/// A takeover at any moment of a leave, and after it, does not register the member again.
#[test]
fn a_removed_member_stays_out() {
    quick().seeds(6).run(async |sim| {
        let [a, b, _c] = open_three(&sim).await;
        let mut workers = vec![a, open(&sim, "a", of_three("a")).await];
        sleep(seconds(3)).await;
        let find = || b.members().into_iter().find(|member| member.name == "a");
        b.tell_to_leave(find().unwrap().id, false).await.unwrap();
        let seen = || workers[0].members().into_iter().find(|member| member.name == "a");
        until("the leave has begun", seconds(5), async || {
            seen().is_none_or(|member| member.standing == libring::diagnostics::Standing::Leaving)
        })
        .await;

        sleep(Duration::from_millis(20 + sim.random() % 200)).await;
        for _ in 0..3 {
            replace_host(&sim, &mut workers, of_three("a"), sim.random().is_multiple_of(2)).await;
            sleep(seconds(10)).await;
            assert_eq!(find(), None);
        }
        workers[1].partition("fruit").put("apple", "red").await.unwrap();
    });
}

#[test]
fn another_name_fails_the_open_whether_or_not_a_process_hosts() {
    quick().run(async |sim| {
        let [a, _b, _c] = open_three(&sim).await;
        let wrong = Options { name: "b".into(), ..of_three("a") };
        let refusal = async || try_open(&sim, "a", wrong.clone()).await.unwrap_err().to_string();
        assert!(refusal().await.contains("belongs to member \"a\""));
        sim.on("a", a.close()).await.unwrap();
        assert!(refusal().await.contains("belongs to member \"a\""));
        assert!(open(&sim, "a", of_three("a")).await.is_host());
    });
}

/// Invariant 8. The handover applies each write once, and keeps the leases of both processes.
#[test]
fn a_terminal_hands_the_member_over_once_and_continues_as_a_client() {
    quick().seeds(6).run(async |sim| {
        let log = LogCapture::default();
        let (options, _peers) = match sim.seed() % 2 {
            1 => (alone(), Vec::new()),
            _ => (of_three("a"), open_three(&sim).await.into_iter().skip(1).collect()),
        };
        let options = Options { logger: Some(log.dispatch()), ..options };
        let shell = open_in_terminal(&sim, options.clone()).await;
        let other_shell = open_in_terminal(&sim, options.clone()).await;
        let lease = shell.lock("turn").exclusive().await.unwrap();
        sleep(seconds(5)).await;
        assert!(shell.is_host(), "terminals do not take the member from each other");

        let mut count = 0;
        let workers = [open(&sim, "a", options.clone()).await, open(&sim, "a", options).await];
        let began = sim.now();
        while sim.now() - began < seconds(3) {
            for node in [&shell, &workers[0]] {
                count += 1;
                assert_eq!(node.partition("counts").increment("n", 1).await.unwrap(), count);
            }
            sleep(Duration::from_millis(1 + sim.random() % 20)).await;
        }
        assert!(workers.iter().any(Node::is_host));

        sleep(seconds(30)).await;
        assert_eq!(log.lines("this process hosts").len(), 2);
        assert!(!shell.is_host() && !other_shell.is_host() && !lease.left().is_zero());
    });
}

#[test]
fn a_terminal_wins_a_takeover_only_if_no_other_candidate_remains() {
    quick().seeds(4).run(async |sim| {
        let log = LogCapture::default();
        let mut workers = vec![open(&sim, "a", alone()).await];
        let shell =
            open_in_terminal(&sim, Options { logger: Some(log.dispatch()), ..alone() }).await;
        workers.push(open(&sim, "a", alone()).await);
        for round in 1..=6 {
            replace_host(&sim, &mut workers, alone(), round % 2 == 0).await;
            assert_eq!(shell.partition("counts").increment("n", 1).await.unwrap(), round);
        }
        assert_eq!(log.lines("this process hosts").len(), 0);

        sim.on("a", async { drop(workers) }).await;
        assert_eq!(shell.partition("counts").increment("n", 1).await.unwrap(), 7);
        assert!(shell.is_host());
    });
}

/// Either process is killed at a moment around the request, the stop or the next start.
#[test]
fn a_crash_during_a_handover_leaves_the_member_to_the_survivor() {
    quick().seeds(24).run(async |sim| {
        let shell = open_in_terminal(&sim, alone()).await;
        let worker = open(&sim, "a", alone()).await;
        let (victim, survivor) =
            if sim.seed() % 2 == 0 { (shell, worker) } else { (worker, shell) };
        let end = sim.now() + seconds(3);
        let crash = async {
            sleep(Duration::from_millis(950 + sim.random() % 400)).await;
            sim.on("a", async { drop(victim) }).await;
        };
        let count = async {
            for expected in (1..).take_while(|_| sim.now() < end) {
                assert_eq!(survivor.partition("n").increment("n", 1).await.unwrap(), expected);
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::join!(biased; count, crash);
        assert!(survivor.is_host());
    });
}

#[test]
fn a_candidate_that_cannot_run_the_member_rarely_interrupts_a_terminal() {
    quick().run(async |sim| {
        let log = LogCapture::default();
        let listening = || Options { listen: Some("a:7000".into()), ..alone() };
        let stranger = Options { data: Data::Memory, cluster: "other".into(), ..listening() };
        let shell =
            open_in_terminal(&sim, Options { logger: Some(log.dispatch()), ..alone() }).await;
        let _worker = open(&sim, "a", listening()).await;
        let _stranger = sim.on("a", Node::open(stranger)).await.unwrap();

        sleep(seconds(150)).await;
        assert_eq!(log.lines("this process has a terminal").len(), 2);
        assert!(shell.is_host());
    });
}

#[test]
fn a_client_follows_takeovers_and_never_hosts() {
    quick().seeds(2).run(async |sim| {
        let client = || Options { client: true, ..alone() };
        let error = try_open(&sim, "a", client()).await.unwrap_err();
        assert!(matches!(error, OpenError::Host { .. }), "{error}");

        let shell = open_in_terminal(&sim, alone()).await;
        let node = open(&sim, "a", client()).await;
        sleep(seconds(5)).await;
        assert!(shell.is_host(), "a client does not request the member");
        sim.on("a", shell.close()).await.unwrap();
        let later = async {
            sleep(seconds(5)).await;
            open(&sim, "a", alone()).await
        };
        let counts = node.partition("counts");
        let (count, worker) = tokio::join!(biased; counts.increment("n", 1), later);
        assert_eq!((count.unwrap(), worker.is_host(), node.is_host()), (1, true, false));
    });
}

#[test]
fn a_client_of_a_member_with_peers_may_have_the_options_of_the_service() {
    quick().run(async |sim| {
        let [a, _b, _c] = open_three(&sim).await;
        let node = open(&sim, "a", Options { client: true, ..of_three("a") }).await;
        sim.on("a", a.close()).await.unwrap();
        sleep(seconds(5)).await;
        node.partition("fruit").put("apple", "red").await.unwrap();
        assert!(!node.is_host());
    });
}

/// Starts a cluster on `b` and `c`, which dials `a` if `is_dialling`.
async fn other_cluster(sim: &Sim, is_dialling: bool) -> [Node; 2] {
    let first = Options { join: Vec::new(), expect: None, ..of_three("b") };
    let b = open(sim, "b", first).await;
    let join = ["b:7000", "a:7000"][..1 + usize::from(is_dialling)].iter();
    let join = join.map(ToString::to_string).collect();
    [b, open(sim, "c", Options { join, expect: None, ..of_three("c") }).await]
}

/// Invariant 9, whether the directory's member runs or halts, and also for a script.
#[test]
fn the_processes_of_a_directory_never_use_another_cluster() {
    quick().seeds(6).run(async |sim| {
        let first = open(&sim, "a", alone()).await;
        first.partition("fruit").put("apple", "red").await.unwrap();
        sim.on("a", first.close()).await.unwrap();
        let is_dialling = sim.seed().is_multiple_of(2);
        let _others = other_cluster(&sim, is_dialling).await;

        let grown = Options { name: "one".into(), expect: None, ..of_three("a") };
        let (mut nodes, mut failures) = (Vec::new(), 0);
        for client in [false, false, true] {
            let call = match try_open(&sim, "a", Options { client, ..grown.clone() }).await {
                Ok(node) => {
                    let apple = node.partition("fruit").get("apple").await;
                    nodes.push(node);
                    apple.map_err(drop)
                }
                Err(error) => {
                    assert!(error.to_string().contains("holds the data of cluster-"), "{error}");
                    Err(())
                }
            };
            assert_ne!(call, Ok(None));
            failures += usize::from(call.is_err());
            sleep(seconds(3)).await;
        }
        assert_eq!(failures > 0, is_dialling);
    });
}

/// The client and the member of a new directory may each reach another cluster first.
#[test]
fn a_new_directory_between_two_clusters_opens_only_with_that_of_its_member() {
    quick().seeds(8).run(async |sim| {
        let mut clusters = Vec::new();
        for machine in ["b", "c"] {
            let options = Options { join: Vec::new(), expect: None, ..of_three(machine) };
            clusters.push(open(&sim, machine, options).await);
        }
        let between = Options { expect: None, ..of_three("a") };
        let node = match try_open(&sim, "a", between.clone()).await {
            Ok(node) => node,
            Err(OpenError::Halted(libring::Halt::WrongCluster { .. })) => {
                open(&sim, "a", between).await
            }
            Err(error) => panic!("{error}"),
        };
        until("the client's cluster lists the member", seconds(10), async || {
            node.members().iter().any(|member| member.name == "a")
        })
        .await;
    });
}

const MACHINES: [&str; 3] = ["a", "b", "c"];
