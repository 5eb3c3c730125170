"""The types of the options with which a sidecar is started. Only the client can refuse a wrong one."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence


def _is_path(value: object) -> bool:
    return isinstance(value, (str, os.PathLike))


def _are_paths(value: object) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, (str, bytes)) and all(map(_is_path, value))


def _is_duration(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and value >= 0


_TYPES: dict[str, tuple[Callable[[object], bool], str]] = {
    "args": (_are_paths, 'a list with one text or path for each argument, such as ["--config", path]'),
    "command": (lambda one: _is_path(one) or _are_paths(one), "a path, or a list with the arguments too"),
    "config": (lambda one: isinstance(one, Mapping), "a dict with the settings"),
    "data_dir": (_is_path, "a path"),
    "env": (lambda one: isinstance(one, Mapping), "a dict such as os.environ"),
    "ephemeral": (lambda one: isinstance(one, bool), "True or False"),
    "first_pause_s": (_is_duration, "a number of seconds"),
    "log": (lambda one: callable(one) or hasattr(one, "log"), "a logger or a function"),
    "network": (
        lambda one: isinstance(getattr(one, "config", None), Mapping),
        "a running test network, as in `with TestNetwork() as network`",
    ),
    "on_down": (callable, "a function"),
}
_NEVER_NONE = ("args", "first_pause_s")


def require_types(**options: object) -> None:
    """Raise TypeError for an option of the wrong type, without its value, which may hold a secret."""
    for name, value in options.items():
        fits, wanted = _TYPES[name]
        if (value is not None or name in _NEVER_NONE) and not fits(value):
            raise TypeError(f"{name} takes {wanted}, not this {type(value).__name__}")
