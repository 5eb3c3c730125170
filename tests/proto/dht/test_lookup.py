from __future__ import annotations

from math import inf
from random import Random

import pytest

from kits.dht_kit import addr, info, key
from kukuri_sidecar.proto.dht.distance import ID_BITS, key_of, node_id_of
from kukuri_sidecar.proto.dht.lookup import (
    MAX_CANDIDATES,
    MAX_NODES_PER_ANSWER,
    Candidate,
    Goal,
    Lookup,
    QueryState,
)
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target

ZERO = Target(bytes(20))
ME = node_id_of(key("1"))


def always(host: str) -> float:
    return 0.0


def walk(*keys: int, goal: Goal | None = None, one_per_network: bool = True, wanted: Target = ZERO) -> Lookup:
    lookup = Lookup(wanted, ME, goal or Goal(8), one_per_network=one_per_network)
    for node_key in keys:
        lookup.add(info(node_key))
    return lookup


def keys_of(candidates: list[Candidate]) -> list[int]:
    return [candidate.distance for candidate in candidates]


def answer(lookup: Lookup, candidate: Candidate, *told: int) -> None:
    assert candidate.info is not None
    lookup.answered(candidate, candidate.info, [info(node_key) for node_key in told])


def ask(lookup: Lookup, alpha: int = 8, now: float = 0.0) -> list[Candidate]:
    return lookup.advance(alpha, always, now)


# --- choice of the next nodes -------------------------------------------------------------------------------


def test_the_nearest_first_and_alpha_at_once() -> None:
    lookup = walk(*range(20, 0, -1))
    assert keys_of(ask(lookup, alpha=3)) == [1, 2, 3]
    assert ask(lookup, alpha=3) == []
    assert not lookup.is_done


def test_an_answer_makes_room_for_the_next() -> None:
    lookup = walk(*range(1, 20))
    first, *_ = ask(lookup, alpha=3)
    answer(lookup, first)
    assert keys_of(ask(lookup, alpha=3)) == [4]


def test_who_has_been_overtaken_does_not_count() -> None:
    """Only queries to the nearest nodes count towards alpha.

    Nearer nodes are queried although queries to farther ones are still open.
    """
    lookup = walk(100, 200, 300)
    far = ask(lookup, alpha=2)
    answer(lookup, far[0], 1, 2, 3)
    assert keys_of(ask(lookup, alpha=2)) == [1, 2]
    assert lookup.questions == 4


def test_a_slow_one_does_not_count_and_its_late_answer_does() -> None:
    lookup = walk(*range(1, 12))
    asked = ask(lookup, alpha=2)
    lookup.slowed(asked[0])
    assert keys_of(ask(lookup, alpha=2)) == [3]
    answer(lookup, asked[0])
    assert asked[0].state is QueryState.ANSWERED
    assert lookup.closest(5) == [asked[0]]


def test_the_end_when_the_k_nearest_have_answered() -> None:
    lookup = walk(*range(1, 20), goal=Goal(3))
    one, two, three = ask(lookup, alpha=3)
    for candidate in (two, three):
        answer(lookup, candidate)
        ask(lookup, alpha=3)
        assert not lookup.is_done
    answer(lookup, one)
    assert ask(lookup, alpha=3) == []
    assert lookup.is_done
    assert keys_of(lookup.closest(3)) == [1, 2, 3]


def test_slow_ones_do_not_block_the_end() -> None:
    lookup = walk(*range(1, 20), goal=Goal(2))
    one, two = ask(lookup, alpha=2)
    lookup.slowed(one)
    answer(lookup, two)
    (three,) = ask(lookup, alpha=2)[:1]
    assert three.distance == 3
    answer(lookup, three)
    for candidate in [c for c in lookup._order if c.state is QueryState.ASKED]:
        assert candidate.distance > 3
    ask(lookup, alpha=2)
    assert lookup.is_done
    assert keys_of(lookup.chosen()) == [2, 3]


def test_without_a_single_answer_the_slow_ones_are_waited_for() -> None:
    lookup = walk(1)
    (one,) = ask(lookup)
    lookup.slowed(one)
    ask(lookup)
    assert not lookup.is_done
    lookup.failed(one)
    ask(lookup)
    assert lookup.is_done
    assert lookup.answers == 0


def test_nobody_to_ask_is_the_end() -> None:
    lookup = walk()
    assert ask(lookup) == []
    assert lookup.is_done


