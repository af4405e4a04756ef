"""The settings of a cache, and their conflicts with those of other aliases."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from libring._aliases import aliases_of, pairs_on_one_cluster
from libring._url import is_url


class CacheSettings:
    """An entry of `CACHES`, whose values are not yet validated."""

    def __init__(self, location: str, params: Mapping[str, Any]) -> None:
        options = dict(params.get("OPTIONS", {}))
        self.has_url: Final = is_url(location)
        name = options.pop("partition", None) if self.has_url else location
        if self.has_url:
            options["url"] = location
        self.partition: Final[str] = name or PARTITION
        self.is_named: Final = bool(name)
        self.max_bytes: Final[int | None] = options.pop("max_bytes", BUDGET)
        self.ignores_outages: Final[bool] = options.pop("IGNORE_EXCEPTIONS", False)
        self.serializer: Final = options.pop("serializer", None)
        self.node: Final = options
        """The argument of `select_node`."""

    @staticmethod
    def of(entry: Mapping[str, Any]) -> CacheSettings:
        return CacheSettings(entry.get("LOCATION", ""), entry)


def conflict_over(partition: str, backend: type) -> str | None:
    """Describes two aliases that share this partition by accident, or with different budgets."""
    caches = {alias: CacheSettings.of(it) for alias, it in aliases_of("CACHES", backend).items()}
    nodes = {alias: it.node for alias, it in caches.items() if it.partition == partition}
    for first, second in pairs_on_one_cluster(nodes):
        one, other = caches[first], caches[second]
        shared = f"the aliases {first!r} and {second!r} share the partition {partition!r}"
        if not (one.is_named and other.is_named):
            has_url = (other if one.is_named else one).has_url
            setting = "'partition' in OPTIONS" if has_url else "LOCATION"
            return (
                f"{shared}, so their keys collide and clear() empties both; give each its own"
                f" partition with {setting}, or name {partition!r} in both to share it"
            )
        if None not in (one.max_bytes, other.max_bytes) and one.max_bytes != other.max_bytes:
            return (
                f"{shared} with different budgets, so the smaller one evicts the entries of both;"
                " give each its own partition, or both the same 'max_bytes'"
            )
    return None


PARTITION: Final = "django-cache"  # the default
BUDGET: Final = 256 << 20
