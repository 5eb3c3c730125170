"""Threads wake the event loop. `make windows` runs this in the Python that the Windows program is made of."""

import os
import subprocess
import sys

from peers.sidecar import ROOT, command, named

# asyncio reports a dropped wake-up only in its debug log.
THREADS_WAKE_THE_LOOP = """
import asyncio, logging, threading
from kukuri_sidecar.event_loop import make_runner

def wake(loop):
    for _ in range(200):
        has_run = threading.Event()
        loop.call_soon_threadsafe(has_run.set)
        has_run.wait()

async def main():
    loop = asyncio.get_running_loop()
    loop.set_debug(True)
    loop.slow_callback_duration = 60
    logging.basicConfig(level=logging.DEBUG)
    await asyncio.gather(*(asyncio.to_thread(wake, loop) for _ in range(4)))
    loop.set_debug(False)

with make_runner() as runner:
    runner.run(main())
"""


def test_no_wake_up_is_dropped_when_threads_send_them_at_once():
    windows = ROOT / ".cache" / "python" / "win-64"
    is_wine = command()[0].endswith("windows/kukuri-sidecar")
    python = [windows / "run", windows / "python.exe"] if is_wine else [sys.executable]
    done = subprocess.run(
        [*python, "-c", THREADS_WAKE_THE_LOOP],
        input=b"",
        capture_output=True,
        timeout=240,
        env=os.environ | {"PYTHONPATH": named(ROOT / "sidecar")},
    )
    assert (done.returncode, done.stderr[:500]) == (0, b"")
