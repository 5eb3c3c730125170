"""The index of kept files: which references count, and who makes way at the quota."""

from contextlib import closing

import pytest

from kukuri_sidecar.errors import DiskFull, StorageError
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.blobs.records import Held, Use
from kukuri_sidecar.rooms.room_files import index as module
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from kukuri_sidecar.rooms.room_files.index import LAST_RETRY_MS, Index, Quota
from kukuri_sidecar.rooms.room_files.parts import whole_of
from kukuri_sidecar.rooms.room_files.scanner import Found
from kukuri_sidecar.rooms.room_files.space import UNLIMITED, Space
from kukuri_sidecar.rooms.room_files.trash import DAY_MS, KEPT_DAYS, Trash
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.keeper_options import read_size
from kukuri_sidecar.wire.history import TIME_BYTES, position_at
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.room_files import MAX_NAMES, MAX_REFERENCES, SEALED_NAME_BYTES, Status

A, B = TopicId(b"a" * 32), TopicId(b"b" * 32)
AUTHOR, NOW_MS = b"p" * 32, 1_000_000
SHARED = Quota(100, True)


@pytest.fixture
def index():
    index = Index(Disk(None), lambda: NOW_MS)
    index._transact(lambda: None, ())
    return index


def refer(index, anchor, time_ms, *names, topic=A, kind="read"):
    return index.note(
        topic, [Found(anchor, position_at(time_ms), AUTHOR, dict.fromkeys(names), kind)], {b"m": time_ms}
    )


def store(index, topic, name, time_ms, size, quota=SHARED, space=UNLIMITED):
    """Return the names that have made way, or None."""
    refer(index, name, time_ms, name, topic=topic)
    if not index.admit(topic, name, size, quota, space):
        return None
    return [name for _, name in index.fetched(topic, name, quota, space)]


def test_a_file_goes_with_its_last_reference_and_an_older_value_brings_nothing_back(index):
    store(index, A, b"f", 1, 10)
    refer(index, b"entry", 2, b"f")
    assert refer(index, b"f", 1) == refer(index, b"entry", 3, b"f") == []
    assert (refer(index, b"entry", 4, b"g"), index.trashed(A)) == ([], [(A, b"f", 10)])
    refer(index, b"entry", 3, b"f")
    assert [index.status(A, name) for name in (b"f", b"g")] == [Status.UNKNOWN, Status.WANTED]


def test_a_file_that_loses_its_reference_while_it_is_fetched_goes(index):
    refer(index, b"m", 1, b"f")
    index.admit(A, b"f", 10, SHARED)
    assert (refer(index, b"m", 1), index.fetched(A, b"f", SHARED)) == ([], [(A, b"f")])


def test_the_room_that_takes_most_loses_its_oldest_file(index):
    store(index, B, b"ancient", 1, 20)
    for time_ms in (5, 6, 7, 8):
        assert store(index, A, b"a%d" % time_ms, time_ms, 20) == []
    assert store(index, A, b"a9", 9, 20) == [b"a5"]
    assert store(index, B, b"old", 2, 25) == [b"a6", b"a7"]
    assert store(index, A, b"older than all its own", 3, 40) is None
    assert [index.status(A, name) for name in (b"a5", b"a8")] == [Status.DROPPED, Status.HELD]
    assert index.fit(A, Quota(125, True)) == []
    assert [index.status(A, b"a%d" % number) for number in (5, 6, 7)] == [
        Status.DROPPED,
        *[Status.WANTED] * 2,
    ]
    assert len(index.fit(A, Quota(0, False))) == 2, "a mirror's quota concerns its own topic"


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_a_file_above_the_quota_displaces_nothing(index, over):
    store(index, A, b"small", 1, 10)
    assert store(index, A, b"large", 2, 100 + over) == (None if over > 0 else [b"small"])


def test_the_trash_of_any_room_makes_way_first_and_only_as_far_as_needed(index):
    store(index, A, b"old", 1, 60)
    for name in (b"first", b"second"):
        store(index, B, name, 2, 20)
        refer(index, name, 3, topic=B)
    assert store(index, A, b"new", 4, 20) == [b"first"]
    assert store(index, A, b"large", 5, 30) == [b"second", b"old"]
    assert index.trashed(None) == []


@pytest.mark.parametrize("over", [-1, 0, 1])
@pytest.mark.parametrize("step_days", [1, 4_000])
def test_the_trash_lasts_its_days_and_a_jump_of_the_clock_counts_as_one(index, over, step_days):
    now_ms = 0
    trash = Trash(index.execute, lambda: now_ms)
    trash.put(A, b"f")
    for _ in range(KEPT_DAYS + over):
        now_ms += step_days * DAY_MS
        found = trash.look(A)
    assert found == {b"f": over >= 0}


