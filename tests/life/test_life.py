"""A few lives of rooms. ``make life`` runs many, and also judges how soon members meet."""

from pathlib import Path

import pytest

from kits.cases import slow
from life import judge
from life.life import live
from life.plan import Plan, step

pytestmark = pytest.mark.needs("proc")


@pytest.mark.parametrize("number", [0, *slow(1, 2)])
@pytest.mark.long
def test_a_room_stays_the_same_room(number: int, seed: int, tmp_path: Path) -> None:
    outcome = live(seed, tmp_path)
    assert not outcome.faults, str(outcome)


@pytest.mark.long
def test_the_judge_finds_a_loss_and_a_leak(tmp_path, monkeypatch):
    def steps(_):
        yield step("begin", persist_peers=dict.fromkeys(["ada", "ben", "kim", "eve"], True))
        yield step("join", who="ada", room="vault", by="name", options={"history": True, "remember": True})
        yield step("send", who="ada", room="vault", count=2)
        yield step("stop", who="ada", how="close")
        for file in (tmp_path / "ada").glob("history-[0-9a-f]*"):
            file.unlink()
        (tmp_path / "eve" / "history-leaked").write_text(judge.CONFIDENTIAL)
        yield step("start", who="ada", persist_peers=True, options={})

    monkeypatch.setattr(Plan, "steps", steps)
    assert live(0, tmp_path).faults.keys() == {"nothing_stored_is_lost", "no_plaintext_without_the_key"}
