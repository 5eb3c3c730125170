"""Runs the sidecar with clocks that slow down by a factor when it gets SIGUSR1. Linux.

python tests/peers/slow_clock.py 100

A program that valgrind slows down then batches its work as it does at full speed.
"""

import selectors
import signal
import sys
import time

FACTOR = int(sys.argv.pop(1))
clock_gettime, time_ns, select = time.clock_gettime, time.time_ns, selectors.EpollSelector.select


def slow_down(*_):
    since, since_ns = clock_gettime(time.CLOCK_BOOTTIME), time_ns()

    def slow_select(self, timeout=None):
        # Linux rounds the timeout up to a millisecond, which joins timers that are close together.
        return select(self, timeout and -(-timeout // 0.001) * 0.001 * FACTOR)

    time.clock_gettime = lambda clock: since + (clock_gettime(clock) - since) / FACTOR
    time.time_ns = lambda: since_ns + (time_ns() - since_ns) // FACTOR
    selectors.EpollSelector.select = slow_select
    sys.setswitchinterval(sys.getswitchinterval() * FACTOR)


signal.signal(signal.SIGUSR1, slow_down)

from kukuri_sidecar.cli import main  # noqa: E402 - the handler first

sys.exit(main())
