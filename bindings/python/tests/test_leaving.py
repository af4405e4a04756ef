"""Members in memory that close, with and without `leave_on_close`."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from helpers import find_ports, one

import libring


def two_addresses() -> tuple[str, str]:
    port = find_ports(2)
    return f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"


@pytest.mark.parametrize("options", [{}, {"leave_on_close": None}, {"leave_on_close": 60}])
async def test_the_data_moves_however_short_the_timeout_of_close_is(
    options: dict[str, Any],
) -> None:
    seed, other = two_addresses()
    async with (
        one(listen=seed, **options) as first,
        one(name="second", listen=other, join=seed) as second,
    ):
        await second.partition("p").put("k", "v")
        await first.close(timeout=0.001)
        assert await second.partition("p").get("k") is not None


@pytest.mark.parametrize("zero", [0, timedelta(0)])
async def test_a_limit_of_zero_turns_leaving_off(zero: float | timedelta) -> None:
    seed, other = two_addresses()
    async with (
        one(listen=seed, leave_on_close=zero) as first,
        one(name="second", listen=other, join=seed) as second,
    ):
        await second.partition("p").put("k", "v")
        await first.close()
        with pytest.raises(libring.RingTimeout):
            await second.partition("p").get("k", timeout=1)
