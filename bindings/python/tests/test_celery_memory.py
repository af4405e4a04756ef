"""`worker_max_memory_per_child` beside a shared member."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]
import pytest
from celery_shop.workers import TIMEOUT, Shop, open_shop, until

import libring.sync

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the measure needs /proc")
LIMIT: Final = 100  # MiB; a child needs about half of that


def allocate(shop: Shop, mebibytes: int) -> tuple[int, bool]:
    child, is_host = shop.call("allocate", mebibytes).delay().get(TIMEOUT)
    return child, is_host


def check_limit(shop: Shop) -> None:
    """A new child keeps running until its tasks have allocated too much."""
    first, _ = allocate(shop, LIMIT)
    children = [allocate(shop, mebibytes) for mebibytes in (0, 0, 0, LIMIT, 0)]
    second, third = children[0][0], children[-1][0]
    assert children == [(second, False)] * 4 + [(third, False)]
    assert len({first, second, third}) == 3


def test_a_child_is_not_charged_for_the_member_of_its_parent(tmp_path: Path) -> None:
    with open_shop(tmp_path, worker_max_memory_per_child=LIMIT << 10) as shop:
        parent = psutil.Process(shop.worker("-c1").pid)
        pages = shop.app.backend.node.partition("pages")
        for block in range(200):
            pages.batch({f"{block}/{it}": os.urandom(8000) for it in range(500)}, ttl=600)
            if parent.memory_info().rss - parent.memory_info().shared > (LIMIT + 20) << 20:
                break
        else:
            pytest.fail("the member has not grown")
        check_limit(shop)


def test_a_child_is_not_charged_for_a_member_that_started_at_an_import(tmp_path: Path) -> None:
    with libring.sync.open(data=tmp_path / "ring", shared=True, shards=2) as node:
        for block in range(100):  # the member keeps these names in memory
            keys = (f"{block}/{it}".ljust(1000, "k") for it in range(1000))
            node.partition("pages").batch(dict.fromkeys(keys, b""), ttl=600)
    (tmp_path / "early.py").write_text("from celery_shop.tasks import app\napp.backend.node")
    with open_shop(tmp_path, worker_max_memory_per_child=LIMIT << 10, imports=["early"]) as shop:
        parent = psutil.Process(shop.worker("-c1").pid)
        assert parent.memory_info().rss - parent.memory_info().shared > LIMIT << 20
        check_limit(shop)


def test_the_parent_hosts_also_if_only_its_children_use_the_member(tmp_path: Path) -> None:
    with open_shop(tmp_path, worker_max_memory_per_child=LIMIT << 10) as shop:
        results = f"libring://{tmp_path}/results?shards=2&timeout={TIMEOUT}"
        (tmp_path / "other.py").write_text(
            f"from celery_shop.tasks import app\napp.conf.result_backend = {results!r}"
        )
        shop.app.conf.result_backend = f"{results}&client=true"
        shop.worker("-c1", "--include=other")
        check_limit(shop)


def test_a_child_leaves_a_takeover_to_its_parent(tmp_path: Path) -> None:
    host = libring.sync.open(data=tmp_path / "ring", shared=True, shards=2)
    url = f"libring://{tmp_path}/ring?timeout={TIMEOUT}"
    with (
        host,
        open_shop(tmp_path, f"{url}&client=true", worker_max_memory_per_child=1 << 20) as shop,
    ):
        parent = psutil.Process(shop.worker("-c1", url=url).pid)
        child, _ = allocate(shop, 0)
        parent.suspend()
        host.close()
        with pytest.raises(libring.RingError, match="no process|never"):
            libring.sync.open(data=tmp_path / "ring", shared=True, client=True)
        parent.resume()
        until(shop.host)
        assert allocate(shop, 0) == (child, False)
