"""What the package installs, and what it imports."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

from helpers import CHECKOUT, run_python

import libring


def test_every_module_is_installed() -> None:
    source = CHECKOUT / "bindings/python/src/libring"
    modules = [file.relative_to(source) for file in source.rglob("*.py")]
    installed = Path(libring.__file__).parent
    assert modules
    assert [module for module in modules if not (installed / module).exists()] == []


def test_importing_the_package_does_not_import_django() -> None:
    assert find_spec("django")
    ended = run_python(
        "import sys, libring.simulation, libring.sync\n"
        "from libring import *\n"
        "print({'django', 'asgiref'} & set(sys.modules))"
    )
    assert (ended.stdout, ended.stderr) == ("set()\n", "")


def test_the_backend_names_the_django_that_it_needs() -> None:
    for missing in ("django", "django.tasks"):
        ended = run_python(f"import sys; sys.modules[{missing!r}] = None; import libring.django")
        assert "ImportError: libring.django needs Django 6 or later" in ended.stderr
