"""Names a call and its subject in the library's format, for errors that have no message."""

from __future__ import annotations

from typing import Final

from libring._native.values import Op
from libring._ring import ffi, lib


def describe(op: Op) -> str:
    """For example `put in "users"`."""
    c = op.c
    if c.n_procs:
        view = c.procs[0].name if c.procs[0].name.len else c.procs[0].topic
    elif c.op == lib.RING_OP_COMMIT and c.n_logs:
        view = c.logs[0].name
    elif c.n_steps:
        view = c.steps[0].partition
    elif c.route.len:
        view = c.route
    else:
        view = c.key if c.op in BY_KEY else c.partition
    call = CALLS.get(c.op, "call")
    if not view.len:
        return call.rpartition("|")[0] or call
    subject = ffi.buffer(view.ptr, view.len)[:].decode(errors="replace")
    return f'{call.replace("|", " ")} "{repr(subject)[1:-1]}"'


# The name of each call for error messages. The text after "|" is omitted if there is no subject.
CALLS: Final = {
    lib.RING_OP_GET: "get|in",
    lib.RING_OP_PUT: "put|in",
    lib.RING_OP_DELETE: "delete|in",
    lib.RING_OP_CAS: "compare-and-set|in",
    lib.RING_OP_BATCH: "batch|in",
    lib.RING_OP_SCAN: "scan|of",
    lib.RING_OP_WATCH: "watch|of",
    lib.RING_OP_INFO: "info|of",
    lib.RING_OP_STATUS: "status",
    lib.RING_OP_OWNERS: "owners|of key",
    lib.RING_OP_SLOT_OWNERS: "owners of a slot",
    lib.RING_OP_CLUSTER_ID: "id of the cluster",
    lib.RING_OP_MEMBERS: "list of members",
    lib.RING_OP_LEAVE: "leave",
    lib.RING_OP_REQUEST: "request|to route",
    lib.RING_OP_HANDLE: "handler|of route",
    lib.RING_OP_TRACK: "track|of key",
    lib.RING_OP_REPLICA: "replica|of key",
    lib.RING_OP_METRICS: "metrics",
    lib.RING_OP_JOIN: "join",
    lib.RING_OP_SERVE: "serve",
    lib.RING_OP_DRAIN: "drain",
    lib.RING_OP_ACQUIRE: "acquire|of",
    lib.RING_OP_RENEW: "renew|of a lease on",
    lib.RING_OP_RELEASE: "release|of a lease on",
    lib.RING_OP_CREATE: "create|of semaphore",
    lib.RING_OP_DESTROY: "destroy|of semaphore",
    lib.RING_OP_HOLDERS: "read of the holders|of",
    lib.RING_OP_OBSERVE: "observe|of election",
    lib.RING_OP_TRANSACT: "transaction|on",
    lib.RING_OP_REPLICATION: "read of the number of replicas",
    lib.RING_OP_SET_REPLICATION: "change of the number of replicas",
    lib.RING_OP_COMMIT: "commit|to topic",
    lib.RING_OP_RANGE: "range|of topic",
    lib.RING_OP_TAIL: "tail|of topic",
    lib.RING_OP_TOPICS: "info|of topic",
    lib.RING_OP_GC: "gc|of topic",
    lib.RING_OP_RETAIN: "retain|of topic",
    lib.RING_OP_PROC_CREATE: "create|of proc",
    lib.RING_OP_SUBSCRIBE: "subscribe|to topic",
    lib.RING_OP_CLAIM: "claim|from proc",
    lib.RING_OP_ACK: "ack|of claim",
    lib.RING_OP_RECLAIM: "reclaim|of claim",
    lib.RING_OP_GIVE_BACK: "give-back|of claim",
    lib.RING_OP_PROC_INSPECT: "inspect|of proc",
    lib.RING_OP_PROC_DISABLE: "disable|of proc",
    lib.RING_OP_PROC_RESUME: "resume|of proc",
    lib.RING_OP_PROC_DESTROY: "destroy|of proc",
    lib.RING_OP_PROCS: "list of procs|of topic",
    lib.RING_OP_WAIT_FOR_PROCS: "wait|for proc",
    lib.RING_OP_UNSCHEDULE: "cancel|in topic",
    lib.RING_OP_SCHEDULED: "read of the schedule|of topic",
    lib.RING_OP_TOPIC_DELETE: "delete|of topic",
    lib.RING_OP_REPLAY: "replay|of topic",
    lib.RING_OP_EXTEND: "extend|of claim",
    lib.RING_OP_PROC_UPDATE: "update|of proc",
    lib.RING_OP_PROC_SEEK: "seek|of proc",
    lib.RING_OP_TTL: "ttl|in",
    lib.RING_OP_INCREMENT: "increment|in",
    lib.RING_OP_GET_MANY: "get|in",
    lib.RING_OP_DELETE_RANGE: "delete of a range|in",
    lib.RING_OP_PARTITIONS: "list of partitions|with prefix",
}
BY_KEY: Final = frozenset(
    code for code, call in CALLS.items() if call.endswith((" key", " claim", " proc"))
)
