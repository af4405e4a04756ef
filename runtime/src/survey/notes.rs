//! The notes of a verdict: advice that does not affect its level.

use ring_core::format::{PREVIOUS, features_after};

use super::Survey;

impl Survey {
    /// All notes.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = self.advice();
        if self.indispensable_zones().is_some_and(|zones| !zones.is_empty()) {
            notes.extend(self.zone_summary());
        }
        notes.extend(self.pending_upgrade().map(|lines| lines.join("; ")));
        notes.extend(self.replacement_notes());
        notes
    }

    /// The notes that `ring status` prints right after the problems. It has other places for those
    /// on zones, an upgrade and replacements.
    pub fn advice(&self) -> Vec<String> {
        let mut advice = self.growth_notes();
        advice.extend(self.evictable_refusals());
        advice
    }

    /// Two lines about an upgrade that can be finalized.
    pub fn pending_upgrade(&self) -> Option<[String; 2]> {
        (self.format_available > self.format.max(PREVIOUS)).then(|| {
            let command = format!("ring upgrade finalize {}", self.format_available);
            [
                format!("all members are upgraded, and can be rolled back until `{command}`"),
                format!("{} are off until then", features_after(self.format)),
            ]
        })
    }
}
