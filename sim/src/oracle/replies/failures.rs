//! Checks that each failure has a cause, and is one that its call may return.

use bytes::Bytes;
use ring_core::call::{Action, Failure, SemaphoreAction, TopicAction};
use ring_core::disk::DiskSpace;
use ring_core::ids::GroupId;
use ring_core::shard::command::Command;
use ring_core::shard::topic::command::TopicCommand;
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::transaction::command::{Op, TransactionOutcome};

use super::floors::EvictableFloor;
use super::{Expected, Found, OpenCall, Oracle, require};
use crate::coverage::CoveragePoint;
use crate::oracle::model::kv::changes_expiry;
use crate::world::clock::Nanos;

impl Oracle {
    pub(super) fn check_failure(
        &mut self,
        open: &OpenCall,
        failure: &Failure,
        is_halted: bool,
    ) -> Found {
        let is_late = self.replies.clocks[open.machine] >= open.call.deadline;
        let is_acquire = matches!(open.expected, Expected::Acquire { .. });
        let is_page = matches!(open.expected, Expected::ScanNext { .. } | Expected::ScanClose(_));
        let (has_cause, is_definite) = match failure {
            // An acquire whose session has expired is undone, and then has definitely failed.
            Failure::Deadline => {
                let is_undone = is_acquire && self.has_forgotten_sessions();
                (is_late || is_undone || open.is_cancelled, true)
            }
            Failure::OutcomeUnknown => {
                // The failure of a claim may follow a move to the dead-letter topic whose outcome
                // is unknown.
                let may_be_early = open.fails_claim();
                let has_cause = is_late || may_be_early || self.has_forgotten_sessions();
                (has_cause && open.expected.changes_state(), false)
            }
            // Its client checks that a finalization is pending.
            Failure::Older if is_resize(&open.call.action) => (true, true),
            Failure::Interrupted => (is_page || open.is_cancelled, false),
            // Only these calls need a finalization. Their clients check that one is pending.
            Failure::Older => {
                let is_new =
                    |op: &Op<Bytes>| matches!(op, Op::IncrementWith { .. } | Op::Expire { .. });
                let has_cause =
                    matches!(&open.expected, Expected::Transaction(ops) if ops.iter().any(is_new));
                let expires = matches!(&open.expected, Expected::Write(it) if changes_expiry(it));
                (has_cause || expires, true)
            }
            // Simulated files do not vanish.
            Failure::DirectoryLost(_) => (false, true),
            Failure::DiskFull(full) => {
                // A level improves only with a margin.
                let is_below =
                    |sixteenths| full.disk.free_bytes < full.disk.reserve_bytes() * sixteenths / 16;
                let needs_room = (is_below(17) && may_add_data(&open.call.action))
                    || (is_below(9) && may_move_dead_letter(open))
                    || (is_below(9) && has_result(&open.call.action))
                    || (is_below(3) && fails_job(&open.call.action))
                    || (is_below(2) && (is_acquire || is_creating_resize(&open.call.action)));
                self.replies
                    .reached
                    .add_if(CoveragePoint::ResultRefused, has_result(&open.call.action));
                let mut groups = self.groups_of(open).into_iter();
                let is_short = groups.any(|it| self.has_shortage_since(it, open.submitted_at));
                let is_stopped = self.stops_evictables(open, full.disk);
                self.replies
                    .reached
                    .add_if(CoveragePoint::EvictableRefused, is_stopped && !is_below(17));
                ((needs_room && is_short) || is_stopped || self.may_drop_progress(open), true)
            }
            // The caller is too old to learn why its command was skipped, or the reason was lost.
            Failure::Locked if self.was_skipped_for_space(open) => (true, true),
            Failure::Locked | Failure::Malformed
                if let Expected::Write(command) = &open.expected =>
            {
                self.replies.check_write(open, command, Err(failure))?;
                (true, true)
            }
            Failure::Locked => (self.replies.had_outcome(open, TransactionOutcome::Locked), true),
            Failure::Malformed => (false, true),
            Failure::Closed { maybe } => {
                let may_have_effect = open.expected.changes_state();
                ((is_halted || open.is_closed) && (may_have_effect || !maybe), !maybe)
            }
        };
        require(has_cause, "the failure has no cause")?;
        if let (Expected::Write(command), true) = (&open.expected, is_definite) {
            self.replies.take_unapplied(open.group, command)?;
        }
        Ok(())
    }

    /// Records that the disk of a member with replicas of these groups is full.
    pub(crate) fn on_shortage(&mut self, groups: impl Iterator<Item = GroupId>, now: Nanos) {
        self.replies.last_shortages.extend(groups.map(|group| (group, now)));
    }

    /// Records that a member with replicas of these groups has less than half of its reserve left,
    /// once its store has written the entries in its WAL.
    pub(crate) fn on_low_headroom(&mut self, groups: impl Iterator<Item = GroupId>, now: Nanos) {
        self.replies.last_low_headroom.extend(groups.map(|group| (group, now)));
    }

