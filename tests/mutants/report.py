"""Puts each fault of `faults.toml` into a copy of the program: does its test in `make test` notice it?"""

import argparse
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

from peers.launcher import BINARY, ROOT, from_source

LIST = Path(__file__).with_name("faults.toml")
FAULTS = tomllib.loads(LIST.read_text("utf-8"))
FIRST_TIER, BOTH_TIERS = "first", "not (interop or slow or long)"
# Python and Node resolve links, so whatever imports the program by a relative path must be a real copy.
COPIED = ("docs", "host-example", "packages", "rpc-schema", "sidecar", "tests")
HANG = "a hang"


def source_of(fault: dict) -> Path:
    return Path("" if fault["file"].startswith("packages/") else "sidecar/kukuri_sidecar", fault["file"])


def arguments_of(test: str) -> list[str]:
    """Return the arguments for a pytest that runs in `tests/`."""
    if not test.startswith("packages/node/"):
        return [test]
    file, _, name = test.partition("::")
    return [f"../{file}", f"--node-test={name}"]


class Copy:
    """A copy of the project, whose "frozen program" is a script that runs its sources."""

    def __init__(self, root: Path, limit_s: float) -> None:
        self._root, self._limit_s = root, limit_s
        binary = root / BINARY.relative_to(ROOT)
        binary.parent.mkdir(parents=True)
        line = shlex.join(["env", f"PYTHONPATH={root / 'sidecar'}", *from_source()])
        binary.write_text(f'#!/bin/sh\nexec {line} "$@"\n')
        binary.chmod(0o755)
        built = shutil.ignore_patterns("node_modules", "target")
        for path in ROOT.iterdir():
            if path.name in COPIED:  # The dates are kept, so the byte code stays valid.
                shutil.copytree(path, root / path.name, symlinks=True, ignore=built)
            elif path.name not in ("dist", ".git"):
                (shutil.copy if path.is_file() else os.symlink)(path, root / path.name)
        (root / "packages/node_modules").symlink_to(ROOT / "packages/node_modules")

    def first_failure(self, tests: list[str], tiers: str = BOTH_TIERS) -> str | None:
        line = [sys.executable, "-m", "pytest", "-qx", "--tb=no", "-rfE", "-p", "no:cacheprovider"]
        line += ["-m", tiers, *tests]
        env = os.environ | {"PYTHONPATH": str(self._root / "sidecar"), "PYTHONDONTWRITEBYTECODE": ""}
        env |= {"KUKURI_TEST_GUARD": "1"}
        env.pop("KUKURI_SIDECAR_BIN", None)
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            run = subprocess.Popen(
                line, cwd=self._root / "tests", env=env, stdout=log, stderr=log, start_new_session=True
            )
            try:
                run.wait(self._limit_s)
            except subprocess.TimeoutExpired:
                return HANG
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(run.pid, signal.SIGKILL)
                run.wait()
            log.seek(0)
            output = log.read()
        failed = re.search(r"^(?:FAILED|ERROR) (\S+::[^\s\[]+)", output, re.MULTILINE)
        if tiers == BOTH_TIERS:  # A dropped guard may break what a test file builds on import.
            failed = failed or re.search(r"^ERROR (\S+\.py) ", output, re.MULTILINE)
        if run.returncode and not failed:
            raise ValueError(f"{tests} cannot run:\n{output}")
        return failed and failed[1]

    def noticed_by(self, fault: dict, tests: list[str], tiers: str = BOTH_TIERS) -> str | None:
        file = self._root / source_of(fault)
        sound = file.read_text("utf-8")
        if fault["old"] not in sound:
            raise ValueError(f"{fault['file']} no longer has {fault['old']!r}: update the fault")
        rewrite(file, sound.replace(fault["old"], fault["new"]))
        try:
            return self.first_failure(tests, tiers)
        finally:
            rewrite(file, sound)


def rewrite(file: Path, text: str) -> None:
    file.write_text(text, "utf-8")
    # Python would trust byte code from the same second if the source has kept its length.
    for cache in file.parent.glob(f"__pycache__/{file.stem}.*.pyc"):
        cache.unlink()


def control_runs(tests: Iterable[str]) -> list[list[str]]:
    """Return the runs that must pass without a fault."""
    runs = [*map(arguments_of, sorted(set(tests)))]
    plain = [one[0] for one in runs if len(one) == 1]
    return [plain[at : at + 20] for at in range(0, len(plain), 20)] + [one for one in runs if len(one) > 1]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help="only faults with one of these in their name or promise")
    parser.add_argument("--faults", type=Path, default=LIST, help="another list of faults")
    parser.add_argument("--workers", type=int, default=2, help="copies that run at once")
    parser.add_argument("--limit", type=float, default=180, help="seconds after which a run is a hang")
    options = parser.parse_args()
    faults = {
        name: fault
        for name, fault in tomllib.loads(options.faults.read_text("utf-8")).items()
        if any(part in name or part in fault.get("promise", "") for part in options.parts or [""])
    }
    idle: SimpleQueue[Copy] = SimpleQueue()

    def in_a_copy(method, *arguments) -> str | None:
        copy = idle.get()
        try:
            return method(copy, *arguments, FIRST_TIER)
        finally:
            idle.put(copy)

    def report(name: str) -> str | None:
        began = time.monotonic()
        try:
            test = in_a_copy(Copy.noticed_by, faults[name], arguments_of(faults[name]["test"]))
        except (ValueError, FileNotFoundError) as error:
            print(f"{name}: NOT TRIED: {error}", flush=True)
            return None
        print(f"{name}: {test or 'NOT NOTICED'} ({time.monotonic() - began:.0f} s)", flush=True)
        return test

    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(options.workers) as pool:
        for number in range(min(options.workers, len(faults))):
            idle.put(Copy(Path(scratch, str(number)), options.limit))
        found = {name: test for name, test in zip(faults, pool.map(report, faults), strict=True) if test}
        controls = control_runs(faults[name]["test"] for name in found)
        if broken := [*filter(None, pool.map(lambda one: in_a_copy(Copy.first_failure, one), controls))]:
            sys.exit(f"also without a fault: {', '.join(broken)}")
    print(f"{len(found)} of {len(faults)} faults are noticed")
    return 0 if faults and len(found) == len(faults) else 1


if __name__ == "__main__":
    sys.exit(main())
