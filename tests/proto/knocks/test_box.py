"""Which knocks in our own box count, and how soon it is polled."""

from random import Random

import pytest

from kits.group_kit import NOW_MS
from kits.knock_kit import ADA, BEN, CEM, box_of, device, knock_of, sealed
from kits.named_rows import table
from kukuri_sidecar.proto.knocks.box import (
    CALM_PAUSE_S,
    EAGER_FOR_S,
    EAGER_PAUSE_S,
    MAX_SENDERS,
    RESTING_PAUSE_S,
    SPOILED_FOR_S,
    VALID_MS,
    Box,
)
from kukuri_sidecar.wire.mutable_item import MAX_SEQ


def calm():
    return Box(ADA, -EAGER_FOR_S)


def read(box, *knocks, now=0):
    return box.read(box_of(*knocks), now, NOW_MS)


def accepting(box, *senders):
    for one in senders:
        read(box, sealed(one))
        box.accept(one.endpoint_id, -EAGER_FOR_S)
    return box


def pause_s(box, now):
    return box.pause_s(now, lacks_relay=False, is_resting=False)


@table(
    ("knock", "counts"),
    {
        "of now": (sealed(BEN), True),
        "the oldest": (sealed(BEN, NOW_MS - VALID_MS), True),
        "too old": (sealed(BEN, NOW_MS - VALID_MS - 1), False),
        "the furthest ahead": (sealed(BEN, NOW_MS + VALID_MS), True),
        "too far ahead": (sealed(BEN, NOW_MS + VALID_MS + 1), False),
        "for another": (sealed(BEN, to=CEM), False),
        "our own": (sealed(ADA), False),
    },
)
def test_which_knock_counts(knock, counts):
    box = calm()
    assert len(read(box, knock)) == len(box) == counts


@pytest.mark.parametrize("state", ["held", "accepted", "met", "moved"])
@pytest.mark.parametrize("later_ms", [-1, 0, 1])
def test_only_a_later_knock_of_a_sender_counts(state, later_ms):
    box = calm()
    read(box, sealed(BEN))
    if state != "held":
        box.accept(BEN.endpoint_id, 0)
    if state == "met":
        box.met(BEN.endpoint_id)
    if state == "moved":
        box.moved(0)
    assert len(read(box, sealed(BEN, NOW_MS + later_ms))) == (later_ms > 0)


def test_knocks_come_earliest_first_even_behind_rubbish():
    assert read(calm(), b"rubbish", sealed(CEM), b"", sealed(BEN)) == [knock_of(BEN), knock_of(CEM)]


def test_a_held_knock_expires():
    box = calm()
    read(box, sealed(BEN))
    assert box.held(NOW_MS + VALID_MS) == [knock_of(BEN)]
    assert (box.held(NOW_MS + VALID_MS + 1), len(box)) == ([], 0)


def test_a_move_brings_back_the_latest_knocks_of_those_whom_we_have_not_met():
    box = accepting(calm(), BEN, CEM, dan := device(4))
    box.met(CEM.endpoint_id)
    assert box.held(NOW_MS) == []
    read(box, sealed(dan, NOW_MS + 1))
    box.moved(0)
    assert {*box.held(NOW_MS)} == {knock_of(BEN), knock_of(dan, NOW_MS + 1)}


@pytest.mark.parametrize("count", [MAX_SENDERS, MAX_SENDERS + 1])
def test_held_and_accepted_senders_are_bounded(count):
    senders = [device(10 + at) for at in range(count)]
    holding, accepted = calm(), accepting(calm(), *senders)
    for one in senders:
        read(holding, sealed(one))
    accepted.moved(0)
    assert holding.held(NOW_MS) == accepted.held(NOW_MS) == list(map(knock_of, senders[-MAX_SENDERS:]))
    assert len(read(accepted, sealed(senders[0]))) == (count > MAX_SENDERS)


