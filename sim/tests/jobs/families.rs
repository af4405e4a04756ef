//! Families in situations that random trials seldom or never reach.

use bytes::Bytes;
use ring_core::call::GivenOptions;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::topic::command::{
    Ending, OnMaxReclaims, ProcOp, ProcStep, TopicError, TopicOutcome,
};
use ring_core::shard::topic::id::{LogId, Offset};
use ring_core::shard::topic::job::attempt::Attempt;
use ring_core::shard::topic::job::command::{
    CHILDREN_MAX, JobCommand, JobFailure, JobTarget, NOT_KEPT,
};
use ring_core::shard::topic::job::options::QueueSettings;
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, JobState};
use ring_core::shard::topic::job::view::{ChildOutcome, JobView};
use ring_core::shard::transaction::command::{TransactionCommand, TransactionOutcome};
use sim::jobs::{TOPIC, on_proc};

use super::{QUEUE, Queue, job, seconds};

#[test]
fn a_restore_keeps_results_drops_reports_and_ends_marked_claims() {
    for reshards in [false, true] {
        let (mut queue, parent) = with_family(Queue::new(), 3);
        let [completed, staged, _] =
            [(); 3].map(|()| Attempt::new(queue.take_one().0, Bytes::from("worker"), 0));
        queue.run(completed.complete("one".into()));
        queue.run(staged.report(Some("half".into()), Some("two".into())));
        queue.run(JobCommand::Cancel(JobTarget::Id(parent.plus(3))));
        queue.pass(1);

        queue.0.restore(reshards).unwrap();
        assert_eq!(view(&mut queue, parent.plus(2)).progress, None);
        assert_eq!(view(&mut queue, parent.plus(3)).ended_ms, Some(queue.0.shard.wall_ms));
        assert_eq!(queue.drain(), [parent.plus(2), parent]);
        let expected = [
            (ChildOutcome::Completed, Some("one".into())),
            (ChildOutcome::Completed, None),
            (ChildOutcome::Cancelled, None),
        ];
        assert_eq!(children(&mut queue), expected);
    }
}

#[test]
fn a_seek_keeps_a_copied_parent_whose_children_have_left_the_log() {
    let (mut queue, parent) = with_family(Queue::new(), 2);
    for (claim, id) in queue.take(2) {
        queue.0.end(QUEUE, claim, Ending::Ack).unwrap();
        queue.run(JobCommand::Remove(id));
    }
    (0..4).for_each(|_| queue.pass(61));
    assert_eq!(queue.0.shard.leader.first_retained(), Some(3));
    assert_eq!(children(&mut queue), vec![(ChildOutcome::Completed, None); 2]);

    assert!(queue.seek(Offset::All));
    assert_eq!(children(&mut queue), vec![(ChildOutcome::Removed, None); 2]);
    assert_eq!(queue.drain(), [parent]);
}

#[test]
fn the_largest_family_is_cancelled_at_once_and_leaves_no_rows() {
    let (mut queue, parent) = with_family(Queue::with_budget(10), CHILDREN_MAX);
    queue.configure(QueueSettings::new().keep_dead(seconds(0)));
    assert_eq!(queue.run(JobCommand::Cancel(JobTarget::Id(parent))), TopicOutcome::Changed(true));
    assert_eq!(queue.state(parent.plus(CHILDREN_MAX.into())), None);

    (0..2).for_each(|_| queue.pass(61));
    assert_eq!(queue.0.shard.job_rows(), Ok(0));
}

