"""The one place that imports ``sqlite3``, because SQLite can be configured only before it starts."""

from __future__ import annotations

import sys
from contextlib import suppress
from importlib.util import find_spec

__all__ = ["Connection", "sqlite3"]

CONFIG_PAGECACHE, CONFIG_LOOKASIDE = 7, 13  # from sqlite3.h


def _reserve_nothing() -> None:
    """Keep SQLite from reserving memory for each connection, which takes 6 MB with sixty groups.

    If it is out of reach or has started already, it keeps its defaults.
    """
    # sqlite3_config is variadic, which ctypes gets wrong on Apple's processors.
    if sys.platform == "linux" and (module := find_spec("_sqlite3")):
        import ctypes

        with suppress(OSError, AttributeError):
            # Through Python's own module we get the very library that it uses.
            config = ctypes.CDLL(module.origin if module.has_location else None).sqlite3_config
            config(CONFIG_LOOKASIDE, 0, 0)
            config(CONFIG_PAGECACHE, None, 0, 0)


_reserve_nothing()

import sqlite3  # noqa: E402
from sqlite3 import Connection  # noqa: E402
