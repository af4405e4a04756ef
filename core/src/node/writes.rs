//! The leader's side of writes: admits sessions and commands, and stages them for the next entry.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::admin_calls::AdminCalls;
use super::peers::Peers;
use super::replicas::Replicas;
use super::space::{Space, Verdict, exhausted_disk, proposal_bytes_max};
use super::wal::Wal;
use crate::config::Limits;
use crate::disk::DiskFull;
use crate::encoding::encode;
use crate::ids::{GroupId, MemberId, Seq, SessionId};
use crate::io::Output;
use crate::shard::PAYLOAD_VERSION;
use crate::shard::command::{Command, version_of};
use crate::wire::message::Message;

/// The parts that decide on a write, and where its responses go. The replica keeps all its state.
pub(super) struct Writes<'a> {
    pub(super) wall_ms: u64,
    /// The cluster's format.
    pub(super) format: u8,
    pub(super) limits: &'a Limits,
    pub(super) space: &'a mut Space,
    pub(super) admin_calls: &'a mut AdminCalls,
    pub(super) replicas: &'a mut Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) wal: &'a mut Wal,
    pub(super) out: &'a mut Vec<Output>,
}

impl Writes<'_> {
    pub(super) fn on_open(&mut self, from: MemberId, id: GroupId, nonce: u64) {
        let bytes_max = self.room_for(id);
        if !self.replicas.get(&id).is_some_and(|group| group.serves_writes()) {
            return self.answer_not_leader(from, id);
        }
        self.send_disk_notice(from, id);
        let has_room = self.space.has_room_for_item(id, &self.replicas[&id], self.wal);
        let group = self.replicas.get_mut(&id).expect("this member leads the group");
        if !(has_room && group.stage_open(from, nonce, bytes_max)) {
            self.send(from, Message::Busy { group: id });
        }
        self.replicas.mark_dirty(id);
    }

    pub(super) fn on_propose(
        &mut self,
        from: MemberId,
        id: GroupId,
        session: SessionId,
        first: Seq,
        commands: Vec<(Seq, Bytes)>,
    ) {
        let bytes_max = self.room_for(id);
        if !self.replicas.get(&id).is_some_and(|group| group.serves_writes()) {
            return self.answer_not_leader(from, id);
        }
        self.send_disk_notice(from, id);
        let mut refused: Option<(Vec<Seq>, Box<DiskFull>)> = None;
        for mut command in commands {
            // The command needs a newer cluster version than this member knows. The sender retries
            // later, and by then this member should have learned of the upgrade.
            if self.format < PAYLOAD_VERSION && version_of(&command.1) > self.format {
                self.send(from, Message::Busy { group: id });
                break;
            }
            if command.1.len() > COMMAND_BYTES_MAX {
                self.peers.report_fault(
                    Some(from),
                    "a command too large for a Raft append",
                    self.out,
                );
                break;
            }
            let view = (self.space.members(self.peers), &*self.wal, &*self.replicas);
            let (verdict, is_paced) = self.space.admit(id, &mut command.1, view);
            match verdict {
                Verdict::Accept => {}
                Verdict::Refuse(full) => {
                    refused.get_or_insert((Vec::new(), full)).0.push(command.0);
                    command.1 = Bytes::from(encode(&Command::<Bytes>::Skip));
                }
                Verdict::Delay | Verdict::Compact(_) => {
                    if let Verdict::Compact(bytes_min) = verdict {
                        self.wal.request_compaction(bytes_min);
                    }
                    self.send(from, Message::Busy { group: id });
                    break;
                }
            }
            self.admin_calls.note_command(
                (self.wall_ms, self.peers, self.out),
                from,
                (session, command.0),
                &command.1,
            );
            let group = self.replicas.get_mut(&id).expect("this member leads the group");
            // Large commands leave room for small ones, such as lease renewals.
            let reserve = if command.1.len() >= SMALL_RESERVE / 4 { SMALL_RESERVE } else { 0 };
            let staged = group.staged().0;
            if !group.stage_command(
                from,
                session,
                first,
                command,
                bytes_max.saturating_sub(reserve),
            ) {
                // Staging the remaining commands would leave a gap. The router resends all
                // unanswered commands.
                self.send(from, Message::Busy { group: id });
                break;
            }
            // A repeated command is not staged again.
            if is_paced && group.staged().0 > staged {
                self.space.on_cancellation_staged(id, group.raft.log().last_index().next());
            }
        }
        if let Some((seqs, full)) = refused {
            self.send(from, Message::DiskFull { group: id, session, seqs, full });
        }
        self.replicas.mark_dirty(id);
    }

    /// The bytes of proposals that a group may hold, given the usage of the other groups.
    fn room_for(&self, id: GroupId) -> usize {
        let own = self.replicas.get(&id).map_or(0, |group| group.counted().proposals);
        // Count the bytes that the local disk has not stored yet. A quorum of other members can
        // commit without this disk, so nothing else would apply backpressure.
        let unstored = usize::try_from(self.wal.unstored_bytes()).unwrap_or(usize::MAX);
        let held =
            (self.replicas.proposal_bytes() - own).saturating_add(unstored.saturating_sub(own));
        self.limits
            .proposal_bytes
            .min(proposal_bytes_max(self.space.members(self.peers)))
            .saturating_sub(held)
    }

    /// Names the disk that will make a caller's write to a led group time out, if there is one.
    fn send_disk_notice(&mut self, caller: MemberId, id: GroupId) {
        let members = self.space.members(self.peers);
        if !members.are_disks_normal()
            && let Some(full) = exhausted_disk(members, &self.replicas[&id])
        {
            let session = SessionId(0);
            self.send(caller, Message::DiskFull { group: id, session, seqs: Vec::new(), full });
        }
    }

    fn answer_not_leader(&mut self, to: MemberId, group: GroupId) {
        let leader = self.replicas.get(&group).and_then(|group| group.raft.leader());
        let hint = leader.map(|leader| leader.member).filter(|&member| member != self.peers.me());
        self.send(to, Message::NotLeader { group, hint });
    }

    fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message, self.out);
    }
}

/// Maximum size of a command, which must fit in one message together with its entry.
const COMMAND_BYTES_MAX: usize = 14 << 20;
/// The part of `proposal_bytes` that is reserved for small commands.
const SMALL_RESERVE: usize = 1 << 20;
