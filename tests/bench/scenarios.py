"""Benchmark scenarios: each runs its roles in separate processes and returns figures."""

import json
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any

ROLES = Path(__file__).with_name("roles.py")
PATIENCE_S = 30.0  # a scenario that takes longer has failed


@dataclass(frozen=True)
class Variant:
    """One variant to compare: an endpoint of `transports.py`, its limits, and the sources it runs from."""

    name: str
    kind: str = "ours"
    limits: dict[str, Any] = field(default_factory=dict)
    sources: Path | None = None  # the `sidecar` folder of another checkout
    uvloop: bool = False

    def options(self, **more: Any) -> dict[str, Any]:
        return {
            "kind": self.kind,
            "limits": self.limits,
            "uvloop": self.uvloop,
            "patience_s": PATIENCE_S,
            "rate": 0,
            **more,
        }


class Part:
    """A child process that answers each line with a JSON value."""

    def __init__(self, variant: Variant, role: str, options: dict[str, Any], *contact: Any) -> None:
        python = variant.sources.parent / ".venv/bin/python" if variant.sources else sys.executable
        command = [python, str(ROLES), role, json.dumps(options), *map(json.dumps, contact)]
        environment = {"PYTHONPATH": str(variant.sources)} if variant.sources else None
        self._child = subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.contact = self.read()

    def tell(self) -> None:
        assert self._child.stdin is not None
        self._child.stdin.write("\n")
        self._child.stdin.flush()

    def read(self) -> Any:
        assert self._child.stdout is not None
        line = self._child.stdout.readline()
        if not line:
            raise RuntimeError(f"{self._child.args!r} ended early")
        return json.loads(line)

    def ask(self) -> Any:
        self.tell()
        return self.read()

    def __enter__(self) -> "Part":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._child.kill()
        self._child.communicate()


def stream(variant: Variant, *, size: int, count: int) -> dict[str, float]:
    """One stream at full speed: messages per second, and CPU microseconds per message of both ends."""
    options = variant.options(size=size, count=count, expected=count)
    with Part(variant, "sink", options) as sink, Part(variant, "source", options, sink.contact) as source:
        sink.tell()
        source.tell()
        got = sink.read()
        _complete(variant, got, count)
        source.read()
        spent = source.ask()
    cpu = {"send_us": spent["cpu_s"] / count * 1e6, "receive_us": got["cpu_s"] / count * 1e6}
    return {"per_s": count / got["wall_s"], **cpu, "cpu_us": sum(cpu.values())}


def hub(variant: Variant, *, rate: int, size: int, seconds: float, fan: int = 5) -> dict[str, float]:
    """One sender, `fan` receivers: CPU of each process in % of a core, message latency at the receivers."""
    count = int(rate * seconds)
    options = variant.options(size=size, count=count, expected=count * fan, fan=fan, rate=rate)
    with (
        Part(variant, "sink", options) as sink,
        Part(variant, "hub", options, sink.contact) as middle,
        Part(variant, "source", options, middle.contact) as source,
    ):
        middle.read()
        sink.tell()
        source.tell()
        got = sink.read()
        _complete(variant, got, count * fan)
        spent = middle.ask()
        source.read()
        busy = {"core_percent": spent, "receivers_percent": got, "source_percent": source.ask()}
    percent = {name: part["cpu_s"] / seconds * 100 for name, part in busy.items()}
    return {**percent, "p50_ms": got["p50_ms"], "p99_ms": got["p99_ms"]}


def _complete(variant: Variant, got: dict[str, float], expected: int) -> None:
    if got["count"] != expected:
        raise RuntimeError(f"{variant.name}: {got['count']} of {expected} messages arrived")


def in_turns(
    variants: Sequence[Variant],
    repetitions: int,
    scenario: Any,
    between: Callable[[], None] = lambda: None,
    **options: Any,
) -> dict[str, list[dict[str, float]]]:
    """Run every variant once per round, so that load affects all of them."""
    runs: dict[str, list[dict[str, float]]] = {variant.name: [] for variant in variants}
    for _ in range(repetitions):
        for variant in variants:
            runs[variant.name].append(scenario(variant, **options))
        between()
    return runs
