//! Queues in a backup. A simulation refuses backups, so these tests run in real time.

use libring::JobState::{Dead, Delayed, Retrying, Waiting};
use libring::backup::{self, Control, NewMember};
use libring::errors::TopicError;
use libring::{Error, JobError, JobOptions, KeySettings, Node, QueueSettings, Schedule};

use super::{DAY, Manual, Texts, add, counts, ended, keyed, reaches, seconds};
use crate::common::{alone, in_memory, until};

#[tokio::test]
async fn a_restore_keeps_jobs_settings_and_schedules_with_any_number_of_shards() {
    let (dir, old) = (tempfile::tempdir().unwrap(), in_memory().await);
    let (file, mut saved) = (dir.path().join("file"), Vec::new());
    for name in ["mail", "hooks", "reports"] {
        let queue: Texts = old.queue(name);
        queue.configure(QueueSettings::new().attempts(3).stall_timeout(DAY)).await.unwrap();
        queue.key("b").configure(KeySettings::new().concurrency(7)).await.unwrap();
        let leap_day = Schedule::cron_in("0 0 29 2 *", "Europe/Paris");
        queue.schedule("leap", leap_day, "leap".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let dead = add(&queue, "dead", JobOptions::new()).await;
        worker.next().await.fail(JobError::permanent("gone"));
        let retrying = add(&queue, "retrying", keyed("b")).await;
        worker.next().await.fail(JobError::retry_after(DAY, "busy"));
        let delayed = add(&queue, "delayed", JobOptions::new().delay(DAY)).await;
        queue.add_many(["a1", "a2"].map(|it| (it.into(), keyed("a")))).await.unwrap();
        let running = worker.expect("a1").await;
        let mut jobs = Vec::new();
        for (id, state) in [(dead, Dead), (retrying, Retrying), (delayed, Delayed)] {
            jobs.push(reaches(&queue, id, state).await);
        }
        let is_planned = async || queue.schedules().await.unwrap()[0].next_ms.is_some();
        until("the schedule is planned", seconds(30), is_planned).await;
        saved.push((queue, jobs, running, worker));
    }
    old.backup(&file, Control::default()).await.unwrap();

    for shards in [4, 1, 5] {
        let data = dir.path().join(shards.to_string());
        let (member, control) = (NewMember::at(&data), Control::default());
        match shards {
            4 => drop(backup::restore(&file, member, control).await.unwrap()),
            _ => drop(backup::restore_with_shards(&file, member, shards, control).await.unwrap()),
        }
        let new = Node::open(alone(&data)).await.unwrap();
        for (before, jobs, running, _) in &saved {
            let queue: Texts = new.queue(before.name());
            let expected = [(Delayed, 1), (Waiting, 2), (Retrying, 1), (Dead, 1)];
            assert_eq!(counts(&queue).await, expected, "{shards} shards");
            assert_eq!(queue.schedules().await, before.schedules().await);
            let options = async |queue: &Texts| queue.status().await.unwrap().unwrap().options;
            assert_eq!(options(&queue).await, options(before).await);
            assert_eq!(queue.keys().await.unwrap()[1].limits.concurrency, 7);
            assert_eq!(new.ack(&running.job.token).await, Err(Error::Topic(TopicError::Fenced)));

            let mut worker = Manual::start(&queue).await;
            let job = worker.expect("a1").await.complete();
            assert_eq!((job.id, job.attempt), (running.job.id, 1));
            worker.expect("a2").await.complete();
            for job in jobs {
                let mut restored = queue.get(job.id).await.unwrap().unwrap();
                if let Some((now, then)) = restored.due_at.zip(job.due_at) {
                    // The time of a retry stands still between a backup and its restore.
                    assert!((then - seconds(1)..then + seconds(600)).contains(&now), "{job:?}");
                    restored.due_at = job.due_at;
                }
                assert_eq!((&restored, queue.retry(job.id).await), (job, Ok(true)));
                assert_eq!(worker.next().await.complete().id, job.id);
            }
            worker.worker.stop().await;
        }
        new.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_restore_into_fewer_shards_keeps_families_and_ends_cancelled_claims() {
    let dir = tempfile::tempdir().unwrap();
    let old = in_memory().await;
    let mut saved = Vec::new();
    for name in ["mail", "hooks", "reports"] {
        let queue: Texts = old.queue(name);
        queue.configure(QueueSettings::new().keep_completed(DAY).stall_timeout(DAY)).await.unwrap();
        let children = ["done", "staged", "cancelled"].map(|it| (it.to_owned(), JobOptions::new()));
        add(&queue, "parent", JobOptions::new().reference("all").children(children)).await;
        let mut claims = Vec::new();
        for _ in 0..3 {
            let claim = queue.proc().claim(1, seconds(30)).await.unwrap().unwrap();
            old.stage_result(&claim.token, name.into(), seconds(0)).await.unwrap();
            claims.push(claim);
        }
        old.ack(&claims[0].token).await.unwrap();
        let last = queue.children_by_ref("all").await.unwrap()[2].id;
        assert_eq!(queue.cancel(last).await, Ok(true));
        saved.push((name, claims));
    }
    let file = dir.path().join("file");
    let data = dir.path().join("data");
    old.backup(&file, Control::default()).await.unwrap();
    backup::restore_with_shards(&file, NewMember::at(&data), 1, Control::default()).await.unwrap();

    let new = Node::open(alone(&data)).await.unwrap();
    for &(name, _) in &saved {
        let queue: Texts = new.queue(name);
        let mut worker = Manual::start(&queue).await;
        worker.expect("staged").await.complete();
        ended(&queue, worker.expect("parent").await.complete().id).await;
        let children = queue.children_by_ref("all").await.unwrap();
        let found: Vec<_> = children.into_iter().map(|it| (it.outcome.name(), it.result)).collect();
        assert_eq!(
            found,
            [("completed", Some(name.into())), ("completed", None), ("cancelled", None)]
        );
        worker.worker.stop().await;
    }
    new.close().await.unwrap();
}
