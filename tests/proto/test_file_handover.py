"""The core that offers files, against scripted neighbours."""

from math import inf

import pytest

from kits.named_rows import table
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.file_handover import (
    FIRST_PAUSE_S,
    LAST_PAUSE_S,
    LAST_POLL_S,
    PARALLEL_OFFERS,
    PATIENCE_S,
    REFUSALS,
    REFUSALS_PER_S,
    File,
    Handover,
)
from kukuri_sidecar.wire.room_files import Status

KEEPER, BEN, CEM = (bytes([number]) * 32 for number in range(3))
ROUND_TRIP_S = 0.02
UNKNOWN, WANTED, DROPPED, HELD = Status


def hash_of(number):
    return number.to_bytes(32, "little")


class Room:
    """``answer(peer, kind, number)`` is what the neighbours say, and ``receipts`` what is saved."""

    def __init__(self, answer, keepers=(), members=(BEN,), refusals=None):
        self.answer, self.keepers, self.members = answer, keepers, members
        self.core = Handover(self, refusals or TokenBucket(REFUSALS_PER_S, REFUSALS))
        self.now, self.asked, self.receipts, self.served = 0.0, [], {}, lambda: 0
        self.outsiders, self.has_spares = (), True

    def neighbors(self):
        return self.keepers, self.members

    def may_hold(self, file, member):
        return member not in self.outsiders

    def takes_copies(self):
        return self.has_spares

    def served_bytes(self, peer):
        return self.served()

    def put(self, *numbers, is_new=True, **fields):
        for number in numbers:
            file = File(hash_of(number), **{"position": number.to_bytes(8), "is_owed": True} | fields)
            self.core.put(file, self.now, is_new=is_new)

    def file(self, number=0):
        return self.core.files[hash_of(number)]

    def poll(self):
        """Return the new questions by their peer, kind and file, and leave them open."""
        return {(one.peer, one.kind, one.file.hash[0]): one for one in self.core.poll(self.now)}

    def reply(self, question, status):
        self.core.on_answer(question, status, self.now)

    def asked_in(self, seconds):
        self.asked.clear()
        self.run(seconds)
        return self.asked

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


@table(
    "members, fields, has_spares, first",
    {
        "the only member": ((BEN,), {}, True, "fetch"),
        "another may have it": ((BEN, CEM), {}, True, "keep"),
        "its receipt may be void": ((BEN,), {"member": BEN, "is_for_leave": True}, True, "keep"),
        "somebody has opened it": ((BEN,), {"opened_by": CEM}, True, "keep"),
        "a public topic": ((BEN,), {}, False, "keep"),
    },
)
def test_the_first_question(members, fields, has_spares, first):
    room = Room(takes, members=members)
    room.has_spares = has_spares
    room.put(0, **fields)
    assert [kind for _, kind, _ in room.poll()] == [first]


def test_a_keeper_without_files_is_asked_only_about_the_first_files_of_each_try():
    room = Room(lambda peer, *rest: None if peer == KEEPER else takes(peer, *rest), keepers=(KEEPER,))
    for first in (0, 100):
        room.put(*range(first, first + 100), is_new=False)
        room.core.stir(room.now)
        asked = [peer for peer, _, _ in room.asked_in(10)]
        assert (asked.count(KEEPER), asked.count(BEN), room.unsent) == (PARALLEL_OFFERS, 100, set())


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
    room = Room(lambda peer, *_: HELD if peer == KEEPER else DROPPED, keepers=[keeper] if keeper else [])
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


# --- what counts -------------------------------------------------------------------------------------------


@table(
    "fields, is_unsent",
    {
        "without a receipt": ({}, True),
        "a spare copy in a leave": ({"is_owed": False}, False),
        "with a member's receipt": ({"member": BEN}, False),
        "with a keeper's receipt": ({"keeper": KEEPER}, False),
        "the keeper has not confirmed its oldest file": ({"keeper": KEEPER, "is_claimed": True}, True),
    },
)
def test_a_file_is_unsent_while_it_lacks_a_receipt(fields, is_unsent):
    room = Room(refuses)
    room.put(0, **fields)
    assert bool(room.unsent) == is_unsent


