"""Tells the peak memory while a password is hashed from the peak before and after. Linux."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

ARGON_MB = (32 << 20) / 1e6
STEP_MB = 0.9 * ARGON_MB  # Other memory can come or go between the same two samples.
SAMPLE_S = 0.005


class Sample(NamedTuple):
    mapped_mb: float
    peak_mb: float  # since the sample before


def watched(pid: int, work: Callable[[], object]) -> list[Sample]:
    """Sample a process during ``work``. The kernel keeps each peak, so none falls between two samples."""
    samples = [_sample(pid)]
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        while not running.done():
            time.sleep(SAMPLE_S)
            samples.append(_sample(pid))
        running.result()
    return [*samples, _sample(pid)]


def peaks(samples: Sequence[Sample]) -> tuple[float, float]:
    """Return the peak outside the hashing and within it. Argon2 maps and unmaps its memory in one piece."""
    begin, found = 0, []
    for at in range(1, len(samples)):
        step = samples[at].mapped_mb - samples[at - 1].mapped_mb
        if step >= STEP_MB:
            begin = at
        elif step <= -STEP_MB and begin:
            outside, within = [*samples[:begin], *samples[at + 1 :]], samples[begin : at + 1]
            found.append((max(one.peak_mb for one in outside), max(one.peak_mb for one in within)))
            begin = 0
    if not found:
        raise RuntimeError("the benchmark expected to see Argon2's memory come and go")
    # As much may be mapped at another time without being used, and Argon2 uses all of its own.
    return max(found, key=lambda pair: pair[1])


def _sample(pid: int) -> Sample:
    status = Path(f"/proc/{pid}/status").read_text()
    Path(f"/proc/{pid}/clear_refs").write_text("5")  # This resets VmHWM.
    return Sample(*(int(status.partition(one)[2].split()[0]) * 1024 / 1e6 for one in ("VmData:", "VmHWM:")))
