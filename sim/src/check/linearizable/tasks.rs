//! The operations of one partition as search tasks: each task has preconditions on its keys, and
//! effects on them.

use std::collections::HashMap;

use crate::check::history::{Done, Key, Op, Operation, Outcome, Value};

/// The value number that denotes an absent key.
pub(super) const ABSENT: u32 = 0;
/// A revision that no operation saw.
pub(super) const UNSEEN: u64 = 0;
/// The deadline of an operation without a response.
pub(super) const NEVER: u64 = u64::MAX;

/// One operation, as the search sees it.
#[derive(Clone, Debug)]
pub(super) struct Task {
    /// The operation's index in the list of operations.
    pub(super) operation: usize,
    /// The event index of the invocation. The operation cannot take effect earlier.
    pub(super) invoked: u64,
    /// The event index by which the operation must have taken effect, if it ever does.
    pub(super) deadline: u64,
    /// The operation is known to have taken effect, so every legal order includes it.
    pub(super) mandatory: bool,
    /// The preconditions.
    pub(super) wants: Vec<(usize, Want)>,
    /// The effects, sorted by key, each key once.
    pub(super) writes: Vec<(usize, u32)>,
    /// The revision of the change, once known.
    pub(super) revision: u64,
    /// A scan's snapshot holds all changes up to this revision and no later change.
    pub(super) snapshot: Option<u64>,
}

/// An operation's observation of one key, or its precondition on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Want {
    /// This value (or [`ABSENT`]).
    Is(u32),
    /// Any other value, or absence.
    IsNot(u32),
    /// Some value.
    Present,
    /// The value that this revision wrote.
    Revision(u64),
    /// Not the value that this revision wrote.
    NotRevision(u64),
    /// A value written at an unknown revision.
    Unseen,
}

/// How much of an operation's record the check uses. Ignoring part of the record never makes a
/// legal history illegal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Belief {
    /// As recorded.
    Whole,
    /// As if its answer had been lost.
    Unanswered,
    /// As if it had never been invoked. Used for reads, and for operations after the end of a
    /// prefix.
    Nothing,
}

/// The numbering of a partition's keys and values.
#[derive(Debug, Default)]
pub(super) struct Names {
    keys: HashMap<Key, usize>,
    sorted: Vec<(Key, usize)>,
    values: HashMap<Value, u32>,
}

