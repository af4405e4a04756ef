//! The node's part in the directory: it takes the newest table it is told of, does what the table asks of its
//! replicas and of the groups it leads, and, while it leads the directory's group, gives the orders.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::OnceCell;

use bytes::Bytes;

use super::{Departure, Node, Purpose};
use crate::call::{Failure, Reply};
use crate::config::TEXT_MAX;
use crate::event::Event;
use crate::ids::{GroupId, LogSeq, MemberId, RequestId, Revision, Term};
use crate::io::Output;
use crate::registry::genesis::Genesis;
use crate::registry::{
    Ask, Assignment, Change, ChangeRefused, Duty, Limited, Placement, Registration, Replication,
    Standing, Step, Table,
};
use crate::ring::ShardPlacement;
use crate::shard::command::{Command, Expect, Query};
use crate::shard::task::StoreTask;
use crate::time::Instant;
use crate::transaction::coordinator::outcome_of;
use crate::wal::Recovered;
use crate::wal::record::Record;
use crate::wire::message::{AskError, Message};

/// The partition of the directory's group that holds the table, and its key.
const PARTITION: &[u8] = b"directory";
const KEY: &[u8] = b"table";

impl Node {
    /// With each tick: what was asked for and is not in the table yet is asked for again, and the groups that this
    /// member leads go on with their orders.
    pub(super) fn registry_tick(&mut self, now: Instant) {
        if self.config.client {
            return;
        }
        self.note_presence(now);
        self.ask_to_be_registered(now);
        self.follow_orders(now);
        self.consider_version();
        self.registry_due = true;
    }

    /// Now and then one peer is told which table this node has, so that a table that was lost on its way is noticed.
    pub(super) fn compare_tables(&mut self) {
        self.forget_connected_peers();
        let peers = self.connected_members();
        let len = crate::ids::len_u64(peers.len());
        if len > 0 {
            let peer = peers[crate::ids::len_usize(self.rng.below(len))];
            self.send(peer, Message::TableVersion(self.table_version()));
        }
    }

    /// What is known of members that are neither registered nor connected is forgotten: whoever comes on ever new
    /// directories must not fill the memory and the log's checkpoints. They have promised nothing that counts.
    fn forget_connected_peers(&mut self) {
        let (links, table, former) = (&self.links, &self.table, &self.former);
        let is_listed = |id: MemberId| table.as_ref().is_some_and(|t| t.member(id).is_some());
        self.connected_peers.retain(|&id, _| links.has_conn(id));
        if table.is_some() {
            let genesis = self.genesis.as_ref();
            let is_founder = |id| genesis.is_some_and(|genesis| genesis.founder(id).is_some());
            self.boots.retain(|&id, _| {
                let is_known = is_listed(id) || is_founder(id) || former.contains(&id);
                !id.is_joiner() || links.has_conn(id) || is_known
            });
        }
    }

    pub(super) fn table_version(&self) -> u64 {
        self.table.as_ref().map_or(0, |table| table.version)
    }

    /// Who has no link to the director is away, whatever gossip says: replicas live by links, and what cannot be reached
    /// for so long that it is replaced is of no use. Where only these two cannot reach each other that moves more than it had
    /// to, and loses nothing.
    fn note_presence(&mut self, now: Instant) {
        self.controller.on_lead(self.registry_term());
        let Some(table) = self.table.as_ref().filter(|_| self.controller.leads()) else { return };
        for member in &table.members {
            let is_here = member.id == self.me || self.links.conn_of(member.id).is_some();
            self.controller.on_presence(now, member.id, is_here);
        }
    }

    /// The term in which this node leads the directory's group, if it does.
    fn registry_term(&self) -> Option<Term> {
        let raft = self.groups.get(&GroupId::DIRECTORY).map(|group| &group.raft);
        raft.filter(|raft| raft.is_leader()).map(|raft| raft.term())
    }

