"""The core that offers files, against scripted neighbours."""

from math import inf

import pytest

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.file_handover import (
    LAST_PAUSE_S,
    PATIENCE_S,
    REFUSALS,
    REFUSALS_PER_S,
    File,
    Handover,
)
from kukuri_sidecar.wire.room_files import Status

KEEPER, BEN, CEM = (bytes([number]) * 32 for number in range(3))
ROUND_TRIP_S = 0.02


class Room:
    """``answer(peer, kind, number)`` is what the neighbours say, and ``receipts`` what is saved."""

    def __init__(self, answer, keepers=(), members=(BEN,), refusals=None):
        self.answer, self.keepers, self.members = answer, keepers, members
        self.core = Handover(self, refusals or TokenBucket(REFUSALS_PER_S, REFUSALS))
        self.now, self.asked, self.receipts, self.served = 0.0, [], {}, lambda: 0

    def neighbors(self):
        return self.keepers, self.members

    def may_hold(self, file, member):
        return True

    def takes_copies(self, member):
        return True

    def served_bytes(self, peer):
        return self.served()

    def put(self, *numbers, is_new=True, **fields):
        for number in numbers:
            name = number.to_bytes(32, "little")
            self.core.put(File(name, number.to_bytes(8), True, **fields), self.now, is_new=is_new)

    @property
    def unsent(self):
        return {int.from_bytes(one.hash, "little") for one in self.core.files.values() if one.is_unsent}

    def step(self):
        questions = self.core.poll(self.now)
        assert self.core.deadline > self.now
        self.now += ROUND_TRIP_S * bool(questions)
        for one in questions:
            self.asked.append(asked := (one.peer, one.kind, int.from_bytes(one.file.hash, "little")))
            self.core.on_answer(one, self.answer(*asked), self.now)
        for one in self.core.take_changes():
            self.receipts[int.from_bytes(one.hash, "little"), one.holder] = one.is_held
        return bool(questions)

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end:
            if not self.step():
                self.now = min(end, self.core.deadline)


def refuses(*_):
    return Status.DROPPED


def takes(peer, kind, number):
    return Status.HELD if kind == "fetch" else Status.DROPPED


def test_all_members_are_asked_whether_they_have_a_file_before_one_is_asked_to_fetch_it():
    room = Room(takes, members=(BEN, CEM))
    room.put(0)
    room.run(60)
    assert room.asked == [(BEN, "keep", 0), (CEM, "keep", 0), (BEN, "fetch", 0)]
    assert (room.receipts, room.core.deadline) == ({(0, BEN): True}, inf)


@pytest.mark.parametrize("is_served", [False, True])
def test_a_promise_holds_while_data_flows(is_served):
    room = Room(lambda peer, *rest: Status.WANTED if peer == BEN else takes(peer, *rest), members=(BEN, CEM))
    room.served = lambda: room.now * is_served
    room.put(0)
    room.run(PATIENCE_S - 1)
    assert room.unsent == {0}
    room.run(3)
    assert room.unsent == ({0} if is_served else set())


def test_files_that_nobody_takes_cost_a_bounded_number_of_questions_in_all_rooms():
    refusals = TokenBucket(REFUSALS_PER_S, REFUSALS)
    rooms = [Room(refuses, refusals=refusals) for _ in range(10)]
    for room in rooms:
        room.put(*range(1_000), is_new=False)
    for _ in range(3 * 60):
        for room in rooms:
            room.run(60)
    offers = sum(len(room.asked) for room in rooms) / 2
    assert REFUSALS < offers < REFUSALS + REFUSALS_PER_S * 3 * 3_600


def test_every_refused_file_gets_its_turn_and_a_new_one_does_not_wait():
    room = Room(lambda peer, kind, number: takes(peer, kind, number) if number >= 300 else Status.DROPPED)
    room.put(*range(301), is_new=False)
    room.run(10)
    room.put(301)
    room.run(1)
    assert {300, 301} & room.unsent == {300}
    room.run(5 * LAST_PAUSE_S)
    assert room.unsent == set(range(300))


@pytest.mark.parametrize("event", ["stir", "hurry"])
def test_a_new_neighbour_or_a_waiting_host_ends_the_pause(event):
    room = Room(refuses)
    room.put(*range(200))
    room.run(LAST_PAUSE_S)
    room.answer = takes
    getattr(room.core, event)(room.now)
    room.run(5)
    assert not room.unsent


@pytest.mark.parametrize("keeper", [None, KEEPER], ids=["unsent", "kept"])
def test_naming_a_refused_file_again_asks_nothing(keeper):
    room = Room(refuses)
    room.put(0, keeper=keeper)
    room.run(1_000)
    room.asked.clear()
    room.put(0, keeper=keeper)
    room.run(1)
    assert not room.asked


def test_a_file_is_unsent_again_if_its_holder_has_dropped_it():
    room = Room(refuses)
    room.put(0, is_for_leave=True, member=BEN)
    assert not room.unsent
    room.run(1)
    assert (room.unsent, room.receipts) == ({0}, {(0, BEN): False})


def test_whenever_all_is_called_sent_a_keeper_that_drops_its_oldest_has_everything(rng):
    held, room = [], Room(None, keepers=(KEEPER,), members=())

    def answer(peer, kind, number):
        if rng.random() < 0.1:
            return None
        if number not in held and number > max(held, default=-1):
            held[:] = [*held, number][-5:]
        return Status.HELD if number in held else Status.DROPPED

    room.answer, claims = answer, 0
    for number in range(9):
        room.put(number)
        for _ in range(200):
            if not room.step():
                room.now = min(room.core.deadline, room.now + 10)
            if not room.unsent:
                claims += 1
                assert held == list(range(number + 1))
    assert claims
    assert room.unsent >= {0, 1, 2, 3}


def test_a_leave_needs_a_keepers_recent_receipt_and_its_present_answer():
    room = Room(lambda *_: None, keepers=(KEEPER,), members=())
    room.put(0, is_new=False, is_for_leave=True, keeper=KEEPER)
    room.put(1, is_new=False, is_for_leave=True, keeper=KEEPER, is_recent=False)
    room.core.begin_leave(0)
    room.run(1)
    assert (len(list(room.core.unconfirmed(0))), room.unsent, room.core.is_idle) == (2, set(), True)
    room.answer = lambda *_: Status.HELD
    room.core.begin_leave(1)
    room.run(1)
    assert not list(room.core.unconfirmed(1))
    assert len(list(room.core.unconfirmed(2))) == 2
