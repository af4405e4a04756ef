"""A failure to report something changes no outcome."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator

import job_handlers
import pytest
from helpers import one, run_python, until

import libring


class BrokenLog(logging.Handler):
    def __init__(self, error: type[BaseException]) -> None:
        super().__init__()
        self.error = error
        self.modules: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        # In debug mode, asyncio itself warns of slow callbacks.
        if record.name == "libring" or record.levelno >= logging.ERROR:
            self.modules.append(record.module)
            raise self.error("the log is broken")


@pytest.fixture(params=[OSError, asyncio.CancelledError])
def log(request: pytest.FixtureRequest) -> Iterator[BrokenLog]:
    logging.root.addHandler(handler := BrokenLog(request.param))
    yield handler
    logging.root.removeHandler(handler)


@pytest.mark.parametrize("has_on_error", [False, True])
async def test_a_job_ends_as_its_handler_decided(
    log: BrokenLog, has_on_error: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    async with one() as node:
        queue = node.queue("orders")
        await queue.configure(keep_completed=600)
        on_error = (lambda *_: 1 / 0) if has_on_error else None
        async with queue.work(job_handlers.obey, on_error=on_error):
            info = await queue.wait(await queue.add("permanent"), timeout=30)
    assert info and (info.state, info.attempts) == ("dead", 1)
    assert log.modules.count("workers") == 1
    assert "the log is broken" in capsys.readouterr().err


async def test_a_handler_is_cancelled_at_its_time_limit(log: BrokenLog) -> None:
    async def hang(_: object) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    cancelled = asyncio.Event()
    async with one() as node, node.queue("orders").work(hang, max_run_time=0.05):
        await node.queue("orders").add(1)
        await cancelled.wait()


async def test_a_processor_counts_its_failure(log: BrokenLog) -> None:
    async def fail(batch: libring.Batch) -> None:
        raise libring.Retry(3600, "busy")

    async with one() as node:
        async with node.processor("billing", fail, source="orders") as processor:
            await node.topic("orders").commit("1")
            await until(lambda: "processors" in log.modules)
        assert "busy" in str((await processor.procs[0].inspect()).last_error)


async def test_a_request_gets_its_error(log: BrokenLog) -> None:
    class Unprintable(Exception):
        def __str__(self) -> str:
            raise ValueError

    def fail(_: object) -> None:
        raise Unprintable

    async with one() as node:
        node.handle("fail", fail)
        with pytest.raises(libring.HandlerError, match="Unprintable"):
            await node.request("key", "fail")


def test_the_log_output_of_a_node_does_not_end_its_loop(
    log: BrokenLog, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with one():
            await until(lambda: log.modules)

    caplog.set_level(logging.DEBUG, "libring")
    asyncio.run(main())


async def test_a_job_completes_in_a_process_without_stdout() -> None:
    async with one() as node:
        queue = node.queue("orders")
        await queue.configure(attempts=1, keep_completed=600)
        async with queue.work(job_handlers.close_stdout, processes=True, concurrency=1):
            info = await queue.wait(await queue.add(None), timeout=60)
    assert info and info.state == "completed"


def test_a_warning_at_exit_leaves_no_node_running() -> None:
    ended = run_python("""if True:
        import libring.sync
        nodes = [libring.sync.open(memory=True, shards=1, name=name) for name in "ab"]
    """)
    assert all(f"'{name}' was not closed" in ended.stderr for name in "ab")