    /// A step of the director, if this node leads the directory's group. What it asks is asked like any call.
    pub(super) fn drive_controller(&mut self, now: Instant) {
        self.registry_due = false;
        // Who is there is known before anything is judged by it.
        self.note_presence(now);
        if !self.controller.leads() {
            return;
        }
        let Some(genesis) = &self.genesis else { return };
        let replicas = self.replicas_under(self.controller.replication());
        self.controller.drive(now, |table| placed(table, genesis, replicas));
        for (member, reason) in self.controller.take_refused() {
            self.send(member, Message::ChangeRefused(reason));
        }
        let Some(ask) = self.controller.take_ask() else { return };
        let deadline = now + self.config.timers.retry * 10;
        let group = GroupId::DIRECTORY;
        // What it asked before it ceased to lead and leads again may be answered only now, and says nothing about what
        // it has asked since: taken for that, an earlier write would pass off a table that was never written as the
        // directory.
        self.own.asked.retain(|_, purpose| !purpose.is_for_controller());
        match ask {
            Ask::Read => {
                let request = self.own_call(Purpose::ReadTable);
                self.read_registry(now, request, deadline);
            }
            Ask::Write { value, on } => {
                let request = self.own_call(Purpose::WriteTable);
                let (expect, value) = (Expect::Revision(on), Some(Bytes::from(value)));
                let (partition, key) = (PARTITION.into(), KEY.into());
                let command = Command::CompareAndSet { partition, key, expect, value };
                self.router.write(now, request, deadline, group, &command);
            }
        }
    }

    /// Reads the directory's value, linearizably; the answer is for [`Node::take_stored`].
    pub(super) fn read_registry(&mut self, now: Instant, request: RequestId, deadline: Instant) {
        let query = Query::Get { partition: PARTITION.into(), key: KEY.into() };
        self.router.query(now, request, deadline, GroupId::DIRECTORY, query, true);
    }

    /// The number of a new call of the node's own, whose answer comes to `on_own_answers`.
    pub(super) fn own_call(&mut self, purpose: Purpose) -> RequestId {
        let request = RequestId::internal(self.own.next);
        self.own.next += 1;
        self.own.asked.insert(request, purpose);
        request
    }

    /// Answers to calls that the node made of itself.
    pub(super) fn on_own_answers(&mut self, now: Instant) {
        for (request, result) in self.router.take_own() {
            match self.own.asked.remove(&request) {
                Some(Purpose::ReadTable) => self.on_table_read(now, result),
                Some(Purpose::WriteTable) => self.on_table_written(now, &result),
                Some(Purpose::Replication(call)) => self.on_replication_read(now, call, result),
                Some(Purpose::Lease(asked)) => self.leases.on_answer(now, asked, result),
                Some(Purpose::Transaction(asked)) => {
                    self.coordinator.on_reply(now, asked, result);
                }
                Some(Purpose::Chore(asked)) => {
                    self.resolver.on_answer(now, asked, &outcome_of(result));
                }
                Some(Purpose::Claim(asked)) => self.consumer.on_answer(now, asked, result),
                Some(Purpose::Subscription) | None => {}
            }
        }
    }

    /// What a read of the directory has found. The node goes by it, if it is news.
    pub(super) fn take_stored(
        &mut self,
        now: Instant,
        result: Result<Reply, Failure>,
    ) -> Result<(Table, Option<Replication>, Revision), Failure> {
        let (Reply::Value(found), Some(genesis)) = (result?, &self.genesis) else {
            return Err(Failure::Malformed);
        };
        let Some((bytes, revision)) = found else {
            return Ok((Table::of_genesis(genesis), None, Revision(0)));
        };
        let (table, replication) = Table::decode_with(&bytes).map_err(|what| {
            self.peer_fault(None, what);
            Failure::Malformed
        })?;
        self.take_replication(now, replication);
        self.take_table(now, table.clone());
        Ok((table, replication, revision))
    }

    fn on_table_read(&mut self, now: Instant, result: Result<Reply, Failure>) {
        let read = self.take_stored(now, result).ok();
        self.controller.on_read_with(read);
        self.controller.on_version(self.table_version());
        self.registry_due = true;
    }

    fn on_table_written(&mut self, now: Instant, result: &Result<Reply, Failure>) {
        let revision = match result {
            Ok(Reply::Compared { swapped: true, revision }) => Some(*revision),
            Ok(_) | Err(_) => None,
        };
        if let Some(table) = self.controller.on_written(revision) {
            self.take_replication(now, self.controller.replication());
            self.take_table(now, table);
        }
        self.registry_due = true;
    }

