//! Results, progress, waits, refs, failures and the count of workers.

use libring::Failure;

use super::*;

#[test]
fn progress_and_result_belong_to_their_attempt() {
    with_keeping_queue(async |_, _, queue| {
        let id = add(&queue, "upload", JobOptions::new()).await;
        let mut worker = Manual::start(&queue).await;
        let first = worker.next().await;
        first.job.set_result("first").unwrap();
        for value in ["0.1", "0.9"] {
            first.job.set_progress(value).unwrap();
            let is_shown =
                async || reaches(&queue, id, Running).await.progress == Some(value.into());
            until("the progress is shown", seconds(2), is_shown).await;
        }
        assert_eq!(queue.wait(id, seconds(12)).await, Err(Failure::Deadline.into()));
        first.fail(JobError::new("reset"));

        let second = worker.next().await;
        let running = reaches(&queue, id, Running).await;
        assert_eq!((running.progress, running.result), (None, None));
        assert_refused(second.job.set_progress(vec![0; 1025]), "limit of 1024");
        assert_refused(second.job.set_result(vec![0; 65_537]), "limit of 65536");
        let result = vec![7; 65_536];
        second.job.set_result(result.clone()).unwrap();
        second.job.set_result(result.clone()).unwrap();
        assert_refused(second.job.set_result("other"), "different result");
        sleep(seconds(3)).await;
        let job = second.complete();

        let info = ended(&queue, id).await;
        assert_eq!(queue.wait(id, Duration::ZERO).await, Ok(Some(info.clone())));
        assert_eq!((info.state, info.result), (Completed, Some(result.into())));
        assert_eq!(info.worker.as_deref(), Some("one"));
        let run_time = info.ended_at.unwrap().duration_since(info.started_at.unwrap());
        assert_eq!(run_time.unwrap().as_secs(), 3);
        assert_eq!(job.set_result("late"), Err(TopicError::Fenced.into()));
        let listed = queue.jobs(JobFilter::new()).next().await.unwrap().unwrap();
        assert_eq!((listed.result, listed.failures, info.failures.len()), (None, vec![], 1));
    });
}

#[test]
fn an_ack_on_any_node_of_the_process_publishes_a_result_that_was_set_before() {
    simulation().run(async |sim| {
        let join = sim.cluster_with(1, &libring::Options { shards: 2, ..small() });
        let node = client(&join).await;
        let other = client(&join).await;
        let queue: Texts = node.queue("mail");
        queue.configure(QueueSettings::new().keep_completed(DAY)).await.unwrap();
        let (options, mut errors) = collecting_errors();
        let mut worker = Manual::with(&queue, options).await;

        let id = add(&queue, "in a transaction", JobOptions::new()).await;
        let attempt = worker.next().await;
        attempt.job.set_result("paid").unwrap();
        charge(&other, &attempt.job).await.unwrap();
        assert_eq!(queue.get(id).await.unwrap().unwrap().result, Some("paid".into()));
        attempt.complete();

        let id = add(&queue, "by its token", JobOptions::new()).await;
        let attempt = worker.next().await;
        attempt.job.set_result("sent").unwrap();
        other.ack(&attempt.job.token).await.unwrap();
        assert_eq!(ended(&queue, id).await.result, Some("sent".into()));
        attempt.complete();

        let id = add(&queue, "too late", JobOptions::new()).await;
        let attempt = worker.next().await;
        charge(&node, &attempt.job).await.unwrap();
        attempt.job.set_result("paid").unwrap();
        attempt.complete();
        worker.worker.stop().await;
        assert_eq!(ended(&queue, id).await.result, None);
        assert!(errors.try_recv().unwrap().contains("the result is discarded"));
        assert!(errors.is_empty());
    });
}

#[test]
fn a_wait_ends_at_once_when_its_job_is_gone() {
    with_keeping_queue(async |sim, _, queue| {
        for way in ["remove", "clear", "destroy"] {
            let id = add(&queue, way, JobOptions::new()).await;
            let began = sim.now();
            let take_away = async {
                sleep(seconds(1)).await;
                match way {
                    "remove" => assert_eq!(queue.remove(id).await, Ok(true)),
                    "clear" => queue.clear().await.unwrap(),
                    _ => assert_eq!(queue.destroy().await, Ok(true)),
                }
            };
            assert_eq!(tokio::join!(biased; queue.wait(id, DAY), take_away).0, Ok(None));
            assert_eq!((sim.now() - began).as_secs(), 1, "{way}");
        }
    });
}

