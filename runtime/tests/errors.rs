//! The conversion of an application's errors, and the classes of the library's own.

use std::io;
use std::rc::Rc;
use std::sync::PoisonError;

use anyhow::anyhow;
use libring::errors::{
    DiskFull, HandleError, RequestFailure, SemaphoreError, TopicError, TrackError, Waited,
};
use libring::simulation::Simulation;
use libring::{
    Error, ErrorKind, Failure, HandlerError, JobError, MirrorError, OpenError, Range, Refused,
    Request, Revision, ScanError, Unready, WatchError,
};

use crate::common::hosts::seconds;
use crate::common::one;

type Boxed = Box<dyn std::error::Error>;

fn disk_full() -> Error {
    let text = "member = 'a'\ndisk = { free_bytes = 0, total_bytes = 1 }";
    let cause: DiskFull = toml::from_str(text).unwrap();
    Failure::DiskFull(Box::new(cause)).into()
}

#[test]
fn the_text_of_an_error_has_each_cause_once() {
    let error = || anyhow!("refused").context("sending");
    let text = "sending: refused";
    assert_eq!(HandlerError::from(error()).text, text);
    assert_eq!(HandlerError::from(Boxed::from(error())).text, text);
    assert_eq!(HandlerError::from(io::Error::other(error())).text, text);
    assert_eq!(JobError::from(error()), JobError::new(text));
    assert_eq!(JobError::permanent(error()), JobError::permanent(text));

    let quoting = || OpenError::System(io::Error::other("no threads"));
    assert_eq!(HandlerError::from(quoting()).text, format!("RING_IO: {}", quoting()));
    assert_eq!(HandlerError::from(disk_full()).text, format!("RING_DISK_FULL: {}", disk_full()));
}

#[test]
fn the_kind_of_a_handlers_error_reaches_the_caller_through_any_wrapper() {
    let received = |HandlerError { code, text }| {
        let error = Error::Request(libring::errors::RequestFailure::Handler { code, text });
        assert!(error.kind() == ErrorKind::HandlerError && !error.is_retryable());
        error.handler_kind()
    };
    let timeout = || Error::from(Failure::Deadline);
    for error in [
        HandlerError::from(timeout()),
        HandlerError::from(Boxed::from(timeout())),
        HandlerError::from(io::Error::other(timeout())),
        HandlerError::from(anyhow!(timeout())),
        HandlerError::from(anyhow!(timeout()).context("saving")),
        HandlerError::from(MirrorError::Call(timeout())),
    ] {
        assert_eq!((error.code, received(error)), (0, Some(ErrorKind::Timeout)));
    }
    assert!(std::error::Error::source(&timeout()).is_none());
    assert_eq!(received(HandlerError::from(anyhow!("refused"))), None);
    assert_eq!(received(HandlerError::new(7, "RING_TIMEOUT: by the application")), None);
}

#[test]
fn a_full_disk_postpones_a_job_through_any_wrapper() {
    let postponed = JobError::postpone(seconds(5));
    assert_eq!(JobError::from(disk_full()), postponed);
    assert_eq!(JobError::from(Boxed::from(disk_full())), postponed);
    assert_eq!(JobError::from(anyhow!(disk_full())), postponed);
    assert_eq!(JobError::from(anyhow!(disk_full()).context("saving")), postponed);
    assert_ne!(JobError::from(anyhow!(Error::from(Failure::Deadline))), postponed);
}

struct OwnError;

impl From<OwnError> for JobError {
    fn from(_: OwnError) -> Self {
        Self::new("own")
    }
}

#[test]
fn an_error_may_borrow_lack_send_or_have_its_own_conversion() {
    let local = Rc::new(());
    let text = HandlerError::from(PoisonError::new(&local)).text;
    assert_eq!(JobError::from(PoisonError::new(local)), JobError::new(text));
    assert_eq!(JobError::from(OwnError), JobError::new("own"));
}

