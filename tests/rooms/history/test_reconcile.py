"""Reconciliation between two real stores: what it finds, what it costs, and what a liar can do."""

import itertools
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.history import answers
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.proto.history.pull import FREE_STEPS, Pull
from kukuri_sidecar.wire import reconcile as wire
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import MAGIC
from kukuri_sidecar.wire.reconcile import Entries, Get, Kind, Outline, Subrange, Survey
from rooms.history.stores import NOW_MS, new_store, position, positions, settle
from sim.nodes import TOPIC

FOREVER = HistoryLimits.forever()


class Unchecked(TopicAccess):
    """Admits envelopes without a signature, because signing takes most of the time."""

    def admit(self, envelope, scope=None):
        return True


def envelope_at(at, size=0):
    return MAGIC + b"\0" + at[6:38] + at[:6] + at[38:] + bytes(64 + size)


def spread(number):
    return position(number % 7, number + 1, NOW_MS - 10_000_000 + 100 * (number // 3))


def store_of(numbers, limits=FOREVER, retracted=(), size=0):
    store = new_store(limits)
    for number in numbers:
        store.add(Kind(number in retracted), spread(number), envelope_at(spread(number), size), 0)
    settle(store)
    return store


def honest(store, forgets=lambda: False):
    answer = None

    def reply(asked):
        nonlocal answer
        if isinstance(asked, Survey):
            yield answers.outline(store, asked)
            return
        if answer and answer.get.number == asked.number and not forgets():
            answer.repeat(asked)
        else:
            answer = answers.Answer(store, asked)
        while answer.open:
            yield answer.page()

    return reply


def pull(store, answer, largest=4096, window=1):
    """Run a pull through the codec; return it, the positions that it fetched, and the bytes of both ways."""
    one, fetched, sent = Pull(store, Unchecked(TOPIC), Random(1), NOW_MS, largest), [], 0
    while not one.is_exhausted and (questions := list(one.questions(window))):
        for question in questions:
            body = wire.encode_reconcile(question)
            for reply in map(wire.encode_reconcile, answer(wire.decode_reconcile(body))):
                sent, message = sent + len(reply), wire.decode_reconcile(reply)
                if isinstance(message, Outline):
                    one.on_outline(message)
                    continue
                for kind, at, _, content, _ in one.on_entries(message) or ():
                    fetched.append(store.add(kind, at, content, 0).position)
                settle(store)
            sent += len(body)
    return one, fetched, sent


@settings(max_examples=25)
@given(st.randoms(use_true_random=True), st.integers(0, 1_500), st.floats(0, 1), st.floats(0, 1))
def test_exactly_the_difference_is_fetched_newest_first(rng, count, our_share, their_share):
    ours, theirs = (
        {one for one in range(count) if rng.random() < share} for share in (our_share, their_share)
    )
    store = store_of(ours)
    done, fetched, _ = pull(store, honest(store_of(theirs)))
    assert (done.is_done, done.has_older()) == (True, False)
    assert fetched == sorted(map(spread, theirs - ours), reverse=True)


@pytest.mark.parametrize("restarts", [0, 0.3])
def test_several_gets_keep_the_order_also_if_the_neighbour_loses_its_place(rng, restarts):
    theirs = honest(store_of(range(700), size=3_000), lambda: rng.random() < restarts)
    done, fetched, sent = pull(new_store(FOREVER), theirs, window=5)
    assert (done.is_done, fetched) == (True, sorted(map(spread, range(700)), reverse=True))
    assert restarts or sent < 700 * 3_200


def test_large_entries_do_not_multiply_what_is_in_flight():
    get, size = Get(TOPIC, 1, Kind.MESSAGE, 1 << 20, ((b"", b"\xff"),)), 0
    answer = answers.Answer(store_of(range(12), size=250_000), get)
    for _ in range(9):
        answer.repeat(get)
    while answer.open:
        size += sum(map(len, answer.page().contents))
    assert 0 <= size - 10 * answers.ANSWER_BYTES < 250_115


def test_filling_a_gap_takes_no_query_for_each_entry():
    ours, statements = store_of([*range(7), *range(3_000, 3_007)]), []
    ours.database.file.reader().set_trace_callback(statements.append)
    assert len(pull(ours, honest(store_of(range(3_007))))[1]) == 2_993
    assert 0 < sum("FROM entries" in one for one in statements) < 1_000


@pytest.mark.long
def test_the_cost_follows_the_difference_and_not_the_store(rng):
    costs = []
    for count in (2_000, 20_000):
        gone = set(rng.sample(range(count), 10))
        ours, theirs = store_of(set(range(count)) - gone), store_of(range(count))
        _, fetched, sent = pull(ours, honest(theirs))
        assert len(fetched) == 10
        theirs.work = 0
        assert pull(ours, honest(theirs))[2] < 1_000
        assert theirs.work < 1_000
        costs.append(sent)
    assert costs[1] < 2.5 * costs[0]


def test_a_retraction_replaces_its_message_and_the_text_never_returns():
    ours, theirs = store_of(range(200)), store_of(range(200), retracted={3, 150})
    assert pull(theirs, honest(ours))[1] == []
    pull(ours, honest(theirs))
    assert [positions(ours, kind) for kind in Kind] == [positions(theirs, kind) for kind in Kind]


def test_a_small_store_takes_the_newest_and_says_that_there_is_more():
    theirs, ours = store_of(range(3_000)), new_store(HistoryLimits.forever(115 * 500))
    done, fetched, _ = pull(ours, honest(theirs))
    assert (done.has_older(), len(fetched) < 700) == (True, True)
    assert positions(ours)[:450] == positions(theirs)[:450]
    done, fetched, sent = pull(ours, honest(theirs))
    assert (done.has_older(), fetched, sent < 10_000) == (True, [], True)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_large_entries_come_within_the_askers_size(beyond):
    theirs = store_of(range(20), size=40_000 - 115 + beyond)
    done, fetched, _ = pull(new_store(FOREVER), honest(theirs), largest=40_000)
    assert (done.is_done, len(fetched)) == (True, 0 if beyond > 0 else 20)


def endless_parts(asked):
    if isinstance(asked, Get):
        return [Entries(TOPIC, asked.number, True, b"", ())]
    low = int.from_bytes(asked.low.ljust(46, b"\0")[:46])
    step = (int.from_bytes(asked.high.ljust(46, b"\0")[:46]) - low) // 17
    parts = tuple(Subrange((low + step * n).to_bytes(46), 99, bytes(16)) for n in range(16, 0, -1))
    return [Outline(TOPIC, asked.number, False, 0, parts if step > 1 else (), ())]


def treading_water(asked):
    if isinstance(asked, Get):
        return [Entries(TOPIC, asked.number, True, asked.ranges[0][1], ())]
    return [Outline(TOPIC, asked.number, False, 0, (), (spread(1_000),))]


def all_equal(asked):
    return [Outline(TOPIC, asked.number, False, 0, (), ())]


@pytest.mark.parametrize("liar", [endless_parts, treading_water, all_equal])
def test_a_liar_costs_bounded_work_and_hides_nothing(liar):
    ours, theirs = store_of(range(0, 400, 2)), store_of(range(400))
    done, fetched, _ = pull(ours, liar)
    assert (fetched, done.steps <= FREE_STEPS + 100) == ([], True)
    pull(ours, honest(theirs))
    assert positions(ours) == positions(theirs)


@pytest.mark.parametrize("numbers", [(5, 6), (5, 5), (10**7,)])
def test_entries_out_of_order_or_range_are_a_lie(numbers):
    theirs = store_of(range(10))

    def liar(asked):
        page = Entries(TOPIC, asked.number, True, b"", tuple(envelope_at(spread(one)) for one in numbers))
        return [page] if isinstance(asked, Get) else honest(theirs)(asked)

    with pytest.raises(DecodeError, match="out of order"):
        pull(new_store(FOREVER), liar)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_bounds_of_the_codec(beyond):
    def down(most, size):
        return tuple(number.to_bytes(size) for number in range(most + beyond, 0, -1))

    for message in (
        Survey(TOPIC, 1, 0, b"", bytes(47 + beyond)),
        Outline(TOPIC, 1, True, 2, (), down(wire.MAX_LISTED, 46)),
        Outline(
            TOPIC, 1, False, 2, tuple(Subrange(low, 3, bytes(16)) for low in down(wire.MAX_PARTS, 6)), ()
        ),
        Get(TOPIC, 1, 0, 2, tuple((low, low + b"\0") for low in down(wire.MAX_GET_RANGES, 6))),
        Entries(TOPIC, 1, True, b"r", tuple(itertools.repeat(bytes(115), wire.MAX_ENTRIES + beyond))),
    ):
        if beyond > 0:
            with pytest.raises(DecodeError):
                wire.decode_reconcile(wire.encode_reconcile(message))
        else:
            assert wire.decode_reconcile(wire.encode_reconcile(message)) == message