def test_a_node_without_an_id_is_asked_last_and_then_has_its_place() -> None:
    lookup = walk(50)
    lookup.add_address(addr(7))
    first, second = ask(lookup)
    assert (first.distance, second.info) == (50, None)
    lookup.answered(second, NodeInfo(node_id_of(3), addr(7)), [])
    assert keys_of(lookup._order) == [3, 50]


def test_a_node_with_another_id_than_told_moves_to_its_place() -> None:
    lookup = walk(1, 50)
    one, _ = ask(lookup)
    lookup.answered(one, NodeInfo(node_id_of(99), one.addr), [])
    assert keys_of(lookup._order) == [50, 99]
    assert lookup._distances == [50, 99]


def test_asked_again_it_has_answered_whatever_comes() -> None:
    for settle in (Lookup.slowed, Lookup.failed):
        lookup = walk(1)
        (one,) = ask(lookup)
        answer(lookup, one)
        lookup.reopen(one)
        ask(lookup)
        assert not lookup.is_done
        settle(lookup, one)
        ask(lookup)
        assert lookup.is_done
        assert (lookup.answers, lookup.questions) == (1, 2)
        assert lookup.closest(1) == [one]


# --- limits -------------------------------------------------------------------------------------------------


def test_who_may_not_be_asked_yet_is_waited_for() -> None:
    lookup = walk(1, 2)

    def claim(host: str) -> float:
        return 5.0 if host == info(1).addr.host else 0.0

    (two,) = lookup.advance(8, claim, 0.0)
    assert (two.distance, lookup.wake_at) == (2, 5.0)
    answer(lookup, two)
    lookup.advance(8, claim, 0.0)
    assert not lookup.is_done
    assert keys_of(lookup.advance(8, claim, 5.0)) == [1]
    assert lookup.wake_at == inf


def test_a_walk_that_only_wants_to_meet_somebody_stops_early() -> None:
    lookup = walk(*range(1, 20), goal=Goal(8, max_questions=3))
    asked = ask(lookup)
    assert len(asked) == 3
    for candidate in asked:
        answer(lookup, candidate, 30, 31)
    assert ask(lookup) == []
    assert lookup.is_done
    assert not lookup.is_exhaustive


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_candidates_are_bounded_and_the_farthest_goes(over: int) -> None:
    lookup = walk(*range(1, MAX_CANDIDATES + over + 1))
    assert len(lookup) == MAX_CANDIDATES + min(over, 0)
    assert lookup._distances[-1] == MAX_CANDIDATES + min(over, 0)


def test_nobody_who_was_asked_is_forgotten() -> None:
    lookup = walk(*range(1_000, 1_000 + MAX_CANDIDATES), one_per_network=False)
    asked = ask(lookup, alpha=MAX_CANDIDATES)
    assert len(asked) == MAX_CANDIDATES
    for node_key in range(1, 50):
        lookup.add(info(node_key))
    assert {candidate.distance for candidate in asked} <= set(lookup._distances)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_nodes_of_one_answer_are_bounded(over: int) -> None:
    lookup = walk(1_000)
    (asked,) = ask(lookup)
    answer(lookup, asked, *range(1, MAX_NODES_PER_ANSWER + over + 1))
    assert len(lookup) == 1 + MAX_NODES_PER_ANSWER + min(over, 0)


# --- trust in answers ---------------------------------------------------------------------------------------


def told(lookup: Lookup, teller: SocketAddr, *nodes: NodeInfo) -> set[SocketAddr]:
    lookup.add(NodeInfo(node_id_of(5_000), teller))
    (asked,) = ask(lookup)
    lookup.answered(asked, NodeInfo(node_id_of(5_000), teller), nodes)
    return {candidate.addr for candidate in lookup._order} - {teller}


def at(host: str, i: int = 1, port: int = 6881) -> NodeInfo:
    return NodeInfo(node_id_of(i), SocketAddr(host, port))


def test_the_public_network_cannot_send_us_into_our_own() -> None:
    bad = [at("127.0.0.1"), at("192.168.1.1", 2), at("0.0.0.0", 3), at("224.0.0.1", 4), at("2001:db8::1", 5)]
    good = at("45.0.113.77", 6)
    assert told(walk(), addr(1), *bad, at("100.64.0.1", 8), at("45.51.100.1", 7, port=0), good) == {good.addr}


def test_a_private_network_may_speak_of_itself_and_of_others() -> None:
    nodes = [at("127.0.0.9"), at("10.0.0.1", 2), at("203.0.113.77", 3)]
    assert told(walk(), SocketAddr("127.0.0.5", 1), *nodes) == {node.addr for node in nodes}


