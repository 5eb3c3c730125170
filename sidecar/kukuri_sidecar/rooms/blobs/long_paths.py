r"""Windows takes a path of 260 characters or more only with the prefix ``\\?\``, which users do not see."""

from __future__ import annotations

import ntpath
import re
import sys
from pathlib import Path

# A folder may have 247 characters, and a partial file and its mark add up to 34 to their target.
LONG_CHARS = 200
_PREFIX, _SHARE_PREFIX = "\\\\?\\", "\\\\?\\UNC\\"
_IS_WINDOWS = sys.platform == "win32"


def extended(path: Path | str, more_chars: int = 0) -> str:
    """Return a path that the system takes, also after ``more_chars`` are appended."""
    text = str(path)
    if not _IS_WINDOWS or len(text.encode("utf-16-le", "surrogatepass")) // 2 + more_chars < LONG_CHARS:
        return text
    if text.startswith((_PREFIX, "\\\\.\\")):
        return text
    text = ntpath.abspath(text)  # After the prefix, Windows resolves neither `/` nor `..`.
    return _SHARE_PREFIX + text[2:] if text.startswith("\\\\") else _PREFIX + text


def shown(path: Path | str) -> str:
    """Return a path as users write it."""
    text = str(path)
    if text.startswith(_SHARE_PREFIX):
        return "\\\\" + text.removeprefix(_SHARE_PREFIX)
    return text.removeprefix(_PREFIX) if re.match(r".{4}[A-Za-z]:", text) else text


def is_same(one: Path | str, other: Path | str) -> bool:
    """Return whether two paths are equal but for the prefix."""
    return Path(shown(one)) == Path(shown(other))
