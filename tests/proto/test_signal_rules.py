"""Who gets signals, which are repeated, and which are stale."""

from collections import Counter
from math import inf

import pytest

from kits.named_rows import table
from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.proto.signals import (
    BURST,
    KEEP_S,
    SETTLE_S,
    STALE_S,
    Inlet,
    Outlet,
    UploadShare,
    choose_listeners,
)
from kukuri_sidecar.rooms.signals.limits import MAX_KEYS
from kukuri_sidecar.wire.signals import NUMBERS, LiveValue

LAST = NUMBERS - 1


@table(
    "served, listeners, favoured, neighbors, chosen",
    {
        "the first in line": ("", "abc", "", "", "ab"),
        "the served keep their places": ("cb", "abc", "", "", "cb"),
        "a neighbour gets the free place": ("c", "abc", "", "b", "bc"),
        "a neighbour displaces the last served": ("cb", "abc", "", "a", "ac"),
        "a favoured peer displaces the last served": ("cb", "abc", "a", "", "ac"),
        "a favoured peer goes before neighbours": ("ab", "abc", "c", "ab", "ca"),
        "a neighbour displaces no neighbour": ("bc", "abc", "", "abc", "bc"),
        "a friend who does not listen gets nothing": ("", "ab", "x", "y", "ab"),
    },
)
def test_who_gets_one_of_two_places(served, listeners, favoured, neighbors, chosen):
    assert choose_listeners(served, listeners, favoured, neighbors, 2) == list(chosen)


@table(
    "earlier, arrival, is_new",
    {
        "the first": ([], (1, LAST, "a"), True),
        "a newer value": ([(1, 5, "a")], (1, 6, "a"), True),
        "a repeat": ([(1, 5, "a")], (1, 5, "a"), False),
        "an older value": ([(1, 5, "a")], (1, 4, "a"), False),
        "an older value of another key": ([(1, 5, "a")], (1, 4, "b"), True),
        "an overtaken frame": ([(1, 5, "")], (1, 4, ""), True),
        "a new run": ([(1, 5, "a")], (2, 1, "a"), True),
        "the former run": ([(1, 5, "a"), (2, 1, "a")], (1, 6, "a"), False),
        "after the wrap": ([(1, LAST, "a")], (1, 0, "a"), True),
        "from before the wrap": ([(1, 0, "a")], (1, LAST, "a"), False),
        "a key that has rested for a whole round": (
            [(1, 5, "a"), *((1, step * NUMBERS // 4, "b") for step in (1, 2, 3))],
            (1, 4, "a"),
            True,
        ),
        "a forgotten key": ([(1, at, str(at)) for at in range(MAX_KEYS + 1)], (1, 0, "0"), False),
        "an old key while none is forgotten": (
            [(1, at + 1, str(at)) for at in range(MAX_KEYS)],
            (1, 0, "a"),
            True,
        ),
    },
)
def test_which_arrival_is_delivered(earlier, arrival, is_new):
    inlet = Inlet(MAX_KEYS)
    assert all(inlet.is_new(LiveValue(*one, b"")) for one in earlier)
    assert inlet.is_new(LiveValue(*arrival, b"")) is is_new


@table(
    "arrivals, delivered",
    {
        "the newest, once": ([(1, 5), (1, 5)], [True, False]),
        "never an older one": ([(1, 4), (1, 5)], [False, True]),
        "a newer one in its place": ([(1, 6), (1, 6), (1, 5)], [True, False, False]),
        "a new run in its place": ([(2, 5), (2, 5), (1, 5)], [True, False, False]),
    },
)
def test_which_awaited_repeat_is_delivered(arrivals, delivered):
    inlet = Inlet(MAX_KEYS)
    inlet.is_new(LiveValue(1, 5, "a", b""))
    inlet.await_repeats()
    assert [inlet.is_new(LiveValue(*one, "a", b"")) for one in arrivals] == delivered


@table(
    "cap_wait_s, spent_bytes, is_allowed",
    {
        "the cap has room": (0, 10_000, True),
        "within the share": (0.1, 100, True),
        "above the share": (0.1, 10_000, False),
        "a burst of messages has overdrawn the cap": (10 * STALE_S, 0, True),
    },
)
def test_when_a_signal_passes_the_upload_cap(cap_wait_s, spent_bytes, is_allowed):
    share = UploadShare()
    assert share.allows(10_000, 0.1, 0)
    share.spend(1, spent_bytes, 0)
    assert share.allows(10_000, cap_wait_s, 0) is is_allowed


def due(outlet, now, *, has_line=True):
    outlet.expire(now)
    return [value.payload for _, value in outlet.settled("ben", now, lambda: has_line)]


def test_a_value_is_repeated_once_for_each_record_and_connection_until_it_is_too_old():
    outlet = Outlet(1, MAX_KEYS)
    outlet.listed({"ben": 1})
    for key, payload in (("a", b"old"), ("a", b"new"), ("", b"frame")):
        outlet.take(key, payload, 0, has_line=True)
    assert (due(outlet, SETTLE_S / 2), outlet.deadline(0)) == ([], SETTLE_S)
    assert (due(outlet, 1, has_line=False), outlet.deadline(1)) == ([], 1 + SETTLE_S)
    assert (due(outlet, 1), outlet.deadline(1)) == ([b"new"], inf)
    outlet.listed({"ben": 1})
    assert due(outlet, 2) == []
    outlet.listed({"ben": 2})
    assert due(outlet, 2) == [b"new"]
    outlet.reconnected("ben")
    assert due(outlet, KEEP_S - 1) == [b"new"]
    outlet.reconnected("ben")
    assert due(outlet, KEEP_S) == []


def test_keys_are_bounded_until_they_expire():
    outlet = Outlet(1, MAX_KEYS)
    for key in (*map(str, range(MAX_KEYS)), "0", ""):
        outlet.take(key, b"", 0, has_line=True)
    with pytest.raises(LimitReached):
        outlet.take("more", b"", KEEP_S - 1, has_line=True)
    assert outlet.take("more", b"", KEEP_S, has_line=True)[1]


def test_keys_cannot_use_up_the_rate_of_frames():
    outlet = Outlet(1, MAX_KEYS)
    for key in ("a", ""):
        assert sum(outlet.take(key, b"", 0, has_line=True)[1] for _ in range(BURST + 1)) == BURST


def test_above_the_rate_every_key_still_moves():
    outlet, moves = Outlet(1, MAX_KEYS), Counter()
    outlet.listed({"ben": 1})
    for frame in range(300):
        for key in "abcdefghijklmnopqrst":
            moves[key.encode()] += outlet.take(key, key.encode(), frame / 30, has_line=True)[1]
        moves.update(due(outlet, frame / 30))
    assert min(moves.values()) >= 50
