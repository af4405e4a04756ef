//! The registered operations that have not ended, with their indexes.

use std::sync::Arc;

use ring_core::ordered::{OrdMap, OrdSet};

use super::policy::{Cancel, Effect, Limit, Policy};
use super::ticket::Ticket;
use crate::queue::Queue;

#[derive(Default)]
pub(super) struct Table {
    all: OrdMap<u64, Entry>,
    /// The operations that end with their queue, by its address. A host may give each operation its
    /// own queue, so freeing one must not examine the operations of the others.
    by_queue: OrdSet<(usize, u64)>,
    requests: usize,
    lasting: usize,
    /// Whether the node has stopped, so that nothing would end a new operation.
    pub(super) is_sealed: bool,
}

pub(super) struct Entry {
    pub(super) ticket: Ticket,
    pub(super) policy: Policy,
    pub(super) stage: Stage,
}

pub(super) enum Stage {
    /// The operation's work is being begun, and cannot be cancelled yet.
    Beginning {
        is_cancelled: bool,
    },
    Running(Arc<dyn Cancel>),
}

impl Table {
    pub(super) fn insert(&mut self, entry: Entry) {
        if let Some(limit) = entry.policy.limit {
            *self.count(limit) += 1;
        }
        self.by_queue.extend(entry.key_by_queue());
        self.all.insert(entry.ticket.id, entry);
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.all.remove(&id)?;
        if let Some(limit) = entry.policy.limit {
            *self.count(limit) -= 1;
        }
        if let Some(key) = entry.key_by_queue() {
            self.by_queue.remove(&key);
        }
        Some(entry)
    }

    pub(super) fn get(&mut self, id: u64) -> Option<&mut Entry> {
        self.all.get_mut(&id)
    }

    pub(super) fn count(&mut self, limit: Limit) -> &mut usize {
        match limit {
            Limit::Requests => &mut self.requests,
            Limit::Lasting => &mut self.lasting,
        }
    }

    pub(super) fn ids(&self, matches: impl Fn(Policy) -> bool) -> Vec<u64> {
        self.all.iter().filter(|(_, entry)| matches(entry.policy)).map(|(&id, _)| id).collect()
    }

    pub(super) fn ids_of_queue(&self, queue: &Queue) -> Vec<u64> {
        let queue = address(queue);
        self.by_queue.range((queue, 0)..=(queue, u64::MAX)).map(|&(_, id)| id).collect()
    }
}

impl Entry {
    fn key_by_queue(&self) -> Option<(usize, u64)> {
        let queue = self.ticket.queue().filter(|_| self.policy.effect != Effect::Write)?;
        Some((address(queue), self.ticket.id))
    }
}

fn address(queue: &Queue) -> usize {
    std::ptr::from_ref(queue).addr()
}
