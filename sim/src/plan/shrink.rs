//! Shrinks a failing plan: fewer faults, machines, clients and operations, a shorter run, and
//! default settings.
//!
//! Faults are removed by halves, then quarters, down to single ones (Zeller and Hildebrandt's
//! `ddmin`). Numbers are halved, and settings are reset to their defaults. Each change that
//! preserves the failure is kept, and the passes repeat until the plan stops shrinking. Each
//! attempt is a whole deterministic run, so the result is deterministic.

use std::time::Duration;

use ring_core::config::{Limits, Timers};
use ring_core::ids::{GroupId, len_u64};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::plan::{Birth, Change, Fault, JobLoad, Plan, Scheduled, Target};
use crate::world::clock::Nanos;
use crate::world::net::nanos;
use crate::world::release::CURRENT_FORMAT;

/// The result of shrinking.
#[derive(Clone, Debug, PartialEq)]
pub struct Shrunk {
    /// The smallest plan found.
    pub plan: Plan,
    /// The number of plans tried.
    pub tries: usize,
}

/// The state of the search for a smaller plan.
struct Search<F> {
    plan: Plan,
    fails: F,
    tries: usize,
    tries_max: usize,
}

/// Only gaps between faults that are longer than this are halved.
const GAP_MIN: Nanos = 1_000_000_000;

/// Shrinks a failing `plan`. Returns the smallest plan for which `fails` returns true, after at
/// most `tries_max` tries.
pub fn shrink(plan: &Plan, tries_max: usize, fails: impl FnMut(&Plan) -> bool) -> Shrunk {
    let mut search = Search { plan: plan.clone(), fails, tries: 0, tries_max };
    loop {
        let before = search.plan.clone();
        search.fewer_faults();
        search.shorter();
        search.fewer_machines();
        search.less_work();
        search.usual_knobs();
        search.newer_releases();
        search.milder_faults();
        if search.plan == before || search.tries >= tries_max {
            return Shrunk { plan: search.plan, tries: search.tries };
        }
    }
}

impl<F: FnMut(&Plan) -> bool> Search<F> {
    /// Applies a change, and keeps it if the plan still fails in the same way.
    fn attempt(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let mut plan = self.plan.clone();
        change(&mut plan);
        if plan == self.plan || self.tries >= self.tries_max || !plan.is_within_budget() {
            return false;
        }
        self.tries += 1;
        let kept = (self.fails)(&plan);
        if kept {
            self.plan = plan;
        }
        kept
    }

    /// Reduces a number towards `least` by halving, as long as the plan still fails.
    fn halve(&mut self, least: u64, number: impl Fn(&mut Plan) -> &mut u64) {
        if self.attempt(|plan| *number(plan) = least.min(*number(plan))) {
            return;
        }
        while self.attempt(|plan| {
            let number = number(plan);
            *number = (*number / 2).max(least).min(*number);
        }) {}
    }

    fn fewer_faults(&mut self) {
        let mut size = self.plan.faults.len();
        while size > 0 {
            let mut at = 0;
            while at < self.plan.faults.len() {
                let end = (at + size).min(self.plan.faults.len());
                if !self.attempt(|plan| drop(plan.faults.drain(at..end))) {
                    at = end;
                }
            }
            size /= 2;
        }
    }

    fn shorter(&mut self) {
        let last = self.plan.faults.iter().map(|fault| fault.at).max().unwrap_or(0);
        let end = Duration::from_nanos(last) + Duration::from_secs(1);
        self.attempt(|plan| plan.chaos = plan.chaos.min(end));
        while self.attempt(|plan| {
            plan.chaos /= 2;
            let end = nanos(plan.chaos);
            plan.faults.retain(|fault| fault.at < end);
        }) {}
        // Shorten the time before the first fault.
        while self.attempt(|plan| {
            let quiet = plan.faults.iter().map(|fault| fault.at).min().unwrap_or(0) / 2;
            plan.faults.iter_mut().for_each(|fault| fault.at -= quiet);
            plan.chaos -= Duration::from_nanos(quiet).min(plan.chaos / 2);
        }) {}
        // Shorten the gaps between faults.
        for n in 1..self.plan.faults.len() {
            while self.attempt(|plan| {
                let gap = plan.faults[n].at.saturating_sub(plan.faults[n - 1].at);
                let less = if gap > GAP_MIN { gap / 2 } else { 0 };
                plan.faults[n..].iter_mut().for_each(|fault| fault.at -= less);
            }) {}
        }
    }

