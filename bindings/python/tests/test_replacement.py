"""The option `replace_if_damaged`. The Rust tests cover the replacement itself."""

from __future__ import annotations

from pathlib import Path

import pytest

from libring import RingError, sync


def test_only_with_the_option_does_a_damaged_member_try_to_replace_itself(tmp_path: Path) -> None:
    sync.open(data=tmp_path, shards=1).close()
    (tmp_path / "store" / "current").unlink()

    with pytest.raises(RingError, match="has not replaced itself, because neither `join`"):
        sync.open(data=tmp_path, replace_if_damaged=True)
    with pytest.raises(RingError, match="current is gone") as refused:
        sync.open(data=tmp_path, replace_if_damaged=False)
    assert "replaced itself" not in str(refused.value)
