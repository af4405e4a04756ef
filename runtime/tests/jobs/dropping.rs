//! A dropped worker cancels its handlers, and a stopped one lets them finish.

use std::sync::{Arc, Mutex};

use super::*;

#[test]
fn a_dropped_worker_cancels_its_handlers_and_returns_their_jobs() {
    with_queue(async |sim, _, queue| {
        queue.add("a".into()).await.unwrap();
        for is_stopping in [false, true] {
            let (options, mut errors) = collecting_errors();
            let began = sim.now();
            let mut manual = Manual::with(&queue, options).await;
            let mut attempt = manual.expect("a").await;
            assert_eq!(attempt.job.attempt, 1);
            assert!(sim.now() - began < seconds(1), "the claim was left to time out");

            if is_stopping {
                timeout(millis(100), manual.worker.stop()).await.expect_err("the handler runs");
            } else {
                drop(manual.worker);
            }
            timeout(millis(100), attempt.result.closed()).await.expect("the handler is dropped");
            reaches(&queue, attempt.job.id, Waiting).await;
            assert_eq!(errors.try_recv().ok(), None);
        }
    });
}

#[test]
fn a_handler_that_stops_its_own_worker_completes_its_job() {
    with_keeping_queue(async |_, _, queue| {
        let slot = Arc::new(Mutex::new(None::<Worker>));
        let own = Arc::clone(&slot);
        let work = queue.work(WorkerOptions::new(), async move |_| {
            let worker = own.lock().unwrap().take().unwrap();
            worker.stop().await;
            sleep(seconds(1)).await;
            Ok(())
        });
        let worker = work.await.unwrap();
        *slot.lock().unwrap() = Some(worker);

        let id = queue.add("a".into()).await.unwrap();
        assert_eq!(ended(&queue, id).await.state, Completed);
    });
}
