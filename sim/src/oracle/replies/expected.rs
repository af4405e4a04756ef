//! Translates each action into what the node must do for it, independently of core's routing.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{
    Action, BackupAction, Call, ClaimRequest, Consistency, KeyAction, Reply, SemaphoreAction,
    TopicAction, TransactionAction,
};
use ring_core::extensions::Extensions;
use ring_core::ids::{CursorId, GroupId, MemberId, Token};
use ring_core::shard::command::{Command, Query, Scan, Watch};
use ring_core::shard::kv::command::{Expiry, KeyCommand};
use ring_core::shard::kv::query::KeyQuery;
use ring_core::shard::semaphore::command::{
    Acquire, SemaphoreCommand, SemaphoreOutcome, SemaphoreQuery,
};
use ring_core::shard::topic::command::{Ending, ProcOp, ProcStep, TopicCommand, TopicOp};
use ring_core::shard::topic::id::ClaimId;
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;
use ring_core::shard::ttl::Life;

use super::Oracle;
use super::jobs::without_details;
use crate::coverage::CoveragePoint;
use crate::oracle::transaction::without_budget;
use crate::world::net::nanos;

/// The work that a call requires.
#[derive(Debug)]
pub(super) enum Expected {
    /// One command, without budgets. The lease of an ephemeral key is not filled in.
    Write(Command<Bytes>),
    /// One query. The cursor of a scan is not filled in.
    Read {
        query: Query,
        is_local: bool,
    },
    ScanNext {
        cursor: CursorId,
        limit: u32,
    },
    ScanClose(CursorId),
    Watch(Watch),
    Acquire {
        acquire: Acquire<Bytes>,
        wait: Duration,
    },
    Transaction(Vec<Op<Bytes>>),
    /// A transaction that the node builds around one operation on a proc.
    ProcChange {
        topic: Bytes,
        name: Bytes,
        op: ProcOp<Bytes>,
    },
    Claim(ClaimRequest),
    Status(MemberId),
    /// `serial` is the serial number of the stored setting when the call began.
    Replication {
        set: Option<u32>,
        serial: u64,
    },
    /// A call that has only one possible reply.
    Constant(Reply),
}

impl Oracle {
    /// The group that a call is addressed to, and the work that it requires.
    pub(super) fn expected_of(&self, call: &Call) -> (GroupId, Expected) {
        let Call { deadline: _, partition: name, action } = call;
        let partition = Bytes::copy_from_slice(name.as_bytes());
        let read = |query, consistency| Expected::Read {
            query,
            is_local: consistency == Consistency::Local,
        };
        let replication = |set| {
            let setting = self.stored().next().and_then(|(_, setting)| setting);
            Expected::Replication { set, serial: setting.map_or(0, |setting| setting.serial) }
        };
        let (shard, expected) = match action.clone() {
            Action::Put { key, value } => write(Command::Put { partition, key, value }),
            Action::Delete { key } => write(Command::Delete { partition, key }),
            Action::CompareAndSet { key, expect, value } => {
                write(Command::CompareAndSet { partition, key, expect, value })
            }
            Action::Batch { changes } => write(Command::Batch { partition, changes }),
            Action::Get { key, consistency } => {
                (None, read(Query::Get { partition, key }, consistency))
            }
            Action::Scan { from, to, reverse, limit, consistency } => {
                let scan = Scan { partition, from, to, reverse, limit, cursor: CursorId(0) };
                (None, read(Query::Scan(Box::new(scan)), consistency))
            }
            Action::ScanNext { cursor, limit } => (None, Expected::ScanNext { cursor, limit }),
            Action::ScanClose { cursor } => (None, Expected::ScanClose(cursor)),
            Action::Watch { from, to, after, limit } => {
                (None, Expected::Watch(Watch { partition, from, to, after, limit, wait: true }))
            }
            Action::Info => query(None, Query::Info { partition }),
            Action::Key(action) => of_key(partition, action),
            Action::Semaphore(action) => of_semaphore(partition, action),
            Action::Topic(action) => of_topic(partition, action),
            Action::Transaction(TransactionAction::Commit { ops }) => {
                (None, Expected::Transaction(ops.into_iter().map(without_budget).collect()))
            }
            Action::Transaction(TransactionAction::Open { shard }) => {
                query(Some(shard), Query::Transactions)
            }
            Action::Backup { shard, id, action: BackupAction::Step(step) } => {
                (Some(shard), Expected::Write(Command::Backup { id, step }))
            }
            Action::Backup { shard, id, action: BackupAction::Read { after } } => {
                query(Some(shard), Query::Backup { id, after })
            }
            Action::Status { member } | Action::Leave { member, force: _ } => {
                (None, Expected::Status(member))
            }
            Action::Replication => (None, replication(None)),
            Action::SetReplication { replicas } => (None, replication(Some(replicas))),
        };
        let home = match matches!(action, Action::Semaphore(_) | Action::Topic(_)) {
            true => self.answers.home_of_name(name),
            false => self.home_of(name),
        };
        (shard.unwrap_or(home), expected)
    }
}