    fn fewer_machines(&mut self) {
        while self.plan.clients > 0 && self.attempt(|plan| set_machines(plan, |p| p.clients -= 1)) {
        }
        while self.plan.spares > 0 && self.attempt(|plan| set_machines(plan, |p| p.spares -= 1)) {}
        for members in 1..self.plan.members {
            if self.attempt(|plan| set_machines(plan, |p| p.members = members)) {
                break;
            }
        }
        for replication in 1..self.plan.replication {
            if self.attempt(|plan| plan.replication = replication) {
                break;
            }
        }
        while self.plan.shards > 1 && self.attempt(|plan| set_shards(plan, plan.shards / 2)) {}
    }

    fn less_work(&mut self) {
        while self.plan.workload.clients > 1 && self.attempt(|plan| plan.workload.clients /= 2) {}
        self.halve(1, |plan| &mut plan.workload.rate);
        self.halve(1, |plan| &mut plan.workload.partitions);
        self.halve(1, |plan| &mut plan.workload.keys);
        self.halve(0, |plan| &mut plan.workload.padding);
        self.halve(0, |plan| &mut plan.workload.local);
        self.attempt(|plan| plan.workload.readers = 0);
        self.attempt(|plan| plan.workload.watchers = 0);
        self.attempt(|plan| plan.workload.stale_readers = 0);
        while self.attempt(|plan| plan.workload.reader_drivers /= 2) {}
        self.attempt(|plan| plan.workload.keepers = 0);
        while self.attempt(|plan| plan.workload.repeaters /= 2) {}
        while self.attempt(|plan| plan.workload.sharers /= 2) {}
        while self.attempt(|plan| plan.workload.resizers /= 2) {}
        while self.attempt(|plan| plan.workload.transactors /= 2) {}
        while self.attempt(|plan| plan.workload.topic_users /= 2) {}
        while self.attempt(|plan| plan.workload.queue_users /= 2) {}
        self.attempt(|plan| plan.workload.key_users = 0);
        while self.attempt(|plan| plan.workload.cache_users /= 2) {}
        self.attempt(|plan| plan.workload.job_load = JobLoad::Light);
        while self.attempt(|plan| plan.workload.job_users /= 2) {}
        while self.attempt(|plan| plan.workload.operators /= 2) {}
        if !self.attempt(|plan| plan.workload.holders = 0) {
            while self.plan.workload.holders > 1
                && self.attempt(|plan| plan.workload.holders -= plan.workload.holders.div_ceil(4))
            {
            }
        }
        for kind in 0..self.plan.workload.mix.len() {
            self.attempt(|plan| {
                let mut mix = plan.workload.mix;
                mix[kind] = 0;
                if mix.iter().any(|weight| *weight > 0) {
                    plan.workload.mix = mix;
                }
            });
        }
    }

    fn usual_knobs(&mut self) {
        self.usual(&Limits::default(), |plan| &mut plan.limits);
        self.attempt(|plan| plan.tuning = None);
        for n in (0..self.plan.drills.len()).rev() {
            self.attempt(|plan| _ = plan.drills.remove(n));
        }
        self.attempt(|plan| plan.weights.clear());
        self.attempt(|plan| plan.caps.clear());
        for cap in self.plan.caps.clone().into_keys() {
            self.attempt(|plan| plan.caps.retain(|other, _| *other != cap));
        }
        self.usual(&Timers::default(), |plan| &mut plan.timers);
        self.attempt(|plan| {
            let simple = plan.birth.as_ref().map(|birth| Birth::star(birth.join_lists.len()));
            plan.birth = simple;
        });
        self.attempt(|plan| plan.unreliable = false);
        // A rolling restart waits for readiness.
        if !self.plan.faults.iter().any(|one| matches!(one.fault, Fault::RollingRestart(_))) {
            self.attempt(|plan| plan.pace.polls_readiness = false);
        }
        self.attempt(|plan| plan.clocks.fill((0, 0)));
        let latency = (Duration::from_micros(100), Duration::from_micros(1_000));
        self.attempt(|plan| plan.latency = latency);
        self.attempt(|plan| plan.pace.turn_inputs = 64);
        self.attempt(|plan| plan.pace.queue_bytes = plan.pace.queue_bytes.max(64 << 20));
        self.attempt(|plan| plan.pace.window_bytes = plan.pace.window_bytes.max(1 << 20));
    }

