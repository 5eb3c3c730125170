"""The metrics text, parsed with Prometheus' own parser."""

from __future__ import annotations

from collections import Counter

import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families

from kukuri_sidecar.figures import Figures, Latency, Level
from kukuri_sidecar.rpc.prometheus import exposition


def figures(**more: object) -> Figures:
    """Return a node's figures, with a different value for every number."""
    numbers = iter(range(1, 1000))

    def made(struct: type[msgspec.Struct]) -> msgspec.Struct:
        values: dict[str, object] = {}
        for field in msgspec.structs.fields(struct):
            if isinstance(field.type, type) and issubclass(field.type, msgspec.Struct):
                values[field.name] = made(field.type)
            elif "dict" in str(field.type):
                values[field.name] = {}
            elif "Literal" in str(field.type):
                values[field.name] = "host"
            else:
                values[field.name] = next(numbers)
        return struct(**values)

    made_figures = made(Figures)
    assert isinstance(made_figures, Figures)
    return msgspec.structs.replace(made_figures, **more)


def samples(source: Figures) -> dict[tuple[str, frozenset[tuple[str, str]]], float]:
    text = exposition(source)
    assert text.endswith("\n")
    found = [
        ((sample.name, frozenset(sample.labels.items())), sample.value)
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    ]
    assert [name for name, count in Counter(key for key, _ in found).items() if count > 1] == []
    return dict(found)


def test_every_number_is_there_once_and_typed() -> None:
    source = figures()
    text = exposition(source)
    types = {family.name: family.type for family in text_string_to_metric_families(text)}
    names = [line.split()[2] for line in text.splitlines() if line.startswith("# TYPE")]
    assert len(names) == len(set(names)) == len(types)
    assert set(types.values()) == {"counter", "gauge"}
    assert types["kukuri_sidecar_dht_queries"] == "counter"
    assert types["kukuri_sidecar_connections_active"] == "gauge"
    aliases = {source.dht_queries, source.dns_queries, source.discovery_latency}
    numbers = {value for struct in [source, *groups(source)] for value in plain(struct)} - aliases
    shown = set(samples(source).values())
    assert {number for number in numbers if number not in shown and number / 1000 not in shown} == set()


def groups(source: Figures) -> list[msgspec.Struct]:
    return [value for value in msgspec.structs.astuple(source) if isinstance(value, msgspec.Struct)]


def plain(struct: msgspec.Struct) -> list[int]:
    return [value for value in msgspec.structs.astuple(struct) if isinstance(value, int)]


def test_units_are_base_units() -> None:
    source = figures(since_ms=1_763_789_990_123)
    found = {name: value for (name, _), value in samples(source).items()}
    assert found["kukuri_sidecar_since_seconds"] == 1_763_789_990.123
    assert found["kukuri_sidecar_process_cpu_seconds_total"] == source.process.cpu_ms / 1000
    assert found["kukuri_sidecar_bandwidth_up_bytes_per_second"] == source.bandwidth.up_bytes_per_s
    assert not [name for name in found if name.endswith("_ms")]


def test_figures_of_a_kind_have_labels() -> None:
    source = figures(
        discovery_latency_ms={"dht": Latency(4, 610, 900, 640), "dns": Latency(0, None, None, None)},
        limits={"topics": Level(1, 64)},
    )
    source.connections.failures = {"dial_timeout": 4}
    found = samples(source)

    def value(name: str, **labels: str) -> float:
        return found[f"kukuri_sidecar_{name}", frozenset(labels.items())]

    assert value("discovery_latency_seconds", source="dht", quantile="0.95") == 0.9
    assert value("discovery_latency_seconds_count", source="dht") == 4
    assert value("discovery_latency_seconds_count", source="dns") == 0
    assert value("connections_failures_total", kind="dial_timeout") == 4
    assert (value("limits_used", limit="topics"), value("limits_max", limit="topics")) == (1, 64)
    assert value("bootstrap_source", source="host") == 1


@pytest.mark.parametrize("name", ['quo"te', "back\\slash", "new\nline", "\\n", "ü"])
def test_labels_are_escaped(name: str) -> None:
    found = samples(figures(limits={name: Level(1, 2)}))
    assert found["kukuri_sidecar_limits_used", frozenset({("limit", name)})] == 1


def test_what_is_not_known_is_left_out() -> None:
    source = figures()
    source.process.rss_bytes = None
    assert not [name for name, _ in samples(source) if "rss" in name]
