from __future__ import annotations

from math import inf
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from kits.dht_kit import addr, info
from kukuri_sidecar.proto.dht.inflight import DEAD_S, MAX_TRANSACTIONS, Fate, InFlight
from kukuri_sidecar.proto.dht.rtt import FIRST_TIMEOUT_S
from kukuri_sidecar.wire.krpc import TID_BYTES


def test_an_answer_must_come_from_whom_we_asked(rng: Random) -> None:
    flight = InFlight(rng)
    asked = flight.open(addr(1), info(1), "purpose", 0.0)
    assert len(asked.tid) == TID_BYTES
    assert flight.take(asked.tid, addr(2), 0.1) is None
    assert flight.take(b"none", addr(1), 0.1) is None
    assert flight.take(asked.tid, addr(1), 0.1) is asked
    assert flight.take(asked.tid, addr(1), 0.1) is None
    assert (len(flight), flight.active, flight.deadline()) == (0, 0, inf)


def test_slow_then_dead(rng: Random) -> None:
    flight = InFlight(rng)
    asked = flight.open(addr(1), None, None, 10.0)
    assert flight.deadline() == 10.0 + FIRST_TIMEOUT_S
    assert flight.expire(10.3) == []
    assert flight.expire(10.4) == [(asked, Fate.SLOW)]
    assert (len(flight), flight.active) == (1, 0)
    assert flight.deadline() == 10.0 + DEAD_S
    assert flight.expire(13.0) == [(asked, Fate.DEAD)]
    assert (len(flight), flight.active, flight.deadline()) == (0, 0, inf)


def test_a_late_answer_counts_and_teaches_patience(rng: Random) -> None:
    flight = InFlight(rng)
    asked = flight.open(addr(1), None, None, 0.0)
    flight.expire(0.4)
    assert flight.take(asked.tid, addr(1), 0.9) is asked
    assert flight.active == 0
    assert flight.rtt.timeout_s > 0.9


def test_late_answers_slow_our_queries_only_if_no_prompt_ones_come_between(rng: Random) -> None:
    def pause_after(round_trips_s: list[float]) -> float:
        flight, now = InFlight(rng), 0.0
        for round_trip_s in round_trips_s:
            asked = flight.open(addr(1), None, None, now)
            flight.take(asked.tid, addr(1), now + round_trip_s)
            now += round_trip_s + 0.01
            flight.pace.sent(now)
            if flight.pace.next_at > now:
                return flight.pace.next_at - now
        return 0.0

    assert pause_after([0.05] + [2.0] * 100) > 0
    assert pause_after([0.05, 2.0] * 100) == 0, "some nodes are slow, but our line is free"


def test_after_a_nap_nobody_is_late_yet(rng: Random) -> None:
    flight = InFlight(rng)
    asked = flight.open(addr(1), None, None, 0.0)
    flight.stretch(5.0, 0.2)  # woken at 5.4 instead of 0.4
    assert flight.expire(5.5) == []
    assert flight.expire(5.7) == [(asked, Fate.SLOW)]
    assert flight.expire(7.9) == []
    assert flight.expire(8.0) == [(asked, Fate.DEAD)]


def test_both_fates_at_once_when_nobody_looked_for_long(rng: Random) -> None:
    flight = InFlight(rng)
    asked = flight.open(addr(1), None, None, 0.0)
    assert flight.expire(60.0) == [(asked, Fate.SLOW), (asked, Fate.DEAD)]


def test_many_at_once_have_ids_of_their_own(rng: Random) -> None:
    flight = InFlight(rng)
    for i in range(MAX_TRANSACTIONS):
        flight.open(addr(i), None, None, 0.0)
    assert len({transaction.tid for transaction in flight._open.values()}) == MAX_TRANSACTIONS
    flight.expire(DEAD_S)
    assert len(flight) == 0


class StuckRng(Random):
    """Returns every number twice."""

    def getrandbits(self, k: int) -> int:
        self.count = getattr(self, "count", -1) + 1
        return self.count // 2


def test_a_transaction_id_is_never_used_twice_at_a_time() -> None:
    flight = InFlight(StuckRng())
    tids = [flight.open(addr(i), None, None, 0.0).tid for i in range(20)]
    assert len(set(tids)) == 20


@given(st.lists(st.tuples(st.sampled_from(["open", "take", "pass"]), st.floats(0, 2)), max_size=80))
@settings(max_examples=100)
def test_time_always_moves_on(steps: list[tuple[str, float]]) -> None:
    flight, now, opened = InFlight(Random(1)), 0.0, []
    for what, pause_s in steps:
        now += pause_s
        if what == "open":
            opened.append(flight.open(addr(1), None, None, now))
        elif what == "take" and opened:
            flight.take(opened.pop(0).tid, addr(1), now)
        else:
            flight.expire(now)
            assert flight.deadline() > now
        slow = sum(transaction.is_slow for transaction in flight._open.values())
        assert flight.active == len(flight) - slow