#[test]
fn only_transient_errors_without_effect_are_retryable() {
    for error in [
        disk_full(),
        Failure::Deadline.into(),
        Failure::Locked.into(),
        Refused::Full { what: "the call table", limit: 1 }.into(),
        RequestFailure::Deadline { waited: Waited::Owner }.into(),
        SemaphoreError::Taken.into(),
        SemaphoreError::Full.into(),
        TopicError::Full.into(),
        Error::Track(TrackError::Full),
        Unready::Starting.into(),
    ] {
        assert!(error.is_retryable() && !error.is_outcome_unknown(), "{error:?}");
    }
    for error in [
        Error::from(Failure::OutcomeUnknown),
        Failure::Closed { maybe: false }.into(),
        Failure::Older.into(),
        Refused::Halted.into(),
        RequestFailure::OutcomeUnknown.into(),
        RequestFailure::NoRoute.into(),
        SemaphoreError::Fenced.into(),
        TopicError::NoProc.into(),
        Unready::Left.into(),
    ] {
        assert!(!error.is_retryable(), "{error:?}");
    }
}

#[test]
fn a_converted_error_keeps_its_kind_and_its_text() {
    let compacted = WatchError::Compacted { first: Revision(7) };
    let leaderless = Unready::NoMajority { connected: 1, registered: 3 };
    let stalled = ScanError::Call(Failure::Deadline.into());
    macro_rules! check {
        ($error:expr, $kind:ident, $is_retryable:expr) => {
            let (own, joined) = ($error, Error::from($error));
            assert_eq!([own.kind(), joined.kind()], [ErrorKind::$kind; 2]);
            assert_eq!([own.is_retryable(), joined.is_retryable()], [$is_retryable; 2]);
            assert_eq!(joined.to_string(), own.to_string());
        };
    }
    check!(compacted.clone(), Compacted, false);
    check!(stalled.clone(), Timeout, true);
    check!(leaderless, NotReady, true);
    check!(Unready::Halted, Halted, false);
    check!(OpenError::TimedOut { reason: "no majority".into() }, Timeout, true);
    check!(OpenError::NotLeft, OutcomeUnknown, false);
    check!(OpenError::InUse { dir: "data".into() }, Io, false);
    check!(OpenError::Closed, Closed, false);
    check!(MirrorError::OutOfRange, Invalid, false);
    check!(MirrorError::Call(disk_full()), DiskFull, true);

    let interrupted = ScanError::Interrupted { resume: "k".into() };
    assert_eq!([interrupted.kind(), Error::from(interrupted).kind()], [ErrorKind::Interrupted; 2]);
    assert_eq!(Error::from(HandleError::Taken).kind(), ErrorKind::Conflict);
}

#[test]
fn a_closed_node_is_one_kind_for_every_call() {
    Simulation::new().seeds(1).run(async |_| {
        let node = one(2).await;
        let partition = node.partition("p");
        let mut watch = partition.watch(Range::all()).await?;
        let mirror = partition.mirror(Range::all()).await?;
        node.clone().close().await?;

        let errors: [Error; 6] = [
            partition.put("k", "v").await.unwrap_err(),
            node.request("k", Request::new("r")).await.unwrap_err(),
            partition.scan(Range::all()).next().await.unwrap_err().into(),
            watch.next().await.unwrap_err().into(),
            mirror.get("k").unwrap_err().into(),
            node.readiness().unwrap_err().into(),
        ];
        for error in errors {
            assert_eq!(error.kind(), ErrorKind::Closed, "{error:?}");
        }
        Ok::<_, Boxed>(())
    });
}

#[test]
fn a_job_error_shows_its_text() {
    let error = || anyhow!("refused").context("sending");
    assert_eq!(JobError::from(error()).to_string(), "sending: refused");
    assert_eq!(JobError::permanent("no text").to_string(), "no text");
    assert_eq!(JobError::retry_after(seconds(1), "busy").to_string(), "busy");
    assert_eq!(JobError::postpone(seconds(5)).to_string(), "the job is postponed by 5s");
}

#[test]
fn a_converted_open_error_keeps_its_details_and_its_source() {
    let error = Error::from(OpenError::System(io::Error::other("no threads")));
    assert!(matches!(&error, Error::Open(open) if matches!(**open, OpenError::System(_))));
    assert!(std::error::Error::source(&error).is_some_and(|source| source.is::<io::Error>()));
    assert_eq!(std::panic::catch_unwind(|| error.clone()).unwrap(), error);
}
