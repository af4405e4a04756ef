//! The conversion of an application's errors, and the classes of the library's own.

use std::io;
use std::rc::Rc;
use std::sync::PoisonError;

use anyhow::anyhow;
use libring::errors::{DiskFull, RequestFailure, SemaphoreError, TopicError, Waited};
use libring::{Error, Failure, HandlerError, JobError, OpenError, Refused};

use crate::common::hosts::seconds;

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
    assert_eq!(HandlerError::from(quoting()).text, quoting().to_string());
    assert_eq!(HandlerError::from(disk_full()).text, disk_full().to_string());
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
    ] {
        assert!(!error.is_retryable(), "{error:?}");
    }
}
