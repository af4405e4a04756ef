//! The closures that `work` accepts, and the span in which they run.

use std::sync::Arc;

use libring::{Data, Options};

use super::*;
use crate::common::log_capture::LogCapture;

#[test]
fn a_handler_may_consume_what_it_captures() {
    with_queue(async |_, _, queue| {
        let (sender, mut seen) = mpsc::channel(1);
        let (sender, mut text) = (Arc::new(sender), String::from("to "));
        let work = queue.work(WorkerOptions::new(), async move |job| {
            text.push_str(&job.data);
            Ok(sender.send(text).await?)
        });
        let _worker = work.await.unwrap();
        for name in ["ada", "bob"] {
            queue.add(name.into()).await.unwrap();
            assert_eq!(seen.recv().await, Some(format!("to {name}")));
        }
    });
}

#[tokio::test]
async fn a_handler_runs_in_a_span_that_names_its_attempt() {
    let log = LogCapture::default();
    let options = Options { data: Data::Memory, logger: Some(log.dispatch()), ..small() };
    let queue: Texts = Node::open(options).await.unwrap().queue("mail");
    let work = queue.work(WorkerOptions::new(), async |job| {
        tokio::task::yield_now().await;
        tracing::info!(target: "libring::test", "sending");
        if job.attempt == 1 { Err(JobError::retry_after(millis(1), "busy")) } else { Ok(()) }
    });
    let _worker = work.await.unwrap();
    let id = queue.add("a".into()).await.unwrap();
    queue.wait_until_done(seconds(30)).await.unwrap();

    let line = |attempt| format!("sending in job queue=mail id={id} attempt={attempt}");
    assert_eq!(log.lines("sending"), [line(1), line(2)]);
}
