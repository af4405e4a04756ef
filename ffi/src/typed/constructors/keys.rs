//! The constructors for partitions and transactions.

use super::{Constructor, START, call, condition, lasting};
use crate::header::args::{RING_ARG_MAX, RING_ARG_MIN};
use crate::header::keys::*;
use crate::header::mirror::RING_ARG_MAX_BYTES;
use crate::header::types::*;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Reads a key, or fails with RING_NOT_FOUND.
    libring_op_get(partition: Text = Partition, key: Data = Key)
        => call(RING_OP_GET, Shape::Value).options(&[&[LOCAL.at(Flag(RING_LOCAL))]]);

    /// Reads keys from one snapshot. The `value` of a missing key is NULL.
    libring_op_get_many(partition: Text = Partition, keys: Keys = Several, count: Length = Several)
        => call(RING_OP_GET_MANY, Shape::Values);

    /// Sets a key.
    libring_op_put(partition: Text = Partition, key: Data = Key, value: Data = Value)
        => call(RING_OP_PUT, Shape::Revision).step(RING_STEP_PUT).options(&[EXPIRY, KEEP]);

    /// Deletes a key.
    libring_op_delete(partition: Text = Partition, key: Data = Key)
        => call(RING_OP_DELETE, Shape::Deleted).step(RING_STEP_DELETE);

    /// Sets a key that has this revision (0: is missing), or fails with RING_CONFLICT.
    libring_op_compare_and_set(
        partition: Text = Partition, key: Data = Key, revision: Natural = Expect,
        value: Data = Value
    ) => call(RING_OP_CAS, Shape::Revision).options(&[EXPIRY, KEEP]);

    /// Sets a key that has the expected value.
    libring_op_compare_value_and_set(
        partition: Text = Partition, key: Data = Key, expected: Data = Compare, value: Data = Value
    ) => call(RING_OP_CAS, Shape::Revision).flags(&[Flag(RING_IF_VALUE)]).options(&[EXPIRY, KEEP]);

    /// Deletes a key that has this revision.
    libring_op_compare_and_delete(
        partition: Text = Partition, key: Data = Key, revision: Natural = Expect
    ) => call(RING_OP_CAS, Shape::Nothing).flags(&[Flag(RING_REMOVE)]);

    /// Deletes a key that has the expected value.
    libring_op_compare_value_and_delete(
        partition: Text = Partition, key: Data = Key, expected: Data = Compare
    ) => call(RING_OP_CAS, Shape::Nothing).flags(&[Flag(RING_IF_VALUE), Flag(RING_REMOVE)]);

    /// Applies puts and deletes of one partition atomically. Its puts share one budget.
    libring_op_batch(owned: Ops = Several, count: Length = Several)
        => call(RING_OP_BATCH, Shape::Revision);

    /// Adds to a decimal counter. Bounds apply only in a transaction.
    libring_op_increment(partition: Text = Partition, key: Data = Key, amount: Integer = Amount)
        => call(RING_OP_INCREMENT, Shape::Sum)
            .step(RING_STEP_INCREMENT)
            .options(&[EXPIRY, &[MIN.at(Arg(RING_ARG_MIN)), MAX.at(Arg(RING_ARG_MAX))]]);

    /// Reads the expiry of a key.
    libring_op_ttl(partition: Text = Partition, key: Data = Key) => call(RING_OP_TTL, Shape::Ttl);

    /// Changes only the expiry of a key. A missing key is RING_NOT_FOUND, except in a step.
    libring_op_expire(partition: Text = Partition, key: Data = Key)
        => EXPIRE.options(&[TIMED, &[BUDGET], CONDITION]).requires(&[TTL_MS, EXPIRES_AT_MS]);

    /// Removes the expiry of a key. A missing key is RING_NOT_FOUND, except in a step.
    libring_op_persist(partition: Text = Partition, key: Data = Key)
        => EXPIRE.options(&[CONDITION]);

    /// Reads a range of keys from one snapshot.
    libring_op_scan(partition: Text = Partition)
        => call(RING_OP_SCAN, Shape::Keys).options(&[
            RANGE,
            &[LIMIT.at(Limit), REVERSE.at(Flag(RING_REVERSE)), LOCAL.at(Flag(RING_LOCAL))],
        ]);

    /// Follows the changes of a range.
    libring_op_watch(partition: Text = Partition)
        => lasting(RING_OP_WATCH, Shape::Changes)
            .options(&[RANGE, &[AFTER_REVISION.at(Expect).with(Flag(RING_AFTER))], START]);

    /// Deletes a range of keys, in batches.
    libring_op_delete_range(partition: Text = Partition)
        => call(RING_OP_DELETE_RANGE, Shape::Count).options(&[RANGE]).requires(&[PREFIX, FROM, TO]);

    /// Deletes all keys, in batches.
    libring_op_clear(partition: Text = Partition) => call(RING_OP_DELETE_RANGE, Shape::Count);

    /// Describes a partition, and counts its keys.
    libring_op_info(partition: Text = Partition) => call(RING_OP_INFO, Shape::PartitionReport);

    /// Lists the partitions that have keys.
    libring_op_partitions()
        => call(RING_OP_PARTITIONS, Shape::Names)
            .options(&[&[PREFIX.at(Partition), LIMIT.at(Limit), CURSOR.at(Key)]]);

    /// Commits steps atomically. The ids are those of its records and jobs.
    libring_op_atomic(owned: Ops = Several, count: Length = Several)
        => call(RING_OP_TRANSACT, Shape::Ids);

    /// Requires that a key has this revision (0: is missing).
    libring_op_expect(partition: Text = Partition, key: Data = Key, revision: Natural = Expect)
        => condition(RING_STEP_EXPECT);

    /// Requires that a key has this value.
    libring_op_expect_value(partition: Text = Partition, key: Data = Key, value: Data = Value)
        => condition(RING_STEP_EXPECT).flags(&[Flag(RING_IF_VALUE)]);

    /// Requires that a range has `count` keys, and none changed after `revision`.
    libring_op_expect_range(
        partition: Text = Partition, count: Count = Limit, revision: Natural = Expect
    ) => condition(RING_STEP_EXPECT_RANGE).options(&[RANGE]);
}

const EXPIRE: Constructor = call(RING_OP_EXPIRE, Shape::Revision).step(RING_STEP_EXPIRE);

const EXPIRY: &[Accepted] =
    &[TTL_MS.at(TtlNs), EXPIRES_AT_MS.at(AtMs), EPHEMERAL.at(WriteFlag(RING_WHILE_UP)), BUDGET];
const TIMED: &[Accepted] = &[TTL_MS.at(TtlNs), EXPIRES_AT_MS.at(AtMs)];
const BUDGET: Accepted = MAX_BYTES.at(Arg(RING_ARG_MAX_BYTES));
const CONDITION: &[Accepted] = &[IF_REVISION.at(Expect)];
const KEEP: &[Accepted] = &[KEEP_TTL.at(WriteFlag(RING_KEEP_TTL))];
pub(super) const RANGE: &[Accepted] =
    &[PREFIX.at(Key).with(Flag(RING_PREFIX)), FROM.at(Key), TO.at(Value)];
