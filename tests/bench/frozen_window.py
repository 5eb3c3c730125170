"""Runs frozen_window.mjs with 0.3.0 to compare with. The argument is the number of messages."""

import subprocess
import sys
from pathlib import Path

from peers import released

if __name__ == "__main__":
    old = [released.folder_of(released.FIFTH), *released.command(True, released.FIFTH)]
    sys.exit(subprocess.call(["node", Path(__file__).with_suffix(".mjs"), *map(str, old), *sys.argv[1:]]))
