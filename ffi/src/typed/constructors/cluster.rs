//! The constructors for membership, the ring and requests.

use super::{Constructor, NO_CODE, call, lasting, untimed};
use crate::header::types::*;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Lists the members. `member_id` is this node.
    libring_op_members()
        => untimed(RING_OP_MEMBERS, Shape::Members)
            .options(&[&[WITH_CLIENTS.at(Flag(RING_WITH_CLIENTS))]]);

    /// Follows the node's events from now on.
    libring_op_events() => untimed(NO_CODE, Shape::Events);

    /// Describes a member (0: this one).
    libring_op_status(member_id: Natural = Target) => call(RING_OP_STATUS, Shape::MemberReport);

    /// Reads this node's metrics, in the text format of Prometheus.
    libring_op_metrics() => call(RING_OP_METRICS, Shape::Text);

    /// Returns the verdict of `ring status`. An outage is a verdict, not a failure.
    libring_op_verdict() => call(RING_OP_VERDICT, Shape::Verdict);

    /// Waits until this node is connected to a majority, and has caught up.
    libring_op_wait_until_ready() => lasting(RING_OP_WAIT_UNTIL_READY, Shape::Nothing);

    /// Reads the id of the cluster.
    libring_op_cluster_id() => untimed(RING_OP_CLUSTER_ID, Shape::ClusterId);

    /// Adds an address at which to look for members.
    libring_op_join(address: Name = Value) => call(RING_OP_JOIN, Shape::Nothing);

    /// Requests that a member (0: this one) leave. It then emits RING_EV_LEFT or RING_EV_STAYS.
    libring_op_leave(member_id: Natural = Target)
        => call(RING_OP_LEAVE, Shape::MemberReport).options(&[&[FORCE.at(Flag(RING_FORCE))]]);

    /// Reads the number of replicas of each shard.
    libring_op_replication() => call(RING_OP_REPLICATION, Shape::Count);

    /// Sets the number of replicas of each shard.
    libring_op_set_replication(replicas: Positive = Limit)
        => call(RING_OP_SET_REPLICATION, Shape::Nothing);

    /// Switches to a new data format, after which no member can be rolled back.
    libring_op_finalize_upgrade(format: Positive = Limit)
        => call(RING_OP_FINALIZE_UPGRADE, Shape::Nothing);

    /// Lists the owner of a key, and its successors.
    libring_op_owners(key: Data = Key, count: Positive = Limit)
        => untimed(RING_OP_OWNERS, Shape::Owners);

    /// Lists the owner of a slot, and its successors.
    libring_op_slot_owners(slot: Slot = Target, count: Positive = Limit)
        => untimed(RING_OP_SLOT_OWNERS, Shape::Owners);

    /// Reports the new owner when a key moves away from this member, and ends.
    libring_op_track(key: Data = Key)
        => untimed(RING_OP_TRACK, Shape::Moves).options(&[&[WITH_SUCCESSOR.at(Flag(RING_NEXT))]]);

    /// Reports when a key moves to this member, and ends.
    libring_op_replica(key: Data = Key) => untimed(RING_OP_REPLICA, Shape::Moves);

    /// Sends a request to the owner of a key.
    libring_op_request(key: Data = Key, route: Name = Route, body: Data = Value) => REQUEST;

    /// Sends a request to a member.
    libring_op_request_to(member_id: Natural = Target, route: Name = Route, body: Data = Value)
        => REQUEST.flags(&[Flag(RING_TO_MEMBER)]);

    /// Sends a request to the leader of a partition.
    libring_op_partition_request(
        partition: Text = Partition, route: Name = Route, body: Data = Value
    ) => REQUEST.flags(&[Flag(RING_TO_LEADER)]);

    /// Receives the requests of a route.
    libring_op_handle(route: Name = Route) => HANDLE;

    /// Receives the requests of all routes without a handler.
    libring_op_handle_rest() => HANDLE.flags(&[Flag(RING_REST)]);

    /// Responds to a request. RING_CANCELLED: the caller no longer waits.
    libring_op_respond(request: Request = Several, body: Data = Value)
        => untimed(RING_OP_RESPOND, Shape::Nothing).options(&[&[HEADER.at(Headers)]]);

    /// Responds with an error, which the caller gets as RING_HANDLER_ERROR.
    libring_op_respond_error(request: Request = Several, code: Count = Code, message: Text = Value)
        => untimed(RING_OP_RESPOND, Shape::Nothing).flags(&[Flag(RING_ERROR)]);

    /// Declares that all handlers exist, which ends the effect of RING_HOLD.
    libring_op_serve() => untimed(RING_OP_SERVE, Shape::Nothing);

    /// Leaves the ring before a close, so that new requests go to other members.
    libring_op_drain() => untimed(RING_OP_DRAIN, Shape::Nothing);
}

const REQUEST: Constructor = call(RING_OP_REQUEST, Shape::Response).options(&[&[
    HEADER.at(Headers),
    ONCE.at(Flag(RING_ONCE)),
    ONE_WAY.at(Flag(RING_ONE_WAY)),
]]);
const HANDLE: Constructor =
    untimed(RING_OP_HANDLE, Shape::Requests).options(&[&[BACKLOG.at(Limit)]]);
