"""When we write into the boxes of others, and what."""

from collections import Counter
from math import inf
from random import Random

import pytest

from kits.group_kit import NOW_MS
from kits.knock_kit import ADA, BEN, CEM, HOME, box_of, device, knock_of, sealed
from kits.named_rows import table
from kukuri_sidecar.proto.knocks.box import EAGER_PAUSE_S, VALID_MS, Box
from kukuri_sidecar.proto.knocks.visits import (
    ANSWERS_BURST,
    ANSWERS_PER_S,
    FIRST_PAUSE_S,
    KEPT_FOR_NEWS,
    LONGEST_PAUSE_S,
    MAX_VISITS,
    PARALLEL_WRITES,
    QUICK_WRITES,
    WRITES_BURST,
    WRITES_PER_S,
    Visits,
    Wish,
    chosen_addresses,
)
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.knock import Knock, decode_box, open_knock
from kukuri_sidecar.wire.mutable_item import MAX_SEQ

PEER = ADA.endpoint_id
CROWD = [device(10 + at) for at in range(MAX_VISITS + 1)]


def seeking(*peers, seed=1):
    visits = Visits(BEN, Random(seed))
    for one in peers:
        visits.dial_failed(one.endpoint_id)
    return visits


def take(visits, now=0, wish=Wish.KNOCK):
    return visits.take_due(now, lambda _: wish)


def rewrite(visits, box=None, peer=PEER, wall_ms=NOW_MS, *, is_request=False):
    return visits.rewrite(peer, box, wall_ms, [HOME], (b"tag", b"hello"), is_request=is_request)


def write_due(visits, now=0, wish=Wish.KNOCK, *, is_request=False):
    """Write all that is due, and return to whom."""
    written = []
    while due := take(visits, now, wish)[0]:
        for peer in due:
            rewrite(visits, peer=peer, is_request=is_request)
            visits.finish(peer, now)
        written += due
    return written


def opened(item):
    return [open_knock(one, ADA) for one in decode_box(item.value)]


@table(
    ("state", "wish", "is_due", "is_kept"),
    {
        "sought": ("sought", Wish.KNOCK, True, True),
        "sought with a relay": ("sought", Wish.WAIT, False, True),
        "no longer sought": ("sought", Wish.ANSWER, False, True),
        "sought and removed": ("sought", Wish.NOTHING, False, False),
        "an answer": ("owed", Wish.ANSWER, True, True),
        "an answer with a relay": ("owed", Wish.WAIT, True, True),
        "an answer to one who was removed": ("owed", Wish.NOTHING, False, False),
        "answered and never dialled": ("answered", Wish.KNOCK, False, True),
        "a request of a device that has left": ("asked", Wish.NOTHING, True, True),
        "a request to a peer of another group": ("asked", Wish.ANSWER, True, True),
        "a request that has been granted": ("asked", Wish.WAIT, False, True),
    },
)
def test_whose_box_is_written(state, wish, is_due, is_kept):
    visits = seeking(ADA) if state in ("sought", "asked") else seeking()
    if state in ("owed", "answered"):
        visits.answer(knock_of(ADA))
    if state in ("answered", "asked"):
        write_due(visits, is_request=state == "asked")
    assert take(visits, LONGEST_PAUSE_S, wish) == ([PEER] * is_due, inf)
    assert len(visits) == is_kept


def test_a_peer_is_sought_until_it_is_met_or_unwanted():
    visits = seeking(ADA, CEM)
    assert (visits.sought(), visits.knocked_at()) == ([PEER, CEM.endpoint_id], [])
    write_due(visits)
    visits.met(CEM.endpoint_id)
    assert (visits.sought(), visits.knocked_at(), visits.turn(PEER)) == ([PEER], [PEER], 1)
    take(visits, wish=Wish.ANSWER)
    assert visits.sought() == []


