"""`make bench-setup`: from a clone to the terminal app's first message, for HEAD and the last release.

Each follows its own guide with an empty home, so pip and PyInstaller have no cache.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from bench.rows import MOST_SETBACK
from install.projects import EmptyProject
from install.terminal_app import BLOCK
from packages.install_on_windows import LOOPBACK
from peers.released import LAST, LAST_VERSION
from peers.sidecar import ROOT

PAGE = "docs/guides/terminal-app.md"
# These would lead to caches outside the home, or pass on the settings of our own make.
NOT_INHERITED = ("XDG_", "PIP_CACHE", "PYINSTALLER_", "MAKE", "MFLAGS", "PYTHONPATH", "KUKURI_")


def measure(commit: str, folder: Path) -> float:
    """Print the seconds that have passed after each step, and return the last."""
    project = EmptyProject(folder / "fridge")
    (project.folder / "package.json").unlink()
    (folder / "home").mkdir()
    own = {name: project.env[name] for name in ("HOME", "KUKURI_TEST_GUARD", "npm_config_offline")}
    project.env = {name: value for name, value in os.environ.items() if not name.startswith(NOT_INHERITED)}
    project.env |= own | LOOPBACK | {"KUKURI_SIDECAR_ENABLE_DHT": "false"}
    project.run(f"git clone '{ROOT}' ../kukuri-sidecar && git -C ../kukuri-sidecar checkout {commit}")
    blocks = BLOCK.findall((folder / "kukuri-sidecar" / PAGE).read_text("utf-8"))
    commands, app = (code for _, _, code in blocks[:2])

    print(commit[:8], flush=True)
    began = time.monotonic()
    for line in commands.splitlines():
        project.run(line)
        print(f"{time.monotonic() - began:7.1f} s  {line}", flush=True)
    project.write({"fridge.mjs": app})
    with project.start("node fridge.mjs Ada") as terminal:
        terminal.shows("Hello, Ada.")
        terminal.type("say Back at six")
        terminal.shows("Ada says: Back at six")
        taken_s = time.monotonic() - began
    print(f"{taken_s:7.1f} s  the first message", flush=True)
    return taken_s


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", metavar="COMMIT", help="measure one commit, and compare nothing")
    only = parser.parse_args().only
    times_s = []
    # Ours goes first, so that a package index that has warmed up helps the release.
    for commit in [only] if only else ["HEAD", LAST]:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            times_s.append(measure(commit, Path(folder)))
    if only:
        return True
    ratio = times_s[0] / times_s[1]
    print(f"{ratio:.2f} times as long as {LAST_VERSION}; the budget is {MOST_SETBACK}")
    return ratio <= MOST_SETBACK


if __name__ == "__main__":
    sys.exit(not main())
