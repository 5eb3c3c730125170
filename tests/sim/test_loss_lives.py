"""A few lives under the judge of loss. `make town ARGS="--only loss"` runs more."""

import pytest

from sim.town import loss_calls, loss_leaves
from sim.town.loss_lives import THEMES, tell

# The first steps of these lives lose something without the rule that names them, as `make mutants` shows.
PLANTED = {"orphans": 0, "visitor": 1, "private-room": 2, "last-key": 3, "keeper": 4}
FIRST_STEPS = 6


@pytest.mark.parametrize("rule", PLANTED)
def test_a_refusal_prevents_a_loss(rule):
    events, broken, counts = tell(PLANTED[rule], lambda life: life.live(FIRST_STEPS))
    assert not broken, f"{broken}\n{events}"
    assert any(name.endswith("judged") for name in counts)


def test_a_refusal_ends_once_everybody_is_online(monkeypatch):
    monkeypatch.setattr(loss_leaves, "CURED", 1)
    events, broken, counts = tell(PLANTED["orphans"], lambda life: life.live(FIRST_STEPS))
    assert not broken, f"{broken}\n{events}"
    assert counts["refusals ended by being online"], events


@pytest.mark.parametrize(
    "number", [5, 6, *(pytest.param(n, marks=pytest.mark.long) for n in range(7, 7 + len(THEMES)))]
)
def test_a_life_loses_nothing_and_its_refusals_end(number):
    events, broken, counts = tell(number)
    assert not broken, f"{broken}\n{events}"
    assert any(name.endswith("judged") for name in counts)


def test_each_method_is_drawn_or_has_a_reason():
    methods = loss_calls.schema()
    assert loss_calls.undrawn(methods) == [], "see tests/sim/town/loss_calls.py"
    assert loss_calls.BY_STEPS | loss_calls.LEFT_OUT.keys() <= methods.keys()


def test_a_new_method_joins_by_itself_or_is_noticed():
    methods = {"topic.tidy": {"topic_id": True, "gently": False}, "topic.paint": {"colour": True}}
    assert loss_calls.plain_calls(methods) == {"topic.tidy": ["topic_id"]}
    assert loss_calls.undrawn(methods) == ["topic.paint"]


# --- the judge itself, on a write that only its author has --------------------------------------------------


async def _alone_with_a_write(life):
    await life.take("founds_private_room")
    await life.take("writes")
    return life.seats()[0]


async def _discards(life):
    await life.leaves(await _alone_with_a_write(life), discard=True)


async def _is_lost(life):
    device, _ = await _alone_with_a_write(life)
    await life.loses(device)


async def _erases_in_secret(life):
    device, room = await _alone_with_a_write(life)
    life.note(device, "erases", room)
    await device.call("topic.leave", topic_id=room.id, discard=True)


async def _erases_unheard(life):
    device, room = await _alone_with_a_write(life)
    life.note(device, "erases", room)
    life.judge.left_unheard(device, room)
    await device.call("topic.leave", topic_id=room.id, discard=True)


async def _erases_and_is_lost(life):
    await _erases_in_secret(life)
    await life.loses(life.devices[0])


@pytest.mark.parametrize(
    ("script", "is_excused"),
    [
        (_discards, True),
        (_is_lost, True),
        (_erases_in_secret, False),
        (_erases_unheard, False),
        (_erases_and_is_lost, False),
    ],
)
def test_an_excuse_covers_only_what_its_event_has_cost(script, is_excused):
    events, broken, counts = tell(0, script)
    assert any(name.startswith("excused") for name in counts) == is_excused, events
    assert broken is None if is_excused else broken.endswith("D1 erases private room 1'"), broken
