"""Our sidecar, with the version that a file holds when it starts: `relabelled.py FILE`."""

import runpy
import sys
from pathlib import Path

import kukuri_sidecar

label, ours = Path(sys.argv.pop()).read_text(), kukuri_sidecar.__version__
for name, module in list(sys.modules.items()):  # In a fork, many have already imported the version.
    if name.partition(".")[0] == "kukuri_sidecar" and vars(module).get("__version__") == ours:
        module.__version__ = label
runpy.run_module("kukuri_sidecar", run_name="__main__")
