from __future__ import annotations

import platform
import subprocess
import sys

import pytest

from kukuri_sidecar.net.memory_trimmer import COLLECTED_BYTES, LOOK_S, MAX_PAUSE_S, SPARE_BYTES, MemoryTrimmer

START = 50 << 20


class Process:
    """A process whose memory use and garbage the test sets."""

    def __init__(self) -> None:
        self.needed, self.garbage, self.circles = START, 0, 0
        self.searched: list[float] = []
        self.now = 0.0
        self.memory = MemoryTrimmer(lambda: self.needed + self.garbage + self.circles, self._release)
        self.memory.look(self.now)

    def _release(self, is_thorough: bool) -> None:
        self.garbage = 0
        if is_thorough:
            self.circles = 0
            self.searched.append(self.now)

    def run(self, seconds: float) -> int:
        """Let it check every second; return how often it ran the cyclic garbage collector."""
        before = len(self.searched)
        for _ in range(int(seconds)):
            self.now += 1.0
            self.memory.look(self.now)
        return len(self.searched) - before


@pytest.mark.parametrize(("more", "is_gone"), [(-1, False), (0, False), (1, True)])
def test_what_a_rush_leaves_behind_is_soon_gone(more: int, *, is_gone: bool) -> None:
    process = Process()
    process.garbage = SPARE_BYTES + more
    assert process.run(LOOK_S) == 0
    assert (not process.garbage) is is_gone


def test_circles_are_looked_for_only_when_trimming_was_in_vain() -> None:
    process = Process()
    process.circles = 2 * SPARE_BYTES
    assert process.run(LOOK_S) == 0
    assert process.run(LOOK_S) == 1
    assert not process.circles


def test_what_is_in_use_is_searched_for_ever_more_rarely_until_there_is_more() -> None:
    process = Process()
    process.needed += 2 * SPARE_BYTES
    assert process.run(3_600) <= 9
    assert process.run(MAX_PAUSE_S * 2) in (1, 2, 3)
    process.circles = 2 * SPARE_BYTES
    assert process.run(2 * LOOK_S) == 1
    assert not process.circles


@pytest.mark.parametrize("more", [-1, 0, 1])
def test_a_large_heap_is_trimmed_but_not_collected(more: int) -> None:
    process = Process()
    process.needed, process.garbage = COLLECTED_BYTES + more, 2 * SPARE_BYTES
    assert bool(process.run(4 * LOOK_S)) is (more <= 0)
    assert not process.garbage


def test_where_nobody_knows_the_memory_nothing_is_done() -> None:
    memory = MemoryTrimmer(lambda: None, lambda: pytest.fail("searched"))
    for second in range(100):
        memory.look(float(second))


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has these arenas")
@pytest.mark.parametrize(("call", "arenas"), [("pass", 2), ("share_one_heap()", 1)])
def test_threads_share_one_heap(call: str, arenas: int) -> None:
    code = (
        "import ctypes, threading; from kukuri_sidecar.net.memory_trimmer import share_one_heap\n"
        f"{call}; thread = threading.Thread(target=bytearray, args=(9_999,)); thread.start(); thread.join()\n"
        "ctypes.CDLL(None).malloc_stats()"
    )
    stats = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stderr
    assert stats.count(b"Arena ") == arenas


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="its collector may have no full collections")
def test_a_growing_heap_is_not_collected_in_full_until_the_building_ends_or_fails() -> None:
    script = """
import gc
from kukuri_sidecar.net.memory_trimmer import without_full_collections

def full_collections():
    before = gc.get_stats()[2]["collections"]
    kept.append([[] for _ in range(300_000)])
    return gc.get_stats()[2]["collections"] - before

kept = []
try:
    with without_full_collections():
        assert full_collections() == 0
        raise LookupError
except LookupError:
    assert full_collections() > 0
"""
    subprocess.run([sys.executable, "-c", script], check=True)