@table(
    ("now", "lacks_relay", "is_resting", "wanted_s"),
    {
        "after the start": (EAGER_FOR_S - 1, False, True, EAGER_PAUSE_S),
        "without a relay": (EAGER_FOR_S, True, True, EAGER_PAUSE_S),
        "resting": (EAGER_FOR_S, False, True, RESTING_PAUSE_S),
        "awake": (EAGER_FOR_S, False, False, CALM_PAUSE_S),
    },
)
def test_the_pause(now, lacks_relay, is_resting, wanted_s):
    assert Box(ADA, 0).pause_s(now, lacks_relay=lacks_relay, is_resting=is_resting) == wanted_s


@table("cause", {"accepted": lambda box, now: box.accept(BEN.endpoint_id, now), "moved": Box.moved})
def test_polls_are_eager_for_a_while(cause):
    box = calm()
    read(box, sealed(BEN))
    cause(box, 5)
    assert (pause_s(box, EAGER_FOR_S + 4), pause_s(box, EAGER_FOR_S + 5)) == (EAGER_PAUSE_S, CALM_PAUSE_S)


@table(
    ("item", "is_spoiled", "known_seq"),
    {
        "sound": (box_of(sealed(BEN)), False, NOW_MS),
        "emptied": (box_of(), False, NOW_MS),
        "rubbish behind a knock": (box_of(sealed(BEN), b"?"), False, NOW_MS),
        "numbered ahead": (box_of(sealed(BEN), seq=NOW_MS + 1), False, None),
        "nearly frozen": (box_of(sealed(BEN), seq=MAX_SEQ - 1), False, None),
        "frozen": (box_of(sealed(BEN), seq=MAX_SEQ), True, None),
        "rubbish first": (box_of(b"?", sealed(BEN)), True, None),
        "no box": (box_of()._replace(value=b"i1e"), True, None),
    },
)
def test_when_a_box_is_spoiled_and_which_number_a_poll_skips(item, is_spoiled, known_seq):
    box = calm()
    read(box, b"?")
    box.read(item, 0, NOW_MS)
    assert (box.is_spoiled(SPOILED_FOR_S - 1), box.known_seq) == (is_spoiled, known_seq)
    assert not box.is_spoiled(SPOILED_FOR_S)


@pytest.mark.parametrize("seed", range(2))
def test_a_flood_of_strangers_changes_no_pause_and_forgets_no_accepted_sender(seed):
    rng, box = Random(seed), accepting(calm(), BEN, CEM)
    for now in range(2 * MAX_SENDERS):
        strangers = [sealed(device(rng.getrandbits(64))) for _ in range(rng.randint(1, 3))]
        knocks = [*strangers, rng.choice([sealed(BEN), sealed(CEM, NOW_MS - 1), rng.randbytes(99)])]
        rng.shuffle(knocks)
        assert len(read(box, *knocks, now=now)) == len(strangers)
        assert pause_s(box, now) == CALM_PAUSE_S
    assert len(box) == MAX_SENDERS
    box.moved(0)
    assert {knock_of(BEN), knock_of(CEM)} <= {*box.held(NOW_MS)}


@pytest.mark.parametrize("seed", range(5))
def test_replays_in_any_order_never_count_twice(seed):
    rng, box, last_ms = Random(seed), calm(), {}
    recorded = [sealed(one, NOW_MS + at) for one in (BEN, CEM) for at in range(40)]
    for _ in range(150):
        for knock in read(box, *rng.sample(recorded, rng.randint(1, 4))):
            assert knock.at_ms > last_ms.get(knock.sender, 0)
            last_ms[knock.sender] = knock.at_ms
        for knock in box.held(NOW_MS):
            if rng.random() < 0.5:
                box.accept(knock.sender, 0)
        if rng.random() < 0.3:
            box.met(rng.choice([BEN, CEM]).endpoint_id)
        if rng.random() < 0.2:
            box.moved(0)
    assert len(last_ms) == 2
