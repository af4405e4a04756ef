//! Fuzzes the store thread with committed entries of arbitrary content.
//!
//! - An entry is applied, or the store reports that it cannot continue (as for an entry of a later
//!   version). Nothing panics.
//! - Two stores that apply the same entries agree on the outcomes and the digest, however the
//!   entries are batched.
//! - A reopened store has the same state, and gives the same responses about topics and keys.

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use ring_core::format;
use ring_core::ids::{
    GroupId, LogIndex, MemberId, ReadId, ReplicaId, Revision, Seq, SessionId, Term,
};
use ring_core::raft::message::{Entry, EntryBody, Membership, Replica};
use ring_core::shard::backup::command::BackupStep;
use ring_core::shard::command::{
    Answer, Change, Command, Expect, Item, ItemOutcome, Payload, Query,
};
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::shard::transaction::command::{Op, TransactionCommand, TxnId};
use ring_core::shard::{PAYLOAD_VERSION, Worker};
use ring_core::store::MemoryStore;

use crate::world::limits;
use crate::{keys, topics};

/// The Raft group to which all entries belong.
pub const GROUP: GroupId = GroupId(1);

/// The backup ids to choose from. There are enough to exceed the limit on concurrent backups per
/// shard. Id 0 is the most frequent, so that several steps concern the same backup.
pub const BACKUPS: [u64; 8] = [0, 0, 0, 0, 1, 2, 3, 4];

/// See the [module](self).
pub fn run(data: &[u8]) {
    // An input that is too short is ignored.
    let _ = try_run(&mut Unstructured::new(data));
}

fn try_run(u: &mut Unstructured<'_>) -> Result<()> {
    let queries = [topics::query(u)?, topics::query(u)?, keys::query(u)?];
    let mut entries = Vec::new();
    let mut term = 1;
    let mut cuts = Vec::new();
    while !u.is_empty() && entries.len() < 64 {
        term += u64::from(u.ratio(1, 8)?);
        cuts.push(u.ratio(1, 3)?);
        let index = LogIndex(u64::try_from(entries.len()).expect("few") + 1);
        entries.push(Entry { index, term: Term(term), body: body(u)? });
    }
    let one_by_one = apply(entries.iter().map(|entry| vec![entry.clone()]).collect(), &queries);
    let mut tasks: Vec<Vec<Entry>> = Vec::new();
    for (entry, cut) in entries.into_iter().zip(cuts) {
        match tasks.last_mut() {
            Some(task) if !cut => task.push(entry),
            _ => tasks.push(vec![entry]),
        }
    }
    let cut_otherwise = apply(tasks, &queries);
    if !one_by_one.failed && !cut_otherwise.failed {
        assert_eq!(one_by_one, cut_otherwise, "the split into tasks makes no difference");
    }
    assert_eq!(one_by_one.failed, cut_otherwise.failed, "both stores fail, or neither");
    Ok(())
}

#[derive(Debug, PartialEq)]
struct Applied {
    outcomes: Vec<Vec<ItemOutcome>>,
    digest: u64,
    failed: bool,
}

fn apply(tasks: Vec<Vec<Entry>>, queries: &[Query]) -> Applied {
    let mut worker = worker();
    let (mut outcomes, mut digest, mut failed) = (Vec::new(), 0, false);
    for entries in tasks {
        let mut done = Vec::new();
        worker.run([StoreTask::Apply { group: GROUP, entries, answers: true }], &mut done);
        for done in done {
            match done {
                StoreDone::Applied { outcomes: more, digest: now, .. } => {
                    outcomes.extend(more);
                    digest = now;
                }
                StoreDone::Failed { .. } => failed = true,
                other => panic!("unexpected result of an apply: {other:?}"),
            }
        }
    }
    if !failed {
        // Backup snapshots do not survive a reopen, so these responses are not compared.
        ask(&mut worker, &BACKUPS.map(|id| Query::Backup { id, after: Bytes::new() }));
        let states = worker.states();
        let mut again = Worker::new(worker.store().clone(), &limits()).expect("a valid store");
        assert_eq!(again.1, states, "a reopened store has the same state");
        assert_eq!(
            ask(&mut worker, queries),
            ask(&mut again.0, queries),
            "the responses are the same"
        );
    }
    Applied { outcomes, digest, failed }
}