@table(
    ("is_answer", "before", "is_answered"),
    {
        "a knock": (False, "nothing", True),
        "a repeated knock": (False, "written", True),
        "an answer to an earlier run": (True, "nothing", True),
        "an answer to our knock": (True, "written", False),
        "an answer to our old addresses": (True, "moved", True),
        "an answer while our old addresses are being written": (True, "moved in a write", True),
    },
)
def test_which_knock_is_answered(is_answer, before, is_answered):
    visits = seeking(ADA)
    if before != "nothing":
        take(visits)
        rewrite(visits)
    if before in ("written", "moved"):
        visits.finish(PEER, 0)
    if before.startswith("moved"):
        visits.moved()
    visits.answer(knock_of(ADA, is_answer=is_answer))
    assert visits.owes_answer(PEER) == is_answered


def test_a_write_that_has_just_begun_serves_as_the_answer():
    visits = seeking(ADA)
    take(visits)
    visits.answer(knock_of(ADA, is_answer=True))
    assert take(visits)[0] == []
    rewrite(visits)
    visits.finish(PEER, 0)
    assert take(visits)[0] == []


def test_a_knock_replaces_our_last_one_and_keeps_the_others():
    visits = seeking(ADA)
    first = rewrite(visits, box_of(sealed(CEM), seq=5))
    visits.answer(knock_of(ADA))
    second = rewrite(visits, first)
    assert opened(second) == [
        Knock(BEN.endpoint_id, NOW_MS + 1, True, (HOME,), b"tag", b"hello"),
        knock_of(CEM),
    ]
    assert (first.seq, second.seq, opened(first)[0].is_answer) == (NOW_MS, NOW_MS + 1, False)
    assert decode_box(first.value)[0][:32] != decode_box(second.value)[0][:32]  # The nonce is fixed.


@table(
    ("box", "seq"),
    {
        "none": (None, NOW_MS),
        "no box": (box_of()._replace(value=b"i1e"), NOW_MS + 1),
        "full of rubbish": (box_of(bytes(994)), NOW_MS + 1),
        "nearly frozen": (box_of(seq=MAX_SEQ - 1), MAX_SEQ),
        "frozen": (box_of(seq=MAX_SEQ), None),
    },
)
def test_only_a_frozen_box_takes_no_knock(box, seq):
    visits = seeking(ADA)
    item = rewrite(visits, box)
    assert (item and (item.seq, len(opened(item)))) == (seq and (seq, 1))
    assert (visits.frozen(), visits.knocked_at()) == (([], [PEER]) if seq else ([PEER], []))


def test_nothing_is_written_for_a_peer_that_was_met_meanwhile_or_has_no_key():
    visits, unusable = seeking(ADA), EndpointId(bytes(32))
    visits.dial_failed(unusable)
    take(visits)
    visits.met(PEER)
    assert (rewrite(visits), rewrite(visits, peer=unusable)) == (None, None)


@table(
    ("ahead_ms", "counted"),
    {
        "a little": (1_000, [1, 1]),
        "nearly too far": (VALID_MS - 1, [1, 1]),
        "too far": (VALID_MS + 1, [0, 1]),
    },
)
def test_knocks_count_after_our_clock_has_been_set_back(ahead_ms, counted):
    visits, box = seeking(ADA), Box(ADA, 0)
    items = [rewrite(visits, wall_ms=NOW_MS + ahead_ms), rewrite(visits)]
    assert [len(box.read(one, 0, NOW_MS)) for one in items] == counted


def test_a_withdrawal_takes_out_only_our_knock():
    visits = seeking(ADA)
    before = rewrite(visits, box_of(sealed(CEM)), is_request=True)
    after = visits.withdraw(PEER, before, NOW_MS)
    assert (opened(after), after.seq, len(visits)) == ([knock_of(CEM)], before.seq + 1, 0)
    assert visits.withdraw(PEER, before, NOW_MS) is None
    assert seeking(ADA).withdraw(PEER, before, NOW_MS) is None