impl Names {
    /// Numbers every key that the operations name.
    pub(super) fn of(operations: &[Operation<'_>]) -> Self {
        let mut names = Self::default();
        for operation in operations {
            each_key(operation, |key| {
                let next = names.keys.len();
                let number = *names.keys.entry(key.clone()).or_insert(next);
                if number == next {
                    names.sorted.push((key.clone(), number));
                }
            });
        }
        names.sorted.sort();
        names
    }

    pub(super) fn len(&self) -> usize {
        self.sorted.len()
    }

    pub(super) fn key(&self, number: usize) -> String {
        let named = self.sorted.iter().find(|(_, at)| *at == number);
        named.map_or_else(String::new, |(key, _)| key.to_string())
    }

    pub(super) fn value(&self, number: u32) -> String {
        if number == ABSENT {
            return "absent".to_owned();
        }
        let all = self.values.iter();
        let mut named = all.filter(|(_, at)| **at == number);
        named.next().map_or_else(String::new, |(v, _)| v.to_string())
    }

    fn number(&self, key: &Key) -> usize {
        self.keys[key]
    }

    fn intern(&mut self, value: &Value) -> u32 {
        let next =
            u32::try_from(self.values.len() + 1).expect("the number of values fits the index type");
        *self.values.entry(value.clone()).or_insert(next)
    }

    fn intern_option(&mut self, value: Option<&Value>) -> u32 {
        value.map_or(ABSENT, |value| self.intern(value))
    }

    /// The task of an operation; `None` if it constrains nothing.
    pub(super) fn task(
        &mut self,
        at: usize,
        operation: &Operation<'_>,
        belief: Belief,
    ) -> Option<Task> {
        let done = match (operation.outcome, belief) {
            (Outcome::Fail, _) | (_, Belief::Nothing) => return None,
            (Outcome::Ok(done), Belief::Whole) => Some(done),
            (Outcome::Ok(_) | Outcome::Info, _) => None,
        };
        let mut task = Task {
            operation: at,
            invoked: operation.invoked,
            deadline: match done {
                Some(_) => operation.completed.unwrap_or(NEVER),
                None => NEVER,
            },
            mandatory: done.is_some(),
            wants: Vec::new(),
            writes: Vec::new(),
            revision: UNSEEN,
            snapshot: None,
        };
        match operation.op {
            Op::Put { key, value } => {
                task.writes.push((self.number(key), self.intern(value)));
                task.revision = revision_of(done);
            }
            Op::Batch { changes } => {
                for (key, value) in changes {
                    let key = self.number(key);
                    task.writes.retain(|(other, _)| *other != key);
                    let value = self.intern_option(value.as_ref());
                    task.writes.push((key, value));
                }
                task.writes.sort_unstable();
                task.revision = revision_of(done);
            }
            Op::Delete { key } => self.delete(&mut task, key, done),
            Op::Cas { key, old, new } => {
                let old = self.intern_option(old.as_ref());
                let wants = (Want::Is(old), Want::IsNot(old));
                self.compare(&mut task, key, wants, new.as_ref(), done);
            }
            Op::CasRev { key, revision, new } => {
                let wants = match *revision {
                    0 => (Want::Is(ABSENT), Want::Present),
                    r => (Want::Revision(r), Want::NotRevision(r)),
                };
                self.compare(&mut task, key, wants, new.as_ref(), done);
            }
            Op::Get { key, .. } => {
                let Some(Done::Value(found)) = done else {
                    return None;
                };
                let key = self.number(key);
                let (value, revision) = match found {
                    Some((value, revision)) => (self.intern(value), *revision),
                    None => (ABSENT, None),
                };
                see(&mut task, key, value, revision);
            }
            Op::Scan { .. } => self.scan(&mut task, operation.op, done?),
            Op::Other { .. } => return None,
        }
        Some(task)
    }

    fn delete(&self, task: &mut Task, key: &Key, done: Option<&Done>) {
        let key = self.number(key);
        let Some(Done::Deleted { existed, revision }) = done else {
            task.writes.push((key, ABSENT));
            return;
        };
        match existed {
            // The delete changed nothing, so the reported revision belongs to an earlier change.
            Some(false) => task.wants.push((key, Want::Is(ABSENT))),
            Some(true) => {
                task.wants.push((key, Want::Present));
                task.writes.push((key, ABSENT));
                task.revision = revision.unwrap_or(UNSEEN);
            }
            None => task.writes.push((key, ABSENT)),
        }
    }

    fn compare(
        &mut self,
        task: &mut Task,
        key: &Key,
        (same, other): (Want, Want),
        new: Option<&Value>,
        done: Option<&Done>,
    ) {
        let key = self.number(key);
        let new = self.intern_option(new);
        let (swapped, revision) = match done {
            Some(Done::Compared { swapped, revision }) => (*swapped, *revision),
            _ => (true, None),
        };
        if swapped {
            task.wants.push((key, same));
            task.writes.push((key, new));
            task.revision = revision.unwrap_or(UNSEEN);
            return;
        }
        task.wants.push((key, other));
        match revision {
            Some(0) => task.wants.push((key, Want::Is(ABSENT))),
            Some(revision) => task.wants.push((key, Want::Revision(revision))),
            None => {}
        }
    }

    fn scan(&mut self, task: &mut Task, op: &Op, done: &Done) {
        let (Op::Scan { from, to, reverse, .. }, Done::Page { items, more, revision }) = (op, done)
        else {
            return;
        };
        let mut found: HashMap<usize, (u32, Option<u64>)> = HashMap::new();
        for (key, value, revision) in items {
            let seen = (self.intern(value), *revision);
            found.insert(self.number(key), seen);
        }
        task.snapshot = *revision;
        // The response covers the whole range. If more items follow, the response covers the range
        // only up to its last item.
        let last = items.last().map(|(key, _, _)| key);
        let covered = |key: &Key| {
            let seen_part = match (more, last) {
                (false, _) => true,
                (true, None) => false,
                (true, Some(last)) => (*reverse && key >= last) || (!*reverse && key <= last),
            };
            seen_part && key >= from && to.as_ref().is_none_or(|to| key < to)
        };
        for (key, number) in &self.sorted {
            let seen = found.get(number).copied();
            if seen.is_none() && !covered(key) {
                continue;
            }
            let (value, revision) = seen.unwrap_or((ABSENT, None));
            see(task, *number, value, revision);
        }
    }
}

fn see(task: &mut Task, key: usize, value: u32, revision: Option<u64>) {
    task.wants.push((key, Want::Is(value)));
    task.wants.extend(revision.map(|revision| match revision {
        // No value has revision 0, so that revision means that the key is absent.
        0 => (key, Want::Is(ABSENT)),
        revision => (key, Want::Revision(revision)),
    }));
}

fn revision_of(done: Option<&Done>) -> u64 {
    match done {
        Some(Done::Written { revision }) => revision.unwrap_or(UNSEEN),
        _ => UNSEEN,
    }
}

fn each_key(operation: &Operation<'_>, mut see: impl FnMut(&Key)) {
    match operation.op {
        Op::Put { key, .. }
        | Op::Get { key, .. }
        | Op::Delete { key }
        | Op::Cas { key, .. }
        | Op::CasRev { key, .. } => see(key),
        Op::Batch { changes } => changes.iter().for_each(|(key, _)| see(key)),
        Op::Scan { .. } => {
            if let Outcome::Ok(Done::Page { items, .. }) = operation.outcome {
                items.iter().for_each(|(key, _, _)| see(key));
            }
        }
        Op::Other { .. } => {}
    }
}
