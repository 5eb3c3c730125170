"""Renders metrics in the Prometheus text format 0.0.4.

Names, types and help texts come from the fields of the metrics structs. Following Prometheus conventions,
milliseconds are converted to seconds and counter names end in ``_total``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

import msgspec
from msgspec import inspect

from kukuri_sidecar.figures import Figures, Latency, Level

PREFIX = "kukuri_sidecar"
MS_PER_S = 1000


class _Field(NamedTuple):
    """One field of a metrics struct. ``kind`` is "counter", "gauge", or "" if the field is neither."""

    name: str
    kind: str
    # If the field is a dict, its keys become the values of this Prometheus label.
    label: str
    help: str


def exposition(figures: Figures) -> str:
    """Return all metrics in the Prometheus text format, ending with a newline."""
    return "".join(_struct(PREFIX, figures))


def _struct(prefix: str, struct: msgspec.Struct) -> Iterator[str]:
    for field in _fields(type(struct)):
        name, value = f"{prefix}_{field.name}", getattr(struct, field.name)
        if isinstance(value, msgspec.Struct):
            yield from _struct(name, value)
        elif isinstance(value, Mapping):
            yield from _family(name, field, value)
        elif isinstance(value, str):
            yield _head(name, "gauge", field.help) + _sample(name, {field.name: value}, 1)
        elif value is not None and field.kind:
            name, divisor = _unit(name, field.kind)
            yield _head(name, field.kind, field.help) + _sample(name, {}, value, divisor)


def _family(name: str, field: _Field, values: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines of a metric family; each key of ``values`` becomes a label value."""
    samples = list(values.items())
    if not samples:
        return
    if isinstance(samples[0][1], Latency):
        name, divisor = _unit(name, "summary")
        yield _head(name, "summary", field.help)
        for key, latency in samples:
            for quantile, value in (("0.5", latency.p50), ("0.95", latency.p95)):
                if value is not None:
                    yield _sample(name, {field.label: key, "quantile": quantile}, value, divisor)
            yield _sample(f"{name}_count", {field.label: key}, latency.count)
    elif isinstance(samples[0][1], Level):
        for part in _fields(Level):
            yield _head(f"{name}_{part.name}", part.kind, part.help)
            for key, level in samples:
                yield _sample(f"{name}_{part.name}", {field.label: key}, getattr(level, part.name))
    else:
        name = f"{name}_total"
        yield _head(name, "counter", field.help)
        for key, value in samples:
            yield _sample(name, {field.label: key}, value)


@cache
def _fields(struct: type[msgspec.Struct]) -> tuple[_Field, ...]:
    shape = inspect.type_info(struct)
    assert isinstance(shape, inspect.StructType)  # noqa: S101 - the argument is always a Struct type
    return tuple(_field(field.name, field.type) for field in shape.fields)


def _field(name: str, shape: inspect.Type) -> _Field:
    if not isinstance(shape, inspect.Metadata):
        return _Field(name, "", "", "")
    extra = shape.extra or {}
    text: str = (shape.extra_json_schema or {}).get("description", "")
    return _Field(name, extra.get("type", ""), extra.get("label", ""), text)


def _unit(name: str, kind: str) -> tuple[str, int]:
    """Return the metric's Prometheus name, and the divisor that converts its values to the base unit."""
    divisor = 1
    if name.endswith("_ms"):
        name, divisor = f"{name.removesuffix('_ms')}_seconds", MS_PER_S
    elif name.endswith("_per_s"):
        name = f"{name.removesuffix('_s')}_second"
    return (f"{name}_total" if kind == "counter" else name), divisor


def _head(name: str, kind: str, text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace("\n", "\\n")
    return f"# HELP {name} {escaped}\n# TYPE {name} {kind}\n"


def _sample(name: str, labels: Mapping[str, str], value: int, divisor: int = 1) -> str:
    number = value if divisor == 1 else value / divisor
    pairs = ",".join(f'{label}="{_escape(text)}"' for label, text in labels.items())
    return f"{name}{{{pairs}}} {number!r}\n" if pairs else f"{name} {number!r}\n"


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