/// The oracle has no model of dead-letter topics, so these commands bypass it.
#[test]
fn a_dead_letter_counts_as_dead_and_a_cancelled_child_never_becomes_one() {
    let (mut queue, parent) = with_family(Queue::new(), 2);
    let claims = queue.take(2);
    let mut apply = |command| queue.0.shard.apply(Some(&command)).unwrap().unwrap();
    let on_queue = |command| Command::Job { topic: TOPIC, name: QUEUE.into(), command };
    let change =
        |op| Command::Transaction(TransactionCommand::Transact { ops: vec![on_proc(QUEUE, op)] });
    let on_max_reclaims = Some(OnMaxReclaims::DeadLetter("dead".into()));
    let options = GivenOptions { on_max_reclaims, ..Default::default() }.into();
    apply(change(ProcOp::Configure { options, creates: false }));
    assert_eq!(apply(on_queue(family("s", 0))), Outcome::Topic(TopicOutcome::Refused(NOT_KEPT)));

    for (id, _) in claims {
        let failure = JobFailure::Permanent;
        apply(on_queue(JobCommand::Finish { id, failure, error: "no".into() }));
    }
    let step = ProcStep::Take { holder: 0, claims: 1, count: 1 };
    let moves = [(); 2].map(|()| {
        let taken = apply(Command::Proc { topic: TOPIC, name: QUEUE.into(), step });
        let Outcome::Topic(TopicOutcome::Granted(grant)) = taken else { panic!("{taken:?}") };
        grant.first
    });
    apply(change(ProcOp::End { id: moves[0], ending: Ending::Bury }));
    for child in [1, 2] {
        apply(on_queue(JobCommand::Cancel(JobTarget::Id(parent.plus(child)))));
    }
    let fenced = Outcome::Transaction(TransactionOutcome::Refused(TopicError::Fenced));
    assert_eq!(apply(change(ProcOp::End { id: moves[1], ending: Ending::Bury })), fenced);
    apply(change(ProcOp::End { id: moves[1], ending: Ending::Return }));

    let mut outcomes = children(&mut queue);
    outcomes.sort();
    assert_eq!(outcomes, [(ChildOutcome::Dead, None), (ChildOutcome::Cancelled, None)]);
    assert_eq!(queue.state(parent), Some(JobState::Waiting));
}

#[test]
fn an_unfinished_job_reserves_its_ref_in_all_queues_of_its_topic() {
    let (mut queue, first) = with_family(Queue::new(), 0);
    queue.0.job("slow", JobCommand::Add { jobs: vec![job("", 0, None)], dedupe: None }).unwrap();
    queue.run(JobCommand::RemoveRef("r".into()));
    let is_first = |outcome| matches!(outcome, TopicOutcome::Published(it) if it.first == first);
    assert!(is_first(queue.run(family("r", 0))));

    queue.0.job("slow", JobCommand::Cancel(JobTarget::Ref("r".into()))).unwrap();
    assert!(!is_first(queue.run(family("r", 0))));
}

/// Adds a parent with a ref.
pub(super) fn family(name: &'static str, children: u32) -> JobCommand<Bytes> {
    let mut jobs: Vec<_> = (0..=children).map(|_| job("", 0, None)).collect();
    jobs[0].reference = Some(name.into());
    jobs[0].children = Some(children);
    JobCommand::Add { jobs, dedupe: None }
}

pub(super) fn keeping() -> QueueSettings {
    QueueSettings::new().keep_completed(seconds(3600))
}

fn with_family(mut queue: Queue, children: u32) -> (Queue, LogId) {
    queue.configure(keeping());
    queue.pass(1);
    let outcome = queue.run(family("r", children));
    let TopicOutcome::Published(receipt) = outcome else { panic!("{outcome:?}") };
    (queue, receipt.first)
}

fn view(queue: &mut Queue, id: LogId) -> JobView {
    let answer = queue.0.shard.leader.job_query(QUEUE, JobQuery::Inspect(JobTarget::Id(id)));
    let Some(JobAnswer::Views { mut jobs, .. }) = answer else { panic!("{answer:?}") };
    jobs.remove(0)
}

fn children(queue: &mut Queue) -> Vec<(ChildOutcome, Option<Bytes>)> {
    let query = JobQuery::children(JobTarget::Ref("r".into()), 0);
    let answer = queue.0.shard.leader.job_query(QUEUE, query);
    let Some(JobAnswer::Children(Some(page))) = answer else { panic!("{answer:?}") };
    page.children.into_iter().map(|child| (child.outcome, child.result)).collect()
}