    /// What peers say about the directory. To any other message it does nothing.
    pub(super) fn on_registry_message(&mut self, now: Instant, from: MemberId, message: Message) {
        if let Message::Table(table) = message {
            self.on_table(now, from, table);
        } else if let Message::TableVersion(version) = message {
            self.on_table_version(from, version);
        } else if let Message::Register { address, weight } = message {
            if let Some(registration) = self.registration(from, address, weight) {
                self.on_change(from, Change::Register(registration));
            }
        } else if let Message::Leave { force } = message {
            self.on_change(from, Change::Leave { member: from, force });
        } else if let Message::Settled { group, order } = message {
            self.on_change(from, Change::Settle { group, order });
        } else if let Message::ChangeRefused(reason) = message {
            // Answers to a leave; what else is refused was asked for before. One that came to be forced is not refused
            // for what force is for.
            let is_answer = match self.departure {
                Departure::Leaves { force, .. } => {
                    reason == ChangeRefused::LastMember
                        || (reason == ChangeRefused::NoMajority && !force)
                }
                Departure::Stays | Departure::Left => false,
            };
            if is_answer {
                self.departure = Departure::Stays;
                self.stays = Some(reason);
            }
            // Who has left asks for nothing any more but to be forgotten.
            if self.departure != Departure::Left {
                self.event(Event::ChangeRefused { reason });
            }
        }
    }

    /// A member asks the director for something.
    fn on_change(&mut self, from: MemberId, change: Change) {
        if self.controller.leads() {
            self.controller.ask(change);
            self.registry_due = true;
        } else if matches!(change, Change::Settle { .. }) {
            // It is repeated, to whoever leads then.
        } else {
            // Who asks the wrong one learns whom to ask, if it does not know that yet.
            self.send(from, Message::TableVersion(self.table_version()));
        }
    }

    /// A peer's table. It is believed from founders and from who is registered, be it in this very table: a member that
    /// was just born, or was away while all others were replaced, knows none of those who could tell it. Who is not
    /// registered has nothing to tell (see [`Node::on_table_version`]), and could name whomever it likes.
    fn on_table(&mut self, now: Instant, from: MemberId, table: Table) {
        // A member whose genesis a crash has taken may hear of the directory before it has the genesis again.
        let Some(genesis) = &self.genesis else { return };
        if !table.is_of(genesis) {
            return self.peer_fault(Some(from), "a directory that is not this cluster's");
        }
        let is_listed = |table: &Table| table.member(from).is_some();
        let is_known =
            genesis.founder(from).is_some() || self.table.as_ref().is_some_and(is_listed);
        if !is_known && !is_listed(&table) {
            return self.peer_fault(Some(from), "a directory from a member that is in none");
        }
        self.take_table(now, table);
    }

    /// True when others believe what this node says of the directory.
    pub(super) fn may_send_table(&self) -> bool {
        let is_listed = self.table.as_ref().is_some_and(|table| table.member(self.me).is_some());
        is_listed || self.is_initial_member(self.me)
    }

    /// True for those whom the cluster's genesis names.
    pub(super) fn is_initial_member(&self, id: MemberId) -> bool {
        self.genesis.as_ref().is_some_and(|genesis| genesis.founder(id).is_some())
    }

    /// A peer's word of which table it has. Clients, and members that are not registered, only ask.
    pub(super) fn on_table_version(&mut self, from: MemberId, version: u64) {
        // First, so that the peer judges a table by the number that goes with it.
        self.send_replication(from);
        match &self.table {
            Some(table) if table.version > version && self.may_send_table() => {
                let table = table.clone();
                self.send(from, Message::Table(table));
            }
            _ if self.table_version() < version => {
                self.send(from, Message::TableVersion(self.table_version()));
            }
            _ => {}
        }
    }

