//! Runs the replicas on simulated hosts. `RING_SEEDS=20` runs more seeds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::future::pending;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use libring::simulation::Simulation;
use libring::{Bytes, Json, Node, Options};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::bank::{Bank, Command, Rejection};
use crate::replica::{Replica, ReplicaError, Settings, StateMachine};
use crate::snapshots::{Snapshot, Snapshots};
use crate::{NAMES, member};

#[test]
fn each_command_applies_once_under_faults() {
    simulation().run(async |sim| {
        let history = Rc::new(RefCell::new(History::default()));
        for name in NAMES {
            let history = Rc::clone(&history);
            sim.host(name, move || host(name, Rc::clone(&history)));
            sim.lose_responses(name, 0.1);
        }

        // A fourth replica runs only until it has a command, and so falls behind the trim.
        let node = client(ADDRESSES.map(String::from).into()).await?;
        let laggard = Replica::<AuditedBank>::new(&node, "bank", SETTINGS);
        let mut following = pin!(laggard.follow());
        beside(&mut following, until(|| laggard.applied() > 0)).await?;
        let restores = laggard.restores();

        sim.chaos(Duration::from_secs(20)).await;
        until(|| history.borrow().final_states.len() == NAMES.len()).await;
        while node.topic("{bank}commands").length().await? > 2 * SETTINGS.snapshot_interval {
            sleep(PACE).await;
        }

        let state = beside(&mut following, laggard.read(AuditedBank::clone)).await??;
        assert!(laggard.restores() > restores, "the laggard needed no snapshot");
        history.borrow().check(&state);
        Ok::<_, Box<dyn Error>>(())
    });
}

#[test]
fn a_retry_after_the_trim_returns_the_output_until_it_expires() {
    simulation().run(async |sim| {
        let node = client(sim.cluster_with(1, &one_shard())).await?;
        let settings = Settings { snapshot_interval: 2, outputs_max: 5, ..SETTINGS };
        let deposit = Command::Deposit { account: "ada".into(), amount: 1 };
        let first = Replica::<Bank>::new(&node, "bank", settings);
        let deposits = async {
            assert_eq!(first.read(Bank::clone).await?, Bank::default());
            for id in ["1", "2", "3", "4", "5", "6"] {
                first.execute(id, &deposit).await?.expect("a small deposit");
            }
            while node.topic("{bank}commands").length().await? > 3 {
                sleep(PACE).await;
            }
            Ok::<_, ReplicaError>(())
        };
        beside(first.run(), deposits).await??;

        let second = Replica::<Bank>::new(&node, "bank", settings);
        let retries = async {
            second.read(|_| ()).await?; // The sixth command expires the output of the first.
            assert_eq!(second.execute("2", &deposit).await?, Ok(2));
            let expired = second.execute("1", &deposit).await;
            assert!(matches!(expired, Err(ReplicaError::OutputExpired)), "{expired:?}");
            second.read(|bank| bank.balances()["ada"]).await
        };
        assert_eq!(beside(second.run(), retries).await??, 6);
        Ok::<_, Box<dyn Error>>(())
    });
}

#[test]
fn a_writer_that_has_lost_its_lease_cannot_replace_a_snapshot() {
    simulation().run(async |sim| {
        let join = sim.cluster_with(1, &one_shard());
        let snapshots = |node| Snapshots::new(&node, "bank", &node.topic("{bank}commands"));
        let old = snapshots(sim.on("old", client(join.clone())).await?);
        let new = snapshots(client(join).await?);
        let mut old_writer = old.lock().await?;

        sim.partition(&["old"], &["m1"]);
        sleep(Duration::from_secs(15)).await; // longer than the lease
        new.lock().await?.save(&Snapshot { applied: 2, bytes: b"newer".into() }, 2).await?;

        sim.heal();
        while old.load_after(0).await.is_err() {
            sleep(PACE).await;
        }
        let stale = old_writer.save(&Snapshot { applied: 1, bytes: b"older".into() }, 2).await;
        assert!(stale.is_err());
        assert_eq!(new.load_after(0).await?.ok_or("no snapshot")?.bytes, b"newer");
        Ok::<_, Box<dyn Error>>(())
    });
}

#[test]
fn an_unknown_command_stops_the_replica() {
    simulation().run(async |sim| {
        let node = client(sim.cluster_with(1, &one_shard())).await?;
        node.topic("{bank}commands").commit_json("PayInterest").await?;

        let replica = Replica::<Bank>::new(&node, "bank", SETTINGS);
        let error = tokio::spawn(async move { replica.run().await }).await?;
        assert!(error.to_string().contains("PayInterest"), "{error}");
        Ok::<_, Box<dyn Error>>(())
    });
}

