//! Carries out the changes of the cluster: its formation, and each new table, setting and version.

use super::Node;
use super::caller::Caller;
use super::formation::{self, Formation, Milestone};
use crate::ids::MemberId;
use crate::time::Instant;
use crate::wire::message::Founding as BootstrapReport;

/// Formation.
impl Node {
    /// Runs a step of the cluster's formation, and carries out its milestone.
    pub(super) fn form(
        &mut self,
        now: Instant,
        step: impl FnOnce(&mut Formation, &mut formation::Context<'_>) -> Option<Milestone>,
    ) {
        if let Some(milestone) = self.with_formation(now, step) {
            self.on_milestone(now, milestone);
        }
    }

    fn on_milestone(&mut self, now: Instant, milestone: Milestone) {
        match milestone {
            Milestone::Held { version } => {
                self.learn_version(now, version);
                self.with_caller(now, Caller::route_early);
            }
            Milestone::Confirmed => {
                self.bootstrap_groups(now);
                self.come_up();
            }
            Milestone::Split(halt) => self.halt(halt),
            Milestone::Joined { is_initial } => {
                match is_initial {
                    true => self.bootstrap_groups(now),
                    false => self.keep_links(now),
                }
                self.with_caller(now, Caller::route_early);
            }
            Milestone::Durable { version } => {
                self.learn_version(now, version);
                self.come_up();
            }
            Milestone::Welcomed => self.come_up(),
        }
    }

    /// Advances the bootstrap from a fixed list, and broadcasts its state. Each tick repeats this
    /// until the cluster exists.
    pub(super) fn advance_bootstrap(&mut self, now: Instant) {
        self.form(now, Formation::advance);
        for member in self.peers.connected_members() {
            self.send(member, self.formation.report());
        }
    }

    pub(super) fn on_bootstrap_report(
        &mut self,
        now: Instant,
        from: MemberId,
        report: &BootstrapReport,
    ) {
        if self.me.is_joiner() {
            return;
        }
        self.form(now, |it, cx| it.on_report(cx, from, report));
        self.form(now, Formation::advance);
        // A member that has finished bootstrap responds to a peer that is still bootstrapping.
        if !report.founded && self.cluster.is_bootstrapped() {
            self.send(from, self.formation.report());
        }
    }
}