    /// Takes a table if it is newer than the one this node has; tells the others if this node leads the directory.
    pub(super) fn take_table(&mut self, now: Instant, table: Table) {
        if table.version <= self.table_version() || !table.is_sound() {
            return;
        }
        if self.controller.leads() {
            let peers: Vec<MemberId> = self.links.connected().collect();
            for peer in peers {
                self.send(peer, Message::Table(table.clone()));
            }
        }
        self.event(Event::DirectoryChanged { table: Box::new(table.clone()) });
        if !self.config.client {
            // Before anything that follows from it: a member that knew an older one after its next start could make a
            // replica under an id that it had and dropped.
            self.record_table(&table);
        }
        self.controller.on_version(table.version);
        self.registry_due = true;
        self.ring_due = true;
        self.ready_due = true;
        let before = self.table.replace(table);
        self.take_members(now, before.as_ref());
        if !self.config.client {
            self.do_duties(now);
            self.follow_orders(now);
        }
        self.note_departure();
    }

    /// A batch holds one table, however many came in one turn: the newest, in the place of the first. It is durable as a
    /// whole or not at all, so nothing that followed from an earlier one stands in it without this.
    fn record_table(&mut self, table: &Table) {
        let staged = self.records.iter_mut().find_map(|record| match record {
            Record::Table(staged) => Some(staged),
            Record::Birth { .. }
            | Record::Genesis(_)
            | Record::Founded
            | Record::Released
            | Record::Boot(_)
            | Record::PeerBoot { .. }
            | Record::Vote { .. }
            | Record::Entries { .. }
            | Record::Cut { .. }
            | Record::Checkpoint(_)
            | Record::Replica { .. }
            | Record::Dropped { .. } => None,
        });
        match staged {
            Some(staged) => **staged = table.clone(),
            None => self.records.push(Record::Table(Box::new(table.clone()))),
        }
    }

    /// Names, addresses and links follow the table.
    fn take_members(&mut self, now: Instant, before: Option<&Table>) {
        let table = self.table.clone().expect("just taken");
        for member in before.iter().flat_map(|table| &table.members) {
            // Founders are dialled on: they cannot ask to be let in again, or hear that they have left, where the
            // other side dials. What is known of them stands in the genesis.
            if table.member(member.id).is_none() && !self.is_initial_member(member.id) {
                self.members.remove(&member.id);
                self.links.readdress(now, member.id, None);
            }
            if table.member(member.id).is_none() && member.id.is_joiner() {
                self.former.insert(member.id);
            }
        }
        self.former.retain(|&id| table.member(id).is_none());
        while self.former.len() > FORMER_MAX {
            self.former.pop_first();
        }
        for member in &table.members {
            let known = self.members.get(&member.id).map(|(_, address)| address);
            if known.is_some_and(|known| !known.is_empty() && member.address.is_empty()) {
                continue; // a founder that was named to this node only
            }
            let is_new = known.is_none();
            self.members.insert(member.id, (member.name.clone(), member.address.clone()));
            self.links.readdress(now, member.id, Some(&member.address));
            if is_new && !self.config.client {
                self.note_boot(member.id);
            }
        }
        self.keep_links(now);
        let me = self.me;
        let listed = |table: &Table| table.member(me).is_some();
        // One of the cluster's for the first time: a founder was from the beginning, and one that starts again is
        // when it wakes.
        if self.me.is_joiner() && !self.is_up && listed(&table) {
            self.come_up();
        }
    }

    /// A member's start is remembered from the moment when it may be given replicas, or founds a cluster with this member.
    pub(super) fn note_boot(&mut self, member: MemberId) {
        if let Some(&boot) = self.boots.get(&member) {
            self.records.push(Record::PeerBoot { member, boot });
            self.boots_at = self.log.next_seq();
        }
    }

