//! The constructors for semaphores, locks and elections.

use super::{Constructor, call, condition, lasting, untimed};
use crate::header::args::RING_ARG_CREATE;
use crate::header::types::*;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Acquires an exclusive lock, or fails with RING_TAKEN after the wait.
    libring_op_lock(name: Name = Partition)
        => ACQUIRE.flags(&[MoreFlag(RING_EXCLUSIVE)]).options(&[LEASE, PUBLISHED]);

    /// Acquires a shared lock.
    libring_op_lock_shared(name: Name = Partition)
        => ACQUIRE.flags(&[MoreFlag(RING_SHARED)]).options(&[LEASE, PUBLISHED]);

    /// Acquires a permit of a semaphore.
    libring_op_acquire(name: Name = Partition)
        => ACQUIRE.options(&[LEASE, PUBLISHED, &[PERMITS.at(Limit)]]);

    /// Campaigns until this node leads the election.
    libring_op_elect(name: Name = Partition, value: Data = Value)
        => ACQUIRE.flags(&[MoreFlag(RING_LEAD)]).options(&[LEASE]);

    /// Follows the leader of an election.
    libring_op_observe(name: Name = Partition) => lasting(RING_OP_OBSERVE, Shape::Leaders);

    /// Releases a lease. As a step, it also requires that the lease is held.
    libring_op_release(lease: Lease = Several) => RELEASE;

    /// Releases the lease of a named holder. Outside a transaction, token 0 means any.
    libring_op_release_as(name: Name = Partition, holder: SomeData = Key, token: Natural = Expect)
        => RELEASE;

    /// Extends a lease, by default to 10 s from now.
    libring_op_renew(lease: Lease = Several) => RENEW;

    /// Extends the lease of a named holder.
    libring_op_renew_as(name: Name = Partition, holder: SomeData = Key, token: Natural = Expect)
        => RENEW;

    /// Requires that a lease is held.
    libring_op_expect_held(lease: Lease = Several) => condition(RING_STEP_EXPECT_HELD);

    /// Requires that a named holder has its lease.
    libring_op_expect_held_as(
        name: Name = Partition, holder: SomeData = Key, token: Natural = Expect
    ) => condition(RING_STEP_EXPECT_HELD);

    /// Creates a semaphore.
    libring_op_semaphore_create(name: Name = Partition, permits: Positive = Limit)
        => call(RING_OP_CREATE, Shape::Nothing);

    /// Changes the number of permits of a semaphore. `count` is the previous number.
    libring_op_semaphore_resize(name: Name = Partition, permits: Positive = Limit)
        => call(RING_OP_RESIZE, Shape::Count).options(&[&[PERMITS.at(Arg(RING_ARG_CREATE))]]);

    /// Removes a semaphore.
    libring_op_semaphore_destroy(name: Name = Partition) => call(RING_OP_DESTROY, Shape::Nothing);

    /// Describes and counts the holders.
    libring_op_holders(name: Name = Partition) => call(RING_OP_HOLDERS, Shape::CountedReport);

    /// Describes the semaphores with the most waiters.
    libring_op_contended() => call(RING_OP_HOLDERS, Shape::Report);
}

const ACQUIRE: Constructor = untimed(RING_OP_ACQUIRE, Shape::Lease);
const RELEASE: Constructor = call(RING_OP_RELEASE, Shape::Nothing).step(RING_STEP_RELEASE);
const RENEW: Constructor = call(RING_OP_RENEW, Shape::Lease).options(&[DURATION]);

const DURATION: &[Accepted] = &[TTL_MS.at(LeaseNs)];
const LEASE: &[Accepted] = &[
    WAIT_MS.at(AcquireWaitNs),
    TTL_MS.at(LeaseNs),
    HOLDER.at(Key),
    MANUAL_RENEWAL.at(MoreFlag(RING_BY_HAND)),
];
const PUBLISHED: &[Accepted] = &[HOLDER_VALUE.at(Value)];
