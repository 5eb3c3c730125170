"""Marks a file as downloaded, as browsers do, so that the system warns before it is run. This blocks."""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from pathlib import Path

ZONE_STREAM = ":Zone.Identifier"
INTERNET_ZONE = b"[ZoneTransfer]\r\nZoneId=3\r\n"
QUARANTINE = b"com.apple.quarantine"
_XATTR_NOFOLLOW = 1
FILE_NAMED_STREAMS = 0x40000


def mark_as_downloaded(path: Path) -> None:
    """Set the Mark of the Web on Windows and the quarantine flag on macOS, where the file system has them."""
    if sys.platform == "win32":
        if _has_streams(path):
            with suppress(OSError), open(f"{path}{ZONE_STREAM}", "wb") as stream:
                stream.write(INTERNET_ZONE)
    elif sys.platform == "darwin":
        import ctypes

        value = quarantine_value(time.time())
        size, position = ctypes.c_size_t(len(value)), ctypes.c_uint32(0)
        ctypes.CDLL(None).setxattr(os.fsencode(path), QUARANTINE, value, size, position, _XATTR_NOFOLLOW)


def quarantine_value(now_s: float) -> bytes:
    """Return flags (a download that the user has not approved), time, agent and an empty event id."""
    return b"0081;%08x;kukuri-sidecar;" % int(now_s)


def _has_streams(path: Path) -> bool:
    """Without named streams, as under Wine, the mark would become a file beside the download."""
    import ctypes

    kernel, root, flags = ctypes.CDLL("kernel32"), ctypes.create_unicode_buffer(32_768), ctypes.c_uint32()
    kernel.GetVolumePathNameW(str(path), root, len(root))
    kernel.GetVolumeInformationW(root, None, 0, None, None, ctypes.byref(flags), None, 0)
    return bool(flags.value & FILE_NAMED_STREAMS)
