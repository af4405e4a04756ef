//! Asks the members for damage while a client's calls are late, so that their timeouts name it.
//!
//! A shard that damage has stopped does not respond, and members report their health only to each
//! other.

use std::time::Duration;

use ring_core::ids::MemberId;
use ring_core::time::Instant;

use super::integrity::Unsound;
use super::report::{MemberReport, info_request, parse};
use crate::request::Requests;
use crate::state::Shared;
use crate::sys::time::timeout;

/// The time of a client's next inquiry.
#[derive(Default)]
pub(super) struct Inquiry {
    due: Option<Instant>,
}

impl Inquiry {
    /// Runs about once a second while calls are in flight. `checked` is the time of the last run.
    pub(super) async fn run(&mut self, shared: &Shared, requests: &Requests, checked: Instant) {
        let now = shared.clock.instant();
        let is_due = shared.options.client && self.due.is_none_or(|due| due <= now);
        // Without a majority, that is the cause.
        if !is_due || !shared.events.is_ready() || !shared.calls.has_timed_call_before(checked) {
            return;
        }
        self.due = Some(now + PAUSE);
        let damage = timeout(ANSWER_TIME, find_damage(shared, requests)).await.ok().flatten();
        *shared.last_turn.reported_damage.lock() = damage.map(|text| (text, now + PAUSE * 2));
    }
}

async fn find_damage(shared: &Shared, requests: &Requests) -> Option<String> {
    let connected = shared.events.connected();
    for member in shared.registered() {
        if connected.contains(&member.id)
            && let Some(replica) = lasting_damage(requests, member.id).await
        {
            return Some(replica.describe(&member.name));
        }
    }
    None
}

async fn lasting_damage(requests: &Requests, member: MemberId) -> Option<Unsound> {
    let response = requests.call_member(member, info_request()).ok()?.response().await.ok()?;
    let report: MemberReport = parse(member, &response.body).ok()?;
    let defects = report.integrity.defects.iter().filter_map(|defects| defects.first_replica());
    defects.filter(Unsound::lacks_copy).min_by_key(|replica| replica.defect)
}

/// Calls are also late under overload, to which the inquiries must add little.
const PAUSE: Duration = Duration::from_secs(15);
const ANSWER_TIME: Duration = Duration::from_millis(900);
