"""A user of a shared member learns of a pending finalization, and ends it."""

from __future__ import annotations

from pathlib import Path

from helpers import previous_format, run_python

from libring import sync

PROGRAM = """
import logging, threading, libring.sync
logged = threading.Event()
logging.getLogger("libring").addFilter(lambda record: logged.set() or True)
with libring.sync.open(data={data!r}, shared=True) as node:
    assert logged.wait(60)
    node.finalize_upgrade(12)
"""


def test_the_default_log_output_names_the_call_once(tmp_path: Path) -> None:
    with previous_format():
        sync.open(data=tmp_path, shared=True).close()

    [warning] = run_python(PROGRAM.format(data=str(tmp_path))).stderr.splitlines()
    assert "eviction" in warning
    assert "`node.finalize_upgrade(12)`" in warning
    with sync.open(data=tmp_path, shared=True) as node:
        node.wait_until_ready()
        assert "\nring_format 12\n" in node.metrics()
