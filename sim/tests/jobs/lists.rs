//! A short list has no empty page, whatever else the queue holds.

use ring_core::shard::topic::job::query::{JobCursor, JobRecord};

use super::*;

#[test]
fn waiting_jobs_are_found_behind_more_rows_than_a_page_examines() {
    let mut queue = Queue::with(|cap| (cap == Cap::ListedTopics).then_some(8));
    queue.add_with([(); 40].map(|()| job("a", 0, Some(1000))));
    queue.pause_key("b", true);
    let ids =
        queue.add_with([("a", 0), ("b", 0), ("", 1), ("a", 2)].map(|it| job(it.0, it.1, None)));

    assert_eq!(listed(&mut queue, JobState::Waiting, None), ids);
    assert_eq!(listed(&mut queue, JobState::Waiting, Some("a")), [ids[0], ids[3]]);
}

#[test]
fn obsolete_timers_do_not_fill_a_page() {
    let mut queue = Queue::new();
    let [removed @ .., last] = queue.add_with([(); 30].map(|()| job("", 0, Some(1000))));
    for id in removed {
        queue.run(JobCommand::Remove(id));
    }
    assert_eq!(listed(&mut queue, JobState::Delayed, None), [last]);
}

#[test]
fn dead_jobs_can_be_listed_without_their_payloads() {
    let mut queue = Queue::new();
    let mut failing = job("", 0, None);
    failing.body = "large".into();
    queue.add_with([failing]);
    let (claim, id) = queue.take_one();
    queue.finish(claim, JobFailure::Permanent);

    let (jobs, _) = page(&mut queue, JobQuery::dead(JobCursor::default(), None));
    assert_eq!(Vec::from_iter(jobs.iter().map(|job| (job.id, job.payload.len()))), [(id, 0)]);
}

fn listed(queue: &mut Queue, state: JobState, key: Option<&'static str>) -> Vec<LogId> {
    let mut ids = Vec::new();
    let mut next = Some(JobCursor::default());
    while let Some(from) = next {
        let key = key.map(Bytes::from);
        let query = JobQuery::list(Some(state), key, from, 5);
        let (jobs, rest) = page(queue, query);
        assert!(!jobs.is_empty(), "the page at {from} is empty");
        ids.extend(jobs.iter().map(|job| job.id));
        next = rest;
    }
    ids
}

fn page(queue: &mut Queue, query: JobQuery) -> (Vec<JobRecord>, Option<JobCursor>) {
    let answer = queue.0.shard.leader.job_query(QUEUE, query).map(JobAnswer::into_views);
    let Some(JobAnswer::Views { jobs, next, .. }) = answer else { panic!("{answer:?}") };
    (jobs.into_iter().map(|view| view.record).collect(), next)
}
