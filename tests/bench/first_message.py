"""Time from a clone to the terminal app's first message, for 0.3.0 and the last commit: `make bench-setup`.

Each follows its own guide with an empty home, so pip and PyInstaller have no cache.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from install.projects import EmptyProject
from install.terminal_app import BLOCK
from packages.install_on_windows import LOOPBACK
from peers.released import FIFTH
from peers.sidecar import ROOT

MAX_RATIO = 0.5
# In a commit without the guide, the terminal app is the tutorial.
PAGES = ("docs/guides/terminal-app.md", "docs/tutorial.md")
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
    page = next(path for name in PAGES if (path := folder / "kukuri-sidecar" / name).exists())
    blocks = BLOCK.findall(page.read_text("utf-8"))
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
    for commit in [only] if only else ["HEAD", FIFTH]:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            times_s.append(measure(commit, Path(folder)))
    if only:
        return True
    ratio = times_s[0] / times_s[1]
    print(f"{ratio:.2f} times as long as 0.3.0; the budget is {MAX_RATIO}")
    return ratio <= MAX_RATIO


if __name__ == "__main__":
    sys.exit(not main())
