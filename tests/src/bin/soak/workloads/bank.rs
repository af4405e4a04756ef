//! Transfers between accounts in different partitions. Every account starts at zero, so the total
//! is always zero. A transfer that is lost as a whole would conserve it, so each transfer also
//! increments its clerk's counter.

use std::cell::Cell;

use libring::{Error, Node, Transaction};
use ring_core::rng::Rng;

use super::{number, retry};
use crate::Checked;
use crate::calls::Calls;
use crate::random::choose;

pub(super) const CLERKS: usize = 2;

pub(super) struct Bank {
    node: Node,
    calls: Calls,
    clerks: [Clerk; CLERKS],
}

#[derive(Default)]
struct Clerk {
    /// The number of transfers that are known to have committed.
    committed: Cell<i64>,
    /// The number of further transfers that may have committed.
    unknown: Cell<i64>,
}

impl Bank {
    pub(super) fn new(node: &Node, calls: &Calls) -> Self {
        Self { node: node.clone(), calls: calls.clone(), clerks: Default::default() }
    }

    pub(super) async fn transfer(&self, clerk: usize, rng: &mut Rng) -> Checked {
        let (from, to) = (*choose(rng, &ACCOUNTS), *choose(rng, &ACCOUNTS));
        let amount = i64::try_from(1 + rng.below(100)).expect("a small number");
        let transfer = async |t: &Transaction| {
            add(t, from, -amount).await?;
            add(t, to, amount).await?;
            add(t, &counter(clerk), 1).await
        };
        let state = &self.clerks[clerk];
        match self.calls.count("transfer", self.node.transact(transfer)).await {
            Ok(before) => {
                self.check_count(clerk, before)?;
                state.committed.set(before + 1);
            }
            Err(error) if error.is_outcome_unknown() => state.unknown.update(|count| count + 1),
            Err(_) => {}
        }
        Ok(())
    }

    pub(super) async fn audit(&self) -> Checked {
        let total = self.calls.count("audit", self.node.transact(total)).await;
        total.map_or(Ok(()), check_total)
    }

    pub(super) async fn check_end(&self) -> Checked {
        for clerk in 0..CLERKS {
            let read = async || self.node.partition(&counter(clerk)).get(KEY).await;
            let found = retry("reading a counter", read).await?;
            self.check_count(clerk, number(found.map(|found| found.value).as_deref()))?;
        }
        check_total(retry("the last audit", async || self.node.transact(total).await).await?)
    }

    fn check_count(&self, clerk: usize, count: i64) -> Checked {
        let state = &self.clerks[clerk];
        let (least, most) = (state.committed.get(), state.committed.get() + state.unknown.get());
        if !(least..=most).contains(&count) {
            return Err(format!("clerk {clerk} has {count} transfers, not {least} to {most}"));
        }
        state.unknown.set(most - count);
        Ok(())
    }
}

/// Returns the previous value.
async fn add(t: &Transaction, partition: &str, amount: i64) -> Result<i64, Error> {
    let before = number(t.get(partition, KEY).await?.as_deref());
    t.put(partition, KEY, (before + amount).to_string());
    Ok(before)
}

/// Reads concurrently. On a slow machine, consecutive reads would always conflict with a transfer.
async fn total(t: &Transaction) -> Result<i64, Error> {
    let [a, b, c, d, e, f] = ACCOUNTS.map(|account| t.get(account, KEY));
    let balances: [_; ACCOUNTS.len()] = tokio::try_join!(a, b, c, d, e, f)?.into();
    Ok(balances.iter().map(|balance| number(balance.as_deref())).sum())
}

fn check_total(total: i64) -> Checked {
    if total == 0 { Ok(()) } else { Err(format!("the total of all accounts is {total}, not 0")) }
}

fn counter(clerk: usize) -> String {
    format!("clerk-{clerk}")
}

const ACCOUNTS: [&str; 6] = ["ada", "bob", "cy", "dora", "eve", "finn"];
const KEY: &str = "balance";
