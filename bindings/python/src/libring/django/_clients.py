"""The nodes of this process. Django creates a backend for each thread, so they share these."""

from __future__ import annotations

from typing import Any, Final

from libring.sync import Node, ProcessNode


def process_node(options: dict[str, Any]) -> Node:
    """Returns this process's node with these options, and opens it if necessary."""
    key = repr(sorted(options.items()))
    return (handles.get(key) or handles.setdefault(key, ProcessNode(**options))).open()


def close_clients() -> None:
    for handle in handles.copy().values():
        handle.close()


handles: Final[dict[str, ProcessNode]] = {}  # by their options
