//! The part of a survey about whether the cluster survives the loss of a zone.

use ring_core::ordered::OrdSet;

use super::Survey;
use crate::text;

impl Survey {
    /// The zones whose loss would stop a shard or the registry now. `None` if no member has a zone,
    /// or while replicas move, because the registry then lists only their targets.
    pub fn indispensable_zones(&self) -> Option<Vec<String>> {
        let table =
            self.directory.as_ref().filter(|it| !self.zones.is_empty() && it.moving() == 0)?;
        let up: OrdSet<_> = self.answering().collect();
        Some(self.zones.indispensable(table, |member| up.contains(&member)))
    }

    /// The number of zones. A member without a zone is a zone of its own.
    pub fn zone_count(&self) -> usize {
        let zones = self.storing().map(|(it, _)| self.zones.of(it.id).ok_or(it.id));
        zones.collect::<OrdSet<_>>().len()
    }

    /// One sentence about the zones, if any member has one.
    pub fn zone_summary(&self) -> Option<String> {
        if self.zones.is_empty() {
            return None;
        }
        let outlook = match self.indispensable_zones() {
            None => String::from("replicas are moving: check again when they have arrived"),
            Some(names) if names.is_empty() => {
                String::from("the cluster survives the loss of any one")
            }
            Some(names) => {
                let remedy = if self.silent().next().is_some() {
                    "start the members that are down"
                } else if self.replication < 3 {
                    "raise the number of replicas to 3 with `ring replicas`"
                } else {
                    "it needs members in more zones, at least three"
                };
                format!("the cluster does not survive the loss of {}: {remedy}", names.join(" or "))
            }
        };
        Some(format!("{}; {outlook}", text::count(self.zone_count(), "zone")))
    }
}
