"""Runs the sidecar as on a machine whose clock is ahead by a number of seconds.

python tests/peers/wrong_clock.py 600
python tests/peers/wrong_clock.py @FILE    # the file holds that number as a native int64, and may change
"""

import mmap
import sys
import time

given = sys.argv.pop(1)
if given.startswith("@"):
    with open(given[1:], "rb") as file:  # Mapped, because the clock is read for every message.
        ahead_s = memoryview(mmap.mmap(file.fileno(), 8, access=mmap.ACCESS_READ)).cast("q")
else:
    ahead_s = [float(given)]
right = time.time_ns
time.time_ns = lambda: right() + int(ahead_s[0] * 1e9)

from kukuri_sidecar.cli import main  # noqa: E402 - the clock first

sys.exit(main())
