"""The bounds on early messages and on closing, in the steps that both Python clients run."""

from base64 import b64encode
from contextlib import suppress
from types import SimpleNamespace

import pytest
from kukuri_client.rooms import node as node_module
from kukuri_client.rooms.loops import Loops
from kukuri_client.rooms.node import LONGEST_READING_S, STALLED_READING_S, NodeState
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES

MIB, LEAST = 1 << 20, 1025
ROOMS, LOOPS = 1, 2  # the numbers of the cursors


class Room:
    """The test supplies the entries of its cursors."""

    def __init__(self, node=None):
        self.node, self.gaps, self.reader = node or NodeState(has_profile=True), [], None
        self.loops = Loops(self.node, self._emit, is_keeper=False)
        self.loops.limit({"forever": True, "max_bytes": 64 * MIB})
        self.loops.followed(1, {"cursor": ROOMS, "position": "join"})

    def _emit(self, name, value):
        if name == "gap":
            self.gaps.append(value.count)

    def live(self, name, cost=MIB, **more):
        entry = {"cursor": ROOMS, "kind": "message", "message_id": name, "position": f"after {name}"}
        entry |= {"payload_b64": b64encode(bytes(cost - 1024)), "author": "a"}
        self.loops.hear({**entry, "stored": True, "permanent": True, **more}, 1)

    def from_disk(self, name):
        self.live(name, LEAST, cursor=LOOPS)

    def open(self):
        self.reader = self.loops.open(False, None, {})
        for loop in self.loops.all:
            if loop.needs_cursor:
                self.loops.catches_up(loop, 1, {"cursor": LOOPS, "position": loop.position})

    def rest(self, field="id"):
        """End the room, and return what its first loop gives."""
        self.loops.end(None)
        if self.reader is None:
            self.open()
        got = []
        while self.reader.bytes:
            got.append(getattr(self.reader.pop(), field))
        return got


def rooms_of_one_node(count):
    node = NodeState(has_profile=True)
    return [Room(node) for _ in range(count)]


def gave_way(count):
    room = Room()
    for number in range(count):
        room.live(number, LEAST if number else MAX_UNREAD_BYTES)
    return room


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_the_fullest_room_gives_way_beyond_the_shared_bound(over):
    small, fullest, last = rooms = rooms_of_one_node(3)
    Room().live("of another node", MAX_UNREAD_BYTES)
    small.live("a", 2 * MIB)
    fullest.live("b", 2 * MIB)
    fullest.live("c", 2 * MIB)
    fullest.live("signal", MAX_UNREAD_BYTES, stored=False, permanent=False)
    last.live("d", 2 * MIB + over)
    assert [room.rest() for room in rooms] == [["a"], ["signal"] if over > 0 else ["b", "c", "signal"], ["d"]]
    assert [room.gaps for room in rooms] == [[], [2] * (over > 0), []]


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_other_messages_have_a_bound_in_each_room(over):
    room = Room()
    room.live("a", 4 * MIB, permanent=False)
    room.live("b", MAX_UNREAD_BYTES)
    room.live("c", 4 * MIB + over, permanent=False)
    assert (room.rest(), room.gaps) == ((["b", "c"], [1]) if over > 0 else (["a", "b", "c"], []))