    /// Whether `disk` is a reason to refuse the call for its evictable writes.
    fn stops_evictables(&self, open: &OpenCall, disk: DiskSpace) -> bool {
        EvictableFloor::of(&open.call.action).is_some_and(|floor| floor.is_above(disk))
            && self.groups_of(open).into_iter().any(|group| self.was_below_floor(open, group))
    }

    /// Progress is refused where other commands wait for a compaction, even if no disk is full.
    fn may_drop_progress(&self, open: &OpenCall) -> bool {
        let last = self.replies.last_low_headroom.get(&open.group);
        is_progress(&open.call.action) && last.is_some_and(|last| *last >= open.submitted_at)
    }

    /// Whether any leader may have known of a full disk at true time `at`, or later.
    pub(crate) fn has_any_shortage_since(&self, at: Nanos) -> bool {
        self.replies.last_shortages.keys().any(|group| self.has_shortage_since(*group, at))
    }

    /// Whether a group's leader may have known of a replica's full disk at true time `at`, or
    /// later.
    pub(in crate::oracle) fn has_shortage_since(&self, group: GroupId, at: Nanos) -> bool {
        self.replies.last_shortages.get(&group).is_some_and(|last| last + REPORT_AGE_MAX >= at)
    }

    fn was_skipped_for_space(&self, open: &OpenCall) -> bool {
        let mut groups = self.groups_of(open);
        let may_drop = self.may_drop_progress(open);
        groups.retain(|group| {
            may_drop
                || self.has_shortage_since(*group, open.submitted_at)
                || self.was_below_floor(open, *group)
        });
        let mut skips = self.replies.during(open).iter().filter(|it| it.command == Command::Skip);
        let action = &open.call.action;
        let adds_row = fails_job(action)
            || has_result(action)
            || matches!(open.expected, Expected::Acquire { .. });
        (may_add_data(action) || may_move_dead_letter(open) || adds_row)
            && skips.any(|it| groups.contains(&it.group))
    }

    /// The shards in which a call may add data.
    fn groups_of(&self, open: &OpenCall) -> Vec<GroupId> {
        let with_dead_letters = |topic: &Bytes| {
            let dead_letters = self.dead_letter_topics(topic).into_iter();
            dead_letters
                .chain([topic.clone()])
                .map(|topic| self.topic_home(&topic))
                .collect::<Vec<_>>()
        };
        if let Expected::Transaction(ops) = &open.expected {
            ops.iter().map(|op| self.topic_home(op.subject().0)).collect()
        } else if let Expected::ProcChange { topic, .. } = &open.expected {
            with_dead_letters(topic)
        } else if let Expected::Claim(request) = &open.expected {
            request.procs.iter().flat_map(|source| with_dead_letters(&source.topic)).collect()
        } else {
            vec![open.group]
        }
    }
}

fn may_move_dead_letter(open: &OpenCall) -> bool {
    open.fails_claim() || matches!(open.expected, Expected::Claim(_))
}

fn fails_job(action: &Action) -> bool {
    let Action::Topic(TopicAction::Job { command, .. }) = action else { return false };
    matches!(command, JobCommand::Finish { .. } | JobCommand::Fail { .. } | JobCommand::Cancel(_))
}

fn is_resize(action: &Action) -> bool {
    matches!(action, Action::Semaphore(SemaphoreAction::Resize { .. }))
}

fn is_creating_resize(action: &Action) -> bool {
    matches!(action, Action::Semaphore(SemaphoreAction::Resize { create: Some(_), .. }))
}

fn has_result(action: &Action) -> bool {
    let Action::Topic(TopicAction::Job { command, .. }) = action else { return false };
    matches!(command, JobCommand::Complete { .. } | JobCommand::Report { result: Some(_), .. })
}

fn is_progress(action: &Action) -> bool {
    let Action::Topic(TopicAction::Job { command, .. }) = action else { return false };
    matches!(command, JobCommand::Report { result: None, .. })
}

fn may_add_data(action: &Action) -> bool {
    if let Action::Semaphore(action) = action {
        return matches!(action, SemaphoreAction::Create { .. });
    }
    if let Action::Topic(TopicAction::Job { command, .. }) = action {
        return command.creates() || is_progress(action);
    }
    if let Action::CompareAndSet { value, .. } = action {
        return value.is_some();
    }
    matches!(
        action,
        Action::Put { .. }
            | Action::Batch { .. }
            | Action::Key(_)
            | Action::Transaction(_)
            | Action::Topic(TopicAction::Write(
                TopicCommand::Commit { .. } | TopicCommand::Publish { .. }
            ))
    )
}

impl Expected {
    fn changes_state(&self) -> bool {
        match self {
            Self::Write(_)
            | Self::Acquire { .. }
            | Self::Transaction(_)
            | Self::ProcChange { .. }
            | Self::Constant(_) => true,
            Self::Replication { set, serial: _ } => set.is_some(),
            Self::Read { .. }
            | Self::ScanNext { .. }
            | Self::ScanClose(_)
            | Self::Watch(_)
            | Self::Claim(_)
            | Self::Status(_) => false,
        }
    }
}

/// How long a peer's report of a full disk may be in flight and then in effect.
pub(super) const REPORT_AGE_MAX: Nanos = 10_000_000_000;