    fn newer_releases(&mut self) {
        self.attempt(|plan| plan.releases.clients = None);
        self.attempt(|plan| plan.releases.members.clear());
        for machine in 0..self.plan.releases.members.len() {
            self.attempt(|plan| plan.releases.members[machine] = CURRENT_FORMAT);
        }
    }

    /// Resets fields to their defaults, all at once or one by one.
    fn usual<T: Serialize + DeserializeOwned + Clone>(
        &mut self,
        usual: &T,
        of: impl Fn(&mut Plan) -> &mut T,
    ) {
        if self.attempt(|plan| *of(plan) = usual.clone()) {
            return;
        }
        let Ok(Json::Object(usual)) = serde_json::to_value(usual) else { return };
        for (field, value) in usual {
            self.attempt(|plan| {
                let knobs = of(plan);
                let Ok(mut json) = serde_json::to_value(&*knobs) else { return };
                json[&field] = value;
                if let Ok(changed) = serde_json::from_value(json) {
                    *knobs = changed;
                }
            });
        }
    }

    fn milder_faults(&mut self) {
        for n in 0..self.plan.faults.len() {
            while self.attempt(|plan| plan.faults[n].fault.halve()) {}
            self.attempt(|plan| {
                if let Fault::Churn(change) = &mut plan.faults[n].fault {
                    change.use_own_name();
                }
            });
            self.attempt(|plan| {
                if let Fault::RollingRestart(restart) = &mut plan.faults[n].fault {
                    restart.down = None;
                }
            });
            // Remove the join addresses, or the restarted members, one by one.
            let mut place = 0;
            while place < self.plan.faults[n].fault.through().map_or(0, |through| through.len()) {
                let is_kept = self.attempt(|plan| {
                    plan.faults[n].fault.through().map(|through| through.remove(place));
                });
                place += usize::from(!is_kept);
            }
        }
    }
}

/// Reduces the number of machines. Faults of removed machines are retargeted or dropped.
fn set_machines(plan: &mut Plan, change: impl FnOnce(&mut Plan)) {
    change(plan);
    let members = plan.members + plan.spares;
    let machines = members + plan.clients;
    plan.clocks.truncate(machines);
    plan.releases.members.truncate(members);
    plan.birth = plan.birth.take().map(|birth| Birth::star(birth.join_lists.len().min(members)));
    plan.replication =
        plan.replication.min(u32::try_from(members).expect("a plan has few members"));
    let faults = std::mem::take(&mut plan.faults).into_iter();
    plan.faults = faults
        .filter_map(|Scheduled { at, fault }| {
            Some(Scheduled { at, fault: fault.among(members, machines)? })
        })
        .collect();
}

/// Reduces the number of shards. Faults of removed shards are retargeted or dropped.
fn set_shards(plan: &mut Plan, shards: u32) {
    plan.shards = shards;
    plan.drills.retain(|drill| drill.shard().0 <= shards);
    let is_gone = |fault: &Fault| matches!(fault, Fault::Reshape(group, ..) if group.0 > shards);
    plan.faults.retain(|scheduled| !is_gone(&scheduled.fault));
    for scheduled in &mut plan.faults {
        if let Some(Target::Leader(group)) = scheduled.fault.target() {
            *group = GroupId(group.0.saturating_sub(1) % shards + 1).min(*group);
        }
    }
}

impl Fault {
    /// Halves the duration of the fault, down to 20 ms.
    fn halve(&mut self) {
        const LEAST: Nanos = 20_000_000;
        if let Some(long) = self.long()
            && *long > LEAST
        {
            *long = (*long / 2).max(LEAST);
        }
    }

    /// The duration of the fault, if it has one.
    fn long(&mut self) -> Option<&mut Nanos> {
        match self {
            Self::Crash(_, long)
            | Self::PowerCut(_, long)
            | Self::Relapse(_, long, _)
            | Self::Forget(_, _, long)
            | Self::Tear(_, _, long)
            | Self::Blackout(long)
            | Self::Pause(_, long)
            | Self::Split(_, long)
            | Self::OneWay(_, _, long)
            | Self::Isolate(_, long)
            | Self::Island(_, _, long)
            | Self::Storm(_, long)
            | Self::BadLink(_, _, long)
            | Self::Drop(_, long)
            | Self::Slow(_, _, long)
            | Self::Hang(_, _, long)
            | Self::Shortage(_, _, long)
            | Self::Full(_, long)
            | Self::Reshape(_, _, _, long)
            | Self::Seek(_, long)
            | Self::Shutdown(_, long)
            | Self::Upgrade(_, _, long)
            | Self::Downgrade(_, long)
            | Self::Finalize(_, long)
            | Self::Unreadable(_, long) => Some(long),
            Self::RollingRestart(restart) => Some(&mut restart.downtime),
            Self::Churn(change) => change.long(),
            Self::Reset(..)
            | Self::Integrity(..)
            | Self::SyncFails(_)
            | Self::WriteFails(_)
            | Self::StoreWriteFails(_)
            | Self::StoreSyncFails(_)
            | Self::Jump(..)
            | Self::Lose(..) => None,
        }
    }

