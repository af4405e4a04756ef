"""What the package installs, and what it imports."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

import pytest
from helpers import CHECKOUT, run_python

import libring


def test_every_module_is_installed() -> None:
    source = CHECKOUT / "bindings/python/src/libring"
    modules = [file.relative_to(source) for file in source.rglob("*.py")]
    installed = Path(libring.__file__).parent
    assert modules
    assert [module for module in modules if not (installed / module).exists()] == []


def test_importing_the_package_imports_no_framework() -> None:
    assert find_spec("django") and find_spec("limits")
    ended = run_python(
        "import sys, libring.simulation, libring.sync\n"
        "from libring import *\n"
        "print({'django', 'asgiref', 'limits', 'celery', 'channels'} & set(sys.modules))"
    )
    assert (ended.stdout, ended.stderr) == ("set()\n", "")


@pytest.mark.parametrize(
    ("missing", "program", "message"),
    [
        ("django", "import libring.django", "libring.django needs Django 5.2 or later"),
        ("celery", "import libring.celery", "libring.celery needs Celery 5.5 or later"),
        ("channels", "import libring.channels", "libring.channels needs Channels 4.2.1 or later"),
        ("limits", "import libring.limits", "libring.limits needs limits 5 or later"),
        (
            "django.tasks",
            "import libring.django.sessions; from libring.django import RingBackend",
            "RingBackend needs Django 6 or later",
        ),
    ],
)
def test_an_adapter_names_what_it_needs(missing: str, program: str, message: str) -> None:
    ended = run_python(f"import sys; sys.modules[{missing!r}] = None; {program}")
    assert f"ImportError: {message}" in ended.stderr
