"""When a member takes a spare copy, and which copies give way to it."""

from kits.named_rows import table
from kits.stakes_kit import LAPTOP, OTHER_ROOM, PHONE, ROOM, SPARE, held
from kukuri_sidecar.rooms.room_files.spares import (
    DAY_S,
    MAX_JOBS,
    MAX_JOBS_PER_PEER,
    MAX_SPARES,
    DailyDownloads,
    answer_without_copy,
    is_busy,
    make_room,
)
from kukuri_sidecar.wire.room_files import Status

TRASH = SPARE | {"trashed_spare_in": (ROOM,)}


@table(
    "is_coming, may_fetch, failure, answer",
    {
        "not asked to fetch it": (False, False, None, Status.DROPPED),
        "asked to fetch it": (False, True, None, None),
        "the host is getting it": (True, False, None, Status.WANTED),
        "the host is getting it after our failure": (True, True, Status.UNKNOWN, Status.WANTED),
        "fetching has just failed": (False, True, Status.UNKNOWN, Status.UNKNOWN),
        "not asked to fetch it again": (False, False, Status.UNKNOWN, Status.DROPPED),
    },
)
def test_the_answer_about_a_file_that_we_lack(is_coming, may_fetch, failure, answer):
    assert answer_without_copy(is_coming=is_coming, may_fetch=may_fetch, failure=failure) is answer


@table(
    "own, others, must_wait",
    {
        "its last job": (MAX_JOBS_PER_PEER - 1, 1, False),
        "one job too many for it": (MAX_JOBS_PER_PEER, 0, True),
        "the last job of all": (0, MAX_JOBS - 1, False),
        "one job too many for all": (0, MAX_JOBS, True),
    },
)
def test_the_jobs_are_bounded(own, others, must_wait):
    assert is_busy([LAPTOP] * own + [PHONE] * others, LAPTOP) == must_wait


@table(
    "sizes, count, limit, copies, going",
    {
        "it just fits": ([10], 2, 30, [TRASH, TRASH], []),
        "a byte too many": ([11], 2, 30, [TRASH, TRASH], [0]),
        "it fits once one has gone": ([20], 2, 30, [TRASH, TRASH], [0]),
        "it needs both": ([21], 2, 30, [TRASH, TRASH], [0, 1]),
        "nothing goes for one that cannot fit": ([31], 2, 30, [TRASH, TRASH], None),
        "running downloads count": ([6, 5], 2, 30, [TRASH, TRASH], [0]),
        "a named copy stays": ([11], 2, 30, [SPARE, TRASH], [1]),
        "all are named": ([11], 2, 30, [SPARE, SPARE], None),
        "another room still names it": ([11], 2, 30, [TRASH | {"spare_in": (ROOM, OTHER_ROOM)}, SPARE], None),
        "the host has opened it": ([11], 2, 30, [TRASH | {"topics": (ROOM,)}, SPARE], None),
        "a mirror's file": ([11], 2, 30, [{"cached_in": (ROOM,)}, SPARE], None),
        "the last of their number": ([1], MAX_SPARES - 1, 30, [TRASH, TRASH], []),
        "one too many": ([1], MAX_SPARES, 30, [TRASH, TRASH], [0]),
        "one too many with a running download": ([1, 1], MAX_SPARES - 1, 30, [SPARE, SPARE], None),
        "a limit of 0 takes no empty file": ([0], 2, 0, [TRASH, TRASH], None),
    },
)
def test_only_copies_in_the_trash_give_way(sizes, count, limit, copies, going):
    records = [(number, held(10, **uses)) for number, uses in enumerate(copies)]
    found = make_room(sizes, (count, 20), limit, records)
    assert (found and [number for number, _ in found]) == going


@table(
    "steps, size, now, is_taken",
    {
        "half of the limit": ([], 50, 0, True),
        "more than half": ([], 51, 0, False),
        "the rest of the half": ([(30, 0)], 20, 0, True),
        "more than the rest": ([(20, 0), (10, 0)], 21, DAY_S - 1, False),
        "the next day": ([(50, 0)], 50, DAY_S, True),
        "the next day has its own end": ([(50, 0), (50, DAY_S)], 1, 2 * DAY_S - 1, False),
        "a refused one costs nothing": ([(51, 0)], 50, 0, True),
        "a failed one costs nothing": ([(50, 0), (-50, 0)], 50, 0, True),
        "a failed one leaves the others counted": ([(20, 0), (30, 0), (-30, 0)], 31, 0, False),
        "yesterday's failure earns nothing": ([(50, 0), (0, DAY_S), (-50, DAY_S)], 51, DAY_S, False),
    },
)
def test_half_of_the_limit_is_downloaded_in_a_day(steps, size, now, is_taken):
    today = DailyDownloads()
    for earlier, at in steps:
        today.give_back(-earlier) if earlier < 0 else today.take(earlier, 100, at)
    assert today.take(size, 100, now) == is_taken
