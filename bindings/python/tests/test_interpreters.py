"""A subinterpreter imports the package with a warning, and stays apart from the main one."""

from __future__ import annotations

import pytest
from helpers import run_python

PROGRAM = """
import warnings
with warnings.catch_warnings(record=True) as caught:
    warnings.simplefilter("always")
    import libring
print([str(it.message).split("; ")[-1] for it in caught], flush=True)

import asyncio, threading

async def main():
    async with libring.open(memory=True, shards=1) as node:
        await node.partition("flags").put("dark", "on")
        async with node.partition("flags").mirror() as flags:
            print(flags.get("dark").text(), flush=True)

loop = asyncio.new_event_loop()
loop.run_until_complete(main())
loop.close()
for thread in threading.enumerate()[1:]:  # a subinterpreter must end without threads
    thread.join()
"""
WARNING = "['with mod_wsgi, set `WSGIApplicationGroup %{GLOBAL}`']"


@pytest.mark.parametrize("is_imported", [False, True])
def test_a_subinterpreter_imports_the_package_with_a_warning(is_imported: bool) -> None:
    pytest.importorskip("_testcapi")
    ended = run_python(
        f"import _testcapi, sys\nif {is_imported}: import libring\n"
        f"assert _testcapi.run_in_subinterp({PROGRAM!r}) == 0\n"
        "print('libring' in sys.modules)"
    )
    assert (ended.stdout, ended.stderr) == (f"{WARNING}\non\n{is_imported}\n", "")


def test_the_main_interpreter_gets_no_warning() -> None:
    ended = run_python(PROGRAM)
    assert (ended.stdout, ended.stderr) == ("[]\non\n", "")
