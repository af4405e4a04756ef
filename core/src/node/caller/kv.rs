//! Routes each `KeyAction`, and binds ephemeral keys to this node's leases.

use alloc::boxed::Box;
use alloc::format;
use core::time::Duration;

use bytes::Bytes;

use super::calls::within;
use super::topic::YEAR_3000_MS;
use super::{Caller, Context};
use crate::call::KeyAction;
use crate::config::Limits;
use crate::error::Refused;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{GroupId, RequestId, Token};
use crate::ring::shard_of;
use crate::semaphore::Ephemeral;
use crate::shard::command::{Command, Expect, Query};
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::kv::query::{KeyQuery, MANY_KEYS_MAX};
use crate::shard::transaction::command::Op;
use crate::shard::ttl::{LIFE_MAX, Life};
use crate::shard::{KEY_BYTES_MAX, NAME_BYTES_MAX};
use crate::time::{Instant, nanos};

impl Caller {
    pub(super) fn route_key(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline, group): (RequestId, Instant, GroupId),
        partition: Bytes,
        action: KeyAction,
    ) {
        let (group, query) = match action {
            // These two puts have a command of their own, which an older format already has.
            KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::After(time) }) => {
                let life = Life::For(nanos(time));
                let command = Command::PutLiving { partition, key, value, life };
                return self.router.write(cx.now, request, deadline, group, &command);
            }
            KeyAction::Write(KeyCommand::Put { key, value, expiry: Expiry::WhileUp }) => {
                let write = Ephemeral::Put { partition, key, value };
                return self.await_lease(cx, (request, deadline, group), write);
            }
            KeyAction::Write(mut command) => {
                command.change_expiries(|expiry| fit_to_format(expiry, cx.cluster.version()));
                if command.is_ephemeral() {
                    let write = Ephemeral::Command { partition, command };
                    return self.await_lease(cx, (request, deadline, group), write);
                }
                let command = Command::Key { partition, command };
                return self.router.write(cx.now, request, deadline, group, &command);
            }
            KeyAction::Ttl { key } => (group, KeyQuery::Ttl { key }),
            KeyAction::GetMany { keys } => (group, KeyQuery::Many { keys }),
            KeyAction::GetExpiring { keys } => {
                (group, KeyQuery::Expiring { keys, extensions: Extensions::default() })
            }
            KeyAction::Keys { from, to, limit } => (group, KeyQuery::Keys { from, to, limit }),
            KeyAction::Partitions { shard, from, limit } => {
                (shard, KeyQuery::Partitions { from, limit })
            }
        };
        let query = Query::Key { partition, query: Box::new(query) };
        self.router.query(cx.now, request, deadline, group, query, true);
    }

    /// Defers a write until this node has its lease for ephemeral keys in `group`.
    pub(super) fn await_lease(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline, group): (RequestId, Instant, GroupId),
        write: Ephemeral,
    ) {
        let rng = &mut *cx.rng;
        let holder = || Bytes::from(format!("{:016x}", rng.next()));
        self.leases.put_living(cx.now, request, deadline, group, write, holder);
    }

    /// Continues a write, now that this node holds the lease `token` in `group`.
    pub(super) fn write_with_lease(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline, group): (RequestId, Instant, GroupId),
        write: Ephemeral,
        token: Token,
    ) {
        let command = match write {
            Ephemeral::Put { partition, key, value } => {
                Command::PutLiving { partition, key, value, life: Life::While(token) }
            }
            Ephemeral::Command { partition, mut command } => {
                command.change_expiries(|expiry| expiry.bind(token));
                Command::Key { partition, command }
            }
            Ephemeral::Transaction(mut ops) => {
                for op in &mut ops {
                    if let Op::PutWith { partition, expiry, .. }
                    | Op::IncrementWith { partition, expiry, .. } = op
                        && shard_of(partition, cx.cluster.shards()) == group
                    {
                        expiry.bind(token);
                    }
                }
                return self.commit(cx, request, deadline, ops);
            }
        };
        self.router.write(cx.now, request, deadline, group, &command);
    }
}

