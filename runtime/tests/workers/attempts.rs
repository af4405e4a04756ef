//! A worker neither repeats finished jobs nor risks the last attempt of a job that it cannot start.

use std::time::Duration;

use tokio::time::sleep;

use super::fixture::on_both_kinds;
use crate::common::hosts::seconds;

#[test]
fn jobs_that_succeed_during_an_outage_do_not_run_again() {
    on_both_kinds(10, async |it| {
        it.add(8, 2000).await;
        it.work(8).await;
        sleep(seconds(1)).await;
        it.sim.crash("m1");
        sleep(seconds(15)).await;
        it.sim.restart("m1");
        assert_eq!(it.finish().await.len(), 8);
    });
}

#[test]
fn only_jobs_with_another_attempt_are_taken_in_advance() {
    for attempts in [1, 2] {
        on_both_kinds(attempts, async |it| {
            it.add(20, 1).await;
            it.add(20, 5000).await;
            it.work(4).await;
            while it.spans().len() < 24 {
                sleep(Duration::from_millis(1)).await;
            }
            sleep(Duration::from_millis(30)).await;
            assert_eq!(it.proc.status().await.unwrap().pending > 4, attempts > 1);
        });
    }
}