impl Expected {
    /// If two overlapping calls share a name or a token, returns the coverage points for an overlap
    /// on one node and on two nodes.
    pub(super) fn overlap(&self, other: &Self) -> Option<[CoveragePoint; 2]> {
        fn both<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
            one.is_some() && one == other
        }
        if let (Self::Acquire { acquire: one, .. }, Self::Acquire { acquire: two, .. }) =
            (self, other)
        {
            let is_shared = (&one.name, &one.holder) == (&two.name, &two.holder);
            return is_shared.then_some([CoveragePoint::HolderOnOne, CoveragePoint::HolderOnTwo]);
        }
        if both(self.token(), other.token()) {
            Some([CoveragePoint::TokenOnOne, CoveragePoint::TokenOnTwo])
        } else if both(self.claim(), other.claim()) {
            Some([CoveragePoint::ClaimOnOne, CoveragePoint::ClaimOnTwo])
        } else if both(self.dedupe_key(), other.dedupe_key()) {
            Some([CoveragePoint::DedupeOnOne, CoveragePoint::DedupeOnTwo])
        } else {
            both(self.proc_name(), other.proc_name())
                .then_some([CoveragePoint::ProcOnOne, CoveragePoint::ProcOnTwo])
        }
    }

    fn token(&self) -> Option<Token> {
        let Self::Write(Command::Semaphore(
            SemaphoreCommand::Renew { token, .. }
            | SemaphoreCommand::Release { token: Some(token), .. },
        )) = self
        else {
            return None;
        };
        Some(*token)
    }

    fn claim(&self) -> Option<(&Bytes, ClaimId)> {
        let (Self::Write(Command::Proc { topic, step: ProcStep::Extend { id, .. }, .. })
        | Self::ProcChange {
            topic,
            op:
                ProcOp::Ack(id)
                | ProcOp::Reclaim(id)
                | ProcOp::Return { id, .. }
                | ProcOp::End { id, .. },
            ..
        }) = self
        else {
            let Self::Transaction(ops) = self else { return None };
            let Op::Topic { topic, op: TopicOp::Proc { op: ProcOp::Ack(id), .. } } = ops.first()?
            else {
                return None;
            };
            return Some((topic, *id));
        };
        Some((topic, *id))
    }

    fn dedupe_key(&self) -> Option<(&Bytes, &Bytes)> {
        let Self::Write(Command::Topic { topic, command: TopicCommand::Publish { dedupe, .. } }) =
            self
        else {
            return None;
        };
        Some((topic, &dedupe.as_ref()?.key))
    }

    fn proc_name(&self) -> Option<&Bytes> {
        let Self::ProcChange { name, .. } = self else { return None };
        self.claim().is_none().then_some(name)
    }
}

/// The shard that an action names, if any, and the action's work.
type Addressed = (Option<GroupId>, Expected);

fn write(command: Command<Bytes>) -> Addressed {
    (None, Expected::Write(command))
}

fn query(shard: Option<GroupId>, query: Query) -> Addressed {
    (shard, Expected::Read { query, is_local: false })
}

