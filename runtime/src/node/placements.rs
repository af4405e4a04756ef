//! Placements of the hash ring that the clients of one process share.
//!
//! A placement takes 256 KiB and several milliseconds to compute, and a client needs a new one each
//! time it gains or loses a member. Without sharing, a process with a thousand clients would stall
//! for seconds. Members compute their own placements, so that they never wait for another node.

use std::collections::VecDeque;
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use ring_core::ids::MemberId;
use ring_core::ring::Placement;

use crate::sys::locks::Mutex;

/// Recently used placements, oldest first.
#[derive(Debug)]
struct Recent(VecDeque<Arc<Placement>>);

/// Returns the placement of a set of members and weights.
pub(super) fn shared(set: Vec<(MemberId, u16)>) -> Arc<Placement> {
    static RECENT: Mutex<Recent> = Mutex::new(Recent(VecDeque::new()));
    static OWNER: AtomicU32 = AtomicU32::new(0);
    // A child of `fork()` may have inherited the lock without the thread that holds it.
    let owner = OWNER.compare_exchange(0, process::id(), Ordering::Relaxed, Ordering::Relaxed);
    if owner.is_err_and(|owner| owner != process::id()) {
        return Arc::new(Placement::new(set));
    }
    // The lock is held during the computation, because all clients need the result at once.
    RECENT.lock().get(set)
}

impl Recent {
    fn get(&mut self, set: Vec<(MemberId, u16)>) -> Arc<Placement> {
        let found = self.0.iter().position(|placement| placement.is_of(set.iter().copied()));
        let found = found.and_then(|at| self.0.remove(at));
        if found.is_none() && self.0.iter().all(|placement| Arc::strong_count(placement) == 1) {
            // The clients that used these placements have closed.
            self.0.clear();
        }
        if self.0.len() == RECENT_MAX {
            self.0.pop_front();
        }
        let placement = found.unwrap_or_else(|| Arc::new(Placement::new(set)));
        self.0.push_back(Arc::clone(&placement));
        placement
    }
}

/// Enough for every majority of five members.
const RECENT_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placements_are_shared_and_bounded() {
        let set = |id| vec![(MemberId(id), 1)];
        let mut recent = Recent(VecDeque::new());
        let first = recent.get(set(1));
        for id in 2..20 {
            assert!(recent.get(set(id)).is_of(set(id)));
            assert!(Arc::ptr_eq(&first, &recent.get(set(1))));
        }
        assert_eq!(recent.0.len(), RECENT_MAX);
        drop(first);
        recent.get(set(20));
        assert_eq!(recent.0.len(), 1);
    }
}