@table(
    "fields, status, since, waits",
    {
        "the keeper answers": ({}, HELD, 0, False),
        "the keeper is silent": ({}, None, 0, True),
        "the keeper has dropped it": ({}, DROPPED, 0, True),
        "the keeper was asked before the leave": ({}, HELD, 0.01, True),
        "its receipt is old": ({"is_recent": False}, HELD, 0, True),
        "its word is not yet confirmed": ({"is_claimed": True}, HELD, 0, True),
        "no keeper has it": ({"keeper": None}, HELD, 0, True),
        "the leave does not need it": ({"keeper": None, "is_for_leave": False}, HELD, 0, False),
    },
)
def test_the_files_for_which_a_leave_waits(fields, status, since, waits):
    room = Room(None, keepers=(KEEPER,), members=())
    room.put(0, keeper=KEEPER, is_for_leave=status is not HELD)
    room.put(1, **{"keeper": KEEPER, "is_for_leave": status is HELD} | fields)
    room.reply(room.poll()[KEEPER, "status", 0], status)
    assert any(room.core.unconfirmed(since)) == waits


@table(
    "known, news, is_offered",
    {
        "named again": ({}, {}, False),
        "a leave needs it": ({}, {"is_for_leave": True}, True),
        "the leave still needs it": ({"is_for_leave": True}, {"is_for_leave": True}, False),
        "the leave has ended": ({"is_for_leave": True}, {}, False),
        "its member's receipt stays": ({"member": CEM}, {"member": CEM}, False),
        "its member's receipt has ended": ({"member": CEM}, {}, True),
        "its keeper's receipt stays": ({"keeper": KEEPER}, {"keeper": KEEPER}, False),
        "its keeper's receipt has ended": ({"keeper": KEEPER}, {}, True),
    },
)
@pytest.mark.parametrize("is_new", [True, False], ids=["news", "read again"])
def test_a_refused_file_loses_its_pause_only_if_more_depends_on_it(known, news, is_offered, is_new):
    room = Room(refuses)
    room.put(0, **known)
    room.run(1)
    room.put(0, is_new=is_new, **news)
    assert room.core.obstacle_of(room.file()) == "no_room"
    assert bool(room.asked_in(0.5)) == is_offered
    assert room.file().is_for_leave == news.get("is_for_leave", False)


# --- who is asked ------------------------------------------------------------------------------------------


@table(
    "number, fields, outsiders, asked",
    {
        "keepers first": (0, {}, (), [KEEPER, BEN, CEM]),
        "the next file begins with the next member": (1, {}, (), [KEEPER, CEM, BEN]),
        "a private file": (0, {}, (BEN,), [KEEPER, CEM]),
        "a private file whose people are away": (0, {}, (BEN, CEM), [KEEPER]),
        "who has opened it": (0, {"opened_by": CEM}, (), [KEEPER, CEM, BEN]),
        "who had it": (0, {"member": CEM}, (), [KEEPER, CEM, BEN]),
        "who had it leaves with us": (0, {"member": CEM}, (CEM,), [KEEPER, BEN]),
        "another keeper has it": (0, {"keeper": b"away"}, (), [BEN, CEM]),
        "another keeper had it": (0, {"keeper": b"away", "is_recent": False}, (), [KEEPER, BEN, CEM]),
    },
)
def test_who_is_asked_about_a_file_and_in_which_order(number, fields, outsiders, asked):
    room = Room(refuses, keepers=(KEEPER,), members=(CEM, BEN))
    room.outsiders, room.has_spares = outsiders, False
    room.put(number, **fields)
    assert room.asked_in(1) == [(one, "status" if one == KEEPER else "keep", number) for one in asked]


@table(
    "peer, answers, kinds, outcome",
    {
        "a member has it": (BEN, [HELD], "keep", "receipt"),
        "a member fetches it": (BEN, [DROPPED, WANTED, HELD], "keep fetch fetch", "receipt"),
        "a member has no room": (BEN, [DROPPED, DROPPED], "keep fetch", "no_room"),
        "a member takes no copies": (CEM, [DROPPED], "keep", "unopened"),
        "a member is silent": (BEN, [None], "keep", "stalled"),
        "a member hears of it late": (BEN, [UNKNOWN, HELD], "keep keep", "receipt"),
        "a member at work misses a question": (BEN, [WANTED, None, HELD], "keep keep keep", "receipt"),
        "a member gives up and is silent": (BEN, [WANTED, DROPPED, None], "keep keep fetch", "stalled"),
        "a keeper has it": (KEEPER, [HELD, HELD], "status status", "receipt"),
        "a keeper has no room": (KEEPER, [DROPPED], "status", "no_room"),
        "a keeper stores no files": (KEEPER, [None], "status", "alone"),
        "a keeper hears of it late": (KEEPER, [UNKNOWN, HELD, HELD], "status status status", "receipt"),
    },
)
def test_what_follows_from_an_answer(peer, answers, kinds, outcome):
    left = iter(answers)
    room = Room(lambda *_: next(left), *([[peer], []] if peer == KEEPER else [[], [peer]]))
    room.has_spares = peer != CEM
    room.put(0, opened_by=None if peer == KEEPER else peer)  # Else the only member is asked to fetch at once.
    assert [kind for _, kind, _ in room.asked_in(1)] == kinds.split()
    if outcome == "receipt":
        assert (room.unsent, room.receipts) == (set(), {(0, peer): True})
    else:
        assert (room.unsent, room.receipts, room.core.obstacle_of(room.file())) == ({0}, {}, outcome)


