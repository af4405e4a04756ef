//! A cancelled job never completes, and is no error of its worker.

use super::*;

#[test]
fn a_cancelled_job_is_dead_but_has_not_died() {
    with_keeping_queue(async |_, _, queue| {
        for options in [JobOptions::new(), keyed("a"), JobOptions::new().delay(DAY)] {
            let id = add(&queue, "unwanted", options).await;
            assert_eq!([queue.cancel(id).await, queue.cancel(id).await], [Ok(true), Ok(true)]);
            let info = ended(&queue, id).await;
            assert_eq!((info.state, info.is_cancelled, info.due_at), (Dead, true, None));
        }
        assert_eq!(queue.retry_dead().await, Ok(0));
        let status = queue.status().await.unwrap().unwrap();
        assert_eq!((status.counts.dead, status.cancelled, status.totals.dead), (3, 3, 0));

        let id = add(&queue, "wanted", keyed("a")).await;
        let mut worker = Manual::start(&queue).await;
        worker.expect("wanted").await.complete();
        ended(&queue, id).await;
        assert_eq!(queue.cancel(id).await, Ok(false));
    });
}

#[test]
fn a_running_job_holds_its_key_until_its_handler_ends_in_any_way() {
    with_keeping_queue(async |sim, node, queue| {
        let (options, mut errors) = collecting_errors();
        let mut worker = Manual::with(&queue, options).await;
        let ways = ["runs on", "succeeds", "has a result", "acks", "acks, and rewords the error"];
        queue.add_many(ways.map(|way| (way.into(), keyed("a")))).await.unwrap();
        for way in ways {
            let mut attempt = worker.expect(way).await;
            let id = attempt.job.id;
            let began = sim.now();
            assert_eq!(queue.cancel(id).await, Ok(true));
            worker.expect_none_for(seconds(1)).await;
            assert!(reaches(&queue, id, Running).await.is_cancelled);
            match way {
                "runs on" => attempt.result.closed().await,
                "succeeds" => drop(attempt.complete()),
                "has a result" => {
                    attempt.job.set_result("unwanted").unwrap();
                    attempt.complete();
                }
                _ => {
                    let error = charge(node, &attempt.job).await.unwrap_err();
                    assert_eq!(error, TopicError::Fenced.into());
                    attempt.fail(if way == "acks" { error.into() } else { JobError::new("no") });
                }
            }
            let info = ended(&queue, id).await;
            assert_eq!((info.state, info.attempts, info.result), (Dead, 0, None), "{way}");
            assert!(sim.now() - began < seconds(5), "{way}: the claim was left to time out");
        }
        worker.worker.stop().await;
        assert_eq!(errors.try_recv().ok(), None);
        assert_eq!(node.partition("charges-0").get("acks").await, Ok(None));
    });
}
