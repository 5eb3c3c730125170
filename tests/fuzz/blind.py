"""Run one target without atheris: `python -m fuzz.blind NAME SECONDS CASES MAX_BYTES CORPUS [SEED]`.

It has no coverage guidance, but is five to ten times as fast; PyPy makes most parsers faster by the same
factor again. Reports its progress in libFuzzer's format.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from itertools import islice
from pathlib import Path
from random import Random, randrange
from typing import TYPE_CHECKING

from fuzz import on_pypy
from fuzz.mutants import mutants
from fuzz.ordeal import endure, tighten

if TYPE_CHECKING:
    from fuzz.parsers import Target

LIFE = 256  # inputs; after that, a state machine starts anew
PULSE_S = 1.0


def main() -> None:
    """Fuzz until the time is over or the number of cases is reached."""
    name, seconds, most_cases, most_bytes, corpus, *seed = sys.argv[1:]
    tighten()
    new_target, heard = _target(name)
    chosen = int(seed[0]) if seed else randrange(1 << 32)
    print(f"SEED {chosen}", file=sys.stderr)  # a crash of the interpreter leaves no other trace
    entries = sorted(
        (path.read_bytes() for path in Path(corpus).iterdir()), key=lambda data: (len(data), data)
    )
    inputs = mutants(entries, Random(chosen), int(most_bytes))
    cases, now = 0, time.monotonic()
    end, pulse = now + float(seconds), now
    while now < end and cases < float(most_cases):
        life = list(islice(inputs, LIFE))
        endure(name, new_target(), life, heard)
        cases += len(life)
        now = time.monotonic()
        if now >= pulse:
            pulse = now + PULSE_S
            _say(cases)
    _say(cases)


def _target(name: str) -> tuple[Callable[[], Target], list[bytes] | None]:
    """Return the target's factory and its earlier inputs; None for parsers, which have no state."""
    if sys.implementation.name == "pypy":
        on_pypy.prepare()
    from fuzz.parsers import PARSERS

    if name in PARSERS:
        return lambda: PARSERS[name], None
    from fuzz.targets import INPUTS_PER_LIFE, TARGETS  # PyPy could not import all of this

    return TARGETS[name], [] if name in INPUTS_PER_LIFE else None


def _say(cases: int) -> None:
    rss = int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    print(f"#{cases}\tBLIND rss: {rss >> 20}Mb", file=sys.stderr)


if __name__ == "__main__":
    main()
