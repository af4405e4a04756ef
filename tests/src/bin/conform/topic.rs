//! Topics and procs.

use libring::TopicError;

pub(crate) fn code_of(error: TopicError) -> &'static str {
    match error {
        TopicError::NoTopic => "no_topic",
        TopicError::NoProc => "no_proc",
        TopicError::NameTaken => "name_taken",
        TopicError::Disabled => "disabled",
        TopicError::Fenced => "fenced",
        TopicError::Acked => "acked",
        TopicError::NoClaim => "no_claim",
        TopicError::Full => "again",
        TopicError::Collected => "collected",
    }
}
