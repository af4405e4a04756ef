//! Removes a member that is down, for an [`Action::Leave`](crate::call::Action::Leave).
//!
//! The call always tries to reach the member itself. If it has had no link to the member for an
//! election timeout, it also asks the registry's leader, which acts only if it has no link either.
//! A late or repeated request therefore cannot remove a member that has returned. A member that
//! returns during its removal registers again, and stays.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::Context;
use crate::ids::{MemberId, RequestId};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::registry::{ChangeRefused, Standing};
use crate::router::Router;
use crate::time::Instant;
use crate::wire::message::{Leave, MemberStatus, Message};

/// The pending calls that ask another member to leave.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Removals(OrdMap<RequestId, Removal>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Removal {
    member: MemberId,
    force: bool,
    /// When the registry is next asked.
    due: Instant,
    /// The member's name, once the registry has been asked.
    name: Option<String>,
}

impl Removals {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.values().map(|removal| removal.due).min()
    }

    pub(super) fn start(
        &mut self,
        cx: &mut Context<'_>,
        router: &mut Router,
        (request, deadline): (RequestId, Instant),
        member: MemberId,
        force: bool,
    ) {
        let leave = if force { Leave::Forced } else { Leave::Drained };
        router.status(cx.now, request, deadline, member, leave);
        if member != cx.peers.me() {
            let due = cx.now + cx.config.timers.election_min;
            self.0.insert(request, Removal { member, force, due, name: None });
        }
    }

    /// Repeats the requests that are due, and completes those that the table reflects.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>, router: &mut Router) {
        if self.0.is_empty() {
            return;
        }
        self.0.retain(|&request, _| router.is_pending(request));
        for (request, mut removal) in self.0.clone() {
            let Removal { member, force, .. } = removal;
            let listed = cx.cluster.listed(member);
            let is_down = !cx.peers.is_linked(member);
            let is_leaving = listed.is_none_or(|listed| listed.standing == Standing::Leaving);
            if is_down && is_leaving && removal.name.is_some() {
                self.end(request, None, router, cx.out);
            } else if removal.due <= cx.now {
                removal.due = cx.now + cx.config.timers.election_min;
                if let Some(listed) = listed.filter(|_| is_down) {
                    removal.name = Some(listed.name.clone());
                    send_removal(cx, member, force);
                }
                self.0.insert(request, removal);
            }
        }
    }

    pub(super) fn on_refused(
        &mut self,
        refused: (MemberId, bool),
        reason: ChangeRefused,
        router: &mut Router,
        out: &mut Vec<Output>,
    ) {
        let is_refused = |it: &Removal| (it.member, it.force) == refused && it.name.is_some();
        let calls = self.0.iter().filter(|(_, removal)| is_refused(removal));
        for request in calls.map(|(&request, _)| request).collect::<Vec<RequestId>>() {
            self.end(request, Some(reason), router, out);
        }
    }

    fn end(
        &mut self,
        request: RequestId,
        stays: Option<ChangeRefused>,
        router: &mut Router,
        out: &mut Vec<Output>,
    ) {
        let Some(Removal { member, name, .. }) = self.0.remove(&request) else { return };
        let name = name.unwrap_or_default();
        let status = MemberStatus { member, name, stays, ..MemberStatus::default() };
        router.end_status(request, Box::new(status), out);
    }
}

fn send_removal(cx: &mut Context<'_>, member: MemberId, force: bool) {
    cx.cluster.send_to_registry(&Message::Remove { member, force }, cx.peers, cx.out);
}