/// The program of a host: a member, a replica and a caller.
async fn host(name: &'static str, history: Rc<RefCell<History>>) -> Result<(), ReplicaError> {
    let node = loop {
        match Node::open(member(name, ADDRESSES)).await {
            Ok(node) => break node,
            Err(_) => sleep(PACE).await,
        }
    };
    let replica = Replica::new(&node, "bank", SETTINGS);
    let caller = async {
        while let Err(error) = call(name, &replica, &history).await {
            assert!(matches!(error, ReplicaError::TimedOut), "{error}");
        }
        pending().await
    };
    beside(replica.run(), caller).await
}

/// Executes those of the host's commands that are not yet acknowledged, and reads before each.
/// After a crash or a timeout, it therefore repeats the command whose outcome is unknown.
async fn call(
    name: &'static str,
    replica: &Replica<AuditedBank>,
    history: &RefCell<History>,
) -> Result<(), ReplicaError> {
    for number in 0..COMMANDS_PER_HOST {
        let id = format!("{name}{number}");
        if history.borrow().outputs.contains_key(&id) {
            continue;
        }
        checked_read(replica, history).await?;
        let command = if number % 3 == 0 {
            Command::Deposit { account: name.into(), amount: 10 }
        } else {
            Command::Transfer { from: name.into(), to: NAMES[number % 2].into(), amount: 8 }
        };
        let output = replica.execute(&id, &(id.clone(), command)).await?;
        history.borrow_mut().outputs.insert(id, output);
        sleep(PACE).await;
    }
    until(|| history.borrow().outputs.len() == NAMES.len() * COMMANDS_PER_HOST).await;
    let state = checked_read(replica, history).await?;
    history.borrow_mut().final_states.insert(name, state);
    Ok(())
}

/// Asserts that a read reflects every command that was acknowledged or read before it began.
async fn checked_read(
    replica: &Replica<AuditedBank>,
    history: &RefCell<History>,
) -> Result<AuditedBank, ReplicaError> {
    let known = history.borrow().outputs.len().max(history.borrow().longest_read);
    let state = replica.read(AuditedBank::clone).await?;
    let length = state.journal.len();
    assert!(length >= known, "a stale read: {length} of {known} commands");
    let mut history = history.borrow_mut();
    history.longest_read = history.longest_read.max(length);
    Ok(state)
}

/// What the callers have seen. It outlives crashes.
#[derive(Default)]
struct History {
    /// The outputs of the acknowledged commands, by id.
    outputs: BTreeMap<String, Result<u64, Rejection>>,
    longest_read: usize,
    final_states: BTreeMap<&'static str, AuditedBank>,
}

impl History {
    /// Asserts that all replicas have `state`, and that one bank, which applies each acknowledged
    /// command once, arrives at the same outputs and balances.
    fn check(&self, state: &AuditedBank) {
        for (name, other) in &self.final_states {
            assert_eq!(other, state, "the replica on {name} differs");
        }
        let mut model = Bank::default();
        let mut outputs = BTreeMap::new();
        for (id, command) in &state.journal {
            let earlier = outputs.insert(id.clone(), model.apply(command.clone()));
            assert!(earlier.is_none(), "{id} was applied twice");
        }
        assert_eq!(self.outputs, outputs, "a command was lost, or returned a wrong output");
        assert_eq!(state.bank, model);
    }
}

/// A bank that also lists the commands that it has applied, with their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct AuditedBank {
    bank: Bank,
    journal: Vec<(String, Command)>,
}

impl StateMachine for AuditedBank {
    type Command = (String, Command);
    type Output = Result<u64, Rejection>;

    fn apply(&mut self, (id, command): Self::Command) -> Self::Output {
        self.journal.push((id, command.clone()));
        self.bank.apply(command)
    }

    fn snapshot(&self) -> Bytes {
        Json(self).to_bytes().unwrap()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Json::from_bytes(snapshot)?.0)
    }
}

/// Runs a replica until `work` has finished.
async fn beside<T>(
    replica: impl Future<Output = ReplicaError>,
    work: impl Future<Output = T>,
) -> Result<T, ReplicaError> {
    tokio::select! {
        biased;
        error = replica => Err(error),
        result = work => Ok(result),
    }
}

/// Waits in virtual time. The simulation's limit ends a wait that is in vain.
async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(PACE).await;
    }
}

fn simulation() -> Simulation {
    Simulation::new().tick(Duration::from_millis(10)).limit(Duration::from_secs(300))
}

async fn client(join: Vec<String>) -> Result<Node, libring::OpenError> {
    Node::open(Options { client: true, join, ..Options::default() }).await
}

fn one_shard() -> Options {
    Options { shards: 1, ..Options::default() }
}

const ADDRESSES: [&str; 3] = ["a:7421", "b:7421", "c:7421"];
/// Frequent snapshots, of several chunks each.
const SETTINGS: Settings = Settings { snapshot_interval: 5, chunk_bytes: 1024, outputs_max: 100 };
const COMMANDS_PER_HOST: usize = 20;
const PACE: Duration = Duration::from_secs(1);