@pytest.mark.parametrize("peer", [KEEPER, BEN], ids=["keeper", "member"])
@table(
    "first, later",
    {
        "never hears of it": (UNKNOWN, UNKNOWN),
        "promises and idles": (WANTED, WANTED),
        "promises and falls silent": (WANTED, None),
    },
)
def test_a_neighbour_is_asked_ever_more_rarely_and_then_passed_over(peer, first, later):
    room = Room(
        lambda *_: later if room.asked[1:] else first, *([[peer], []] if peer == KEEPER else [[], [peer]])
    )
    room.now = 100
    room.put(0)
    assert 5 < len(room.asked_in(PATIENCE_S - 1)) < 15
    assert (room.core.is_idle, room.file().obstacle) == (False, None)
    room.run(1 + LAST_POLL_S + 0.1)
    assert (room.core.is_idle, room.file().obstacle) == (True, "stalled")


@table(
    "keepers, members, second",
    {
        "a keeper is waited for": ([KEEPER], [CEM], KEEPER),
        "the next member may have heard of it": ([], [BEN, CEM], CEM),
    },
)
def test_who_is_asked_after_one_who_has_not_heard_of_a_new_file(keepers, members, second):
    room = Room(lambda *_: UNKNOWN, keepers, members)
    room.put(0)
    first, then, third, *others = (peer for peer, *_ in room.asked_in(1))
    assert (then, third) == (second, first)
    assert len(others) < 10


@table(
    "event, is_patient",
    {"a timed try": (None, False), "a new neighbour": ("stir", True), "a leave": ("begin_leave", True)},
)
def test_nobody_is_given_time_to_hear_of_an_old_file_unless_it_may_be_new_to_them(event, is_patient):
    room = Room(lambda *_: UNKNOWN)
    room.now = 100
    room.put(0, is_new=False)
    if event:
        getattr(room.core, event)(room.now)
    assert (len(room.asked_in(1)) > 1) == is_patient


def test_the_most_telling_obstacle_is_shown_except_during_a_download_or_without_neighbours():
    room = Room(lambda peer, *_: DROPPED if peer == KEEPER else None, keepers=(KEEPER,))
    room.put(0)
    room.run(1)
    room.core.stir(room.now)
    question = room.poll()[KEEPER, "status", 0]
    assert room.core.obstacle_of(room.file()) == "no_room"
    room.reply(question, WANTED)
    assert room.core.obstacle_of(room.file()) is None
    room.keepers = room.members = ()
    assert room.core.obstacle_of(room.file()) == "alone"


@table(
    "peer, status, left",
    {
        "the member has dropped it": (BEN, DROPPED, (None, KEEPER)),
        "the member is silent": (BEN, None, (BEN, KEEPER)),
        "the member is reading its history": (BEN, UNKNOWN, (BEN, KEEPER)),
        "the keeper has dropped it": (KEEPER, DROPPED, (BEN, None)),
        "the keeper wants it again": (KEEPER, WANTED, (BEN, None)),
        "the keeper has forgotten it": (KEEPER, UNKNOWN, (BEN, None)),
        "the keeper is silent": (KEEPER, None, (BEN, KEEPER)),
        "another member lacks it": (CEM, DROPPED, (BEN, KEEPER)),
    },
)
def test_the_answers_that_end_a_receipt(peer, status, left):
    room = Room(None, *([[peer], []] if peer == KEEPER else [[], [peer]]))
    room.put(0, keeper=KEEPER)  # The keeper's oldest file is asked about in another way.
    room.put(1, member=BEN, keeper=KEEPER, is_for_leave=True, is_recent=False)
    room.reply(room.poll()[peer, {KEEPER: "status", BEN: "keep", CEM: "fetch"}[peer], 1], status)
    assert (room.file(1).member, room.file(1).keeper) == left
    assert room.core.changed == ({hash_of(1)} if None in left else set())
    assert room.core.take_changes() == [(hash_of(1), peer, peer == KEEPER, False)] * (None in left)
    assert not room.core.take_changes()


