//! Errors in the texts and payloads that calls take.

use std::fmt;

use ring_core::ids::MemberId;

use super::Error;

/// An argument or a response that could not be interpreted. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvalidInput {
    /// A payload could not be encoded or decoded, for this reason.
    Payload(String),
    /// A cron expression is malformed, or has no future occurrence.
    Cron {
        /// The expression.
        expression: String,
        /// What is wrong with it.
        problem: String,
    },
    /// There is no time zone with this name.
    TimeZone(String),
    /// A value could not be converted to or from JSON.
    #[non_exhaustive]
    Json {
        /// The value's Rust type.
        type_name: &'static str,
        /// What is wrong, and where in the text.
        problem: String,
        /// The key or the record that has the value, such as `key "ada" in "users"`, if the call
        /// knows it.
        location: Option<String>,
    },
    /// A member's response to a `monitoring/…` request is not the expected report.
    #[non_exhaustive]
    Report {
        /// The member.
        member: MemberId,
        /// What is wrong, and where.
        problem: String,
    },
}

impl fmt::Display for InvalidInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Payload(problem) => write!(f, "invalid: the job's payload: {problem}"),
            Self::Json { type_name, problem, location } => {
                write!(f, "invalid: the JSON of a `{type_name}`")?;
                if let Some(location) = location {
                    write!(f, " for {location}")?;
                }
                write!(f, ": {problem}")
            }
            Self::Cron { expression, problem } => write!(
                f,
                "invalid: the cron expression {expression:?}: {problem}. Write minute, hour, day, \
                 month and weekday, as in \"0 9 * * MON-FRI\", perhaps after the second"
            ),
            Self::Report { member, problem } => write!(
                f,
                "invalid: the report of member {member}: {problem}. Check that its program has not \
                 replaced the handler of a `monitoring/` route"
            ),
            Self::TimeZone(name) => write!(
                f,
                "invalid: the time zone {name:?}: use a name from the IANA database, such as \
                 Europe/Paris or UTC"
            ),
        }
    }
}

impl std::error::Error for InvalidInput {}

impl From<InvalidInput> for Error {
    fn from(error: InvalidInput) -> Self {
        Self::Input(Box::new(error))
    }
}