def pauses_s(found, count=20):
    visits, now, item, pauses = seeking(ADA), 0, None, []
    for _ in range(count):
        assert take(visits, now)[0] == [PEER]
        item = rewrite(visits, found(item))
        visits.finish(PEER, now)
        pauses.append(take(visits, now)[1] - now)
        now += pauses[-1] + 1e-6
    return pauses


@table(
    ("found", "quick"),
    {
        "still there": (lambda item: item, 1),
        "lost": (lambda _: None, 1),
        "displaced": (lambda _: box_of(sealed(CEM)), QUICK_WRITES),
    },
)
def test_pauses_double_up_to_a_limit(found, quick):
    pauses = pauses_s(found)
    assert all(FIRST_PAUSE_S <= one <= 2 * FIRST_PAUSE_S for one in pauses[:quick])
    assert 2 * FIRST_PAUSE_S <= pauses[quick] <= 4 * FIRST_PAUSE_S
    assert LONGEST_PAUSE_S / 2 <= pauses[-1] <= LONGEST_PAUSE_S


@pytest.mark.parametrize("is_writing", [False, True])
def test_a_move_makes_a_knock_due_at_once(is_writing):
    visits = seeking(ADA)
    take(visits)
    rewrite(visits)
    steps = [lambda: visits.finish(PEER, 0), visits.moved]
    for step in steps[::-1] if is_writing else steps:
        step()
    assert take(visits)[0] == [PEER]


@pytest.mark.parametrize("count", [MAX_VISITS, MAX_VISITS + 1])
def test_visits_are_bounded(count):
    assert seeking(*CROWD[:count]).sought() == [one.endpoint_id for one in CROWD[:count][-MAX_VISITS:]]


@pytest.mark.parametrize("count", [PARALLEL_WRITES, PARALLEL_WRITES + 1])
def test_parallel_writes_are_bounded(count):
    visits = seeking(*CROWD[:count])
    due, _ = take(visits)
    assert (len(due), take(visits)[0]) == (PARALLEL_WRITES, [])
    visits.met(due[0])
    visits.finish(due[0], 0)
    assert len(take(visits)[0]) == count - PARALLEL_WRITES


@pytest.mark.parametrize("count", [WRITES_BURST, WRITES_BURST + 1])
def test_a_burst_is_bounded_and_answers_go_first(count):
    visits = seeking(*CROWD[: count - 1])
    visits.answer(knock_of(ADA))
    written = write_due(visits)
    assert (len(written), written[0]) == (WRITES_BURST, PEER)
    assert len(write_due(visits, 1 / WRITES_PER_S)) == count - WRITES_BURST


def test_repeats_leave_room_for_news():
    visits = seeking(*CROWD[:WRITES_BURST])
    write_due(visits)
    assert len(write_due(visits, LONGEST_PAUSE_S)) == WRITES_BURST - KEPT_FOR_NEWS
    for one in CROWD[-KEPT_FOR_NEWS - 1 :]:
        visits.dial_failed(one.endpoint_id)
    assert len(write_due(visits, LONGEST_PAUSE_S)) == KEPT_FOR_NEWS


@pytest.mark.parametrize("count", [ANSWERS_BURST, ANSWERS_BURST + 1])
def test_the_answers_to_one_peer_are_bounded(count):
    visits, written = seeking(), []
    for _ in range(count):
        visits.answer(knock_of(ADA))
        written += write_due(visits)
    assert len(written) == ANSWERS_BURST
    assert len(write_due(visits, 1 / ANSWERS_PER_S)) == count - ANSWERS_BURST


def test_a_peer_that_knocks_without_end_does_not_starve_the_others():
    visits, written = seeking(), Counter()
    for poll in range(900):
        visits.answer(knock_of(ADA))
        if poll == 450:
            visits.dial_failed(CEM.endpoint_id)
        written.update(write_due(visits, poll * EAGER_PAUSE_S))
    assert written[CEM.endpoint_id] >= 5
    assert written[PEER] >= 100