fn of_key(partition: Bytes, action: KeyAction) -> Addressed {
    let (shard, asked) = match action {
        KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::After(time) }) => {
            let life = Life::For(nanos(time));
            return write(Command::PutLiving { partition, key, value, life });
        }
        KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::WhileUp }) => {
            let life = Life::While(Token(0));
            return write(Command::PutLiving { partition, key, value, life });
        }
        KeyAction::Write(mut command) => {
            command.change_expiries(|expiry| *expiry = expiry.plain());
            return write(Command::Key { partition, command });
        }
        KeyAction::Ttl { key } => (None, KeyQuery::Ttl { key }),
        KeyAction::GetMany { keys } => (None, KeyQuery::Many { keys }),
        KeyAction::GetExpiring { keys } => {
            (None, KeyQuery::Expiring { keys, extensions: Extensions::default() })
        }
        KeyAction::Keys { from, to, limit } => (None, KeyQuery::Keys { from, to, limit }),
        KeyAction::Partitions { shard, from, limit } => {
            (Some(shard), KeyQuery::Partitions { from, limit })
        }
    };
    query(shard, Query::Key { partition, query: Box::new(asked) })
}

fn of_semaphore(name: Bytes, action: SemaphoreAction) -> Addressed {
    let write = |command| write(Command::Semaphore(command));
    let query = |shard, asked| query(shard, Query::Semaphore(asked));
    match action {
        SemaphoreAction::Create { permits } => write(SemaphoreCommand::Create { name, permits }),
        SemaphoreAction::Destroy => write(SemaphoreCommand::Destroy { name }),
        SemaphoreAction::Resize { permits, create } => {
            let extensions = Extensions::default();
            write(SemaphoreCommand::Resize { name, permits, create, extensions })
        }
        SemaphoreAction::Renew { holder, token, lease } => {
            write(SemaphoreCommand::Renew { name, holder, token, lease: nanos(lease) })
        }
        SemaphoreAction::Release { holder, token } => {
            write(SemaphoreCommand::Release { name, holder, token })
        }
        // The check LEASE covers the effect of `keep`.
        SemaphoreAction::Acquire { holder, want, lease, wait, keep: _, value } => {
            let (lease, waits) = (nanos(lease), !wait.is_zero());
            let acquire = Acquire { name, holder, want, lease, waits, value };
            (None, Expected::Acquire { acquire, wait })
        }
        SemaphoreAction::Read => query(None, SemaphoreQuery::Read { name }),
        SemaphoreAction::Leader { known } => query(None, SemaphoreQuery::Leader { name, known }),
        SemaphoreAction::Busiest { shard } => query(Some(shard), SemaphoreQuery::Busiest),
        SemaphoreAction::InUse { shard, from } => {
            query(Some(shard), SemaphoreQuery::InUse { from })
        }
        SemaphoreAction::ReleaseAll | SemaphoreAction::Cancel(_) => {
            (None, Expected::Constant(Reply::Semaphore(SemaphoreOutcome::Released)))
        }
    }
}

fn of_topic(topic: Bytes, action: TopicAction) -> Addressed {
    match action {
        TopicAction::Write(command) => write(Command::Topic { topic, command }),
        TopicAction::Ask {
            query: TopicQuery::Job { query: JobQuery::WorkerStarted | JobQuery::WorkerStopped, .. },
            ..
        } => {
            let noted = TopicAnswer::Job(Box::new(JobAnswer::Noted));
            (None, Expected::Constant(Reply::TopicAnswer(Box::new(noted))))
        }
        TopicAction::Ask { query: asked, shard } => {
            query(shard, Query::Topic { topic, query: Box::new(asked) })
        }
        TopicAction::Extend { name, id, time } => {
            write(Command::Proc { topic, name, step: ProcStep::Extend { id, time: nanos(time) } })
        }
        TopicAction::Job { name, command } => {
            write(without_details(Command::Job { topic, name, command }))
        }
        TopicAction::Proc { name, op } => (None, Expected::ProcChange { topic, name, op }),
        TopicAction::Fail { name, id, delay, error: _ } => {
            let op = ProcOp::End { id, ending: Ending::Fail { delay: delay.map(nanos) } };
            (None, Expected::ProcChange { topic, name, op })
        }
        TopicAction::ClaimWith { wish: request, given: _, ahead: _ } => {
            (None, Expected::Claim(request))
        }
        TopicAction::Cancel(_) | TopicAction::Close => (None, Expected::Constant(Reply::Committed)),
    }
}