def test_a_keeper_knows_the_files_of_a_sealed_message_that_comes_back(index):
    name = b"m" * SEALED_NAME_BYTES
    store(index, A, name, 1, 10)
    for kind, trash in (
        ("sealed", {}),
        ("moderated", {name: False}),
        ("sealed", {}),
        ("read", {name: False}),
        ("retracted", {name: True}),
    ):
        refer(index, name, 1, kind=kind)
        assert index.trash.look(A) == trash


def test_a_date_in_the_future_keeps_no_file(index):
    store(index, A, b"future", 10 * NOW_MS, 100)
    assert store(index, A, b"now", NOW_MS, 100) == [b"future"]


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_the_number_of_files_and_anchors_is_bounded(index, monkeypatch, over):
    monkeypatch.setattr(module, "MAX_FILES", 4)
    monkeypatch.setattr(module, "MAX_ANCHORS", 4)
    gone = [store(index, A, b"%d" % number, number, 0, Quota(100, False)) for number in range(3 + over)]
    gone.append(refer(index, b"last", 9, b"f"))
    assert (sum(map(len, gone)), len(index.noted_after(A, 0)[0])) == (0, min(4, 4 + over))
    monkeypatch.setattr(module, "MAX_ANCHORS", 100)
    gone = [store(index, B, b"%d" % number, number, 0, Quota(100, False)) for number in range(4 + over)]
    assert sum(map(len, gone)) == (over > 0)


def test_a_missing_file_waits_ever_longer_unless_its_author_comes(index, monkeypatch):
    monkeypatch.setattr(module, "RETRIED_FOR_A_NEIGHBOR", 0)
    refer(index, b"m", 1, b"f")
    waits = [index.failed(A, b"f", SHARED) or index.next_wanted(A)[1] for _ in range(70)]
    assert (waits[:2], waits[-1]) == ([2_000, 4_000], LAST_RETRY_MS)
    index.hurry(A, b"q" * 32)
    assert index.next_wanted(A)[0] is None
    index.hurry(A, AUTHOR)
    assert index.next_wanted(A)[0].name == b"f"


def test_a_keeper_is_told_each_reference_once_and_again_when_we_get_the_file(index):
    for number in range(MAX_REFERENCES + 1):
        refer(index, b"%d" % number, 1, b"f%d" % number)
    first, after = index.noted_after(A, 0)
    second, after = index.noted_after(A, after)
    assert (len(first), len(second), index.noted_after(A, after)[0]) == (MAX_REFERENCES, 1, [])
    index.renew(A, [b"f7"])
    assert [one.anchor for one in index.noted_after(A, after)[0]] == [b"7"]
    assert index.noted_after(A, 1 << 60)[0][0].anchor == b"0", "the keeper's cursor is of a lost index"


def test_the_shelf_is_the_truth_about_what_is_held(index):
    store(index, A, b"lost", 1, 10)
    assert index.compare(A, {b"stray": 7}) == []
    assert index.trashed(A) == [(A, b"stray", 7)]
    refer(index, b"m", 2, b"stray")
    assert index.status(A, b"stray") is Status.HELD
    assert index.status(A, b"lost") is Status.WANTED


def test_a_damaged_index_is_made_anew(tmp_path):
    (tmp_path / INDEX_FILE).write_bytes(b"no database" * 500)
    with closing(Profile.open(tmp_path)) as profile:
        index = Index(Disk(profile), lambda: NOW_MS)
        with pytest.raises(StorageError):
            index._transact(index.status, (A, b"f"))
        assert index._transact(index.status, (A, b"f")) is Status.UNKNOWN
        index._file.close()


@pytest.mark.parametrize("text", ["1.5G", "1,5 GB", " 1536mib ", "'１.５Ｇ'", "1610612736"])
def test_a_size_as_people_write_it(text):
    assert read_size(text) == 3 << 29


@pytest.mark.parametrize("text", ["5", "", "-1G", "1,000M", "5 gigs", "2000T"])
def test_an_unclear_size_is_refused(text):
    with pytest.raises(UnusableInput, match="--files"):
        read_size(text)


