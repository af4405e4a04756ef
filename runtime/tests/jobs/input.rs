//! Bad payloads, options, schedules and ids.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use libring::errors::InvalidInput;
use libring::{
    Bytes, Error, Job, JobOptions, JobState, Json, KeySettings, LogId, QueueSettings, Rate,
    Refused, Schedule, WorkerOptions,
};
use tokio::time::sleep;

use super::{DAY, Texts, add, keyed, millis, reaches, seconds, with_queue};

#[track_caller]
fn assert_invalid<T: Debug>(result: Result<T, Error>, part: &str) {
    let Err(Error::Refused(Refused::Invalid { what })) = result else {
        panic!("{part}: {result:?}")
    };
    assert!(what.contains(part), "{part:?} is not in {what:?}");
}

#[track_caller]
fn cause_of(result: Result<(), Error>) -> InvalidInput {
    let Err(Error::Input(cause)) = result else { panic!("{result:?}") };
    *cause
}

#[test]
fn a_payload_that_cannot_be_encoded_is_refused_and_one_that_cannot_be_decoded_fails() {
    with_queue(async |_, node, texts| {
        let (maps, map) = (node.queue("mail"), || Json(BTreeMap::from([((1, 2), 3)])));
        let daily = maps.schedule("daily", Schedule::every(DAY), map()).await;
        for result in [maps.add(map()).await.map(drop), node.transaction().add(&maps, map()), daily]
        {
            assert!(matches!(cause_of(result), InvalidInput::Payload(_)));
        }
        assert_eq!(texts.status().await, Ok(None));

        texts.configure(QueueSettings::new().attempts(2).keep_completed(DAY)).await.unwrap();
        let numbers = node.queue::<Json<Vec<u8>>>("mail");
        let bad = texts.add("[1, 300]".into()).await.unwrap();
        let good = numbers.add(Json(vec![1, 2])).await.unwrap();
        let handler = |job: Job<Json<Vec<u8>>>| async move {
            assert_eq!(job.data.0, [1, 2]);
            Ok(())
        };
        let _worker = numbers.work(WorkerOptions::new(), handler).await.unwrap();
        assert_eq!(reaches(&texts, good, JobState::Completed).await.payload, "[1,2]");
        let dead = reaches(&texts, bad, JobState::Dead).await;
        let cause = numbers.get(bad).await.unwrap().unwrap().data().unwrap_err();
        assert_eq!((dead.attempts, dead.last_error), (2, Some(cause.to_string())));

        let binary = node.queue("mail").add(Bytes::from_static(b"\xff")).await.unwrap();
        assert!(texts.get(binary).await.unwrap().unwrap().data().is_err());
    });
}

#[test]
fn a_job_with_an_option_out_of_range_is_refused() {
    with_queue(async |_, node, queue| {
        let plain = JobOptions::new;
        for (options, part) in [
            (plain().priority(6), "priority"),
            (plain().priority(i8::MIN), "priority"),
            (keyed(""), "key"),
            (plain().key(vec![b'k'; 256]), "key"),
            (plain().delay(Duration::MAX), "10 years"),
            (plain().dedupe(""), "dedup"),
        ] {
            let jobs = [("good".into(), plain()), ("bad".into(), options.clone())];
            assert_invalid(queue.add_many(jobs).await, part);
            let transaction = node.transaction();
            let added = transaction.add_with(&queue, "bad".into(), options);
            let result = if added.is_ok() { transaction.commit().await } else { added };
            assert_invalid(result, part);
        }
        let many = |count| vec![(String::new(), plain()); count];
        assert_invalid(queue.add_many(many(1001)).await, "1,000");
        let mixed = ["a", "b"].map(|key| (String::new(), plain().dedupe(key)));
        assert_invalid(queue.add_many(mixed).await, "different deduplication keys");
        for name in ["", "two words", &"n".repeat(250)] {
            assert_invalid(node.queue(name).add(Bytes::new()).await, "name");
        }
        assert_eq!(node.topic_statuses().await, Ok(Vec::new()));

        assert_eq!(queue.add_many(many(1000)).await.unwrap().ids.len(), 1000);
        add(&node.queue(&"n".repeat(249)), "", plain().key(vec![0; 255]).priority(-5)).await;
    });
}

