"""Runs each `python` block of the guides.

A block that does not call `open` is a fragment. It runs in a coroutine, with a cluster of one as
`node`. The output of a block must equal the comments that follow its calls of `print`.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator

import pytest
from helpers import CHECKOUT, run_python

GUIDES = CHECKOUT / "docs/guide"
# The programs of these pages need more than that, so other tests run them.
OTHERS = ["growing.md", "replacing-redis.md", "testing.md", "web-servers.md"]

AROUND_A_FRAGMENT = """
import asyncio
import libring

async def main():
    async with libring.open(memory=True) as node:
{}

asyncio.run(main())
"""


def find_examples() -> Iterator[tuple[str, str]]:
    """Yields the place and the text of each block."""
    for page in sorted(GUIDES.rglob("*.md")):
        if page.name in OTHERS:
            continue
        text = page.read_text()
        for block in re.finditer(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
            line = text.count("\n", 0, block.start()) + 1
            yield f"{page.relative_to(GUIDES)}:{line}", block[1]


EXAMPLES = dict(find_examples())


@pytest.mark.parametrize("place", EXAMPLES)
def test_an_example_prints_what_its_comments_state(place: str) -> None:
    program = EXAMPLES[place]
    comments = re.findall(r"\bprint\(.*\)  # (.*)", program)
    assert comments, "an example must print a result"
    expected = [line for lines in comments for line in lines.split(", then ")]
    if not re.search(r"\bopen\(", program):
        program = AROUND_A_FRAGMENT.format(textwrap.indent(program, " " * 8))
    ended = run_python(program)
    assert (ended.stdout.splitlines(), ended.stderr, ended.returncode) == (expected, "", 0)