    /// Makes and drops replicas as the table says.
    pub(super) fn do_duties(&mut self, now: Instant) {
        if !self.bootstrap.is_bootstrapped() || self.awake_at.is_some() {
            return;
        }
        let Some(table) = self.table.clone() else { return };
        let Some(genesis) = self.genesis.clone() else { return };
        let layout = OnceCell::new();
        for assignment in &table.groups {
            let id = assignment.group;
            // What is being dropped is made anew only when the store is done with it.
            if self.dropping.contains(&id) {
                continue;
            }
            let held = self.groups.get(&id).map(|group| group.raft.id());
            match table.duty(id, self.me, held) {
                Duty::Keep => {}
                Duty::Drop => self.drop_replica(id),
                Duty::Make(_) if held.is_some() => self.drop_replica(id),
                // Its application may end any moment: who has left promises nothing any more.
                Duty::Make(_) if self.departure == Departure::Left => {}
                Duty::Make(replica) => {
                    // Before its first entry a group's membership is that of the genesis; this replica learns of
                    // its own part from the log, or with a snapshot.
                    let layout = layout.get_or_init(|| genesis.layout());
                    self.records.push(Record::Replica { group: id, replica });
                    self.add_new_group(now, id, replica, layout);
                }
            }
        }
    }

    /// Forgets a replica: nothing that it promised can be needed any more. Its state goes only when the log durably says
    /// so: a log that was cut and has no state left contradicts itself.
    pub(super) fn drop_replica(&mut self, id: GroupId) {
        let Some(mut group) = self.groups.remove(&id) else { return };
        self.deadlines.remove(&(group.raft.deadline(), id));
        self.persist.memory_bytes -= group.counted_bytes;
        self.proposals_bytes -= group.counted_waiting;
        self.dirty.remove(id);
        for groups in self.unstored.values_mut() {
            groups.remove(id);
        }
        for held in self.held.values_mut() {
            held.retain(|(_, message)| !matches!(message, Message::Raft(raft) if raft.group == id));
        }
        // It says nothing more, not even what it might: its end comes first in this turn's batch.
        self.outputs.0.retain(|output| {
            !matches!(output, Output::Send { message: Message::Raft(raft), .. } if raft.group == id)
        });
        // Its own records of this turn would follow its end in the log.
        self.records.retain(|record| record.group() != Some(id));
        self.records.push(Record::Dropped { group: id });
        for member in group.drop_waiters() {
            self.send(member, Message::NotLeader { group: id, hint: None });
        }
        let asked: Vec<_> = self
            .reads
            .iter()
            .filter(|(_, read)| read.is_waiting_for(id))
            .map(|(&id, _)| id)
            .collect();
        for read in asked {
            let read = self.reads.remove(read).expect("just listed");
            let result = Err(AskError::NotReplica);
            self.send(read.asker, Message::Answer { call: read.call, result });
        }
        for snapshot in self.transfers.end_group(id) {
            self.outputs.0.push(Output::Store(StoreTask::CloseSnapshot { id: snapshot }));
        }
        self.forget_heartbeats(id);
        self.store.remove(&id);
        self.dropping.insert(id);
        self.drops.push_back((self.log.next_seq(), id));
        self.event(Event::LeaderChanged { group: id, term: group.raft.term(), leader: None });
    }

    /// The log says durably which replicas are gone: the store may forget them.
    pub(super) fn drop_states(&mut self, upto: LogSeq) {
        while let Some(&(seq, group)) = self.drops.front()
            && seq <= upto
        {
            self.drops.pop_front();
            self.outputs.0.push(Output::Store(StoreTask::Drop { group }));
        }
    }

    /// The store has forgotten a group: what the table gives this member of it can be made now.
    pub(super) fn on_dropped(&mut self, now: Instant, group: GroupId) {
        self.dropping.remove(&group);
        self.do_duties(now);
        self.note_departure();
    }

    /// A member that was told to go has gone when it is not registered, and what it held is forgotten. It may never
    /// have been registered, or not know that it is by now: what it may have asked for is taken back, and again as often
    /// as it finds itself registered. It takes no replicas then; if it is not there any more, the cluster takes it for
    /// lost later, and nothing is lost with it.
    fn note_departure(&mut self) {
        let is_gone = self.table.as_ref().is_some_and(|table| table.member(self.me).is_none());
        let holds = !self.groups.is_empty() || !self.dropping.is_empty();
        let leaves = matches!(self.departure, Departure::Leaves { .. });
        if leaves && !self.config.client && is_gone && !holds {
            self.departure = Departure::Left;
            self.send_to_registry(Message::Leave { force: false });
            self.event(Event::Left);
        }
    }