#[test]
fn a_ref_names_one_job_while_that_job_is_kept() {
    with_queue(async |_, node, queue| {
        let named = |name: &str| JobOptions::new().reference(name.to_owned());
        let add_all = async |names: &[&str]| {
            let transaction = node.transaction();
            for name in names {
                transaction.add_with(&queue, String::new(), named(name))?;
            }
            transaction.commit().await
        };
        assert_refused(queue.add_with(String::new(), named("a")).await, "keep_completed");
        assert_refused(add_all(&["a"]).await, "keep_completed");
        assert_eq!(queue.status().await, Ok(None));
        queue.pause().await.unwrap();
        assert_refused(queue.wait_by_ref("a", DAY).await, "keep_completed");

        queue.configure(QueueSettings::new().keep_completed(DAY)).await.unwrap();
        let id = add(&queue, "first", named("a")).await;
        let again = queue.add_many([("second".into(), named("a"))]).await.unwrap();
        assert_eq!((again.ids, again.is_duplicate), (vec![id], true));
        for names in [["b", "a"], ["b", "b"]] {
            assert_eq!(add_all(&names).await, Err(TopicError::NameTaken.into()));
        }
        assert_refused(queue.add_with(String::new(), named("")).await, "1 to 255 bytes");
        assert_refused(queue.get_by_ref("x".repeat(256)).await, "1 to 255 bytes");
        assert_refused(queue.add_with(String::new(), named("b").dedupe("b")).await, "both a ref");
        let several = ["b", "c"].map(|name| (String::new(), named(name)));
        assert_refused(queue.add_many(several).await, "among several jobs");
        assert_eq!(listed(&queue, JobFilter::new()).await, ["first"]);

        assert_eq!(queue.remove_by_ref("a").await, Ok(true));
        assert_eq!(queue.get_by_ref("a").await, Ok(None));
        add_all(&["a", "b"]).await.unwrap();
    });
}

#[test]
fn a_job_keeps_its_last_three_failures_with_both_ends_of_their_stacks() {
    with_keeping_queue(async |_, _, queue| {
        let id = add(&queue, "parse", JobOptions::new()).await;
        let mut worker = Manual::start(&queue).await;
        worker.next().await.fail(JobError::new("forgotten"));
        worker.next().await.fail("text".into());
        worker.next().await.fail(JobError::postpone(seconds(1)));
        worker.next().await.fail("x".parse::<u8>().unwrap_err().into());
        let stack = format!("top{}bottom", "é".repeat(5000));
        worker.next().await.fail(JobError::permanent("gone").with_stack(stack));

        let [text, parse, last] = &ended(&queue, id).await.failures[..] else { panic!() };
        assert_eq!([text.attempt, parse.attempt, last.attempt], [2, 3, 4]);
        assert_eq!((&*text.error, &text.kind, &text.stack), ("text", &None, &None));
        assert!(parse.kind.as_ref().unwrap().ends_with("ParseIntError"));
        let stack = last.stack.as_ref().unwrap();
        assert!(stack.len() <= 4096 && stack.starts_with("top") && stack.ends_with("bottom"));
        assert_eq!(last.worker.as_deref(), Some("one"));
    });
}

#[test]
fn a_second_stall_names_its_worker_and_a_crashed_worker_stops_counting() {
    simulation().run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let queue: Texts = client(&join).await.queue("mail");
        queue.configure(QueueSettings::new().keep_completed(DAY).attempts(2)).await.unwrap();
        let workers = async || queue.status().await.unwrap().unwrap().workers;
        assert_eq!(workers().await, None);
        until("the count is known", seconds(16), async || workers().await == Some(0)).await;
        let own = Manual::start(&queue).await;
        until("the worker counts", seconds(1), async || workers().await == Some(1)).await;
        own.worker.stop().await;
        until("it no longer counts", seconds(1), async || workers().await == Some(0)).await;

        let id = add(&queue, "fatal", JobOptions::new()).await;
        for host in ["w1", "w2"] {
            let start = async { Manual::start(&client(&join).await.queue("mail")).await };
            let mut worker = sim.on(host, start).await;
            let _attempt = worker.next().await;
            sim.crash(host);
        }
        let [first, second] = &ended(&queue, id).await.failures[..] else { panic!() };
        assert_eq!((first.kind.as_deref(), &first.worker), (Some("stall"), &None));
        assert_eq!(second.worker.as_deref(), Some("w2:1"));
        until("both have expired", seconds(31), async || workers().await == Some(0)).await;
    });
}
