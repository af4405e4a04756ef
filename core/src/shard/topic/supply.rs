//! What a shared proc or a queue can grant, for the choice of the long polls to wake.

use super::Topics;
use super::id::ClaimId;
use super::proc_key::ProcKey;

/// The state of a shared proc that has records to grant.
#[derive(Clone, Copy, Debug)]
pub(in crate::shard) struct Supply {
    pub(in crate::shard) next_claim: ClaimId,
    /// An upper bound on the claims that it can grant now.
    pub(in crate::shard) claims_max: u64,
}

impl Topics {
    /// Returns `None` unless the proc is shared, and would grant a claim at the shard time `now`.
    pub(in crate::shard) fn supply(&self, topic: &[u8], name: &[u8], now: u64) -> Option<Supply> {
        let end = self.heads.get(topic)?.next;
        let proc_key = ProcKey::new(topic, name);
        let proc = self.procs.get(&proc_key).filter(|proc| proc.is_shared())?;
        self.shared_idle(&proc_key, proc, end, now).is_none().then(|| {
            let unclaimed = self
                .lag(&proc_key, proc, end)
                .saturating_sub(self.deliveries.load(&proc_key).pending);
            Supply {
                next_claim: proc.next_claim(),
                claims_max: unclaimed.min(self.room(&proc_key, proc)),
            }
        })
    }
}
