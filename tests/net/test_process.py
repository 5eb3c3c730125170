"""Figures of the operating system about this process."""

from __future__ import annotations

import mmap
import os
import sys
import time

import pytest

from kukuri_sidecar.net.process import cpu_ms, open_fds, rss_bytes


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere it is null")
def test_memory_that_is_used_is_seen() -> None:
    before = rss_bytes()
    size = 32 << 20
    with mmap.mmap(-1, size) as block:  # malloc may reuse memory of earlier tests, which is resident already.
        block.write(b"x" * size)
        after = rss_bytes()
    assert before is not None
    assert after is not None
    assert after - before >= size // 2


@pytest.mark.skipif(sys.platform == "win32", reason="there are none")
def test_an_open_file_is_seen() -> None:
    before = open_fds()
    assert before is not None
    with open(os.devnull):
        assert open_fds() == before + 1
    assert open_fds() == before


def test_work_takes_time() -> None:
    before, start_s = cpu_ms(), time.process_time()
    while time.process_time() < start_s + 0.1:
        sum(range(1000))
    # The system may count in ticks of up to 16 ms.
    assert cpu_ms() - before == pytest.approx(1000 * (time.process_time() - start_s), abs=40)
