"""Protection of our keys by the operating system: no core dumps, no access by other programs."""

from __future__ import annotations

import logging
import sys

PR_SET_DUMPABLE = 4  # from linux/prctl.h

_log = logging.getLogger(__name__)


def harden() -> None:
    """Disable core dumps and debugger access to protect the secret key. Applies to PyInstaller builds only.

    This does not hide the key from root or from the user who runs the application. The key also stays in
    memory, which Python cannot wipe.
    """
    if not getattr(sys, "frozen", False) or sys.platform == "win32":
        return
    import resource

    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":
        import ctypes

        if ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, 0, 0, 0, 0):
            _log.warning("other programs of this user may read our memory: prctl failed")