    /// The machines through which a member joins, or that a rolling restart goes through.
    fn through(&mut self) -> Option<&mut Vec<usize>> {
        if let Self::RollingRestart(restart) = self {
            return Some(&mut restart.order);
        }
        if let Self::Churn(change) = self { change.through() } else { None }
    }

    /// The target, if it is resolved at run time.
    fn target(&mut self) -> Option<&mut Target> {
        match self {
            Self::Crash(target, _)
            | Self::Shutdown(target, _)
            | Self::PowerCut(target, _)
            | Self::Relapse(target, _, _)
            | Self::Forget(target, _, _)
            | Self::Tear(target, _, _)
            | Self::Pause(target, _)
            | Self::Isolate(target, _)
            | Self::Island(target, _, _)
            | Self::Slow(target, _, _)
            | Self::Hang(target, _, _)
            | Self::Integrity(target, _)
            | Self::Shortage(target, _, _)
            | Self::SyncFails(target)
            | Self::WriteFails(target)
            | Self::Full(target, _)
            | Self::StoreWriteFails(target)
            | Self::StoreSyncFails(target)
            | Self::Unreadable(target, _) => Some(target),
            Self::Churn(change) => change.target(),
            Self::Blackout(_)
            | Self::Split(..)
            | Self::OneWay(..)
            | Self::Storm(..)
            | Self::BadLink(..)
            | Self::Drop(..)
            | Self::Reset(..)
            | Self::Jump(..)
            | Self::Reshape(..)
            | Self::Seek(..)
            | Self::Upgrade(..)
            | Self::Downgrade(..)
            | Self::Finalize(..)
            | Self::RollingRestart(_)
            | Self::Lose(..) => None,
        }
    }

    /// Adapts the fault to a plan with fewer machines. Returns `None` if it no longer applies.
    fn among(mut self, members: usize, machines: usize) -> Option<Self> {
        if let Some(Target::Machine(machine)) = self.target() {
            *machine %= members;
        }
        match &mut self {
            Self::Split(side, _) => {
                side.retain(|machine| *machine < machines);
                (!side.is_empty()).then_some(self)
            }
            Self::Island(_, with, _) => {
                with.retain(|machine| *machine < machines);
                Some(self)
            }
            Self::OneWay(a, b, _) | Self::Reset(a, b) => {
                (*a, *b) = (*a % machines, *b % machines);
                (*a != *b).then_some(self)
            }
            Self::BadLink(machine, _, _)
            | Self::Jump(machine, _)
            | Self::Finalize(machine, _)
            | Self::Churn(Change::Replicate(machine, _) | Change::Remove(_, machine, _)) => {
                *machine %= machines;
                Some(self)
            }
            Self::Drop(fault, _) => {
                fault.receiver = fault.receiver.map(|machine| machine % machines);
                Some(self)
            }
            Self::Reshape(_, voters, learners, _) => {
                let all = voters.iter().chain(learners.iter());
                all.max().is_none_or(|most| *most < members).then_some(self)
            }
            Self::RollingRestart(restart) => {
                restart.order.retain(|machine| *machine < members);
                restart.down.take_if(|machine| *machine >= members);
                Some(self)
            }
            Self::Lose(member, _)
            | Self::Upgrade(member, ..)
            | Self::Downgrade(member, _)
            | Self::Churn(
                Change::Join(member, ..)
                | Change::Revive(member)
                | Change::Uninform(member, _)
                | Change::Copy(member)
                | Change::Restore(member)
                | Change::Forget(member, _),
            ) => (*member < members).then_some(self),
            Self::Crash(..)
            | Self::Shutdown(..)
            | Self::PowerCut(..)
            | Self::Relapse(..)
            | Self::Forget(..)
            | Self::Tear(..)
            | Self::Blackout(_)
            | Self::Pause(..)
            | Self::Isolate(..)
            | Self::Churn(_)
            | Self::Seek(..)
            | Self::Storm(..)
            | Self::Slow(..)
            | Self::Hang(..)
            | Self::Shortage(..)
            | Self::SyncFails(_)
            | Self::WriteFails(_)
            | Self::Full(..)
            | Self::StoreWriteFails(_)
            | Self::StoreSyncFails(_)
            | Self::Integrity(..)
            | Self::Unreadable(..) => Some(self),
        }
    }
}

