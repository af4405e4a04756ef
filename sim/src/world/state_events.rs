//! Checks that an event about a state reports a change of that state (check EVENT).

use ring_core::event::Event;
use ring_core::ids::GroupId;
use ring_core::ordered::OrdMap;

/// The latest event of one process about each subject.
#[derive(Debug, Default)]
pub(crate) struct StateEvents(OrdMap<Subject, Event>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Life,
    Readiness,
    Table,
    Replication,
    Leader(GroupId),
}

impl StateEvents {
    pub(crate) fn on_event(&mut self, event: &Event) -> Result<(), String> {
        let Some(subject) = Subject::of(event) else { return Ok(()) };
        let before = self.0.insert(subject, event.clone());
        // The end of a replica is reported in this way, even if it knew no leader.
        let may_repeat = matches!(event, Event::LeaderChanged { leader: None, .. });
        if before.as_ref() == Some(event) && !may_repeat {
            return Err(format!("{event:?} is repeated"));
        }
        Ok(())
    }
}

impl Subject {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events may repeat")]
    fn of(event: &Event) -> Option<Self> {
        Some(match event {
            Event::Up { .. } | Event::Halted { .. } => Self::Life,
            Event::Ready | Event::NotReady => Self::Readiness,
            Event::DirectoryChanged { .. } => Self::Table,
            Event::ReplicationChanged { .. } => Self::Replication,
            Event::LeaderChanged { group, .. } => Self::Leader(*group),
            _ => return None,
        })
    }
}
