//! The application: accounts that cannot be overdrawn. It has no I/O and no concurrency.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use libring::{Bytes, Json};
use serde::{Deserialize, Serialize};

use crate::replica::StateMachine;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bank {
    balances: BTreeMap<String, u64>,
    /// The sum of all balances. Deposits keep it within 64 bits, so no balance can overflow.
    total: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    Deposit { account: String, amount: u64 },
    Transfer { from: String, to: String, amount: u64 },
}

/// A rejection is an output like any other: the command is in the topic, and every replica rejects
/// it. A panic would instead stop every replica, again after each restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Rejection {
    InsufficientFunds { balance: u64 },
    Overflow,
}

impl StateMachine for Bank {
    type Command = Command;
    /// The new balance of the command's first account.
    type Output = Result<u64, Rejection>;

    fn apply(&mut self, command: Command) -> Self::Output {
        match command {
            Command::Deposit { account, amount } => {
                self.total = self.total.checked_add(amount).ok_or(Rejection::Overflow)?;
                Ok(self.credit(account, amount))
            }
            Command::Transfer { from, to, amount } => {
                self.debit(&from, amount)?;
                self.credit(to, amount);
                Ok(self.balance(&from))
            }
        }
    }

    fn snapshot(&self) -> Bytes {
        Json(self).to_bytes().expect("JSON can represent strings and integers")
    }

    fn restore(snapshot: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let Json(bank) = Json::from_bytes(snapshot)?;
        Ok(bank)
    }
}

impl Bank {
    pub(crate) fn balances(&self) -> &BTreeMap<String, u64> {
        &self.balances
    }

    fn credit(&mut self, account: String, amount: u64) -> u64 {
        let balance = self.balances.entry(account).or_default();
        *balance += amount;
        *balance
    }

    fn debit(&mut self, account: &str, amount: u64) -> Result<(), Rejection> {
        let balance = self.balance(account);
        let rest = balance.checked_sub(amount).ok_or(Rejection::InsufficientFunds { balance })?;
        self.balances.insert(account.into(), rest);
        Ok(())
    }

    fn balance(&self, account: &str) -> u64 {
        self.balances.get(account).copied().unwrap_or(0)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InsufficientFunds { balance } => write!(f, "the balance is only {balance}"),
            Self::Overflow => f.write_str("the bank cannot hold that much"),
        }
    }
}
