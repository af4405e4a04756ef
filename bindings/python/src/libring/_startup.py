"""Finds the nodes that the settings of frameworks name, once their server has started.

A framework creates an adapter only at its first use, which never comes on an idle machine. So the
import of any adapter has the settings read.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from libring._adapters import handles, normalized, select_node, with_url
from libring._native.reports import guarded, logger
from libring.sync._servers import server


def start_with_server() -> None:
    """Reads and opens nothing until this process serves."""
    server.on_start(select_nodes)


def select_nodes() -> None:
    """Creates the handles of the adapters. That of a member with a port then opens by itself."""
    for source in (caches, task_backends, channel_layers, celery_apps, other_settings):
        with guarded("reading the settings of an adapter"):
            for options in source():
                try:
                    select_node(options)
                except (TypeError, ValueError) as error:
                    logger.error("an adapter's node cannot open; correct its settings: %s", error)


def caches() -> Iterator[Mapping[str, Any]]:
    for entry in entries_of("CACHES", "libring.django.cache"):
        from libring.django._cache_settings import CacheSettings

        yield CacheSettings.of(entry).node


def task_backends() -> Iterator[Mapping[str, Any]]:
    for entry in entries_of("TASKS", "libring.django._backend"):
        from libring.django._backend import without_queue_options

        yield without_queue_options(entry.get("OPTIONS", {}))


def channel_layers() -> Iterator[Mapping[str, Any]]:
    for entry in entries_of("CHANNEL_LAYERS", "libring.channels._layer"):
        from libring.channels._layer import node_of

        yield node_of(entry.get("CONFIG", {}))


def celery_apps() -> Iterator[Mapping[str, Any]]:
    """The brokers and result backends of all applications, including those that only send."""
    if "libring.celery" in sys.modules:
        for app in list(sys.modules["celery._state"]._get_active_apps()):
            urls = app.conf.broker_read_url, app.conf.broker_write_url, app.conf.result_backend
            yield from ({"url": url} for url in urls if has_own_scheme(url))


def other_settings() -> Iterator[Mapping[str, Any]]:
    """Django's settings that are URLs, for adapters that its first request imports.

    A directory that has a handle is left out, because its alias may add options to the URL.
    """
    settings = django_settings()
    for name in filter(str.isupper, dir(settings)):
        if has_own_scheme(url := getattr(settings, name)):
            with suppress(ValueError):
                options = with_url({"url": url})
                known = [directory_of(it._options) for it in handles.copy().values()]
                if directory_of(options) not in [None, *known]:
                    yield options


def has_own_scheme(value: object) -> bool:
    """It is false for the URLs of other services, and evaluates no lazy value."""
    return type(value) is str and value.lstrip().startswith("libring://")


def directory_of(options: Mapping[str, Any]) -> object:
    return normalized("data", options.get("data"))


def entries_of(setting: str, module: str) -> Iterator[Mapping[str, Any]]:
    """The aliases whose backend is a class of this module, or a subclass of one."""
    for entry in getattr(django_settings(), setting, {}).values():
        from libring._aliases import backend_of

        if any(base.__module__ == module for base in backend_of(entry).__mro__):
            yield entry


def django_settings() -> object:
    """The plain values, whose reads neither warn nor raise. None without Django."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    return settings._wrapped if settings is not None and settings.configured else None
