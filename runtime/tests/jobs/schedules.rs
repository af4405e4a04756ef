//! Schedules under changes of leader, outages and steps of the wall clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::diagnostics::Role;
use libring::simulation::Sim;
use libring::{JobError, JobState, Node, Schedule};
use tokio::time::sleep;

use super::{DAY, Manual, Texts, counts, millis, simulation, with_queue};
use crate::common::hosts::{client, seconds, small};

/// 2026-01-01, 00:00 UTC, when a simulation starts.
fn new_year() -> SystemTime {
    UNIX_EPOCH + seconds(1_767_225_600)
}

/// Completes the next job, and returns its occurrence as a time since the new year.
async fn occurrence(worker: &mut Manual) -> Duration {
    worker.next().await.complete().scheduled_at.unwrap().duration_since(new_year()).unwrap()
}

async fn leader(node: &Node) -> String {
    let shard = node.partition("mail").info().await.unwrap().shard;
    for member in node.members() {
        let Ok(status) = node.status(member.id).await else { continue };
        if status.groups.iter().any(|it| it.group == shard && it.role == Role::Leader) {
            return member.name;
        }
    }
    panic!("the shard has no leader")
}

fn step_clocks(sim: &Sim, hosts: &[&str], time: Duration) {
    hosts.iter().for_each(|host| sim.step_clock(host, time.as_millis().try_into().unwrap()));
}

