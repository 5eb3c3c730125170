"""Resets what the program sets for its whole process, because one worker runs many tests in any order."""

import logging
import os
import sys


def reset():
    """Modules that no test has loaded are left alone, as a test of the frozen program needs none."""
    if offline := sys.modules.get("kukuri_sidecar.net.offline"):
        offline.GATE.open()
    if hosts := sys.modules.get("kukuri_sidecar.net.hosts"):
        hosts.use_fallback([])
        hosts._last_answers.clear()
    if proxies := sys.modules.get("kukuri_sidecar.net.proxies"):
        proxies._system = None
    logging.getLogger("kukuri_sidecar").setLevel(logging.NOTSET)
    os.environ.pop("UNICODE_VERSION", None)
