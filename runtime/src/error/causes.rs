//! Reads the chain of causes of an application's error.

use std::error::Error;
use std::fmt;
use std::iter::successors;

/// The source of a call's error for a full disk or a lost directory. A transparent wrapper, such as
/// a boxed `anyhow::Error`, hides the type of the error that it wraps, but not that of its source.
#[derive(Debug)]
pub(super) struct StorageRefusal;

/// Joins the messages of an error and of its causes. Omits a cause that an earlier message quotes.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in causes(error).filter(|cause| !cause.is::<StorageRefusal>()) {
        let message = cause.to_string();
        let suffix = format!(": {message}");
        if text != message && !text.contains(&suffix) {
            text.push_str(&suffix);
        }
    }
    text
}

/// Lists the messages of an error and of its causes, one on each line. Their `Debug` text is left
/// out, because it may hold secrets.
pub(crate) fn list_causes(error: &dyn Error) -> String {
    causes(error).fold(error.to_string(), |text, cause| format!("{text}\nCaused by: {cause}"))
}

/// Whether the error is, or is caused by, that of a call that the storage has rejected.
pub(crate) fn is_storage_refusal(error: &dyn Error) -> bool {
    causes(error).any(|cause| cause.is::<StorageRefusal>())
}

fn causes(error: &dyn Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX)
}

impl fmt::Display for StorageRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the storage takes no more data")
    }
}

impl Error for StorageRefusal {}

/// Ends a chain that has a cycle.
const CAUSES_MAX: usize = 64;
