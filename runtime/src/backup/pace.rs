//! A backup rests while the cluster is being written to.
//!
//! The members' commit indexes show the writes. To a shard a rest looks like a slow file.
//!
//! 1. All rests together are at most [`REST_FACTOR`] times the work, so a backup always ends.
//! 2. No rest comes before all shards are pinned, so none lengthens a hold.
//! 3. One rest is at most [`REPORT_EVERY`], so snapshots are kept and a cancel is noticed.
//!
//! # Limits
//!
//! Reads are not noticed. A backup also rests where the machines have room for both.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{mem, thread};

use ring_core::call::{Action, Reply};
use ring_core::ids::GroupId;

use super::control::REPORT_EVERY;
use crate::node::Node;
use crate::sys::locks::Mutex;

/// The pace of one backup, from its first piece on.
pub(super) struct Pace {
    /// Filled by the members' answers.
    heard: Arc<Mutex<Commits>>,
    asked_at: Instant,
    /// The time from one question to all members to the next.
    round: Duration,
    /// The time up to which work was counted.
    counted: Instant,
    account: Account,
}

impl Pace {
    pub(super) fn new() -> Self {
        let (now, heard, account) = (Instant::now(), Arc::default(), Account::default());
        Self { heard, asked_at: now, round: ROUND / 4, counted: now, account }
    }

    /// A piece has come. Rests if that is due. `idle` of the time since the last one was no work.
    pub(super) fn on_piece(&mut self, node: &Node, idle: Duration) {
        if self.asked_at.elapsed() >= self.round {
            let heard = mem::take(&mut *self.heard.lock());
            self.account.on_round(heard, self.round);
            self.ask(node);
        }
        thread::sleep(self.account.pause_after(self.counted.elapsed().saturating_sub(idle), idle));
        self.counted = Instant::now();
    }

    fn ask(&mut self, node: &Node) {
        (self.asked_at, self.round) = (Instant::now(), ROUND);
        for member in node.members() {
            self.round += ROUND_PER_MEMBER;
            let heard = Arc::clone(&self.heard);
            let done = move |_, result| {
                let Ok(Reply::Status(status)) = result else { return };
                let mut heard = heard.lock();
                for replica in status.groups {
                    let commit = heard.entry(replica.group).or_default();
                    *commit = replica.commit.0.max(*commit);
                }
            };
            // A member that cannot be asked counts as idle.
            drop(node.submit("", Action::Status { member: member.id }, Some(ROUND * 4), done));
        }
    }
}

/// The highest commit index of each group.
type Commits = BTreeMap<GroupId, u64>;

/// Whether the cluster is busy, and how much rest it is owed.
#[derive(Default)]
struct Account {
    commits: Commits,
    /// Rounds for which it still counts as busy.
    busy_rounds: u32,
    owed: Duration,
}

impl Account {
    fn on_round(&mut self, heard: Commits, round: Duration) {
        let mut entries: u64 = 0;
        for (group, commit) in heard {
            let known = self.commits.entry(group).or_insert(commit);
            // One entry may be a step of this backup, or only let shard time pass.
            entries = entries.saturating_add(commit.saturating_sub(*known).saturating_sub(1));
            *known = commit.max(*known);
        }
        let is_busy = u128::from(entries) * 1000 >= BUSY_ENTRIES * round.as_millis();
        self.busy_rounds = if is_busy { BUSY_ROUNDS } else { self.busy_rounds.saturating_sub(1) };
    }

    /// The rest that follows this work.
    fn pause_after(&mut self, work: Duration, idle: Duration) -> Duration {
        let most = if self.busy_rounds > 0 { OWED_MAX } else { Duration::ZERO };
        self.owed = (self.owed + work * THROTTLE_FACTOR).saturating_sub(idle).min(most);
        // The reads under way go on during a rest, so many short ones would spare nothing.
        let pause = if self.owed >= REPORT_EVERY { REPORT_EVERY } else { Duration::ZERO };
        self.owed -= pause;
        pause
    }
}

/// Seconds of rest for a second of work. Writes lose `1 / (REST_FACTOR + 1)` of what a backup at
/// full speed costs them.
const THROTTLE_FACTOR: u32 = 4;
/// Entries a second, in all shards together, from which a cluster is busy.
const BUSY_ENTRIES: u128 = 40;
/// Writes that the backup has stalled for a moment must not look like an idle cluster.
const BUSY_ROUNDS: u32 = 4;
/// A long wait, as for a member that has died, was no work.
const OWED_MAX: Duration = Duration::from_secs(1);
const ROUND: Duration = Duration::from_millis(200);
/// Keeps the questions under 100 a second in a cluster of any size.
const ROUND_PER_MEMBER: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The rests of a second of work, after 64 shards were heard at these commit indexes.
    fn pauses(commits: &[u64], idle: Duration) -> Duration {
        let mut account = Account::default();
        for &commit in commits {
            account.on_round((1..=64).map(|shard| (GroupId(shard), commit)).collect(), ROUND);
        }
        (0..1000).map(|_| account.pause_after(MS, idle)).sum()
    }

    #[test]
    fn only_writes_make_a_backup_rest() {
        let (none, full) = (Duration::ZERO, MS * 1000 * THROTTLE_FACTOR);
        assert_eq!(pauses(&[500, 501, 502], none), none, "its own steps");
        assert_eq!(pauses(&[500, 7, 500], none), none, "a replica that is behind");
        assert_eq!(pauses(&[500, 510], none), full);
        assert_eq!(pauses(&[500, 510, 510], none), full, "a stall");
        assert_eq!(pauses(&[500, 510, 510, 510, 510, 510], none), none, "they have ended");
    }

    #[test]
    fn the_wait_for_a_slow_pipe_is_rest() {
        assert_eq!(pauses(&[500, 510], MS * THROTTLE_FACTOR), Duration::ZERO);
    }

    #[test]
    fn a_long_wait_earns_little_rest() {
        let mut account = Account { busy_rounds: 1, ..Account::default() };
        assert_eq!(account.pause_after(MS * 60_000, Duration::ZERO), REPORT_EVERY);
        assert!(account.owed < OWED_MAX);
    }
}
