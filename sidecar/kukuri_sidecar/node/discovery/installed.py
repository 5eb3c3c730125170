"""Lists the installed Python plugins.

This module is separate from the plugin runner, so a node without plugins never imports the runner.
"""

from __future__ import annotations

import logging
import sys
from typing import Any, Protocol

GROUP = "kukuri_sidecar.discovery"

_log = logging.getLogger(__name__)


class EntryPoint(Protocol):
    """The part of an ``importlib.metadata`` entry point that is used here."""

    @property
    def name(self) -> str:
        """The plugin's name."""

    def load(self) -> Any:  # The result is Any because it comes from third-party code.
        """Import and return the plugin's factory function."""


def installed() -> list[EntryPoint]:
    """Return the entry points of the installed plugins; blocks on disk I/O.

    The list is empty in the frozen binary, which does not include importlib.metadata.
    """
    if getattr(sys, "frozen", False):
        return []
    try:
        # The HTTP client's thread imports this package before its submodules; another order can deadlock.
        import importlib.resources  # noqa: F401
        from importlib.metadata import entry_points

        return list(entry_points(group=GROUP))
    except Exception:  # Any installed package can have damaged metadata, which must not end the node.
        _log.exception("the installed plugins cannot be listed, so none is used")
        return []
