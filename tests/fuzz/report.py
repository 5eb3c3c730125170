"""`make fuzz`: run targets one after the other, print their figures, store useful inputs.

    python -m fuzz.report [--only NAME...] [--seconds 120] [--until CASES] [--keep | --blind]

`ledger` sums up all runs; `corpus/` has a small selection of inputs that reach all code. Inputs that cause a
crash go to `crashes/` and make the command fail.
"""

from __future__ import annotations

import argparse
import os
import re
import resource
import subprocess
import sys
import sysconfig
from dataclasses import replace
from hashlib import sha256
from math import inf
from pathlib import Path

from fuzz.ledger import HEAD, Row, note, taken
from fuzz.lives import HERE, line, lives
from fuzz.on_pypy import CPYTHON
from fuzz.parsers import PARSERS
from fuzz.seeds import seeds
from fuzz.targets import TARGETS

WORK = Path(".cache/fuzz")
PYPY = Path(".cache/pypy/pypy3")
MAX_INPUT_BYTES = 2_048
MAX_KEPT_INPUTS, MAX_KEPT_BYTES = 100, 12_000  # per target, in the repository
GUIDED = 0.05  # share of the time; the rest is used for faster blind mutations of the found inputs
_PULSE = re.compile(r"^#(\d+)\s.*rss: (\d+)Mb", re.MULTILINE)


def guided(name: str, seconds: float) -> Row:
    """Fuzz one target with atheris."""
    options = [
        f"-max_total_time={max(1, round(seconds))}",
        f"-max_len={MAX_INPUT_BYTES}",
        "-rss_limit_mb=1024",
    ]
    options += ["-timeout=3600", f"-artifact_prefix={WORK}/{name}-"]  # `ordeal` detects hangs better
    run = _run("fuzz.one", name, *options, str(_corpus(name)))
    return replace(run, guided=run.cases)


def blind(name: str, seconds: float, most_cases: float) -> Row:
    """Mutate the inputs that the guided runs have found; parsers run on PyPy if it is installed."""
    python = str(PYPY) if name in PARSERS and PYPY.exists() else sys.executable
    limits = (str(seconds), str(most_cases), str(MAX_INPUT_BYTES))
    return _run("fuzz.blind", name, *limits, str(_corpus(name)), python=python)


def _corpus(name: str) -> Path:
    corpus = WORK / name
    corpus.mkdir(parents=True, exist_ok=True)
    for data in [*seeds(name), *(data for life in lives("corpus", name) for data in life)]:
        (corpus / sha256(data).hexdigest()[:16]).write_bytes(data)
    return corpus


def _run(module: str, name: str, *options: str, python: str = sys.executable) -> Row:
    before = _cpu_s()
    done = _child(module, name, *options, python=python)
    pulses = [(int(cases), int(rss)) for cases, rss in _PULSE.findall(done.stderr)]
    failure = "" if not done.returncode else _failure(done.stderr)
    if not pulses:
        return Row(failure=failure)
    cases, rss = pulses[-1]
    # Buffers and corpus have their final size by then.
    settled = next(rss for at, rss in pulses if at >= cases // 10)
    return Row(cases, 0, cases, round(_cpu_s() - before), rss - settled, failure)


def _cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _child(module: str, *options: str, python: str = sys.executable) -> subprocess.CompletedProcess[str]:
    path = os.environ["PYTHONPATH"] + os.pathsep + sysconfig.get_path("purelib")  # for PyPy
    environment = {**os.environ, "PYTHONHASHSEED": "0", "PYTHONPATH": path, CPYTHON: sys.executable}
    return subprocess.run(
        [python, "-m", module, *options], env=environment, capture_output=True, text=True, check=False
    )


def _failure(output: str) -> str:
    lines = [
        text for text in output.splitlines() if "Error" in text or "ERROR" in text or "Exception" in text
    ]
    return " / ".join(dict.fromkeys(lines))[:400] or output[-400:]


def keep(name: str) -> None:
    """Store the smallest inputs that together reach the same code as all, up to the limits above."""
    chosen = WORK / f"{name}.least"
    chosen.mkdir(exist_ok=True)
    for old in chosen.iterdir():
        old.unlink()
    _child("fuzz.one", name, "-merge=1", str(chosen), str(WORK / name))
    kept, size = [], 0
    for data in sorted((path.read_bytes() for path in chosen.iterdir()), key=lambda data: (len(data), data)):
        size += len(data)
        if size > MAX_KEPT_BYTES or len(kept) == MAX_KEPT_INPUTS:
            break
        kept.append(data)
    if kept:
        (HERE / "corpus").mkdir(exist_ok=True)
        (HERE / "corpus" / f"{name}.txt").write_text("".join(line([data]) for data in kept))


def attack(name: str, seconds: float, goal: float, *, is_blind: bool = False) -> bool:
    """Run a target until its goal or the time limit; return whether it survived."""
    if is_blind:
        return _noted(name, blind(name, seconds, goal - taken(name)))
    has_held = _noted(name, guided(name, seconds * GUIDED))
    return _noted(name, blind(name, seconds * (1 - GUIDED), goal - taken(name))) and has_held


def _noted(name: str, run: Row) -> bool:
    print(run.text(name), run.failure, flush=True)
    note(name, run)
    return not run.failure


def main() -> int:
    """Run the selected targets; return 1 on a failure."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", nargs="*", default=[], help="parts of names")
    parser.add_argument("--exactly", nargs="*", default=[], help="whole names")
    parser.add_argument("--seconds", type=int, default=120)
    parser.add_argument("--until", type=float, default=inf, help="again, until all runs have so many cases")
    parser.add_argument("--keep", action="store_true", help="rewrite the corpus that the repository keeps")
    parser.add_argument("--blind", action="store_true", help="without atheris, which is slow to start")
    options = parser.parse_args()
    chosen = options.exactly or [
        name for name in TARGETS if not options.only or any(part in name for part in options.only)
    ]
    broken = 0
    print("|" + HEAD.partition("\n|")[2], end="", flush=True)
    for name in chosen:
        held = True
        while held and taken(name) < options.until:
            held = attack(name, options.seconds, options.until, is_blind=options.blind)
            if options.until == inf:
                break
        broken += not held
        if options.keep:
            keep(name)
    return int(broken > 0)


if __name__ == "__main__":
    sys.exit(main())
