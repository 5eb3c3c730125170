"""Puts each fault of `faults.toml` into a copy of the program: do the tests of `make test` notice it?

python -m mutants.report [PART_OF_A_NAME...]
"""

import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from peers.launcher import ROOT

FAULTS = tomllib.loads(Path(__file__).with_name("faults.toml").read_text())
OF_MAKE_TEST = "not (interop or slow or long)"


def first_failure(copy: Path, tests: list[str]) -> str | None:
    line = [sys.executable, "-m", "pytest", "-qx", "--tb=no", "-rf", "-m", OF_MAKE_TEST, *tests]
    done = subprocess.run(line, cwd=copy / "tests", capture_output=True, text=True)
    failed = [line.split()[1] for line in done.stdout.splitlines() if line.startswith("FAILED")]
    if done.returncode and not failed:
        sys.exit(done.stdout + done.stderr)
    return failed[0] if failed else None


def noticed_by(copy: Path, fault: dict) -> str | None:
    file = copy / "sidecar/kukuri_sidecar" / fault["file"]
    sound = file.read_text("utf-8")
    if fault["old"] not in sound:
        sys.exit(f"{fault['file']} no longer has {fault['old']!r}: update faults.toml")
    file.write_text(sound.replace(fault["old"], fault["new"]), "utf-8")
    try:
        return first_failure(copy, fault["tests"].split())
    finally:
        file.write_text(sound, "utf-8")


def main(parts: list[str]) -> int:
    found = {}
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch)
        for folder in ("docs", "packages/python", "rpc-schema", "sidecar", "tests"):
            shutil.copytree(ROOT / folder, copy / folder, ignore=shutil.ignore_patterns("node_modules"))
        shutil.copy(ROOT / "pyproject.toml", copy)
        for name, fault in FAULTS.items():
            if not parts or any(part in name for part in parts):
                found[name] = noticed_by(copy, fault)
                print(f"{name}: {found[name] or 'NOT NOTICED'}", flush=True)
        tests = [test.partition("[")[0] for test in found.values() if test]
        if tests and (broken := first_failure(copy, tests)):
            sys.exit(f"{broken} also fails without a fault")
    print(f"{len(tests)} of {len(found)} faults are noticed")
    return 0 if found and all(found.values()) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