@pytest.mark.parametrize("is_offered", [False, True], ids=["resting", "being offered"])
def test_who_has_opened_a_file_is_asked_at_once_although_it_is_no_neighbour(is_offered):
    room = Room(lambda peer, *_: HELD if peer == CEM else DROPPED)
    room.put(0, opened_by=BEN)
    room.step() if is_offered else room.run(1)
    room.core.opened(hash_of(0), CEM, room.now)
    room.core.opened(hash_of(1), CEM, room.now)
    asked = room.asked_in(0.5)
    assert asked == ([(BEN, "fetch", 0)] if is_offered else []) + [(CEM, "keep", 0)]
    assert (room.receipts, room.asked_in(100)) == ({(0, CEM): True}, [])


def test_who_has_opened_a_file_and_gone_is_asked_twice():
    room = Room(lambda *_: None)
    room.put(0)
    room.core.opened(hash_of(0), CEM, room.now)
    assert room.asked_in(100).count((CEM, "keep", 0)) == 2


@pytest.mark.parametrize("state", ["new", "due", "kept", "offered", "resting"])
def test_a_dropped_file_is_forgotten(state):
    room = Room(refuses)
    room.put(0, is_new=state == "new", keeper=KEEPER if state == "kept" else None)
    room.run(state == "resting")
    questions = room.poll() if state == "offered" else {}
    room.core.drop(hash_of(0))
    assert room.core.deadline == inf
    room.put(1)
    for one in questions.values():
        room.reply(one, HELD)
    assert {number for *_, number in room.asked_in(10)} == {1}
    assert not room.receipts


def test_an_answer_from_before_a_leave_does_not_count_for_it():
    room = Room(None)
    room.put(0)
    (earlier,) = room.poll().values()
    room.put(0, is_for_leave=True)
    room.reply(earlier, HELD)
    assert list(room.poll()) == [(BEN, "fetch", 0)]
    room.reply(earlier, HELD)
    assert (room.unsent, room.poll(), room.core.deadline) == ({0}, {}, inf)


# --- order and pace ----------------------------------------------------------------------------------------


def test_a_few_files_are_offered_at_once_and_the_newest_first():
    room = Room(None)
    room.put(9, is_new=False)
    room.put(*range(PARALLEL_OFFERS + 1))
    assert [number for *_, number in room.poll()] == list(range(PARALLEL_OFFERS, 0, -1))


@table(
    "fields, is_offered",
    {
        "a keeper has it": ({"keeper": KEEPER}, False),
        "a keeper had it": ({"keeper": KEEPER, "is_recent": False}, True),
        "nobody has it": ({}, True),
    },
)
def test_the_line_first_serves_what_nobody_has(fields, is_offered):
    room = Room(None)
    room.put(0, is_new=False, **fields)
    room.put(1, is_new=False)
    room.put(2, is_new=False, keeper=KEEPER)
    questions = room.poll()
    assert [number for *_, number in questions] == [0] * is_offered + [1]
    for one in questions.values():
        room.reply(one, HELD)
    assert [number for *_, number in room.poll()] == [0] * (not is_offered) + [2]


def pauses(room, count):
    """Return the seconds between the next tries."""
    found = []
    for _ in range(count):
        while room.step():
            pass
        found.append(room.core.deadline - room.now)
        room.now = room.core.deadline
    return found


@table(
    "event, starts_anew",
    {
        "a new neighbour": (lambda room: room.core.stir(room.now), True),
        "a leave": (lambda room: room.core.begin_leave(room.now), True),
        "a download": (lambda room: room.core.opened(hash_of(0), BEN, room.now), True),
        "a waiting host": (lambda room: room.core.hurry(room.now), False),
    },
)
def test_tries_slow_down_from_two_seconds_to_an_hour(event, starts_anew):
    room = Room(refuses)
    room.put(0)
    found = [round(one) for one in pauses(room, 9)]
    assert (found[0], found[-2:], found) == (FIRST_PAUSE_S, [LAST_PAUSE_S] * 2, sorted(found))
    room.run(10)
    event(room)
    assert room.asked_in(0.5)
    assert bool(room.asked_in(FIRST_PAUSE_S)) == starts_anew


