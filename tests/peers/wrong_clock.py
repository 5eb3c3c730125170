"""Runs the sidecar as on a machine whose clock is ahead by a number of seconds.

python tests/peers/wrong_clock.py 600
"""

import sys
import time

AHEAD_NS = int(float(sys.argv.pop(1)) * 1e9)
right = time.time_ns
time.time_ns = lambda: right() + AHEAD_NS

from kukuri_sidecar.cli import main  # noqa: E402 - the clock first

sys.exit(main())
