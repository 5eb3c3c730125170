"""``os.pidfd_open``, which conda's Python lacks because it is built for old kernels."""

import ctypes
import os

SYS_PIDFD_OPEN = 434  # on x86-64 and arm64


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(code := ctypes.get_errno(), os.strerror(code))
    return descriptor
