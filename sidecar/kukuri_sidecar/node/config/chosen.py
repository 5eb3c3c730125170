"""Tells the values that somebody has chosen from the defaults, which the node may adapt."""

from __future__ import annotations

from typing import cast

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import value_of
from kukuri_sidecar.proto.patience import Fixed

_DEFAULTS = Config()


class RunningConfig(Config, frozen=True, kw_only=True):
    """A configuration that knows which fields were set, even to their defaults."""

    chosen: frozenset[str]


def is_chosen(config: Config, field: str) -> bool:
    """Return whether the host, a file or the environment has set a field such as ``dns.timeout_ms``."""
    if isinstance(config, RunningConfig) and field in config.chosen:
        return True
    return value_of(config, field) != value_of(_DEFAULTS, field)


def limit_s(config: Config, field: str) -> float:
    """Return a time limit in seconds. A chosen one is ``Fixed``."""
    seconds = cast("int", value_of(config, field)) / 1000
    return Fixed(seconds) if is_chosen(config, field) else seconds
