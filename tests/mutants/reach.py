"""`make reach`: names the tests of both tiers that run a source file or one of its lines, the nearest first.

The first call runs all tests. Later ones run only the test files that have changed, and follow lines that
have moved.
"""

import argparse
import difflib
import json
import os
import pickle
import subprocess
import sys
import tempfile
import zlib
from base64 import b64decode
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from guards.layout import all_test_files
from mutants.blocks import Blocks, instrument
from mutants.report import BOTH_TIERS, Copy
from peers.launcher import ROOT

PACKAGE = Path("sidecar/kukuri_sidecar")
KEPT = ROOT / ".cache" / "reach.pickle"
HANG_S = 120


@dataclass
class Outcome:
    """Of one test function, with all its cases."""

    seconds: float = 0.0
    has_failed: bool = False
    marks: int = 0  # Bit n is set if block n has run.


@dataclass
class Run:
    """One run of some tests, and the sources that they ran."""

    sources: dict[str, str]
    blocks: Blocks
    tests: dict[str, Outcome]

    def mask(self, file: str, source: str, line: int | None) -> int:
        """Return the bits of a file's blocks, or that of the statement at a line of its present source."""
        lines = self.blocks.get(file, {})
        if line is None or not lines:
            return sum(1 << number for number in set(lines.values()))
        then = _former_line(self.sources[file], source, line)
        start = max((one for one in lines if one <= then), default=None)
        return 0 if start is None else 1 << lines[start]


@dataclass
class Reach:
    runs: list[Run] = field(default_factory=list)
    checksums: dict[str, int] = field(default_factory=dict)  # of the test files that have run

    @property
    def failing(self) -> set[str]:
        """The tests that fail without a fault, as some need the frozen program."""
        return {name for run in self.runs for name, test in run.tests.items() if test.has_failed}

    def tests_of(self, file: str, line: int | None = None) -> dict[str, Outcome]:
        """Return the nearest first: those that spend the largest share of their blocks in the file."""
        source = (ROOT / PACKAGE / file).read_text("utf-8")
        found = []
        for run in self.runs:
            wanted, whole = run.mask(file, source, line), run.mask(file, source, None)
            for name, test in run.tests.items():
                if test.marks & wanted:
                    share = (test.marks & whole).bit_count() / test.marks.bit_count()
                    found.append((-share, name, test))
        return {name: test for _, name, test in sorted(found, key=lambda one: one[:2])}


def _former_line(former: str, present: str, line: int) -> int:
    """A new line counts as the one before it."""
    if former == present:
        return line
    same = difflib.SequenceMatcher(None, former.splitlines(), present.splitlines()).get_matching_blocks()
    return max((old + min(line - new, size) for old, new, size in same if size and new < line), default=0)


def run_tests(root: Path, arguments: Sequence[str], records: Path, marks: int = 0) -> dict[str, Outcome]:
    """Run tests of both tiers in a copy of the project, to their end."""
    records.mkdir()
    line = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "--tb=no",
        "-rfE",
        "-p",
        "mutants.recorder",
        "-m",
        BOTH_TIERS,
    ]
    line += ["-n", "6", "--dist", "loadfile", f"--timeout={HANG_S}", "--timeout-method=signal", *arguments]
    env = os.environ | {
        "PYTHONPATH": f"{root / 'sidecar'}{os.pathsep}{root / 'tests'}",
        "KUKURI_TEST_GUARD": "1",
    }
    env |= {"KUKURI_RECORDS": str(records), "KUKURI_MARKS": str(marks)}
    code = subprocess.run(line, cwd=root, env=env, stdout=sys.stderr).returncode
    if code not in (0, 1, 5):  # 5: all of these tests are long
        sys.exit("the tests did not run to their end")
    return read_records(records)


def read_records(folder: Path) -> dict[str, Outcome]:
    tests: dict[str, Outcome] = {}
    digits = bytes.maketrans(b"\0\1", b"01")
    for log in sorted(folder.glob("*.tests")):
        for name, seconds, has_failed, packed in map(json.loads, log.read_text().splitlines()):
            test = tests.setdefault(name.partition("[")[0], Outcome())
            test.seconds += seconds
            test.has_failed |= has_failed
            test.marks |= int(zlib.decompress(b64decode(packed)).translate(digits)[::-1] or b"0", 2)
    return tests


def measured(anew: bool = False) -> Reach:
    """Return what is kept, after running the test files that it lacks."""
    reach = Reach() if anew or not KEPT.exists() else pickle.loads(KEPT.read_bytes())  # noqa: S301
    checksums = {one: zlib.crc32((ROOT / one).read_bytes()) for one in all_test_files()}
    changed = [one for one in checksums if checksums[one] != reach.checksums.get(one)]
    for run in reach.runs:
        same = checksums.keys() - changed
        run.tests = {name: test for name, test in run.tests.items() if name.partition("::")[0] in same}
    if changed:
        with tempfile.TemporaryDirectory() as scratch:
            root, records = Path(scratch, "copy"), Path(scratch, "records")
            Copy(root, 0)
            blocks, count = instrument(root / PACKAGE, records)
            sources = {file: (root / PACKAGE / file).read_text("utf-8") for file in blocks}
            tests = run_tests(root, changed if reach.runs else [], records, count)
        reach.runs.append(Run(sources, blocks, tests))
        reach.checksums = checksums
        KEPT.parent.mkdir(exist_ok=True)
        KEPT.write_bytes(pickle.dumps(reach))
    return reach


def source_files(paths: Sequence[str]) -> list[str]:
    """Return the program's files below some paths, which begin in the package or in the clone."""
    files: list[str] = []
    package = (ROOT / PACKAGE).resolve()
    for path in paths:
        tried = ((start / path).resolve() for start in (package, ROOT))
        if not (base := next((one for one in tried if one.exists() and one.is_relative_to(package)), None)):
            sys.exit(f"{PACKAGE} has no {path}")
        files += (
            one.relative_to(package).as_posix() for one in (base.rglob("*.py") if base.is_dir() else [base])
        )
    return sorted(set(files))


def main() -> None:
    parser = argparse.ArgumentParser("reach", description=__doc__)
    parser.add_argument("place", help="a source file such as rooms/groups/hiding.py, perhaps with :LINE")
    parser.add_argument("--most", type=int, default=20, help="lines to print")
    parser.add_argument("--anew", action="store_true", help="run all tests again")
    options = parser.parse_args()
    path, _, line = options.place.partition(":")
    files = source_files([path])
    if len(files) != 1 or not (line or "1").isdecimal():
        parser.error("name one file, or a line as in rooms/groups/hiding.py:40")
    tests = measured(options.anew).tests_of(files[0], int(line) if line else None)
    in_files = Counter(name.partition("::")[0] for name in tests)
    rows = list(tests) if line else [f"{file} ({count})" for file, count in in_files.items()]
    print(
        *rows[: options.most], f"{len(tests)} tests in {len(in_files)} files reach {options.place}", sep="\n"
    )


if __name__ == "__main__":
    from mutants import reach  # What is pickled must not belong to `__main__`.

    reach.main()