@table(
    "event, after_s, is_asked",
    {
        "too soon": ("hurry", FIRST_PAUSE_S / 2, False),
        "after a pause": ("hurry", FIRST_PAUSE_S + 0.1, True),
        "a leave": ("begin_leave", FIRST_PAUSE_S / 2, True),
    },
)
def test_a_waiting_host_brings_a_try_every_two_seconds(event, after_s, is_asked):
    room = Room(refuses)
    room.put(0)
    room.run(100)
    room.core.hurry(room.now)
    room.run(after_s)
    getattr(room.core, event)(room.now)
    assert bool(room.asked_in(0.1)) == is_asked


@table(
    "is_new, is_waiting, tokens, offered, left",
    {
        "no refusal is left": (False, False, 0, PARALLEL_OFFERS, 0),
        "enough are left": (False, False, 150, 100, 50),
        "new files cost none": (True, False, 150, 100, 150),
        "new files cost none of the host's": (True, True, 0, 100 + REFUSALS, 0),
        "the host waits": (False, True, 150, 100, 50 + REFUSALS),
        "the host waits, and no refusal is left": (False, True, 0, REFUSALS + PARALLEL_OFFERS, 0),
    },
)
def test_a_try_ends_when_the_refusals_are_used_up(is_new, is_waiting, tokens, offered, left):
    refusals = TokenBucket(1e-9, tokens)
    room = Room(refuses, refusals=refusals)
    room.has_spares = False
    room.put(*range(100), is_new=is_new)
    if is_new and is_waiting:
        room.put(*range(100, 100 + REFUSALS), is_new=False)
    if is_waiting:
        room.core.hurry(0)
    assert len(room.asked_in(1.5)) == offered
    assert refusals.take_up_to(room.now, 1_000) == left
    assert room.asked_in(FIRST_PAUSE_S), "the next try goes on"


def test_private_files_whose_people_are_away_do_not_end_a_try():
    room = Room(takes, refusals=TokenBucket(1e-9, 0))
    room.may_hold = lambda file, member: file.parties is None
    room.put(*range(9), is_new=False, parties=frozenset())
    room.put(9, is_new=False)
    room.run(1)
    assert room.unsent == set(range(9))
    assert room.file().obstacle == "alone"


def test_a_device_that_is_alone_sets_no_timer():
    room = Room(refuses, members=())
    room.put(0)
    assert (room.poll(), room.core.deadline, room.core.is_idle) == ({}, inf, True)


@pytest.mark.parametrize("fields", [{}, {"keeper": KEEPER}], ids=["unsent", "kept"])
def test_a_timed_try_goes_on_where_the_last_one_has_ended(fields):
    room = Room(refuses, refusals=TokenBucket(1e-9, 0))
    room.has_spares = False
    room.put(0, is_new=False)
    room.run(1)
    room.put(*range(1, 3 * PARALLEL_OFFERS + 1), is_new=False, **fields)
    assert [number for *_, number in room.asked_in(60)] == list(range(1, 3 * PARALLEL_OFFERS + 1))


@table("event, is_at_once", {"a timed try": (None, False), "a new neighbour": ("stir", True)})
def test_a_refused_file_comes_again_after_those_that_had_no_turn(event, is_at_once):
    room = Room(refuses, refusals=TokenBucket(1e-9, 0))
    room.put(0, is_new=False)
    room.run(1)
    room.put(1, is_new=False)
    room.answer = takes
    if event:
        getattr(room.core, event)(room.now)
    room.run(FIRST_PAUSE_S)
    assert room.unsent == (set() if is_at_once else {0})
    room.run(60)
    assert not room.unsent


def test_a_try_does_not_offer_a_file_about_which_its_reader_is_being_asked():
    room = Room(refuses)
    room.put(0)
    room.run(1)
    room.core.opened(hash_of(0), CEM, room.now)
    assert list(room.poll()) == [(CEM, "keep", 0)]
    room.core.stir(room.now)
    assert not room.poll()


# --- a keeper's oldest file --------------------------------------------------------------------------------


def with_claim():
    """Return a room whose keeper had the file 0 and says that it has 1, and the question about 0."""
    room = Room(None, keepers=(KEEPER,), members=())
    room.put(0, is_new=False, keeper=KEEPER)
    room.reply(room.poll()[KEEPER, "status", 0], HELD)
    room.put(1)
    room.reply(room.poll()[KEEPER, "status", 1], HELD)
    assert (room.unsent, room.core.take_changes()) == ({1}, [])
    return room, room.poll()[KEEPER, "status", 0]