def test_families_do_not_mix() -> None:
    teller = SocketAddr("2600::1", 6881)
    assert told(walk(), teller, at("203.0.113.77"), at("2600:1::9", 2)) == {SocketAddr("2600:1::9", 6881)}


def test_we_do_not_ask_ourselves() -> None:
    lookup = walk(key("1"))
    assert len(lookup) == 0


def test_one_place_per_public_network_freed_by_failure() -> None:
    lookup = walk()
    same = [at("203.0.113.1", 1), at("203.0.113.2", 2), at("203.0.113.3", 3)]
    for node in same[:2]:
        lookup.add(node)
    (one,) = ask(lookup)
    lookup.failed(one)
    lookup.add(same[2])
    assert keys_of(ask(lookup)) == [3]


def test_local_networks_and_an_open_mind_have_no_such_rule() -> None:
    lookup = walk()
    for i in range(1, 4):
        lookup.add(at(f"192.168.7.{i}", i))
    assert len(lookup) == 3
    tolerant = walk(one_per_network=False)
    for i in range(1, 4):
        tolerant.add(at(f"203.0.113.{i}", i))
    assert len(tolerant) == 3


# --- goals of a write ---------------------------------------------------------------------------------------


def finish(lookup: Lookup) -> Lookup:
    for _ in range(100):
        for candidate in ask(lookup):
            answer(lookup, candidate)
        if lookup.is_done:
            return lookup
    raise AssertionError("never done")


def test_nodes_suspiciously_close_do_not_satisfy() -> None:
    lookup = finish(walk(*range(1, 30), goal=Goal(3, max_k=10, beyond=7)))
    assert keys_of(lookup.chosen()) == [1, 2, 3, 4, 5, 6, 7]


def test_nor_do_nodes_of_few_regions() -> None:
    lookup = walk(goal=Goal(3, max_k=40, regions=5))
    for i in range(1, 20):
        lookup.add(at(f"{11 + (i // 4) * 4}.0.{i}.1", i))
    assert len(finish(lookup).chosen()) == 16  # the 16th node is the first of the fifth region


def test_but_only_up_to_a_bound() -> None:
    lookup = finish(walk(*range(1, 60), goal=Goal(3, max_k=10, beyond=1 << 100, regions=50)))
    assert len(lookup.chosen()) == 10


def test_at_home_everybody_is_a_region() -> None:
    lookup = walk(goal=Goal(3, max_k=40, regions=5))
    for i in range(1, 20):
        lookup.add(at(f"127.0.0.{i}", i))
    assert len(finish(lookup).chosen()) == 5


# --- in a known network -------------------------------------------------------------------------------------


@pytest.mark.parametrize("dead", [0.0, 0.3])
def test_the_true_closest_are_found(dead: float, seed: int) -> None:
    """A thousand nodes that each return the 8 nearest nodes they know; dead nodes do not answer."""
    rng = Random(seed)
    everybody = {rng.getrandbits(ID_BITS): rng.random() >= dead for _ in range(1_000)}
    infos = {k: NodeInfo(node_id_of(k), addr(i)) for i, k in enumerate(everybody)}
    known = {k: rng.sample(list(everybody), 60) for k in everybody}
    near = sorted(everybody)
    for i, k in enumerate(near):  # and its neighbors
        known[k] += near[max(0, i - 20) : i + 20]
    wanted = rng.getrandbits(ID_BITS)
    lookup = walk(wanted=Target(node_id_of(wanted)))
    named = rng.sample(list(everybody), 16)
    for k in named:
        lookup.add(infos[k])
    while not lookup.is_done:
        for candidate in ask(lookup):
            assert candidate.info is not None
            k = key_of(candidate.info.node_id)
            if everybody[k]:
                best = sorted(known[k], key=lambda other: other ^ wanted)[:8]
                lookup.answered(candidate, candidate.info, [infos[other] for other in best])
                named += best
            else:
                lookup.failed(candidate)
    alive = sorted((k for k, lives in everybody.items() if lives), key=lambda k: k ^ wanted)
    found = [key_of(c.info.node_id) for c in lookup.closest(8) if c.info is not None]
    # Dead nodes take places in the answers, so a live one behind the 8 nearest may never be named.
    assert found == [k for k in alive if k in named][:8]
    assert {k for k in sorted(everybody, key=lambda k: k ^ wanted)[:8] if everybody[k]} <= set(found)
    assert lookup.questions < 80
