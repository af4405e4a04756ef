//! Backup and restore of topics and procs.

use alloc::vec::Vec;

use bytes::Bytes;

use super::deliveries::{Retry, Row};
use super::id::is_subscription;
use super::proc_key::ProcKey;
use super::{Extras, Head, TopicRecord, Topics};
use crate::encoding::encode;
use crate::shard::backup::Found;

impl Topics {
    /// Ends all claims and subscriptions. `raise` moves a counter above every value that callers
    /// may have seen. If a proc is shared, its claimed records become due for redelivery at `now`.
    pub(in crate::shard) fn end_claims(&mut self, raise: impl Fn(&mut u64), now: u64) {
        for proc_key in self.procs.keys().cloned().collect::<Vec<ProcKey>>() {
            for (number, claim) in self.deliveries.claims_of(&proc_key, 0).collect::<Vec<_>>() {
                self.deliveries.take_claim(&(proc_key.clone(), number));
                self.deliveries.put_retry((proc_key.clone(), claim.first), claim.returned(now));
            }
            self.deliveries.drop_unacked(&proc_key); // Redundant once `Proc::floor` is raised.
            if let Some(proc) = self.take_proc(&proc_key).and_then(|proc| proc.end_claims(&raise)) {
                self.put_proc(proc_key, proc);
            }
        }
        for (topic, mut head) in (*self.heads).clone() {
            head.arm(0); // An ended subscription may have held back the removal of records.
            self.set_head(&topic, head);
        }
    }
}

impl TopicRecord {
    /// Returns the name that determines the shard of this metadata record. If there is a per-shard
    /// limit on records of this kind, also returns a label for the kind.
    pub(in crate::shard) fn home(&self) -> (&[u8], Option<&'static str>) {
        match self {
            Self::Head(topic, _) => (topic, Some("topics")),
            Self::Proc(proc_key, _) => (proc_key.topic(), Some("procs")),
            Self::Name(name, _) => (name, Some("names of procs")),
            Self::Delivery((proc_key, _), _) | Self::Summary(proc_key, _) => {
                (proc_key.topic(), None)
            }
            Self::Cron((proc_key, _), _) => (proc_key.topic(), Some("schedules")),
        }
    }

    /// Returns the encoded value with its shard times (readings of the shard's clock) mapped
    /// through `moved`, and its real times through `moved_real`. The times of procs and claims are
    /// unchanged, because [`Topics::end_claims`] removes them.
    pub(in crate::shard) fn moved(
        &self,
        moved: impl Fn(u64) -> u64,
        moved_real: impl Fn(u64) -> u64,
    ) -> Vec<u8> {
        match self {
            Self::Head(_, head) => encode(&Head {
                due: head.due.map(&moved),
                extras: Extras {
                    first_dedupe: head.extras.first_dedupe.map(moved_real),
                    ..head.extras
                },
                ..*head
            }),
            Self::Delivery(_, Row::Retry(retry)) => {
                encode(&Retry { due: moved(retry.due), ..*retry })
            }
            Self::Delivery(_, Row::Claim(claim)) => encode(claim),
            Self::Delivery(_, Row::Unacked(order)) => encode(order),
            Self::Summary(_, queue) => encode(&queue.moved(moved)),
            Self::Cron(_, cron) => encode(cron),
            Self::Proc(_, proc) => encode(proc),
            Self::Name(_, topic) => encode(topic),
        }
    }

    /// Returns the topic and its number of scheduled records, if it has any.
    pub(in crate::shard) fn scheduled(self) -> Option<(Bytes, u64)> {
        let Self::Head(name, head) = self else { return None };
        (head.extras.scheduled > 0).then_some((name, head.extras.scheduled))
    }

    /// Returns the topic and the proc of a queue.
    pub(in crate::shard) fn queue(self) -> Option<(Bytes, Bytes)> {
        let Self::Summary(proc_key, _) = self else { return None };
        Some(proc_key.to_names())
    }

    pub(in crate::shard) fn found(self) -> Option<Found<'static>> {
        match self {
            Self::Head(name, head) if head.exists() => {
                let (logs, bytes) = (head.next - head.first, head.bytes - head.removed_bytes);
                Some(Found::Topic { name, logs, bytes })
            }
            Self::Proc(proc_key, _) => {
                let (topic, name) = proc_key.to_names();
                (!is_subscription(&name)).then_some(Found::Proc { name, topic })
            }
            Self::Head(..)
            | Self::Name(..)
            | Self::Delivery(..)
            | Self::Summary(..)
            | Self::Cron(..) => None,
        }
    }
}
