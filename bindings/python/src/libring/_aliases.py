"""Finds the aliases in Django's settings that use one cluster.

On Redis, database numbers keep their data apart. Without those, aliases that keep the default name
of their partition or queue would silently share it.

Limits: it opens no node, and so recognizes a cluster only by a common node, directory or address.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Any

from django.conf import settings
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables

from libring._adapters import select_node
from libring.sync import ProcessNode


def aliases_of(setting: str, backend: type) -> dict[str, Mapping[str, Any]]:
    """The entries of a setting such as `CACHES` that have this backend, or a subclass of it."""
    entries = getattr(settings, setting, {}) if settings.configured else {}
    return {alias: it for alias, it in entries.items() if issubclass(backend_of(it), backend)}


@sensitive_variables()  # keeps the secrets out of Django's error reports
def pairs_on_one_cluster(nodes: Mapping[str, Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """`nodes` has the argument of `select_node` for each alias."""
    for one, other in combinations(nodes, 2):
        if places_of(nodes[one]) & places_of(nodes[other]):
            yield one, other


def backend_of(entry: Mapping[str, Any]) -> type:
    """The class of an alias, or `object` if it has none."""
    try:
        found = import_string(entry.get("BACKEND", ""))
    except ImportError:  # Django reports it when that alias is used
        return object
    return found if isinstance(found, type) else object


def places_of(options: Mapping[str, Any]) -> set[object]:
    """The node, the directory and the addresses that lead to a cluster."""
    try:
        node = select_node(options)
    except (TypeError, ValueError):  # the adapter reports it when that alias is used
        return set()
    if not isinstance(node, ProcessNode):
        return {node}
    given: Mapping[str, Any] = node._options
    join = given.get("join", [])
    addresses = [
        *([join] if isinstance(join, str) else join),
        *given.get("members", {}).values(),
        *(given[name] for name in ("listen", "advertise") if given.get(name)),
    ]
    places: set[object] = {node}
    # With port 0, each member gets another port.
    places |= {it.replace("localhost:", "127.0.0.1:") for it in addresses if not it.endswith(":0")}
    if given.get("data"):
        places.add(os.path.realpath(given["data"]))
    return places