@pytest.mark.parametrize("seed", range(5))
def test_the_rate_holds_and_deadlines_are_ahead(seed):
    rng, visits, now = Random(seed), seeking(seed=seed), 0.0
    wishes, writing, times = {}, [], []
    for _ in range(1_000):
        one = rng.choice(CROWD[:30])
        match rng.randrange(10):
            case 0 | 1 | 2:
                visits.dial_failed(one.endpoint_id)
            case 3 | 4:
                visits.answer(knock_of(one, is_answer=rng.random() < 0.5))
            case 5:
                visits.met(one.endpoint_id)
            case 6:
                wishes[one.endpoint_id] = rng.choice(list(Wish))
            case 7 if rng.random() < 0.2:
                visits.moved()
        due, next_at = visits.take_due(now, lambda peer: wishes.get(peer, Wish.KNOCK))
        assert next_at > now
        assert Wish.NOTHING not in map(wishes.get, due)
        writing += due
        times += [now] * len(due)
        assert len(writing) <= PARALLEL_WRITES
        while writing and rng.random() < 0.6:
            rewrite(visits, peer=(peer := writing.pop(0)))
            visits.finish(peer, now)
        now = min(next_at, now + rng.expovariate(0.2))
    assert len(times) > 4 * WRITES_BURST
    for first, since in enumerate(times):
        for count, until in enumerate(times[first:], 1):
            assert count <= WRITES_BURST + (until - since) * WRITES_PER_S + 1e-6


class Side:
    """A node that accepts every knock, and never meets its peer."""

    def __init__(self, secret, other, rng, dht):
        self.own, self.peer, self.dht = secret.endpoint_id, other.endpoint_id, dht
        self.box, self.visits = Box(secret, 0), Visits(secret, rng)

    def step(self, now, wish):
        wall_ms = NOW_MS + 1_000 * now
        if item := self.dht.get(self.own):
            self.box.read(item, now, wall_ms)
        for knock in self.box.held(wall_ms):
            self.box.accept(knock.sender, now)
            self.visits.answer(knock)
        for peer in (due := take(self.visits, now, wish)[0]):
            self.dht[peer] = rewrite(self.visits, self.dht.get(peer), peer, wall_ms)
            self.visits.finish(peer, now)
        return len(due)


@pytest.mark.parametrize("seed", range(10))
def test_two_nodes_never_answer_each_other_for_ever(seed):
    rng, dht = Random(seed), {}
    pairs = [(ADA, BEN), (BEN, ADA)]
    sides = [Side(*one, rng, dht) for one in pairs]
    for now in range(0, 400, 10):
        side = sides[at := rng.randrange(2)]
        if rng.random() < 0.15:
            side = sides[at] = Side(*pairs[at], rng, dht)
        if rng.random() < 0.15:
            side.box.moved(now)
            side.visits.moved()
        side.visits.dial_failed(side.peer)
        side.step(now, Wish.KNOCK)
    writes = [side.step(now, Wish.WAIT) for now in range(400, 4_000, 100) for side in sides]
    assert len(dht) == 2
    assert sum(writes) <= 3


V4, OTHER_V4, THIRD_V4, V6 = "93.184.216.34", "93.184.216.35", "93.184.216.36", "2a00:1450::1"


@table(
    ("hosts", "chosen"),
    {
        "none": ([], []),
        "public first": (["192.168.1.2", V4], [V4, "192.168.1.2"]),
        "each family": ([V4, OTHER_V4, THIRD_V4, V6], [V4, V6, OTHER_V4]),
        "private gives way": (["fd00::1", V4, OTHER_V4, THIRD_V4], [V4, OTHER_V4, THIRD_V4]),
        "each once": ([V4, V4], [V4]),
    },
)
def test_which_addresses_a_knock_names(hosts, chosen):
    assert [one.host for one in chosen_addresses(SocketAddr(one, 1) for one in hosts)] == chosen
