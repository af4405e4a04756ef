//! Anti-entropy: syncs of whole views, and probes of dead members.
//!
//! Datagrams carry recent updates. A sync delivers the updates that were lost in gossip, or that
//! could not cross a network split. Two members first compare a hash of the whole view. If the
//! hashes differ, the members compare the hashes of 64 buckets, and then exchange the entries of
//! the buckets that differ. In an idle cluster a sync costs one hash.

use alloc::vec::Vec;

use super::member::State;
use super::merge::Via;
use super::queries::Why;
use super::table::{Entry, bucket_of};
use super::wire::{BUCKETS, Body, Claim, SyncMessage, Update};
use super::{Membership, Phase};
use crate::encoding;
use crate::ids::MemberId;
use crate::time::Instant;

impl Membership {
    pub(super) fn drive_sync(&mut self, t: Instant) {
        if self.next_sync <= t {
            self.next_sync = t + self.config.sync_interval;
            let partner = self.table.draw(&mut self.rng, 1, self.me);
            if let Some(&partner) = partner.first() {
                self.compare_with(partner);
            }
        }
        if self.next_grave <= t {
            self.next_grave = t + self.config.dead_probe_interval;
            self.probe_the_dead(t);
        }
    }

    pub(super) fn compare_with(&mut self, partner: MemberId) {
        self.counters.syncs += 1;
        self.out.syncs.push((partner, SyncMessage::Digest { hash: self.table.digest() }));
    }

    /// Starts a sync as soon as a stream to `member` is connected, whether or not the two members
    /// know each other.
    pub fn on_connected(&mut self, now: Instant, member: MemberId) {
        self.clock(now);
        match self.phase {
            Phase::Running => {
                self.compare_with(member);
                self.notify_suspect(member);
            }
            Phase::Waiting | Phase::Leaving { .. } | Phase::Gone => {}
        }
    }

    /// Notifies a suspect of the suspicion over a stream, if a stream is open, and requests the
    /// suspect's own entry in return. This is Lifeguard's buddy system, for use when datagrams
    /// fail. An ordinary sync would not work: the hashes do not distinguish a suspect from an alive
    /// member, so they would be equal.
    pub(super) fn notify_suspect(&mut self, member: MemberId) {
        let entry = self.table.get(member);
        let Some(entry) = entry.filter(|entry| entry.state() == State::Suspect) else { return };
        let updates = records(member, entry).map(Claim::to_update).collect();
        let requested = u8::try_from(bucket_of(member)).into_iter().collect();
        self.out.syncs.push((member, SyncMessage::Records { updates, wanted: requested }));
    }

    /// Pings a dead member, which may only have been on the other side of a split. The ping carries
    /// the update that declares the member dead, so that the member can refute it.
    fn probe_the_dead(&mut self, t: Instant) {
        let Some(member) = self.table.next_grave(&mut self.rng) else { return };
        let Some((address, _)) = self.reach(member) else { return };
        let seq = self.send(address, Some(member), Body::Ping { to: member.into() }, &[]);
        self.ask(t, seq, Some(member), Why::Other);
    }

    /// Handles a sync message from a stream that has completed its handshake.
    pub fn on_sync(&mut self, now: Instant, from: MemberId, message: SyncMessage) {
        let t = self.clock(now);
        match self.phase {
            Phase::Running => {}
            Phase::Waiting | Phase::Leaving { .. } | Phase::Gone => return,
        }
        match message {
            SyncMessage::Digest { hash } => {
                if hash != self.table.digest() {
                    let hashes = self.table.buckets().to_vec();
                    self.out.syncs.push((from, SyncMessage::Buckets { hashes }));
                }
            }
            SyncMessage::Buckets { hashes } => {
                if hashes.len() != BUCKETS {
                    self.counters.malformed += 1;
                    return;
                }
                let own = self.table.buckets();
                let differing = (0..BUCKETS).filter(|&bucket| own[bucket] != hashes[bucket]);
                let requested: Vec<u8> = differing.filter_map(|b| u8::try_from(b).ok()).collect();
                if !requested.is_empty() {
                    self.send_records(from, &requested, requested.clone());
                }
            }
            SyncMessage::Records { updates, wanted: requested } => {
                let parts_exist = requested.iter().all(|part| usize::from(*part) < BUCKETS);
                if !parts_exist || !updates.iter().all(Update::check) {
                    self.counters.malformed += 1;
                    return;
                }
                for update in &updates {
                    update.with_claim(|claim| self.learn(t, claim, Via::Stream(from)));
                }
                if !requested.is_empty() {
                    self.send_records(from, &requested, Vec::new());
                }
            }
        }
    }

    /// Sends the entries of the buckets in `parts`, in messages of bounded size. The last message
    /// requests the buckets in `requested` in return.
    fn send_records(&mut self, to: MemberId, parts: &[u8], requested: Vec<u8>) {
        let mut updates = Vec::new();
        let mut bytes = 0;
        for (id, entry) in self.table.iter() {
            if !parts.iter().any(|part| usize::from(*part) == bucket_of(id)) {
                continue;
            }
            for update in records(id, entry).map(Claim::to_update) {
                bytes += encoding::encoded_len(&update);
                updates.push(update);
            }
            if bytes >= self.config.sync_bytes {
                bytes = 0;
                let updates = core::mem::take(&mut updates);
                self.out.syncs.push((to, SyncMessage::Records { updates, wanted: Vec::new() }));
            }
        }
        self.out.syncs.push((to, SyncMessage::Records { updates, wanted: requested }));
    }
}

/// The updates that describe a member in a sync: its profile if the member is alive or suspect, and
/// its state unless the member is alive.
fn records(id: MemberId, entry: &Entry) -> impl Iterator<Item = Claim<'_>> {
    let profile = entry.profile_update(id).filter(|_| entry.is_present());
    let state = entry.state_update(id).filter(|_| entry.state() != State::Alive);
    profile.into_iter().chain(state)
}