/// A plan's size in one number, for reports: faults, machines, operations and seconds.
#[must_use]
pub fn size(plan: &Plan) -> u64 {
    let machines = len_u64(plan.members + plan.spares + plan.clients);
    len_u64(plan.faults.len()) + machines + plan.workload.rate + plan.chaos.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Name;

    fn cut_and_split(plan: &Plan) -> bool {
        let has = |predicate: fn(&Fault) -> bool| plan.faults.iter().any(|f| predicate(&f.fault));
        has(|fault| matches!(fault, Fault::PowerCut(..)))
            && has(|fault| matches!(fault, Fault::Split(..)))
    }

    /// If a failure needs a power cut and a split, shrinking leaves exactly those two faults.
    #[test]
    fn what_does_not_matter_goes() {
        let plan =
            (0..).map(Plan::steady).find(|plan| plan.faults.len() > 30 && cut_and_split(plan));
        let plan = plan.expect("some seed generates both");

        let shrunk = shrink(&plan, 2_000, cut_and_split);
        let small = &shrunk.plan;
        assert!(cut_and_split(small), "{small}");
        assert_eq!(small.faults.len(), 2, "{small}");
        assert_eq!((small.clients, small.shards, small.workload.rate), (0, 1, 1), "{small}");
        assert_eq!((&small.limits, &small.timers), (&Limits::default(), &Timers::default()));
        // The run must last at least until its last fault.
        let last = small.faults.last().map_or(0, |scheduled| scheduled.at);
        let chaos = Duration::from_nanos(2 * last).max(Duration::from_secs(3));
        assert!(small.chaos <= chaos && shrunk.tries < 500, "{} tries: {small}", shrunk.tries);
        assert_eq!(shrink(&plan, 2_000, cut_and_split), shrunk, "it is deterministic");
    }

    /// Only the membership changes that matter stay. Irrelevant machines, names and addresses are
    /// removed.
    #[test]
    fn plans_in_which_members_come_and_go_get_smaller() {
        let renewed = |f: &Scheduled| {
            let Fault::Churn(Change::Renew(_, _, name, through)) = &f.fault else { return None };
            Some((*name, through.clone()))
        };
        let fails = |plan: &Plan| {
            let leaves = |f: &Scheduled| matches!(f.fault, Fault::Churn(Change::Leave(..)));
            let mut renewed = plan.faults.iter().filter_map(renewed);
            plan.faults.iter().any(leaves) && renewed.any(|(_, through)| through.contains(&0))
        };
        let plan = (0..).map(Plan::churning).find(|plan| plan.faults.len() > 20 && fails(plan));
        let plan = plan.expect("some seed generates both");

        let small = shrink(&plan, 2_000, fails).plan;
        assert_eq!(small.faults.len(), 2, "{small}");
        assert_eq!((small.members, small.spares, small.shards), (1, 0, 1), "{small}");
        assert!(small.churns(), "the shrunk plan still has membership changes");
        let renewed = small.faults.iter().find_map(renewed);
        assert_eq!(renewed, Some((Name::Own, vec![0])), "{small}");
    }

    /// If a failure needs both a setting and a fault, shrinking keeps both. A number is reduced
    /// only as far as the plan still fails.
    #[test]
    fn what_matters_stays() {
        let fails = |plan: &Plan| {
            plan.limits.segment_bytes < Limits::default().segment_bytes
                && plan.workload.rate >= 20
                && plan.faults.iter().any(|f| matches!(f.fault, Fault::Blackout(_)))
        };
        let plan = (0..).map(Plan::steady).find(fails).expect("some seed generates both");
        let small = shrink(&plan, 2_000, fails).plan;
        assert_eq!(small.faults.len(), 1);
        assert!((20..40).contains(&small.workload.rate), "{small}");
        let usual = Limits { segment_bytes: small.limits.segment_bytes, ..Limits::default() };
        assert_eq!(small.limits, usual);
    }
}
