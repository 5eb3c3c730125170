"""Checks that no input makes a target raise, take too long or hang.

Failing inputs go to `crashes/NAME.txt`.
"""

from __future__ import annotations

import signal
import sys
import time
from operator import length_hint
from typing import TYPE_CHECKING

from fuzz.lives import HERE, line

if TYPE_CHECKING:
    from fuzz.parsers import Target

CPU_S = 0.05  # the goal is 1 ms per KiB; instrumented code on a busy machine is slower
CPU_S_PER_KIB = 0.02
HANG_S = 20  # of CPU time, so that a suspended process does not count as hanging


def _hang(*_: object) -> None:
    raise TimeoutError(f"an input took {HANG_S} s")


signal.signal(signal.SIGPROF, _hang)


def endure(name: str, target: Target, inputs: list[bytes], heard: list[bytes] | None) -> None:
    """Pass inputs to a target that has processed ``heard`` before; None: it has no state.

    A failing input is stored and its exception raised.
    """
    rest = iter(inputs)
    signal.setitimer(signal.ITIMER_PROF, HANG_S)
    started = time.thread_time()
    try:
        for data in rest:
            target(data)
    except KeyboardInterrupt:
        raise
    except BaseException:  # Rust's panics are not derived from Exception
        _keep(name, [data] if heard is None else [*heard, *inputs[: len(inputs) - length_hint(rest)]])
        raise
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
    if heard is None and time.thread_time() - started > CPU_S:
        for data in inputs:
            if _is_dear(target, data) and _is_dear(target, data):
                _keep(name, [data])
                raise TimeoutError(f"{len(data)} bytes cost more than {CPU_S} s")


def tighten() -> None:
    """Let int() refuse 641 digits instead of 4,301, because inputs are shorter than that.

    640 is its lowest limit.
    """
    sys.set_int_max_str_digits(640)


def _is_dear(target: Target, data: bytes) -> bool:
    started = time.thread_time()
    target(data)
    return time.thread_time() - started > CPU_S + len(data) * CPU_S_PER_KIB / 1024


def _keep(name: str, inputs: list[bytes]) -> None:
    path = HERE / "crashes" / f"{name}.txt"
    path.parent.mkdir(exist_ok=True)
    with path.open("a") as file:
        file.write(line(inputs))