def test_60_rooms_hold_no_more_than_the_bound_and_tell_of_the_rest():
    rooms = rooms_of_one_node(60)
    for number in range(4):
        for room in rooms:
            room.live(number, MIB // 16)
    held = [len(room.rest()) for room in rooms]
    assert sum(held) * MIB // 16 == MAX_UNREAD_BYTES
    assert [room.gaps for room in rooms] == [[] if count else [4] for count in held]


def test_a_room_frees_its_share_when_its_first_loop_begins_or_when_it_ends():
    rooms = rooms_of_one_node(3)
    rooms[0].live("a", MAX_UNREAD_BYTES)
    rooms[0].open()
    rooms[1].live("b", MAX_UNREAD_BYTES)
    rooms[1].loops.end(None)
    rooms[2].live("c", MAX_UNREAD_BYTES)
    assert [room.rest() for room in rooms] == [["a"], ["b"], ["c"]]


@pytest.mark.parametrize(
    ("count", "steps", "waited_s", "missed"),
    [
        pytest.param(5, 5, 5, 0, id="until the loop has all"),
        pytest.param(20, 20, LONGEST_READING_S, 10, id="no longer than its limit"),
        pytest.param(20, 3, 3 + STALLED_READING_S, 17, id="only while the loop advances"),
    ],
)
def test_closing_waits(count, steps, waited_s, missed, monkeypatch):
    room, clock = gave_way(count), SimpleNamespace(now=0)
    monkeypatch.setattr(node_module, "time", SimpleNamespace(monotonic=lambda: clock.now))
    room.open()
    settling = room.node.settle(room)
    with suppress(StopIteration):
        until = next(settling)
        while True:
            deadline = clock.now + until.timeout_s
            while not until.poll() and clock.now < deadline:
                if clock.now < steps:
                    room.from_disk(clock.now)
                clock.now += 1
            until = settling.send(until.poll())
    assert (clock.now, room.rest()) == (waited_s, list(range(count - missed)))
    assert room.gaps == [missed] * (missed > 0)


def test_a_slow_loop_that_the_end_overtakes_is_told_of_its_gap():
    room = Room()
    room.open()
    for number in range(12):
        room.live(number)
    assert (room.rest(), room.gaps) == (list(range(9)), [3])


def test_a_first_loop_that_gets_no_cursor_has_a_gap_and_goes_on():
    room = gave_way(2)
    room.reader = room.loops.open(False, None, {})
    room.loops.refused(room.loops.all[0], RuntimeError("too many cursors"))
    room.live(2)
    assert (room.rest(), room.gaps) == ([2], [2])


@pytest.mark.parametrize("is_lowered", [False, True])
def test_what_the_disk_lacks_is_a_gap_unless_only_a_retraction_explains_it(is_lowered):
    room = gave_way(2)
    room.live(0, kind="retraction")
    room.live(2)
    if is_lowered:
        room.loops.limit({"hours": 1})
    room.open()
    room.from_disk(1)
    room.from_disk(2)
    room.loops.caught_up({"cursors": [ROOMS, LOOPS]}, 1)
    room.live(3)
    assert (room.rest(), room.gaps) == ([1, 2, 3], [1] * is_lowered)


def test_a_room_that_has_given_way_still_gives_what_its_history_may_drop_once_and_in_order():
    room = gave_way(2)
    room.live("dropped", permanent=False)
    room.live("stored", permanent=False)
    room.open()
    for name in (0, 1, "stored"):
        room.from_disk(name)
    assert (room.rest("position"), room.gaps) == (["after 0", "after 1", "after dropped", "after stored"], [])


def test_no_position_skips_what_a_loop_has_missed():
    room = gave_way(2)
    room.live("signal", stored=False, permanent=False)
    room.live("stored", permanent=False)
    room.open()
    room.from_disk(0)
    assert (room.rest("position"), room.gaps) == (["join", "after 0", "after 0"], [1])


def test_a_loop_joins_the_rooms_cursor_only_when_both_have_caught_up_and_a_real_gap_is_reported():
    room = gave_way(3)
    room.loops.caught_up({"cursors": [ROOMS]}, 1)
    room.open()
    for name in 0, 2:
        room.from_disk(name)
    for cursors, run in ([LOOPS], 1), ([ROOMS], 1), ([ROOMS, LOOPS], 2):
        room.loops.caught_up({"cursors": cursors}, run)
    assert room.gaps == []
    room.loops.caught_up({"cursors": [ROOMS, LOOPS]}, 1)
    assert room.gaps == [1]
    room.live(3)
    assert (room.rest(), room.gaps) == ([0, 2, 3], [1])