#[test]
fn every_adds_a_job_at_each_multiple_until_it_is_removed() {
    with_queue(async |sim, _, queue| {
        let schedule = Schedule::every(seconds(5)).key("ada").priority(2);
        queue.schedule("tick", schedule, "a".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let job = worker.expect("a").await.complete();
        assert_eq!((job.schedule.as_deref(), job.priority), (Some("tick"), 2));
        assert_eq!(
            (job.key, job.scheduled_at),
            (Some("ada".into()), Some(new_year() + seconds(5)))
        );
        assert_eq!(occurrence(&mut worker).await, seconds(10));
        let late = sim.wall_clock().duration_since(new_year() + seconds(10)).unwrap();
        assert!(late < millis(500), "{late:?}");
        let last = worker.next().await;
        let id = last.job.id;
        last.fail(JobError::permanent("a dead job does not end its schedule"));

        let status = queue.schedules().await.unwrap().remove(0);
        assert_eq!((status.added, status.skipped, status.last_job), (3, 0, Some(id)));
        assert_eq!(
            status.next_ms.map(|ms| UNIX_EPOCH + millis(ms)),
            Some(new_year() + seconds(20))
        );
        assert_eq!(occurrence(&mut worker).await, seconds(20));
        assert_eq!(queue.unschedule("tick").await, Ok(true));
        assert_eq!(queue.unschedule("tick").await, Ok(false));
        worker.expect_none_for(seconds(6)).await;
    });
}

#[test]
fn an_unfinished_job_makes_a_schedule_skip_unless_it_may_overlap() {
    with_queue(async |_, node, queue| {
        let (every, other) = (Schedule::every(seconds(2)), node.queue("other"));
        queue.schedule("tick", every.clone(), "a".into()).await.unwrap();
        other.schedule("tick", every.overlap(), String::from("a")).await.unwrap();
        sleep(seconds(7)).await;
        assert_eq!(counts(&queue).await, [(JobState::Waiting, 1)]);
        assert_eq!(counts(&other).await, [(JobState::Waiting, 3)]);
        assert_eq!(queue.status().await.unwrap().unwrap().totals.skipped, 2);

        queue.clear().await.unwrap();
        assert_eq!(occurrence(&mut Manual::start(&queue).await).await, seconds(8));
    });
}

#[test]
fn setting_a_schedule_again_neither_loses_nor_doubles_an_occurrence() {
    with_queue(async |sim, _, queue| {
        let mut worker = Manual::start(&queue).await;
        for expression in ["*/2 * * * * *", " */2  * * * * * "].into_iter().cycle() {
            queue.schedule("tick", Schedule::cron(expression).overlap(), "a".into()).await.unwrap();
            if sim.now() > seconds(5) {
                break;
            }
            sleep(millis(20)).await;
        }
        assert_eq!(occurrence(&mut worker).await, seconds(2));
        assert_eq!(occurrence(&mut worker).await, seconds(4));

        queue.schedule("tick", Schedule::cron("*/9 * * * * *"), "b".into()).await.unwrap();
        let job = worker.expect("b").await.complete();
        assert_eq!(job.scheduled_at, Some(new_year() + seconds(9)));
    });
}

#[test]
fn a_local_time_occurs_once_a_day_across_leaders_and_daylight_saving() {
    // Paris moves from UTC+1 to UTC+2 on 29 March, the 88th day.
    let (saturday, sunday) = (DAY * 86 + seconds(8 * 3600), DAY * 87 + seconds(7 * 3600));
    simulation().start(new_year() + saturday - seconds(10)).run(async |sim| {
        let node = client(&sim.cluster_with(3, &small())).await;
        let queue: Texts = node.queue("mail");
        let schedule = Schedule::cron_in("0 9 * * sat,7", "Europe/Paris");
        queue.schedule("digest", schedule, "a".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        assert_eq!(occurrence(&mut worker).await, saturday);

        // The next leader's clock passes 09:00 again.
        let (first, members) = (leader(&node).await, ["m1", "m2", "m3"]);
        sim.crash(&first);
        members.iter().for_each(|member| sim.step_clock(member, -8000));
        worker.expect_none_for(seconds(15)).await;
        sim.restart(&first);

        step_clocks(&sim, &members, sunday - saturday - seconds(20));
        worker.expect_none_for(seconds(10)).await;
        sim.crash(&leader(&node).await);
        assert_eq!(occurrence(&mut worker).await, sunday);
        worker.expect_none_for(seconds(5)).await;
    });
}

#[test]
fn an_outage_or_a_step_of_the_clock_yields_one_job() {
    simulation().run(async |sim| {
        let queue: Texts = client(&sim.cluster_with(1, &small())).await.queue("mail");
        queue.schedule("tick", Schedule::every(seconds(10)).overlap(), "a".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        assert_eq!(occurrence(&mut worker).await, seconds(10));
        super::drained(&queue).await;

        sim.crash("m1");
        sleep(seconds(31)).await;
        sim.restart("m1");
        assert_eq!(occurrence(&mut worker).await, seconds(20));
        assert_eq!(occurrence(&mut worker).await, seconds(50));

        step_clocks(&sim, &["m1"], seconds(3600));
        assert_eq!(occurrence(&mut worker).await, seconds(60));
        assert_eq!(occurrence(&mut worker).await, seconds(3660));

        sim.step_clock("m1", -25_000);
        worker.expect_none_for(seconds(30)).await;
        assert_eq!(occurrence(&mut worker).await, seconds(3670));
    });
}

#[test]
fn missed_occurrences_count_as_skipped() {
    simulation().run(async |sim| {
        let queue: Texts = client(&sim.cluster_with(1, &small())).await.queue("mail");
        queue.schedule("cron", Schedule::cron("*/10 * 23-1 * * *"), "a".into()).await.unwrap();
        queue.schedule("every", Schedule::every(seconds(10)), "a".into()).await.unwrap();
        sim.crash("m1");
        sleep(seconds(41) - sim.now()).await;
        sim.restart("m1");
        sleep(seconds(5)).await;

        for status in queue.schedules().await.unwrap() {
            assert_eq!((status.added, status.skipped), (1, 3), "{status:?}");
        }
        assert_eq!(queue.status().await.unwrap().unwrap().totals.skipped, 6);
    });
}

#[test]
fn after_a_clock_error_a_schedule_omits_only_what_has_fired() {
    simulation().run(async |sim| {
        let queue: Texts = client(&sim.cluster_with(1, &small())).await.queue("mail");
        queue.schedule("tick", Schedule::every(seconds(20)).overlap(), "a".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        sim.step_clock("m1", 100_000);
        for expected in [20, 120, 140] {
            assert_eq!(occurrence(&mut worker).await, seconds(expected));
        }

        sim.step_clock("m1", -100_000);
        assert_eq!(occurrence(&mut worker).await, seconds(60));
        super::drained(&queue).await;
        sim.crash("m1");
        sim.restart("m1");
        for expected in [80, 100, 160] {
            assert_eq!(occurrence(&mut worker).await, seconds(expected));
        }
    });
}

#[test]
fn the_next_leader_resumes_a_schedule_that_was_set_under_a_wrong_clock() {
    simulation().run(async |sim| {
        let node = client(&sim.cluster_with(3, &small())).await;
        let queue: Texts = node.queue("mail");
        let mut worker = Manual::start(&queue).await;
        let first = leader(&node).await;
        // The members would outvote a single wrong clock.
        let members = ["m1", "m2", "m3"];
        step_clocks(&sim, &members, DAY / 3);
        queue.schedule("tick", Schedule::cron("30 * * * * *"), "a".into()).await.unwrap();
        sleep(seconds(1)).await;

        sim.crash(&first);
        members.iter().for_each(|member| sim.step_clock(member, -8 * 3_600_000));
        assert_eq!(occurrence(&mut worker).await, seconds(30));
    });
}
