//! Paces large writes.
//!
//! Each *route* (one session with a shard's leader) has at most about [`ROUTE_BYTES`] in flight.
//! Further writes would only queue in the shard's Raft log, where they delay lease renewals, or the
//! leader would refuse them.
//!
//! A connection drops large writes once 80 MiB are queued, and the dropped writes must then be
//! resent. With `limits.calls_bytes` at or below its default of 64 MiB, that cannot happen. With a
//! higher value, all routes also share a limit on the bytes in flight, and further writes wait in
//! their route's queue.

use super::Router;
use super::route::Lane;

impl Router {
    /// The number of further command bytes that a route may put in flight now. The last command may
    /// overshoot this number.
    pub(super) fn room_for(&self, lane: Lane) -> usize {
        if self.calls_bytes <= ROUTE_BYTES {
            return usize::MAX;
        }
        let writes = self.routes.get(&lane).into_iter().flat_map(|route| route.window.values());
        let room = ROUTE_BYTES.saturating_sub(writes.map(|write| write.command.len()).sum());
        let room = room.min(self.shared_room(lane));
        // Lease renewals must not wait for large writes.
        if lane.never_waits { room.max(STEP_BYTES) } else { room }
    }

    /// The number of bytes still available under the limit that all routes share. The limit applies
    /// only if `limits.calls_bytes` is above its default.
    fn shared_room(&self, lane: Lane) -> usize {
        if self.calls_bytes_max <= UNPACED_BYTES || self.calls_bytes <= SHARED_BYTES {
            return usize::MAX;
        }
        let writes = self.routes.values().flat_map(|route| route.window.values());
        let in_flight: usize = writes.map(|write| write.command.len()).sum();
        // Routes with writes in flight may use only half of the limit. The other half is reserved
        // for idle routes.
        let is_busy = self.routes.get(&lane).is_some_and(|route| !route.window.is_empty());
        let most = if is_busy { SHARED_BYTES } else { 2 * SHARED_BYTES };
        most.saturating_sub(in_flight)
    }
}

/// A route sends no further command while it has this number of bytes in flight. This limit exceeds
/// the default maximum value size, so that two values of that size can be in flight together.
const ROUTE_BYTES: usize = 9 << 20;
const UNPACED_BYTES: usize = 64 << 20;
const SHARED_BYTES: usize = 16 << 20;
const STEP_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;
    use core::time::Duration;

    use bytes::Bytes;

    use super::*;
    use crate::config::{Limits, Timers};
    use crate::ids::{GroupId, RequestId, Revision, SessionId};
    use crate::rng::Rng;
    use crate::router::PAUSE;
    use crate::router::tests::OneMember;
    use crate::shard::command::{Command, ItemOutcome, Outcome};
    use crate::time::Instant;
    use crate::wire::message::Message;

    #[test]
    fn a_burst_above_the_default_is_sent_in_parts_and_completely() {
        let limits = Limits { calls_bytes: 1 << 30, ..Limits::default() };
        send_burst(&limits, (24, 12), 2 * SHARED_BYTES + (5 << 20));
    }

    #[test]
    fn a_burst_to_one_shard_is_sent_in_parts_and_completely() {
        send_burst(&Limits::default(), (12, 1), ROUTE_BYTES + (4 << 20));
    }

    /// Sends puts of 4 MiB over several shards, and asserts that at most `most` bytes are in
    /// flight.
    fn send_burst(limits: &Limits, (puts, shards): (u32, u32), most: usize) {
        let mut router = Router::new(Timers::default(), limits, Rng::new(1));
        let (mut now, mut replies) = (Instant(1), Vec::new());
        let (partition, key, value) = (Bytes::new(), Bytes::new(), vec![0; 4 << 20].into());
        let put = Command::Put { partition, key, value };
        for n in 1..=puts {
            let deadline = now + Duration::from_secs(60);
            router.write(now, RequestId(n.into()), deadline, GroupId(1 + n % shards), &put);
        }
        for _ in 0..20 {
            let (mut sent, mut bytes) = (Vec::new(), 0);
            router.drive(now, &OneMember, &mut sent, &mut replies);
            router.check();
            assert!(
                router.deadline().is_none_or(|due| due > now),
                "a waiting route must not busy-loop"
            );
            for (to, message) in sent {
                if let Message::Open { group, nonce } = message {
                    router.on_opened(now, to, group, nonce, SessionId(1));
                } else if let Message::Propose { group, session, commands, .. } = message {
                    bytes += commands.iter().map(|(_, command)| command.len()).sum::<usize>();
                    let done = || ItemOutcome::Done(Outcome::Written { revision: Revision(1) });
                    let outcomes = commands.iter().map(|(seq, _)| (*seq, done())).collect();
                    router.on_proposed(now, to, group, session, outcomes, &mut replies);
                }
            }
            assert!(bytes <= most, "{bytes} bytes at once");
            now = now + PAUSE;
        }
        assert_eq!((replies.len(), router.len()), (usize::try_from(puts).unwrap(), 0));
    }
}