/// Validates a call's arguments against the limits, and returns the call's size in bytes.
pub(super) fn check(action: &KeyAction, limits: &Limits) -> Result<usize, Refused> {
    let check_key = |key: &Bytes| within("key", key.len(), limits.key_bytes);
    let check_value = |value: &Bytes| within("value", value.len(), limits.value_bytes);
    let bytes = action.weight();
    match action {
        KeyAction::Write(command) => {
            for (key, value, expiry) in command.writes() {
                check_key(key)?;
                value.map(check_value).transpose()?;
                check_expiry(expiry, key, value)?;
            }
            match command {
                KeyCommand::Put { .. } | KeyCommand::Increment { .. } => Ok(bytes),
                KeyCommand::Expire { expiry, .. } => check_alone(*expiry).map(|()| bytes),
                KeyCommand::CompareAndSet { expect, .. } => {
                    if let Expect::Value(Some(expected)) = expect {
                        check_value(expected)?;
                    }
                    within("compare-and-set (both values)", bytes, limits.batch_bytes)
                }
                KeyCommand::Batch { writes } => {
                    within("batch (operations)", writes.len(), limits.batch_ops)?;
                    within("batch", bytes, limits.batch_bytes)
                }
            }
        }
        KeyAction::Ttl { key } => check_key(key),
        KeyAction::GetMany { keys } | KeyAction::GetExpiring { keys } => {
            within("get of many keys (keys)", keys.len(), MANY_KEYS_MAX)?;
            keys.iter().try_for_each(|key| check_key(key).map(drop))?;
            within("batch", bytes, limits.batch_bytes)
        }
        KeyAction::Keys { from, to, .. } => {
            to.as_ref().map(check_key).transpose()?;
            within("position of a listing", from.len(), POSITION_BYTES_MAX).map(|_| bytes)
        }
        KeyAction::Partitions { from, .. } => {
            within("position of a listing", from.len(), POSITION_BYTES_MAX)
        }
    }
}

/// Until the cluster's format has eviction, a write is sent without its budget.
pub(super) fn fit_to_format(expiry: &mut Expiry, version: u8) {
    if version < format::EVICTION {
        *expiry = expiry.plain();
    }
}

/// Validates the expiry of a write. An increment has no value.
pub(super) fn check_expiry(
    expiry: Expiry,
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<(), Refused> {
    match expiry {
        Expiry::Evictable(evictable) => {
            check_expiry(expiry.plain(), key, value)?;
            evictable.check_size(key, value.map(AsRef::as_ref))
        }
        Expiry::After(time) if time.is_zero() || time > Duration::from_nanos(LIFE_MAX) => {
            Err(Refused::Invalid { what: "a key's TTL must be above zero and at most ten years" })
        }
        Expiry::Lease(_) => Err(Refused::Invalid { what: "an expiry with a lease: use WhileUp" }),
        Expiry::At(YEAR_3000_MS..) => Err(Refused::Invalid {
            what: "an expiry after the year 2999: check the unit of the time",
        }),
        Expiry::Never | Expiry::After(_) | Expiry::WhileUp | Expiry::Keep | Expiry::At(_) => Ok(()),
    }
}

/// Refuses an expiry that only a write of a value can have.
pub(super) fn check_alone(expiry: Expiry) -> Result<(), Refused> {
    let what = "a change of an expiry without a TTL, a time or `Never`: put the key to make it \
                ephemeral";
    if expiry.stands_alone() { Ok(()) } else { Err(Refused::Invalid { what }) }
}

/// The maximum size of the position at which a listing continues: a length byte, a partition name,
/// a key, and one extra byte that places the position after that key.
const POSITION_BYTES_MAX: usize = 1 + NAME_BYTES_MAX + KEY_BYTES_MAX + 1;
