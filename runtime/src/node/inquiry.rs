//! Asks the members for damage while a node's calls are late, so that their timeouts name it.
//!
//! A shard that damage has stopped does not respond. Members report their defects only to each
//! other, and a doubt about their WAL only on request.

use std::time::Duration;

use ring_core::ids::MemberId;
use ring_core::registry::Registered;
use ring_core::time::Instant;

use super::integrity::Unsound;
use super::report::{IntegrityReport, MemberReport, info_request, parse};
use crate::request::Requests;
use crate::state::Shared;
use crate::sys::time::timeout;

/// The time of a node's next inquiry.
#[derive(Default)]
pub(super) struct Inquiry {
    due: Option<Instant>,
}

impl Inquiry {
    /// Runs about once a second while calls are in flight. `checked` is the time of the last run.
    pub(super) async fn run(&mut self, shared: &Shared, requests: &Requests, checked: Instant) {
        let now = shared.clock.instant();
        let is_due = self.due.is_none_or(|due| due <= now);
        // Without a majority, that is the cause.
        if !is_due || !shared.events.is_ready() || !shared.calls.has_timed_call_before(checked) {
            return;
        }
        let (connected, registered) = (shared.events.connected(), shared.registered());
        let mut others = registered.iter().filter(|member| member.id != shared.me);
        let is_any_absent = others.any(|member| !connected.contains(&member.id));
        if !is_any_absent && !shared.options.client {
            return;
        }
        self.due = Some(now + PAUSE);
        let (explain, found): (Explain, _) = match is_any_absent {
            true => (explain_wait, &shared.last_turn.doubt),
            false => (explain_damage, &shared.last_turn.reported_damage),
        };
        let members =
            registered.iter().filter(|it| it.id == shared.me || connected.contains(&it.id));
        let cause = timeout(ANSWER_TIME, find_cause(requests, members.collect(), explain)).await;
        *found.lock() = cause.ok().flatten().map(|text| (text, now + PAUSE * 2));
    }
}

/// Finds a cause in the report of the member with this name.
type Explain = fn(&IntegrityReport, &str) -> Option<String>;

async fn find_cause(
    requests: &Requests,
    members: Vec<&Registered>,
    explain: Explain,
) -> Option<String> {
    for member in members {
        let report = report_of(requests, member.id).await;
        if let Some(cause) = report.and_then(|it| explain(&it.integrity, &member.name)) {
            return Some(cause);
        }
    }
    None
}

async fn report_of(requests: &Requests, member: MemberId) -> Option<MemberReport> {
    let response = requests.call_member(member, info_request()).ok()?.response().await.ok()?;
    parse(member, &response.body).ok()
}

fn explain_wait(report: &IntegrityReport, name: &str) -> Option<String> {
    report.wal_doubt.as_ref()?.describe_wait(name)
}

fn explain_damage(report: &IntegrityReport, name: &str) -> Option<String> {
    let defects = report.defects.iter().filter_map(|defects| defects.first_replica());
    Some(defects.filter(Unsound::lacks_copy).min_by_key(|replica| replica.defect)?.describe(name))
}

/// Calls are also late under overload, to which the inquiries must add little.
const PAUSE: Duration = Duration::from_secs(15);
const ANSWER_TIME: Duration = Duration::from_millis(900);
