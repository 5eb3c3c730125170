"""Marks a file as downloaded, as browsers do, so that the system warns before it is run. This blocks."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from threading import Event

from kukuri_sidecar.rooms.blobs.long_paths import extended

ZONE_STREAM = ":Zone.Identifier"
INTERNET_ZONE = b"[ZoneTransfer]\r\nZoneId=3\r\n"
QUARANTINE = b"com.apple.quarantine"
_XATTR_NOFOLLOW = 1
FILE_NAMED_STREAMS = 0x40000

_lost: ContextVar[Event] = ContextVar("lost")


@contextmanager
def watching_marks() -> Iterator[Event]:
    """Yield a flag that is set if this task, or a thread that it calls, fails to mark a file."""
    token = _lost.set(lost := Event())
    try:
        yield lost
    finally:
        _lost.reset(token)


def mark_as_downloaded(path: Path) -> None:
    """Set the Mark of the Web on Windows and the quarantine flag on macOS, where the file system has them."""
    is_lost = False
    if sys.platform == "win32":
        is_lost = True
        if _has_streams(path):
            with suppress(OSError):
                Path(extended(path) + ZONE_STREAM).write_bytes(INTERNET_ZONE)
                is_lost = False
    elif sys.platform == "darwin":
        import ctypes

        value, setxattr = quarantine_value(time.time()), ctypes.CDLL(None).setxattr
        size, position = ctypes.c_size_t(len(value)), ctypes.c_uint32(0)
        is_lost = bool(setxattr(os.fsencode(path), QUARANTINE, value, size, position, _XATTR_NOFOLLOW))
    if is_lost and (lost := _lost.get(None)):
        lost.set()


def quarantine_value(now_s: float) -> bytes:
    """Return flags (a download that the user has not approved), time, agent and an empty event id."""
    return b"0081;%08x;kukuri-sidecar;" % int(now_s)


def _has_streams(path: Path) -> bool:
    """Without named streams, as under Wine, the mark would become a file beside the download."""
    import ctypes

    kernel, root, flags = ctypes.CDLL("kernel32"), ctypes.create_unicode_buffer(32_768), ctypes.c_uint32()
    kernel.GetVolumePathNameW(extended(path), root, len(root))
    kernel.GetVolumeInformationW(root, None, 0, None, None, ctypes.byref(flags), None, 0)
    return bool(flags.value & FILE_NAMED_STREAMS)