/// Returns the responses to those queries that do not wait.
fn ask(worker: &mut Worker<MemoryStore>, queries: &[Query]) -> Vec<Answer> {
    let task = |(n, query)| StoreTask::Read {
        read: ReadId(n),
        group: GROUP,
        peer: None,
        query,
        wall_ms: 0,
        stamp: 0,
    };
    let mut done = Vec::new();
    worker.run((1..).zip(queries.iter().cloned()).map(task), &mut done);
    while done.pop_if(|done| *done == StoreDone::Unfinished).is_some() {
        worker.run([StoreTask::Step], &mut done);
    }
    let answer = |done| match done {
        StoreDone::Read { answer, .. } => Some(answer),
        StoreDone::Locked { .. } | StoreDone::Deferred { .. } => None,
        other => panic!("unexpected result of a query: {other:?}"),
    };
    done.into_iter().filter_map(answer).collect()
}

/// Creates a store worker that holds the group and no data.
#[must_use]
pub fn worker() -> Worker<MemoryStore> {
    let (mut worker, _) = Worker::new(MemoryStore::new(), &limits()).expect("an empty store");
    let replica = |id| Replica { id: ReplicaId(id), member: MemberId(id) };
    let voters = vec![replica(1), replica(2), replica(3)];
    let membership = Membership { voters, ..Membership::default() };
    worker.run([StoreTask::Create { group: GROUP, membership }], &mut Vec::new());
    worker
}

/// Generates the body of an entry, usually a valid one.
pub fn body(u: &mut Unstructured<'_>) -> Result<EntryBody> {
    Ok(match u.int_in_range(0..=9)? {
        0 => EntryBody::Noop,
        1 => EntryBody::Membership(Box::new(membership(u)?)),
        2 => {
            let len = usize::from(u.arbitrary::<u8>()?).min(u.len());
            EntryBody::Data(Bytes::copy_from_slice(u.bytes(len)?))
        }
        _ => EntryBody::Data(payload(u)?),
    })
}

/// Generates a membership with arbitrary voters and learners, which may be invalid.
pub fn membership(u: &mut Unstructured<'_>) -> Result<Membership> {
    let mut replicas = || -> Result<Vec<Replica>> {
        let mut replicas = Vec::new();
        for _ in 0..u.int_in_range(0..=3)? {
            let (id, member) = (u.int_in_range(0..=8)?, u.int_in_range(0..=4)?);
            replicas.push(Replica { id: ReplicaId(id), member: MemberId(member) });
        }
        Ok(replicas)
    };
    Ok(Membership { voters: replicas()?, outgoing: replicas()?, learners: replicas()?, order: 1 })
}

fn payload(u: &mut Unstructured<'_>) -> Result<Bytes> {
    let mut items = Vec::new();
    for _ in 0..u.int_in_range(0..=4)? {
        items.push(if u.ratio(1, 4)? {
            let (member, nonce) = (MemberId(u.int_in_range(0..=3)?), u.int_in_range(0..=3)?);
            Item::Open { member, nonce }
        } else {
            let command = command(u)?;
            Item::Command {
                session: SessionId(u.int_in_range(0..=4)?),
                seq: Seq(number(u, 12)?),
                first: Seq(number(u, 12)?),
                command,
            }
        });
    }
    let version = match u.int_in_range(0..=31)? {
        0 => u.arbitrary()?,
        1..=3 => format::AUTOMATIC,
        4..=6 => format::PREVIOUS,
        _ => PAYLOAD_VERSION,
    };
    let stamp = number(u, 1 << 40)?;
    let payload: Payload<Bytes> = Payload { version, stamp, items };
    // The wall clock of a new leader may be days ahead, or behind.
    let wall_ms = if u.ratio(1, 4)? { number(u, 1 << 29)? } else { number(u, 8)? };
    Ok(payload.encode(wall_ms))
}

