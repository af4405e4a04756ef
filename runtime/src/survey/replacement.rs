//! The part of a survey about members that have replaced themselves.

use std::time::Duration;

use super::Survey;
use crate::node::report::{Code, OldFiles, Replacement};
use crate::text;

impl Survey {
    pub fn replacement_notes(&self) -> impl Iterator<Item = String> + '_ {
        self.replacements.iter().filter_map(|(member, it)| line(it, &self.names.name(*member)))
    }
}

fn line(replacement: &Replacement, name: &str) -> Option<String> {
    let Replacement { age_ms, cause, old_files, folder } = replacement;
    let files = match old_files {
        Code::Known(OldFiles::Deleted) if *age_ms >= SHOWN_MS => return None,
        Code::Known(OldFiles::Deleted) => String::from("its old files are deleted"),
        Code::Known(OldFiles::Unidentified) => {
            format!("you may delete its old files in {folder}, unless they are another cluster's")
        }
        Code::Known(OldFiles::Needed) | Code::Unknown(_) => {
            format!("it keeps its old files in {folder} until all shards are complete")
        }
    };
    let age = text::span(Duration::from_millis(*age_ms));
    Some(format!("{name} replaced itself {age} ago ({cause}); {files}"))
}

/// How long a note shows a complete replacement: a week.
const SHOWN_MS: u64 = 7 * 24 * 60 * 60 * 1000;
