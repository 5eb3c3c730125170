"""Installed Python plugins. A separate module, so that the plugin runner is loaded only if there are any."""

from __future__ import annotations

from typing import Any, Protocol

GROUP = "kukuri_sidecar.discovery"


class EntryPoint(Protocol):
    """The part of an ``importlib.metadata`` entry point that is used here."""

    @property
    def name(self) -> str:
        """The plugin's name."""

    def load(self) -> Any:  # Any: third-party code
        """Import the factory."""


def installed() -> list[EntryPoint]:
    """Return the plugins on disk (blocking). The frozen binary has no importlib.metadata, so no plugins."""
    try:
        from importlib.metadata import entry_points
    except ImportError:
        return []
    return list(entry_points(group=GROUP))
