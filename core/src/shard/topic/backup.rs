//! Topics and procs in a backup, and in the cluster that is founded from it.

use alloc::vec::Vec;

use bytes::Bytes;

use super::id::is_subscription;
use super::{TopicRecord, Topics};
use crate::shard::backup::Found;
use crate::shard::key;

impl Topics {
    /// Ends all claims and subscriptions. `raise` moves a counter past all that callers may know.
    pub(in crate::shard) fn end_claims(&mut self, raise: impl Fn(&mut u64)) {
        for both in self.procs.keys().cloned().collect::<Vec<Bytes>>() {
            if let Some(proc) = self.take_proc(&both).and_then(|proc| proc.end_claims(&raise)) {
                self.put_proc(both, proc);
            }
        }
        for (topic, mut head) in (*self.heads).clone() {
            head.arm(0); // A subscription may have kept its logs.
            self.set_head(&topic, head);
        }
    }
}

impl TopicRecord {
    pub(in crate::shard) fn found(self) -> Option<Found<'static>> {
        match self {
            Self::Head(name, head) if head.next > 0 => {
                let (logs, bytes) = (head.next - head.first, head.bytes - head.removed_bytes);
                Some(Found::Topic { name, logs, bytes })
            }
            Self::Proc(both, _) => {
                let (topic, name) = key::split_name(&both).filter(|n| !is_subscription(n.1))?;
                Some(Found::Proc { name: both.slice_ref(name), topic: both.slice_ref(topic) })
            }
            Self::Head(..) | Self::Name(..) => None,
        }
    }
}
