"""Celery through an upgrade from the previous release, which `RING_PREVIOUS` holds.

`.ci/previous` builds that release's library, and this test its Python package.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import pytest
from celery_shop.workers import TIMEOUT, Process, kill, until
from helpers import CHECKOUT

PREVIOUS: Final = "0.8.0"
APPLICATION: Final = """
import json, os, pathlib
from datetime import UTC, datetime, timedelta
from celery import Celery, chord, group, signals
import libring.celery

url = f"libring://{os.getcwd()}/ring?shards=2&timeout=100"
app = Celery("shop", broker=url, backend=url)
signals.worker_ready.connect(lambda sender, **_: pathlib.Path(sender.hostname).touch(), weak=False)

@app.task(name="note")
def note(value):
    with open("runs", "a") as runs:
        print(value, file=runs)
    return value

@app.task(name="total")
def total(values):
    return note(sum(values))

@app.task(name="release")
def release():
    return os.environ["RELEASE"]
"""


class Releases:
    """Runs the programs of both releases on one shared directory."""

    def __init__(self, folder: Path, package: Path, cleanup: ExitStack) -> None:
        self._folder = folder
        self._package = package
        self._cleanup = cleanup
        (folder / "shop.py").write_text(APPLICATION)

    def evaluate(self, release: str, expression: str) -> Any:
        command = [sys.executable, "-c", f"from shop import *; print(json.dumps({expression}))"]
        options = self._options(release)
        return json.loads(subprocess.check_output(command, timeout=TIMEOUT, **options))

    def worker(self, release: str, name: str, queues: str) -> Process:
        command = [sys.executable, "-m", "celery", "-A", "shop", "--quiet", "worker", "-c1"]
        command += [f"-n{name}@shop", f"-Q{queues}"]
        process = subprocess.Popen(command, process_group=0, **self._options(release))
        self._cleanup.callback(kill, process)
        until((self._folder / f"{name}@shop").exists)
        return process

    def _options(self, release: str) -> dict[str, Any]:
        environment = os.environ | {"RELEASE": release}
        if release == "old":
            environment["PYTHONPATH"] = str(self._package)
        return {"cwd": self._folder, "env": environment}


@pytest.fixture
def releases(tmp_path: Path) -> Iterator[Releases]:
    built = Path(os.environ["RING_PREVIOUS"]) / PREVIOUS
    [commit] = {it.name for it in built.iterdir()} - {"ring", "libring.so"}
    (source := tmp_path / "source").mkdir()
    archive = ["git", "archive", commit, "bindings/python", "include"]
    subprocess.run(
        ["tar", "-x"], input=subprocess.check_output(archive, cwd=CHECKOUT), cwd=source, check=True
    )
    environment = os.environ | {"RING_LIB_DIR": str(built)}
    environment["RING_INCLUDE_DIR"] = str(source / "include")
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", "old"]
    subprocess.check_call([*install, source / "bindings/python"], cwd=tmp_path, env=environment)
    with ExitStack() as cleanup:
        yield Releases(tmp_path, tmp_path / "old", cleanup)


def stop(worker: Process) -> None:
    worker.terminate()
    assert worker.wait(TIMEOUT) == 0


def test_stored_work_completes_and_both_releases_work_side_by_side(
    releases: Releases, tmp_path: Path
) -> None:
    run = releases.evaluate
    assert run("old", "hasattr(libring.Node, 'take')") is False

    # The previous release stores a result, half of a chord, and tasks of each kind.
    first = releases.worker("old", "first", "celery")
    stored = run(
        "old",
        """[it.id for it in (
            note.delay(1),
            chord([note.s(2), note.s(3).set(queue="later")], total.s()).delay(),
            note.apply_async([4], queue="later", priority=7),
            note.apply_async([6], queue="later", countdown=15),
            note.apply_async([7], queue="later", eta=datetime.now(UTC).replace(tzinfo=None)
                + timedelta(seconds=30)),
            (note.s(8).set(queue="later") | note.si(9)).delay(),
        )]""",
    )
    until(lambda: (tmp_path / "runs").exists() and "2" in (tmp_path / "runs").read_text())
    stop(first)

    new = releases.worker("new", "new", "celery,later,new")
    results = f"[app.AsyncResult(id).get() for id in {stored}]"
    assert run("new", results) == [1, 5, 4, 6, 7, 9]

    old = releases.worker("old", "old", "celery,old")
    assert run("old", results) == [1, 5, 4, 6, 7, 9]
    for sender, start in (("old", 100), ("new", 200)):
        across = "[release.apply_async(queue=it).get() for it in ('old', 'new')]"
        assert run(sender, across) == ["old", "new"]
        queues = "('old', 'new', 'celery')"
        parts = f"(note.s({start} + n).set(queue={queues}[n % 3]) for n in range(30))"
        assert run(sender, f"chord({parts}, total.s()).delay().get()") == 30 * start + 435
        assert len(run(sender, f"app.control.ping(limit=2, timeout={TIMEOUT})")) == 2

    stop(old)
    run("new", "app.backend.node.finalize_upgrade(12)")
    assert run("new", "[note.delay(10).get(), *" + results + "]") == [10, 1, 5, 4, 6, 7, 9]
    stop(new)
    runs = Counter((tmp_path / "runs").read_text().split())
    assert (len(runs), set(runs.values())) == (72, {1})
