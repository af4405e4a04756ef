//! Parents and their children.

use libring::ChildOutcome;

use super::*;

fn parent_of(children: usize) -> JobOptions {
    JobOptions::new().children((0..children).map(|it| (it.to_string(), JobOptions::new())))
}

async fn outcomes(queue: &Texts, parent: LogId) -> Vec<&'static str> {
    queue.children(parent).await.unwrap().iter().map(|child| child.outcome.name()).collect()
}

#[test]
fn a_parent_runs_when_its_children_have_ended_and_retry_dead_repairs_the_family() {
    with_queue(async |_, _, queue| {
        let parent = add(&queue, "parent", parent_of(4)).await;
        assert_eq!(reaches(&queue, parent, Delayed).await.due_at, None);
        assert_eq!(listed(&queue, JobFilter::new().state(Delayed)).await, ["parent"]);
        assert_eq!(queue.retry(parent).await, Ok(false));
        assert_eq!(queue.cancel(parent.plus(3)).await, Ok(true));
        assert_eq!(queue.remove(parent.plus(4)).await, Ok(true));

        let mut worker = Manual::start(&queue).await;
        assert_eq!(worker.expect("0").await.complete().parent, Some(parent));
        let last = worker.expect("1").await;
        worker.expect_none_for(seconds(1)).await;
        last.fail(JobError::permanent("gone"));
        let attempt = worker.expect("parent").await;
        let counts = attempt.job.children.unwrap();
        assert_eq!(ChildOutcome::ALL.map(|outcome| counts.of(outcome)), [0, 1, 1, 1, 1]);
        assert_eq!(queue.retry(parent.plus(2)).await, Ok(false));
        attempt.fail(JobError::permanent("a part is missing"));

        reaches(&queue, parent, Dead).await;
        assert_eq!(queue.retry_dead().await, Ok(2));
        let repeated = worker.expect("1").await;
        assert_eq!(
            outcomes(&queue, parent).await,
            ["completed", "pending", "cancelled", "removed"]
        );
        worker.expect_none_for(seconds(1)).await;
        repeated.complete();
        assert_eq!(worker.expect("parent").await.job.children.unwrap().completed, 2);
    });
}

#[test]
fn a_parent_reads_the_results_of_999_children_that_the_queue_does_not_keep() {
    with_queue(async |_, _, queue| {
        let parent = add(&queue, "parent", parent_of(999)).await;
        let mut worker = Manual::with(&queue, WorkerOptions::new().concurrency(256)).await;
        for _ in 0..999 {
            let attempt = worker.next().await;
            attempt.job.set_result(attempt.job.data.clone()).unwrap();
            attempt.complete();
        }
        let _attempt = worker.expect("parent").await;
        let results =
            queue.children(parent).await.unwrap().into_iter().map(|it| it.result.unwrap());
        assert!(results.eq((0..999).map(|number| number.to_string())));
        assert_eq!(counts(&queue).await, [(Running, 1)]);
    });
}

#[test]
fn children_are_cancelled_with_their_parent_but_outlive_its_removal() {
    with_queue(async |_, node, queue| {
        let transaction = node.transaction();
        for children in [2, 1, 0] {
            transaction.add_with(&queue, format!("of {children}"), parent_of(children)).unwrap();
        }
        let ids = transaction.commit_with_ids().await.unwrap();
        assert_eq!(ids, [0, 3, 5].map(|place| ids[0].plus(place)));

        assert_eq!(queue.cancel(ids[0]).await, Ok(true));
        assert_eq!(outcomes(&queue, ids[0]).await, ["cancelled"; 2]);
        assert_eq!(queue.remove(ids[1]).await, Ok(true));
        let mut worker = Manual::start(&queue).await;
        assert_eq!(worker.expect("0").await.job.parent, None);
        assert_eq!(worker.expect("of 0").await.job.children.unwrap().total(), 0);
    });
}

#[test]
fn an_invalid_family_adds_nothing() {
    with_queue(async |_, _, queue| {
        let with_child = |options| JobOptions::new().children([(String::new(), options)]);
        for (options, reason) in [
            (parent_of(1000), "more than 999 children"),
            (parent_of(1).delay(DAY), "delay the children"),
            (with_child(parent_of(1)), "a child with a ref or children"),
            (with_child(JobOptions::new().reference("a")), "a child with a ref or children"),
            (with_child(JobOptions::new().dedupe("a")), "give it to the parent"),
        ] {
            assert_refused(queue.add_with(String::new(), options).await, reason);
        }
        assert_eq!(queue.status().await, Ok(None));
    });
}