    fn forget_heartbeats(&mut self, id: GroupId) {
        for heartbeats in self.heartbeats.values_mut() {
            heartbeats.retain(|beat| beat.group != id);
        }
        for answers in self.heartbeat_responses.values_mut() {
            answers.retain(|answer| answer.group != id);
        }
    }

    /// The groups that this member leads take the next step of their orders.
    fn follow_orders(&mut self, now: Instant) {
        let span = self.config.timers.election_max / 2;
        for group in self.groups.values_mut() {
            group.note_commit(now, span);
        }
        let Some(table) = &self.table else { return };
        let mut settled = Vec::new();
        let mut steps: Vec<Assignment> = Vec::new();
        for assignment in table.groups.iter().filter(|assignment| !assignment.settled) {
            let Some(group) = self.groups.get(&assignment.group) else { continue };
            if !group.raft.is_leader() {
                continue;
            }
            match group.raft.committed_membership() {
                Some(committed) if assignment.is_settled_by(committed) => {
                    settled.push((assignment.group, assignment.order));
                }
                Some(_) => steps.push(assignment.clone()),
                None => {}
            }
        }
        for assignment in steps {
            self.with_group(now, assignment.group, |group, fx| {
                let present = group.raft.membership().clone();
                let is_ready = |replica| {
                    replica == group.raft.id()
                        || (group.has_caught_up(replica) && group.raft.hears(now, replica))
                };
                let (Step::Learn(next) | Step::Switch(next)) =
                    assignment.next_step(&present, is_ready)
                else {
                    return;
                };
                // Refused while a change is under way or leadership is handed over: asked again with the next tick.
                let _ =
                    group.raft.change_membership(now, next.voters, next.learners, next.order, fx);
            });
        }
        for (group, order) in settled {
            self.send_to_registry(Message::Settled { group, order });
        }
    }

    /// To every member that may lead the directory: the one that does takes it up.
    fn send_to_registry(&mut self, message: Message) {
        for member in self.registry_members() {
            self.send(member, message.clone());
        }
    }

    /// The members that may lead the directory.
    pub(super) fn registry_members(&self) -> Vec<MemberId> {
        let assigned = self.table.as_ref().and_then(|table| table.group(GroupId::DIRECTORY));
        let voters: Vec<MemberId> =
            assigned.iter().flat_map(|a| a.replicas()).map(|replica| replica.member).collect();
        if voters.is_empty() { self.connected_members() } else { voters }
    }

    /// A member that is not in the table as it would be says so; one that goes says that.
    fn ask_to_be_registered(&mut self, now: Instant) {
        if !self.bootstrap.is_bootstrapped() {
            return;
        }
        let listed = self.table.as_ref().and_then(|table| table.member(self.me));
        let leaves = match self.departure {
            Departure::Stays => None,
            Departure::Leaves { force, .. } => Some(force),
            // An earlier word of its own may come late, and it is registered after all.
            Departure::Left => Some(false),
        };
        if let Some(force) = leaves {
            let is_asking = listed.is_some_and(|listed| listed.standing != Standing::Leaving);
            // Founders are members before they know of a table.
            if (is_asking || (self.table.is_none() && self.is_initial_member(self.me)))
                && self.is_unheard(now)
            {
                let reason = ChangeRefused::NoMajority;
                (self.departure, self.stays) = (Departure::Stays, Some(reason));
                return self.event(Event::ChangeRefused { reason });
            }
            if is_asking {
                self.send_to_registry(Message::Leave { force });
            }
            return self.note_departure();
        }
        // Without a table nobody knows yet whom to ask, unless this member is none of the founders.
        if self.table.is_none() && self.is_initial_member(self.me) {
            return;
        }
        let (address, weight) = (self.own_address(), self.config.weight);
        let is_as_configured = |listed: &crate::registry::Registered| {
            listed.standing == Standing::Active
                && listed.weight == weight
                && (address.is_empty() || listed.address == address)
        };
        if !listed.is_some_and(is_as_configured) {
            self.send_to_registry(Message::Register { address, weight });
        }
    }

