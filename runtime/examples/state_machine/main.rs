//! Your own replicated state machine, with snapshots. Each of three processes is a member, and
//! keeps a replica of a bank in memory.
//!
//! Run `cargo run -p libring --example state_machine -- a`, and the same for `b` and `c`, in three
//! shells. The data is in `data/state_machine/a` and so on. Type these lines into any of them:
//!
//! ```text
//! t1 deposit ada 100
//! t2 transfer ada bob 30
//! balances
//! ```
//!
//! A command begins with an id of your choice. If you repeat `t2` in another shell, it prints the
//! same result, and moves no money. Kill one process, and the other two continue.
//!
//! | file | contents |
//! |---|---|
//! | `bank.rs` | the application: replace it with yours |
//! | `replica.rs` | the replication of any state machine: commands, reads and catch-up |
//! | `snapshots.rs` | the storage of snapshots, and the trimming of the topic |
//! | `tests.rs` | the replicas on simulated hosts, under faults |

#![expect(clippy::print_stdout, reason = "an example prints its results")]

mod bank;
mod replica;
mod snapshots;
#[cfg(test)]
mod tests;

use std::error::Error;

use libring::{Data, Node, Options};
use tokio::sync::mpsc;

use crate::bank::{Bank, Command};
use crate::replica::{Replica, Settings};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let options = match arguments.as_slice() {
        [name] => member(name, ["127.0.0.1:7421", "127.0.0.1:7422", "127.0.0.1:7423"]),
        [name, a, b, c] => member(name, [a, b, c]),
        _ => return Err("usage: state_machine a|b|c [ADDRESS_A ADDRESS_B ADDRESS_C]".into()),
    };
    let node = Node::open(options).await?;
    let result = run(&node).await;
    node.close().await?;
    result
}

fn member(name: &str, addresses: [&str; 3]) -> Options {
    Options {
        name: name.into(),
        members: NAMES.map(String::from).into_iter().zip(addresses.map(String::from)).collect(),
        data: Data::Dir(format!("data/state_machine/{name}").into()),
        shards: 1,
        ..Options::default()
    }
}

/// Runs a replica until the input ends.
async fn run(node: &Node) -> Result<(), Box<dyn Error>> {
    // Snapshots are this frequent so that you can see them.
    let settings = Settings { snapshot_interval: 10, ..Settings::default() };
    let replica = Replica::<Bank>::new(node, "bank", settings);
    tokio::select! {
        halt = node.halted() => Err(halt.into()),
        error = replica.run() => Err(error.into()),
        () = serve_input(&replica) => Ok(()),
    }
}

async fn serve_input(replica: &Replica<Bank>) {
    // A read of the standard input blocks, so it has its own thread.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lines().map_while(Result::ok);
        input.try_for_each(|line| sender.blocking_send(line))
    });

    println!("ready");
    while let Some(line) = lines.recv().await {
        match respond(replica, &line).await {
            Ok(response) => println!("{response}"),
            Err(error) => println!("error: {error}"),
        }
    }
}

async fn respond(replica: &Replica<Bank>, line: &str) -> Result<String, Box<dyn Error>> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (id, command) = match words[..] {
        ["balances"] => {
            let balances = replica.read(|bank| bank.balances().clone()).await?;
            let applied = replica.applied();
            let restores = replica.restores();
            return Ok(format!("applied: {applied}, restores: {restores}, balances: {balances:?}"));
        }
        [id, "deposit", account, amount] => {
            (id, Command::Deposit { account: account.into(), amount: parse_amount(amount)? })
        }
        [id, "transfer", from, to, amount] => {
            let amount = parse_amount(amount)?;
            (id, Command::Transfer { from: from.into(), to: to.into(), amount })
        }
        _ => return Err(USAGE.into()),
    };
    Ok(match replica.execute(id, &command).await? {
        Ok(balance) => format!("{id}: the balance is {balance}"),
        Err(rejection) => format!("{id}: rejected: {rejection}"),
    })
}

fn parse_amount(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("\"{word}\" is not an amount: use a whole number, such as 30"))
}

const NAMES: [&str; 3] = ["a", "b", "c"];
const USAGE: &str = "type `ID deposit ACCOUNT AMOUNT`, `ID transfer FROM TO AMOUNT` or `balances`";
