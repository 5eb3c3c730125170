"""A few lives of rooms. ``make life`` runs many, and also judges how soon members meet."""

from pathlib import Path

import pytest

from kits.cases import slow
from life.hosts import Product
from life.life import live
from life.model import LIMITS, cast
from life.plan import step
from peers import released

pytestmark = pytest.mark.needs("proc")


@pytest.mark.parametrize("number", [0, *slow(1, 2)])
@pytest.mark.long
def test_a_room_stays_the_same_room(number: int, seed: int, tmp_path: Path) -> None:
    outcome = live(seed, tmp_path, Product())
    assert not outcome.faults, str(outcome)


@pytest.mark.long
def test_the_judge_finds_the_loss_and_the_leak_of_the_first_release_with_rooms(tmp_path: Path) -> None:
    steps = [
        step("begin", persist_peers=dict.fromkeys(cast().people, True)),
        step("join", who="ada", room="vault", by="name", options={"history": LIMITS[0]}),
        step("join", who="eve", room="vault", by="id", options={"history": True}),
        step("send", who="ada", room="vault", count=1),
        step("jump", days=2),
        step("join", who="ada", room="vault", by="name", options={"history": True}),
        step("join", who="ada", room="vault", by="public invitation", options={}),
        step("kill_sidecar", who="ada"),
        step("let_write"),
    ]
    outcome = live(0, tmp_path, Product.of(released.THIRD), steps=steps)
    found = {"nothing_stored_is_lost", "access_never_changes", "no_plaintext_without_the_key"}
    assert found <= outcome.faults.keys(), str(outcome)