    /// Whether this member asks in vain to be let go: for longer than an election takes no majority of the directory's
    /// voters is connected. It would else leave by surprise, long after, when they are back.
    fn is_unheard(&mut self, now: Instant) -> bool {
        let id = GroupId::DIRECTORY;
        let assigned = self.table.as_ref().and_then(|table| table.group(id));
        let first = || self.genesis.as_ref().map_or(Vec::new(), |g| g.membership(id).voters);
        let voters = assigned.map_or_else(first, |assignment| assignment.voters.clone());
        let is_here = |id: MemberId| id == self.me || self.links.conn_of(id).is_some();
        let here = voters.iter().filter(|voter| is_here(voter.member)).count();
        let is_heard = here * 2 > voters.len();
        let Departure::Leaves { unheard, .. } = &mut self.departure else { return false };
        *unheard = if is_heard { None } else { unheard.or(Some(now)) };
        unheard.is_some_and(|since| now.since(since) >= self.config.timers.election_max * 2)
    }

    pub(super) fn own_address(&self) -> String {
        if !self.config.address.is_empty() {
            return self.config.address.clone();
        }
        // What it was told at this start counts more than where it was at an earlier one.
        let named = self.config.members.iter().find(|(name, _)| *name == self.config.name);
        let known = || self.members.get(&self.me).map(|(_, address)| address.clone());
        named.map(|(_, address)| address.clone()).or_else(known).unwrap_or_default()
    }

    /// What a member that asks to be registered said of itself in its handshake. None when that could not stand in
    /// the table, which goes to everyone.
    pub(super) fn registration(
        &mut self,
        id: MemberId,
        address: String,
        weight: u16,
    ) -> Option<Registration> {
        let connected_peer = self
            .connected_peers
            .get(&id)
            .map(|connected_peer| (connected_peer.name.clone(), connected_peer.birth));
        let (name, birth) = connected_peer.or_else(|| {
            let listed = self.table.as_ref().and_then(|table| table.member(id));
            let listed = listed.map(|listed| (listed.name.clone(), listed.birth));
            // A founder that was forgotten while it was away.
            listed.or_else(|| {
                let mut founders = self.genesis.as_ref()?.members.iter();
                let founder = founders.find(|founder| founder.id == id)?;
                Some((founder.name.clone(), founder.birth))
            })
        })?;
        let is_name = (1..=TEXT_MAX).contains(&name.len()) && !name.contains(char::is_control);
        if !is_name || address.len() > TEXT_MAX || address.contains(char::is_control) {
            self.peer_fault(Some(id), "a name or an address that no member can have");
            return None;
        }
        Some(Registration { id, name, address, birth, weight })
    }

    /// Asks to be let go: what this member holds moves elsewhere, then [`Event::Left`] says that it may be closed for
    /// good. Until then it serves as before. [`Event::ChangeRefused`] says that it may not go; where that is because
    /// others are away ([`ChangeRefused::NoMajority`]), `force` gives those up.
    pub fn leave(&mut self, force: bool) {
        match self.departure {
            // Who asks now has not heard it.
            Departure::Left => self.event(Event::Left),
            Departure::Leaves { force: forced, unheard } => {
                self.departure = Departure::Leaves { force: force || forced, unheard };
            }
            Departure::Stays => {
                self.departure = Departure::Leaves { force, unheard: None };
                self.stays = None;
            }
        }
    }
}

/// Who was registered before this start, as far as starts of those who are not any more are known.
pub(super) fn former(recovered: &Recovered) -> BTreeSet<MemberId> {
    let is_listed =
        |id: MemberId| recovered.table.as_ref().is_some_and(|table| table.member(id).is_some());
    let former = recovered.peers.keys().copied();
    former.filter(|&id| id.is_joiner() && !is_listed(id)).take(FORMER_MAX).collect()
}

/// Former members whose starts are remembered: as many as can be registered at once by default.
const FORMER_MAX: usize = 1024;

/// Where the shards belong, on the members that are to hold replicas.
fn placed(table: &Table, genesis: &Genesis, replicas: u32) -> impl Placement + use<> {
    let placement = ShardPlacement::new(table.active(), genesis.shards, replicas);
    Limited { placement: move |group| placement.replicas(group).to_vec(), replicas }
}
