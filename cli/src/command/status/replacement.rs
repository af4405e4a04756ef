//! The part of a report about members that have replaced themselves.

use std::time::Duration;

use libring::{MemberId, Node, Request};
use serde::{Deserialize, Serialize};

use crate::command::status::health::Report;
use crate::output;

/// The field `replacement` of a member's response to `monitoring/info`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Replacement {
    age_ms: u64,
    cause: String,
    /// `needed`, `unidentified` or `deleted`.
    old_files: String,
    folder: String,
}

impl Replacement {
    /// The member's last replacement. `None` if it reports none, or does not answer.
    pub(super) async fn of(node: &Node, member: MemberId) -> Option<Self> {
        #[derive(Deserialize)]
        struct Info {
            replacement: Option<Replacement>,
        }
        let response = node.request_to(member, Request::new("monitoring/info")).await.ok()?;
        serde_json::from_slice::<Info>(&response.body).ok()?.replacement
    }

    fn line(&self, name: &str) -> Option<String> {
        let Self { age_ms, cause, folder, .. } = self;
        let files = match self.old_files.as_str() {
            "deleted" if *age_ms >= SHOWN_MS => return None,
            "deleted" => String::from("its old files are deleted"),
            "unidentified" => format!(
                "you may delete its old files in {folder}, unless they are another cluster's"
            ),
            _ => format!("it keeps its old files in {folder} until all shards are complete"),
        };
        let age = output::span(Duration::from_millis(*age_ms));
        Some(format!("{name} replaced itself {age} ago ({cause}); {files}\n"))
    }
}

impl Report {
    pub(super) fn replacement_lines(&self) -> impl Iterator<Item = String> + '_ {
        self.replacements.iter().filter_map(|(member, it)| it.line(&self.names.name(*member)))
    }
}

/// How long the text shows a complete replacement: a week.
const SHOWN_MS: u64 = 7 * 24 * 60 * 60 * 1000;
