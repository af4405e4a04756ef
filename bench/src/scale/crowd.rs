//! Thousands of clients at once, each with a single connection, in a few processes.

use std::io::{self, BufReader};
use std::process::Command;
use std::time::{Duration, Instant};

use libring::{Node, Options};
use tokio::runtime::Runtime;
use tokio::task::block_in_place;

use super::bounds::Verdict;
use super::rig::{Outcome, Rig, each};
use crate::piped::{Process, receive, send};
use crate::report::{float, show};

/// The hidden command by which this program becomes a process of clients.
pub(crate) const COMMAND: &str = "run-crowd";

/// Connects `clients` clients to five members, and then lets all of them write and read in turn.
pub(super) async fn crowd(rig: &mut Rig, clients: u64) -> Outcome<Verdict> {
    // Each member may have twice its share, plus the rig's own client.
    rig.set_limits(format!("clients={}", 2 * clients / MEMBERS + 1)).await?;
    rig.grow(MEMBERS.try_into()?).await?;
    let addresses: Vec<String> =
        rig.node.members().into_iter().map(|member| member.address).collect();
    let mut processes = Vec::new();
    for _ in 0..PROCESSES {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([COMMAND, &(clients / PROCESSES).to_string()]).args(&addresses);
        let mut process = Process::start(&mut command)?;
        block_in_place(|| process.receive::<u64>())?;
        processes.push(process);
    }
    let idle = rig.busy(rig.seconds(5)).await;

    let began = Instant::now();
    processes.iter_mut().try_for_each(|process| process.send(&()))?;
    let failed: u64 =
        block_in_place(|| processes.iter_mut().map(Process::receive::<u64>).sum::<Result<_, _>>())?;
    let rate = float(clients * ROUNDS * 2) / began.elapsed().as_secs_f64();
    let mut connections = Vec::new();
    for member in rig.node.members() {
        // The rig's own client is connected to every member.
        connections.push(rig.node.status(member.id).await?.clients.saturating_sub(1));
    }
    Ok(Verdict {
        bound: "all calls succeed, and each client has one connection",
        measured: format!(
            "{failed} calls fail, {} per second; connections {connections:?}; a member has {} MiB, \
             and uses {} % of a core while the clients are idle",
            show(rate),
            show(rig.rss()),
            show(idle),
        ),
        holds: failed == 0 && connections.iter().sum::<u64>() == clients,
    })
}

/// The main function of a child process. It prints the number of its clients once they are
/// connected. After a line of input it makes the calls, and prints the number that failed.
pub(crate) fn serve(clients: u64, join: &[String]) -> Result<(), String> {
    let open = |_| {
        let (join, deadline) = (join.to_vec(), DEADLINE);
        Node::open(Options {
            client: true,
            single_connection: true,
            join,
            deadline,
            ..Options::default()
        })
    };
    let run = async {
        let nodes = each(clients, OPENING, open).await?;
        let (mut input, mut output) = (BufReader::new(io::stdin()), io::stdout());
        send(&mut output, &nodes.len())?;
        receive::<()>(&mut input)?.ok_or("the benchmark has ended")?;
        let calls =
            |turn| make_calls(nodes[ring_core::ids::len_usize(turn % clients)].clone(), turn);
        let failed: u64 = each(clients * ROUNDS, CALLING, calls).await?.into_iter().sum();
        send(&mut output, &failed)?;
        // Keep the clients connected until they have been counted.
        receive::<()>(&mut input)?;
        Outcome::Ok(())
    };
    let runtime = Runtime::new().map_err(|e| format!("cannot start worker threads: {e}"))?;
    runtime.block_on(run).map_err(|e| e.to_string())
}

/// Writes a key and reads it back. Returns the number of failed calls.
async fn make_calls(node: Node, turn: u64) -> Outcome<u64> {
    let (key, value) = (node.whoami().to_string(), turn.to_string());
    let partition = node.partition(&format!("p{}", turn % 64));
    let is_written = partition.put(key.clone(), value.clone()).await.is_ok();
    let is_read = partition.get(key).await.is_ok_and(|it| it.is_some_and(|it| it.value == value));
    Ok(u64::from(!is_written) + u64::from(!is_read))
}

const MEMBERS: u64 = 5;
const PROCESSES: u64 = 4;
/// The number of puts, and of gets, that each client makes.
const ROUNDS: u64 = 2;
/// The number of clients in one process that have a call in flight. The members share the machine,
/// and thousands of runnable client threads would leave them no CPU time.
const CALLING: usize = 64;
/// The number of clients that one process opens at a time.
const OPENING: usize = 16;
const DEADLINE: Duration = Duration::from_secs(30);