@pytest.mark.parametrize("size", [(1 << 63) - 1, 1 << 63, (1 << 64) - 1])
def test_a_size_that_a_peer_claims_need_not_fit_sqlite(index, size):
    assert store(index, A, b"f", 1, size) is None
    assert (index.fit(A, SHARED), index.status(A, b"f")) == ([], Status.DROPPED)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_the_references_of_a_topic_are_bounded(index, monkeypatch, over):
    monkeypatch.setattr(module, "MAX_TOPIC_NAMES", 6)
    refer(index, b"oldest", 1, b"f")
    refer(index, b"two", 2, b"a", b"b")
    refer(index, b"many", 3, *(b"%d" % number for number in range(3 + over)))
    assert index.status(A, b"f") is (Status.UNKNOWN if over > 0 else Status.WANTED)
    assert index.status(A, b"a") is Status.WANTED


def test_a_file_outlasts_the_bound_on_anchors_until_its_space_is_needed(index, monkeypatch):
    monkeypatch.setattr(module, "MAX_ANCHORS", 2)
    store(index, A, b"avatar", 1, 60)
    for time_ms in (2, 3, 4):
        refer(index, b"m%d" % time_ms, time_ms, b"avatar")
        refer(index, b"m%d" % time_ms, time_ms, kind="retracted")
    assert index.noted_after(A, 0)[0][0].anchor == b"avatar", "retracted messages make way first"
    for names in ([b"avatar"], []):
        for time_ms in (5, 6):
            refer(index, b"m%d" % time_ms, time_ms, *names, kind="read" if names else "retracted")
    assert index.status(A, b"avatar") is Status.HELD
    assert store(index, A, b"new", 7, 60) == [b"avatar"]
    for time_ms in (8, 9):
        refer(index, b"m%d" % time_ms, time_ms, b"new")
    assert index.status(A, b"avatar") is Status.UNKNOWN


@pytest.mark.parametrize(
    "count", [MAX_NAMES - 1, MAX_NAMES, MAX_NAMES + 1, pytest.param((1 << 20) // 112, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("anchor", [b"s" * 17, b"m" + position_at(0)[TIME_BYTES:]], ids=["value", "message"])
def test_a_keeper_hears_of_any_number_of_files_and_never_misses_one_that_stays(index, anchor, count):
    names, told, after = [b"%033d" % number for number in range(count + 5)], {}, 0
    versions = [names[:5], names[:count], names[:count][::-1], names[5:][::-1] + names[:5], names[:5]]
    for time_ms, version in enumerate(versions, 1):
        index.note(A, [Found(anchor, position_at(time_ms), AUTHOR, dict.fromkeys(version), arrival=1)], {})
        while (page := index.noted_after(A, after))[0]:
            for one in page[0]:
                assert whole_of(one.anchor, one.position) == anchor
                assert len(one.tickets) <= MAX_NAMES
                told[one.anchor] = one.tickets
                assert all(any(name in tickets for tickets in told.values()) for name in names[:5])
            after = page[1]
        assert {name for tickets in told.values() for name in tickets} == {*version}


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_a_file_that_touches_the_reserve_displaces_the_oldest(index, over):
    store(index, A, b"old", 1, 10)
    assert store(index, A, b"new", 2, 10 + over, space=Space(50, 40)) == [b"old"] * (over > 0)


def test_a_disk_that_others_fill_costs_no_file_and_space_brings_dropped_ones_back(index):
    store(index, A, b"held", 2, 50)
    with pytest.raises(DiskFull):
        store(index, A, b"new", 3, 10, space=Space(29, 40))
    assert store(index, A, b"old", 1, 10, space=Space(29, 40)) is None
    for free, status in ((1, Status.DROPPED), (49, Status.DROPPED), (50, Status.WANTED)):
        assert (index.fit(A, SHARED, Space(free, 40)), index.status(A, b"old")) == ([], status)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_interrupted_files_are_bounded_and_go_with_their_reference(index, over):
    for time_ms, name, size in ((1, b"old", 40), (2, b"new", 60 + over)):
        refer(index, name, time_ms, name)
        assert index.admit(A, name, size, SHARED)
        gone = index.failed(A, name, SHARED)
    assert gone == [(A, b"old")] * (over > 0)
    assert refer(index, b"new", 2) == [(A, b"new")]


@pytest.mark.parametrize("uses", [(True, False), (False, True), (False, False)])
def test_a_file_is_private_if_any_of_its_uses_is(uses):
    held = Held(1, 0, None, (A.hex(),))
    for is_encrypted in uses:
        held = held.with_use(Use(A.hex(), A.hex(), is_encrypted=is_encrypted))
    assert held.is_encrypted == any(uses)


def test_each_room_has_its_own_trash(index):
    for room in (A, B):
        index.trash.put(room, b"f")
    assert index.trash.take(A, b"f")
    assert [index.trash.has(room, b"f") for room in (A, B)] == [False, True]
