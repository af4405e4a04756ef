//! Checks the states that mirrors have shown against the history of the writes.

use std::collections::BTreeMap;
use std::time::Duration;

/// The writes, numbered from 0, and the observations in their order. Times are virtual.
#[derive(Default)]
pub(super) struct History {
    writes: Vec<Write>,
    observations: Vec<Observation>,
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) writer: &'static str,
    pub(super) begun: Duration,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    /// A transaction reports no revision.
    Acknowledged {
        at: Duration,
        revision: Option<u64>,
    },
    Unknown,
    Failed,
}

#[derive(Debug)]
pub(super) struct Observation {
    pub(super) mirror: u64,
    pub(super) at: Duration,
    pub(super) revision: u64,
    pub(super) staleness: Duration,
    /// The start of the refresh or load that has just ended.
    pub(super) refreshed: Option<Duration>,
    /// Each key, with the number and the revision of its write.
    pub(super) items: BTreeMap<String, (u64, u64)>,
}

type Found = Result<(), String>;

impl History {
    pub(super) fn begin(&mut self, write: Write) -> u64 {
        self.writes.push(write);
        u64::try_from(self.writes.len() - 1).unwrap()
    }

    pub(super) fn end(&mut self, id: u64, outcome: Outcome) {
        self.writes[usize::try_from(id).unwrap()].outcome = outcome;
    }

    pub(super) fn observe(&mut self, observation: Observation) {
        self.observations.push(observation);
    }

    fn write(&self, id: u64) -> &Write {
        &self.writes[usize::try_from(id).unwrap()]
    }

    /// The writes that are known to have been applied, by their revisions.
    fn applied(&self) -> BTreeMap<u64, u64> {
        let acknowledged = (0..).zip(&self.writes).filter_map(|(id, write)| match write.outcome {
            Outcome::Acknowledged { revision, .. } => Some((revision?, id)),
            Outcome::Unknown | Outcome::Failed => None,
        });
        let seen = self.observations.iter().flat_map(|seen| seen.items.values());
        seen.map(|&(id, revision)| (revision, id)).chain(acknowledged).collect()
    }
}

/// The keys that a write changes, and whether it sets or deletes each.
pub(super) fn keys_of(writer: &str, id: u64) -> impl Iterator<Item = (String, bool)> {
    let slots = (0..4).map(move |slot| (format!("{writer}/slot-{slot}"), slot == id % 4));
    [(format!("{writer}/a"), true), (format!("{writer}/b"), true)].into_iter().chain(slots)
}

/// Returns the first violation.
pub(super) fn check(history: &History) -> Found {
    let (applied, mut revisions) = (history.applied(), BTreeMap::new());
    if applied.len() < 20 {
        return Err(format!("only {} writes were applied", applied.len()));
    }
    for seen in &history.observations {
        if revisions.insert(seen.mirror, seen.revision).is_some_and(|last| last > seen.revision) {
            return Err(format!("a mirror has gone back: {seen:?}"));
        }
        check_state(history, &applied, seen)?;
        // Virtual time has steps, so an acknowledgement at the same time may have come later.
        let bound = seen.at.saturating_sub(seen.staleness + Duration::from_millis(1));
        if let Some(missed) = first_missed(history, seen, bound) {
            return Err(format!("the staleness is understated: {seen:?} lacks {missed:?}"));
        }
        let own = seen.refreshed.and_then(|begun| first_missed(history, seen, begun));
        if let Some(missed) = own {
            return Err(format!("a refresh has missed a write: {seen:?} lacks {missed:?}"));
        }
    }
    Ok(())
}

/// The state is that which the writes up to its revision have left.
fn check_state(history: &History, applied: &BTreeMap<u64, u64>, seen: &Observation) -> Found {
    let mut latest = BTreeMap::new();
    for (&revision, &id) in applied.range(..=seen.revision) {
        let write = history.write(id);
        if matches!(write.outcome, Outcome::Failed) {
            return Err(format!("a mirror has shown a write that had no effect: {write:?}"));
        }
        latest.insert(write.writer, (id, revision));
    }
    let mut expected = BTreeMap::new();
    for (writer, (id, revision)) in latest {
        let set = keys_of(writer, id).filter(|(_, is_set)| *is_set);
        expected.extend(set.map(|(key, _)| (key, (id, revision))));
    }
    if seen.items != expected {
        return Err(format!("no committed state: {seen:?}, instead of {expected:?}"));
    }
    Ok(())
}

/// A write that was acknowledged by `bound`, and that is certainly newer than its writer's keys.
fn first_missed<'a>(
    history: &'a History,
    seen: &Observation,
    bound: Duration,
) -> Option<&'a Write> {
    let acknowledged = |write: &Write| match write.outcome {
        Outcome::Acknowledged { at, .. } => Some(at),
        Outcome::Unknown | Outcome::Failed => None,
    };
    history.writes.iter().find(|write| {
        let shown = seen.items.get(&format!("{}/a", write.writer));
        // A write with an unknown outcome may take effect after later ones.
        let is_newer = shown.is_none_or(|&(id, _)| {
            acknowledged(history.write(id)).is_some_and(|at| at < write.begun)
        });
        is_newer && acknowledged(write).is_some_and(|at| at <= bound)
    })
}
