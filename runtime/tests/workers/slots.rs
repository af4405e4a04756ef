//! What a worker's slots cost while they are idle, and how long jobs that run alone block them.

use tokio::time::sleep;

use super::fixture::{Span, on_both_kinds};
use crate::common::hosts::seconds;

#[track_caller]
fn assert_suspects_ran_alone(spans: &[Span], count: usize) {
    let suspects: Vec<&Span> = spans.iter().filter(|span| span.failures == 1).collect();
    assert_eq!(suspects.len(), count);
    for suspect in suspects {
        let during = spans.iter().filter(|it| it.start < suspect.end && suspect.start < it.end);
        assert_eq!(during.count(), 1, "{suspect:?}");
    }
}

#[test]
fn an_idle_worker_has_one_call_and_fills_its_slots_at_once() {
    on_both_kinds(10, async |it| {
        it.work(64).await;
        for round in 1..3 {
            sleep(seconds(10)).await;
            assert!(it.node.metrics().await.unwrap().calls.open <= 2);
            it.add(64, 2000).await;
            sleep(seconds(1)).await;
            assert_eq!(it.spans().len(), 64 * round);
        }
    });
}

#[test]
fn suspects_take_turns_with_a_backlog() {
    on_both_kinds(2, async |it| {
        it.add(3, 12_000).await;
        it.abandon(3).await;
        sleep(seconds(11)).await;
        it.add(60, 3000).await;
        it.work(4).await;
        let spans = it.finish().await;
        assert_suspects_ran_alone(&spans, 3);
        let turns = spans.chunk_by(|one, next| one.failures == next.failures);
        assert_eq!(turns.count(), 6, "{spans:?}");
        let queues = it.node.queues().await.unwrap();
        assert_eq!(queues.is_empty(), it.proc.name() == "work", "a proc does not become a queue");
    });
}

#[test]
fn suspects_follow_each_other_closely_without_other_jobs() {
    on_both_kinds(2, async |it| {
        it.add(3, 12_000).await;
        it.abandon(3).await;
        it.work(4).await;
        let spans = it.finish().await;
        assert_suspects_ran_alone(&spans, 3);
        assert!(spans.windows(2).all(|pair| pair[1].start < pair[0].end + seconds(3)), "{spans:?}");
    });
}

#[test]
fn a_suspect_that_waits_for_a_long_job_lets_other_jobs_pass() {
    on_both_kinds(2, async |it| {
        it.add(1, 1000).await;
        it.abandon(1).await;
        it.add(1, 50_000).await;
        it.work(4).await;
        sleep(seconds(12)).await;
        it.add(1, 1000).await;
        sleep(seconds(10)).await;
        assert_eq!(it.spans().len(), 2);
        assert_suspects_ran_alone(&it.finish().await, 1);
    });
}
