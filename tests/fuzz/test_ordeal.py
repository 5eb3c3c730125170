"""Failing inputs are stored, together with the earlier inputs of a state machine."""

from __future__ import annotations

from pathlib import Path

import pytest

from fuzz import lives, ordeal
from fuzz.ordeal import endure


@pytest.fixture(autouse=True)
def _elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (ordeal, lives):
        monkeypatch.setattr(module, "HERE", tmp_path)


def _break_at_three(data: bytes) -> None:
    if data == b"3":
        raise ValueError(data)


def _hang(_: bytes) -> None:
    while True:
        pass


@pytest.mark.parametrize(("heard", "kept"), [(None, [b"3"]), ([b"0"], [b"0", b"1", b"2", b"3"])])
def test_an_error_is_kept(heard: list[bytes] | None, kept: list[bytes]) -> None:
    with pytest.raises(ValueError, match="3"):
        endure("dns", _break_at_three, [b"1", b"2", b"3", b"4"], heard)
    assert list(lives.lives("crashes", "dns")) == [kept]


def test_a_hang_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ordeal, "HANG_S", 0.01)
    with pytest.raises(TimeoutError):
        endure("dns", _hang, [b"1", b"2"], None)
    assert list(lives.lives("crashes", "dns")) == [[b"1"]]
