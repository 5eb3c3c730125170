"""Write docs/limits.md: the text of limits.md.in with the values that the code has.

A placeholder names a constant (``{rpc/feed.py MAX_BYTES}``), a configuration field (``{limits.topics}``) or
an option of ``serve`` (``{relay --max-clients}``). It may end in a key of ``UNITS``, such as ``:bytes``.
The page gives the name of a field or option after its value.
"""

import argparse
import importlib
import re
import sys
from collections.abc import Callable
from operator import attrgetter
from pathlib import Path
from typing import Any

from msgspec import Struct

ROOT = Path(__file__).parents[1]
TEMPLATE = ROOT / "build" / "limits.md.in"
PAGE = ROOT / "docs/limits.md"
COMMAND = ".venv/bin/python build/limits_page.py"
PLACEHOLDER = re.compile(r"\{(?:([\w/.-]+) )?([\w.-]+)(?::(\w+))?\}(/s| a second)?")
SIZES = {"TiB": 1 << 40, "GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10}
TIMES = {"days": 86_400, "h": 3_600, "min": 60}
UNITS: dict[str | None, Callable[[Any], str]] = {
    None: lambda value: f"{value:,.12g}",
    "count": lambda values: str(len(values)),
    "bytes": lambda value: scaled(value, SIZES, "bytes"),
    "s": lambda value: scaled(value, TIMES, "s"),
    "ms": lambda value: scaled(value / 1000, TIMES, "s"),
}


def scaled(value: float, units: dict[str, int], smallest: str) -> str:
    """Format the value in the largest unit that divides it, so that nothing is rounded."""
    unit = next((unit for unit, size in units.items() if value % size == 0), smallest)
    count = value / units.get(unit, 1)
    return "1 day" if (count, unit) == (1, "days") else f"{count:,.12g} {unit}"


def value_of(place: str | None, name: str) -> object:
    from kukuri_sidecar.node.config.fields import Config
    from kukuri_sidecar.serve import add_modes

    if not place:
        return attrgetter(name)(Config())
    if name.startswith("--"):
        parser = argparse.ArgumentParser()
        add_modes(parser.add_subparsers())
        return getattr(parser.parse_args(["serve", place]), name[2:].replace("-", "_"))
    names = vars(importlib.import_module("kukuri_sidecar." + place.removesuffix(".py").replace("/", ".")))
    classes = [one for one in names.values() if isinstance(one, type) and issubclass(one, Struct)]
    defaults = {
        field: default
        for one in classes
        for field, default in zip(
            reversed(one.__struct_fields__), reversed(one.__struct_defaults__), strict=False
        )
    }
    return (defaults | names)[name]


def filled(placeholder: re.Match[str]) -> str:
    place, name, unit, rate = placeholder.groups()
    try:
        text = UNITS[unit](value_of(place, name)) + (rate or "")
    except (AttributeError, KeyError, ModuleNotFoundError) as exc:
        raise LookupError(f"build/{TEMPLATE.name}: the code has no {placeholder[0]}") from exc
    is_setting = not (place or "").endswith(".py")
    return f"{text} (`{name}`)" if is_setting else text


def render() -> str:
    """Return the page. Raises LookupError for a placeholder that the code does not have."""
    head = f"<!-- Generated from build/{TEMPLATE.name} and the code by `{COMMAND}`. -->"
    return "\n".join([head, PLACEHOLDER.sub(filled, TEMPLATE.read_text("utf-8"))])


def drift() -> list[str]:
    """Return what to do if the page no longer agrees with the code."""
    try:
        return [] if PAGE.read_text("utf-8") == render() else [f"docs/limits.md: outdated, run {COMMAND}"]
    except LookupError as exc:
        return [str(exc)]


if __name__ == "__main__":
    sys.path.insert(0, str(ROOT / "sidecar"))
    PAGE.write_text(render(), "utf-8")
