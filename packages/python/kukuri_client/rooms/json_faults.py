"""Names the place in a value that JSON cannot hold."""

from __future__ import annotations

import math


def require_json(value: object, what: str, path: tuple[object, ...] = (), seen: tuple[int, ...] = ()) -> None:
    """Raise what ``json.dumps`` would, but with the place, and refuse keys that it turns into text."""
    if value is None or isinstance(value, (str, int)):
        return
    if isinstance(value, (dict, list, tuple)):
        if id(value) in seen:
            raise ValueError(f"{_place(what, path)} contains itself")
        if isinstance(value, dict) and not all(isinstance(key, str) for key in value):
            raise TypeError(f"JSON cannot hold keys that are not text: use str(key) ({_place(what, path)})")
        for key, one in value.items() if isinstance(value, dict) else enumerate(value):
            if not isinstance(one, (str, int)):  # Most are, and a call for each takes longer than encoding.
                require_json(one, what, (*path, key), (*seen, id(value)))
    elif isinstance(value, (bytes, bytearray, memoryview)):
        raise TypeError(f"JSON cannot hold bytes: send them alone, or share them ({_place(what, path)})")
    elif not isinstance(value, float):
        kind = type(value).__name__
        raise TypeError(f"cannot send {kind}: send text, a JSON value or bytes ({_place(what, path)})")
    elif not math.isfinite(value):
        raise ValueError(f"JSON cannot hold {value} ({_place(what, path)})")


def _place(what: str, path: tuple[object, ...]) -> str:
    return f"{what} at {''.join(f'[{step!r}]' for step in path)}" if path else what