/// Generates a number that is usually at most `max`, and sometimes arbitrary.
fn number(u: &mut Unstructured<'_>, max: u64) -> Result<u64> {
    if u.ratio(1, 16)? { u.arbitrary() } else { u.int_in_range(0..=max) }
}

/// Generates an encoded command, or occasionally raw bytes.
pub fn command(u: &mut Unstructured<'_>) -> Result<Bytes> {
    let mut short = || -> Result<Bytes> {
        let len = usize::from(u.int_in_range::<u8>(0..=5)?).min(u.len());
        Ok(Bytes::copy_from_slice(u.bytes(len)?))
    };
    let (partition, key, value) = (short()?, short()?, short()?);
    let command = match u.int_in_range(0..=27)? {
        0 => Command::Skip,
        1 => Command::Put { partition, key, value },
        2 => Command::Delete { partition, key },
        3 => {
            let expect = Expect::Revision(Revision(number(u, 8)?));
            Command::CompareAndSet { partition, key, expect, value: Some(value) }
        }
        4 => {
            let expect = Expect::Value(u.arbitrary::<bool>()?.then(|| value.clone()));
            Command::CompareAndSet { partition, key, expect, value: None }
        }
        5 => {
            let change = |value| Change { key: key.clone(), value };
            Command::Batch { partition, changes: vec![change(Some(value)), change(None)] }
        }
        6 => return Ok(value),
        7..=10 | 23 | 24 => topics::command(u)?,
        20..=22 => Command::Backup { id: *u.choose(&BACKUPS)?, step: backup_step(u)? },
        25.. => keys::command(u)?,
        _ => Command::Transaction(step(u, partition, key, value)?),
    };
    Ok(Bytes::from(postcard::to_vec(&command).expect("encoding succeeds")))
}

/// Generates a backup step.
pub fn backup_step(u: &mut Unstructured<'_>) -> Result<BackupStep> {
    u.choose(&[BackupStep::Hold, BackupStep::Pin, BackupStep::Keep, BackupStep::End]).copied()
}

/// Generates a transaction step. There are few transaction ids, so that several steps concern the
/// same transaction.
fn step(
    u: &mut Unstructured<'_>,
    partition: Bytes,
    key: Bytes,
    value: Bytes,
) -> Result<TransactionCommand<Bytes>> {
    let (group, session) = (GroupId(u.int_in_range(0..=9)?), SessionId(u.int_in_range(0..=4)?));
    let txn = TxnId { group, session, number: number(u, 3)? };
    let mut ops = Vec::new();
    for _ in 0..u.int_in_range(0..=3)? {
        let (partition, key, value) = (partition.clone(), key.clone(), value.clone());
        let revision = Revision(number(u, 8)?);
        ops.push(match u.int_in_range(0..=10)? {
            0 => Op::Put { partition, key, value },
            1 => Op::Delete { partition, key },
            2 => Op::Expect { partition, key, expect: Expect::Revision(revision) },
            3..=7 => topics::op(u)?,
            8 | 9 => keys::op(u)?,
            _ => {
                let (to, keys) = (u.arbitrary::<bool>()?.then_some(value), u.int_in_range(0..=2)?);
                Op::ExpectRange { partition, from: key, to, keys, revision }
            }
        });
    }
    Ok(match u.int_in_range(0..=6)? {
        0 => TransactionCommand::Transact { ops },
        1 => TransactionCommand::Prepare { txn, patience: number(u, 1 << 32)?, ops },
        2 => TransactionCommand::Decide { txn, others: vec![GroupId(u.int_in_range(0..=9)?)], ops },
        3 => TransactionCommand::Resolve { txn, commits: u.arbitrary()? },
        4 => TransactionCommand::Inquire { txn },
        5 => TransactionCommand::Forget { txns: vec![txn] },
        _ => TransactionCommand::Reserve { partition, time: number(u, 1 << 30)? },
    })
}
