"""The calls of conform.py for topics and procs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from libring import Batch, Claim, Log, LogId, Node, Proc, Topic

if TYPE_CHECKING:
    from conform import Args, Pairs

# The Python name of each call.
TOPIC_CALLS: Final = {
    "commit": "topic.commit",
    "commit_all": "topic.commit_all",
    "commit_many": "node.commit",
    "range": "topic.range",
    "revrange": "topic.revrange",
    "tail": "topic.tail",
    "length": "topic.length",
    "topics": "node.topics",
    "gc": "topic.gc",
    "retain": "topic.retain",
    "procs": "topic.procs",
    "proc_create": "proc.create",
    "claim": "proc.claim",
    "available": "node.available",
    "ack": "node.ack",
    "ack_commit": "node.ack_commit",
    "reclaim": "node.reclaim",
    "give_back": "node.give_back",
    "inspect": "proc.inspect",
    "disable": "proc.disable",
    "resume": "proc.resume",
    "proc_destroy": "proc.destroy",
    "find_proc": "node.find_proc",
    "wait_for_procs": "node.wait_for_procs",
    "subscribe": "topic.subscribe",
    "processor": "node.processor",
}


async def topic_call(call: str, node: Node, args: Args) -> Pairs | None:
    token, name = args.text("token"), args.text("name")
    given = [(topic.decode(), body) for topic, body in args.parts("log")]
    scope = node.topic(args.text("topic")) if args.has("topic") else node
    match call:
        case "commit_many":
            return ids(await node.commit(given))
        case "topics":
            return [("name", info.topic) for info in await node.topics()]
        case "gc":
            return [("removed", await scope.gc(**prune(args)))]
        case "procs":
            return [("name", info.name) for info in await scope.procs()]
        case "available":
            listed = [(topic.decode(), proc.decode()) for topic, proc in args.parts("proc")]
            procs = [node.topic(topic).existing_proc(proc) for topic, proc in listed]
            return claimed(await node.available(procs))
        case "ack":
            await node.ack(token)
        case "ack_commit":
            return ids(await node.ack_commit(token, given))
        case "reclaim":
            await node.reclaim(token)
        case "give_back":
            await node.give_back(token)
        case "find_proc":
            return [("topic", (await node.find_proc(name)).topic)]
        case "wait_for_procs":
            await node.wait_for_procs(name, timeout=args.seconds("wait_ms"))
        case "processor":
            async with node.processor(name, upper, source=args.text("topic"), to=args.text("to")):
                await node.wait_for_procs(name)
        case _:
            return await on_topic(call, node.topic(args.text("topic")), args)
    return None


async def on_topic(call: str, topic: Topic, args: Args) -> Pairs | None:
    offset, limit = args.text("offset"), args.number("limit")
    match call:
        case "commit":
            return ids([await topic.commit(args.data("body"))])
        case "commit_all":
            return ids(await topic.commit_all(args.all("body")))
        case "range" | "revrange":
            read = topic.range if call == "range" else topic.revrange
            start, end, exclusive = args.text("start"), args.text("end"), args.has("exclusive")
            return logs([log async for log in read(start, end, limit=limit, exclusive=exclusive)])
        case "tail":
            return logs([log async for log in topic.tail(offset, limit=limit)])
        case "length":
            return [("length", await topic.length())]
        case "retain":
            await topic.retain(**prune(args), interval=0.1)
            return None
        case "subscribe":
            async with topic.subscribe(offset=offset, count=args.id("count")) as subscription:
                return claimed(await anext(subscription))
    options: dict[str, Any] = {
        "max_reclaims": args.number("max_reclaims"),
        "reclaim_timeout": args.seconds("timeout_ms"),
        "on_max_reclaims": "continue" if args.has("continue") else None,
        "dead_letter": args.text("dead_letter"),
    }
    # A claim applies the options that it is given.
    given = {name: value for name, value in options.items() if value}
    proc = topic.proc(args.text("name"), offset=offset, **given)
    return await on_proc(call, proc, args)


async def on_proc(call: str, proc: Proc, args: Args) -> Pairs | None:
    if call == "claim":
        count, wait = args.number("count") or 1, args.seconds("wait_ms") or 0
        return claimed(await proc.claim(count, wait=wait))
    if call == "inspect":
        info = await proc.inspect()
        return [("lag", info.lag), ("disabled", info.disabled)]
    await getattr(proc, call.removeprefix("proc_"))()
    return None


async def upper(batch: Batch) -> bytes:
    return batch.logs[0].body.upper()


def prune(args: Args) -> dict[str, Any]:
    return {"age": args.seconds("age_ms")} | {by: args.number(by) for by in ("bytes", "count")}


def ids(found: list[LogId]) -> Pairs:
    return [("id", (str(id), id.ms, id.seq)) for id in found]


def logs(found: list[Log]) -> Pairs:
    return [("log", (log.id.seq, log.body)) for log in found]


def claimed(claim: Claim | None) -> Pairs:
    if claim is None:
        return []
    return [("token", claim.token), ("reclaims", claim.reclaims), *logs(claim.logs)]