#[test]
fn a_setting_out_of_range_is_refused() {
    with_queue(async |_, _, queue| {
        let (new, second) = (QueueSettings::new, seconds(1));
        for (settings, part) in [
            (new().attempts(0), "attempts"),
            (new().backoff(seconds(2), second), "backoff"),
            (new().jitter(1.1), "jitter"),
            (new().jitter(f64::NAN), "jitter"),
            (new().stall_timeout(millis(99)), "stall timeout"),
            (new().max_running(0), "running jobs"),
            (new().keep_dead(Duration::MAX), "keep"),
            (new().rate(Rate::new(0, second)), "rate"),
            (new().rate(Rate::new(u32::MAX, Duration::ZERO)), "rate"),
            (new().rate(Rate::new(1, second).burst(0)), "rate"),
            (new().per_key(KeySettings::new().concurrency(0)), "concurrency"),
        ] {
            assert_invalid(queue.configure(settings).await, part);
        }
        let unlimited = KeySettings::new().concurrency(u32::MAX);
        assert_invalid(queue.key("ada").configure(unlimited).await, "concurrency");
        assert_invalid(queue.key("").pause().await, "key");
        for (options, part) in [
            (WorkerOptions::new().concurrency(0), "concurrency"),
            (WorkerOptions::new().concurrency(4097), "concurrency"),
            (WorkerOptions::new().max_run_time(Duration::ZERO), "max_run_time"),
        ] {
            assert_invalid(queue.work(options, |_| async { Ok(()) }).await, part);
        }
        assert_eq!(queue.status().await, Ok(None));
    });
}

#[test]
fn a_bad_schedule_is_refused() {
    with_queue(async |_, _, queue| {
        let set = async |name, schedule| queue.schedule(name, schedule, String::new()).await;
        for expression in ["", "* * * *", "61 * * * *", "0 0 30 2 *", "*/0 * * * *", "é é é é é"]
        {
            let result = set("a", Schedule::cron(expression)).await;
            assert!(matches!(cause_of(result), InvalidInput::Cron { .. }), "{expression}");
        }
        for (expression, remedy) in [("*/90 * * * *", "`every`"), ("0 0 9 ? * 2", "MON")] {
            let error = set("a", Schedule::cron(expression)).await.unwrap_err();
            assert!(error.to_string().contains(remedy), "{error}");
        }
        let result = set("a", Schedule::cron_in("@daily", "Europe/Atlantis")).await;
        assert_eq!(cause_of(result), InvalidInput::TimeZone("Europe/Atlantis".into()));
        for interval in [Duration::ZERO, millis(999), Duration::MAX] {
            assert_invalid(set("a", Schedule::every(interval)).await, "1 s");
        }
        assert_invalid(set("", Schedule::every(DAY)).await, "name");
        assert_invalid(set("a", Schedule::every(DAY).priority(9)).await, "priority");
        let large = "x".repeat(65_537);
        assert_invalid(queue.schedule("a", Schedule::every(DAY), large).await, "64 KiB");
        assert_eq!(queue.status().await, Ok(None));
    });
}

#[test]
fn an_id_from_another_queue_names_no_job() {
    with_queue(async |_, node, queue| {
        let other: Texts = node.queue("other");
        for options in [JobOptions::new(), keyed("ada").delay(DAY)] {
            let foreign = add(&other, "foreign", options.clone()).await;
            sleep(millis(10)).await;
            let own = add(&queue, "own", options).await;
            assert_eq!(foreign.seq, own.seq);
            assert_eq!(queue.get(foreign).await, Ok(None));
            assert_eq!(queue.retry(foreign).await, Ok(false));
            assert_eq!(queue.remove(foreign).await, Ok(false));
            assert!(queue.get(own).await.unwrap().is_some());
        }
        let last = libring::LogId { ms: u64::MAX, seq: u64::MAX };
        assert_eq!((queue.get(last).await, queue.remove(last).await), (Ok(None), Ok(false)));
    });
}

#[test]
fn an_id_is_parsed_from_its_text() {
    with_queue(async |_, _, queue| {
        let id = queue.add("a".into()).await.unwrap();
        assert_eq!(id.to_string().parse(), Ok(id));
    });
    for text in ["", "17", ":17", "17-", "+1-2", "1-2-3", "1-18446744073709551616"] {
        assert_invalid(text.parse::<LogId>().map_err(Error::from), "MS-SEQ");
    }
}
