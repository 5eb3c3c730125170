"""The profile's file ``format``, by which a sidecar knows data that it would misread or lose."""

from __future__ import annotations

from pathlib import Path

from kukuri_sidecar import __version__
from kukuri_sidecar.errors import ProfileTooNew, StorageError

FORMAT_FILE = "format"
FORMAT = 1  # Raise it only when an older version would misread or lose data. Backups have the same number.
_MOST_BYTES = 64  # Ours: a longer file is an application's own, which may share the folder.


def require_known_format(folder: Path) -> None:
    """Only reads. A missing file, or one without a number, means 1. Raises ProfileTooNew and StorageError."""
    try:
        if not (path := folder / FORMAT_FILE).is_file() or path.stat().st_size > _MOST_BYTES:
            return
        text = path.read_text("utf-8-sig", errors="replace").strip()
    except OSError as exc:
        raise StorageError(f"cannot open the profile folder: {exc.strerror}", operation="open") from exc
    if text.isdecimal() and int(text) > FORMAT:
        raise ProfileTooNew(
            f"the profile needs a newer version than {__version__}: it has format {int(text)}, and this "
            f"version reads up to {FORMAT}. Update the sidecar",
            format=int(text),
            supported=FORMAT,
        )