@table(
    "status, unsent, asked",
    {
        "it is there": (HELD, set(), set()),
        "it is gone": (DROPPED, {0, 1}, {0, 1}),
        "the keeper is silent": (None, {1}, set()),
    },
)
def test_a_keepers_word_counts_once_it_has_confirmed_its_oldest_file(status, unsent, asked):
    room, question = with_claim()
    assert not room.core.is_idle
    room.reply(question, status)
    saved = [one.hash[0] for one in room.core.take_changes() if one.is_held]
    assert (room.unsent, saved) == (unsent, [1] * (status is HELD))
    assert {number for *_, number in room.poll()} == asked


def test_a_file_whose_keeper_fell_silent_is_offered_at_the_next_try():
    room, question = with_claim()
    room.reply(question, None)
    room.answer = lambda *_: HELD
    room.run(FIRST_PAUSE_S + 1)
    assert (room.unsent, room.receipts) == (set(), {(1, KEEPER): True})


def test_a_confirmation_covers_only_what_the_keeper_had_claimed_before_the_question():
    room, question = with_claim()
    room.put(2)
    room.reply(room.poll()[KEEPER, "status", 2], HELD)
    assert not room.poll()
    room.reply(question, HELD)
    assert room.unsent == {2}
    room.keepers = ()  # It has just answered, so it is asked although it is no longer connected.
    room.reply(room.poll()[KEEPER, "status", 0], HELD)
    assert (room.unsent, room.poll()) == (set(), {})


@table("number, status", {"the claimed file": (1, HELD), "the oldest file": (0, DROPPED)})
def test_a_keepers_answer_says_nothing_of_a_file_that_was_dropped_meanwhile(number, status):
    room, question = with_claim()
    room.core.drop(hash_of(number))
    room.reply(question, status)
    assert not room.core.take_changes()


def test_a_claim_that_the_keeper_has_taken_back_is_not_confirmed_by_a_later_file():
    room = Room(None, keepers=(KEEPER,), members=())
    room.put(0, 1)
    for one in room.poll().values():
        room.reply(one, HELD)
    room.reply(room.poll()[KEEPER, "status", 0], DROPPED)
    room.answer = lambda peer, kind, number: HELD if number else DROPPED
    room.run(1)
    assert (room.unsent, room.receipts) == ({0}, {(0, KEEPER): False, (1, KEEPER): True})


@table(
    "change, oldest",
    {
        "nothing": (lambda room: None, 0),
        "it is named again": (lambda room: room.put(0, keeper=KEEPER, position=b"\xff"), 1),
        "its newer message is retracted": (lambda room: room.put(1, keeper=KEEPER, position=b""), 1),
        "it is dropped": (lambda room: room.core.drop(hash_of(0)), 1),
        "the keeper has gone away": (lambda room: setattr(room, "keepers", ()), None),
    },
)
def test_each_try_asks_a_keeper_for_the_oldest_file_that_only_it_holds(change, oldest):
    room = Room(lambda *_: HELD, keepers=(KEEPER,), members=())
    room.put(0, 1, keeper=KEEPER)
    assert room.asked_in(1) == [(KEEPER, "status", 0)]
    change(room)
    assert room.asked_in(FIRST_PAUSE_S)[-1:] == ([] if oldest is None else [(KEEPER, "status", oldest)])


def test_a_file_that_a_keeper_has_taken_goes_on_to_a_member():
    room = Room(lambda *_: HELD, keepers=(KEEPER,))
    room.put(0)
    room.run(1)
    assert (room.receipts[0, BEN], room.core.files, room.core.deadline) == (True, {}, inf)


def test_a_file_that_its_keeper_drops_during_an_offer_is_not_offered_twice():
    room = Room(None, keepers=(KEEPER,))
    room.put(0, keeper=KEEPER)
    room.reply(room.poll()[KEEPER, "status", 0], DROPPED)
    assert (room.unsent, room.poll()) == ({0}, {})


def test_a_keeper_that_has_said_held_is_asked_only_for_its_oldest_file():
    room = Room(None, keepers=(KEEPER,), members=())
    room.put(0, 1)
    room.reply(room.poll()[KEEPER, "status", 0], HELD)
    assert len(room.core.poll(room.now)) == 1
