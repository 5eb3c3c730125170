"""Counts the inputs that each target has survived, over all runs with the present code."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from hashlib import sha256
from pathlib import Path
from types import FrameType

from fuzz.lives import HERE, lives
from fuzz.seeds import seeds
from fuzz.targets import TARGETS, replay

FIGURES = HERE.parents[1] / ".cache/fuzz/figures.md"
COUNTS = re.compile(r"/(kukuri_sidecar|aioquic|wsproto)/(?!errors\.py)")  # errors.py contains no logic
HEAD = """\
# Fuzzing: what each target has taken so far

`make fuzz` adds each run. The goals are 100 million cases for a parser and 5 million for QUIC and TLS
together. A case is one input, as libFuzzer or our own loop counted it. Guided ones were made by atheris,
which sees what they reach; the others change the same inputs blindly, at several times the speed: on PyPy
where there is one and the parser is pure Python, else on CPython. Time is the processor's; growth that of
memory after the first tenth of the longest run. Found are inputs that broke the target once; `make test-rest`
replays them. Code is a mark of all files that the target's first inputs run through, the libraries for QUIC
and WebSockets included: when one changes, but for comments, the row starts again.

| Target | Cases | Guided | Longest run | Time | Cases/s | Growth | Found | Code |
|---|--:|--:|--:|--:|--:|--:|--:|---|
"""


@dataclass(frozen=True, slots=True)
class Row:
    """Figures of a target; its cost per input comes from the longest run."""

    cases: int = 0
    guided: int = 0
    longest: int = 0
    cpu_s: int = 0
    growth_mib: int = 0
    failure: str = ""

    def plus(self, run: Row) -> Row:
        """Return the row with one more run."""
        longest = run if run.longest >= self.longest else self
        return replace(longest, cases=self.cases + run.cases, guided=self.guided + run.guided, failure="")

    def text(self, name: str) -> str:
        """Return the line of the table."""
        rate = self.longest // max(1, self.cpu_s)
        found = sum(1 for _ in lives("crashes", name))
        return (
            f"| {name} | {self.cases:,} | {self.guided:,} | {self.longest:,} | {self.cpu_s:,} s | {rate:,}"
            f" | {self.growth_mib} MiB | {found} | {code(name)} |"
        )


def note(name: str, run: Row) -> None:
    """Add a run to the table; other processes may write at the same time."""
    FIGURES.parent.mkdir(parents=True, exist_ok=True)
    with FIGURES.open("a") as file:
        import fcntl

        fcntl.flock(file, fcntl.LOCK_EX)
        rows = dict(_rows())
        rows[name] = rows.get(name, Row()).plus(run)
        FIGURES.write_text(
            HEAD + "".join(rows[known].text(known) + "\n" for known in TARGETS if known in rows)
        )


def taken(name: str) -> int:
    """Return the number of cases that the present code of a target has survived."""
    return dict(_rows()).get(name, Row()).cases


def _rows() -> Iterator[tuple[str, Row]]:
    """Read the rows that belong to the present code."""
    for text in FIGURES.read_text().splitlines() if FIGURES.exists() else []:
        name, *cells = [cell.strip().replace(",", "") for cell in text.strip("|").split("|")]
        if name in TARGETS and cells[-1] == code(name):
            cases, guided, longest, cpu_s, _, growth, *_ = (int(cell.split()[0]) for cell in cells[:-1])
            yield name, Row(cases, guided, longest, cpu_s, growth)


@cache
def code(name: str) -> str:
    """Return a hash of the files that the target's seeds execute; comments do not count."""
    files = set[str]()

    def called(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            files.add(frame.f_code.co_filename)

    taken = seeds(name)
    # Run it once before, so that code which runs once per process does not depend on the order.
    replay(name, taken)
    sys.setprofile(called)
    try:
        replay(name, taken)
    finally:
        sys.setprofile(None)
    texts = sorted(Path(file).read_text() for file in files if COUNTS.search(file))
    lines = [text for text in "\n".join(texts).splitlines() if text.lstrip()[:1] not in ("", "#")]
    return sha256("\n".join(lines).encode()).hexdigest()[:8]
