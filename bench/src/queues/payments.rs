//! The part `payments` of `bench queues`: many callers move money from accounts of their own into
//! one account, by `increment` or by read and write.

use std::path::Path;

use libring::{Error, Node, Transaction};
use ring_core::config::SHARDS_DEFAULT;
use ring_core::ring::shard_of;

use super::{Members, Plan, ratio, turns};
use crate::cluster::load::{Caller, Span};
use crate::cluster::{self, Results, SPREAD, System};
use crate::report::Section;

struct Payer {
    node: Node,
    /// The partition and the key of the payer's account, and then of the shared account.
    accounts: [(String, String); 2],
    increments: bool,
}

pub(super) async fn run(plan: &Plan, ring: &Path, section: &mut Section) -> Result<(), String> {
    let members = Members::start(plan, ring, "payments").await?;
    let Members { client, servers, .. } = &members;
    let span = Span { warmup: plan.window / 4, window: plan.window };
    let partition = |number: u64| format!("accounts-{number}");
    let shard = |number| shard_of(partition(number).as_bytes(), SHARDS_DEFAULT);
    let others: Vec<u64> = (0..SPREAD).filter(|&number| shard(number) != shard(0)).collect();
    let mut results = Results::new();
    for (names, homes) in [(ONE_SHARD, &[0][..]), (TWO_SHARDS, &others)] {
        let places = names.map(|name| (name, PAYERS));
        for (round, k) in turns(plan.rounds, places.len()) {
            let account = |home, key| (partition(home), key);
            let payers =
                homes.iter().cycle().take(PAYERS).enumerate().map(|(number, &home)| Payer {
                    node: client.node().clone(),
                    accounts: [account(home, format!("payer-{number}")), account(0, "shop".into())],
                    increments: k == 1,
                });
            let measured = cluster::measure(servers, round, span, payers.collect()).await;
            section.notes.extend(measured.problem(places[k]));
            results.entry((places[k], System::Ring)).or_default().push(measured);
        }
        let [writes, increments] = places.map(|place| &results[&(place, System::Ring)]);
        let factor = ratio(increments, writes, |measured| measured.per_second);
        section.notes.push(format!("`{}` is {factor} times as fast as `{}`.", names[1], names[0]));
    }
    let (table, figures) = cluster::rates(&results);
    section.tables.push(table);
    section.figures["payments"] = figures.into();
    members.client.close().await
}

impl Caller for Payer {
    async fn call(&mut self) -> Result<(), String> {
        let (accounts, increments) = (self.accounts.clone(), self.increments);
        let pay = async move |t: &Transaction| {
            for ((partition, key), by) in accounts.clone().into_iter().zip([-1, 1]) {
                if increments {
                    t.increment(&partition, key, by, ..);
                    continue;
                }
                let found = t.get(&partition, key.clone()).await?;
                let balance = found.and_then(|it| str::from_utf8(&it).ok()?.parse::<i64>().ok());
                t.put(&partition, key, (balance.unwrap_or(0) + by).to_string());
            }
            Ok::<(), Error>(())
        };
        self.node.transact(pay).await.map_err(|e| e.to_string())
    }
}

const PAYERS: usize = 64;
const ONE_SHARD: [&str; 2] = ["read and write, one shard", "increment, one shard"];
const TWO_SHARDS: [&str; 2] = ["read and write, two shards", "increment, two shards"];
