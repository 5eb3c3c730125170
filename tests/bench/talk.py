"""Host to host: one host publishes, the neighbor's host reads the event. Sidecars or native Rust nodes.

Both speak JSON lines, so the same host code drives them and one clock measures them. Every figure includes
the cost of the host itself: one line written, one line read.
"""

import base64
import json
import math
import os
import re
import select
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from host import Host, Program, cpu_seconds, peak_rss_mb, request, tree
from https_relay import Relay
from rows import quantile

TOPIC = os.urandom(32).hex()  # a topic that no other process on this machine uses
READY_S = 20.0
LOADED_S = 2.0  # lazy imports after the first response are done by then
LATE_S = 5.0  # default time to wait after the last publish
TURN_S = 2.1  # Files are flushed every second, so a turn has two flushes.
STAMP_BYTES = 8
MAX_UNANSWERED = 200  # a sidecar refuses requests beyond 288 unanswered ones
PAYLOAD = b'_b64":"'  # ends the name of a message's payload, and of a value of shared state
KIND = re.compile(rb'"kind":"(\w+)"')
MISSED = re.compile(rb'"missed":(\d+)')


class Home(NamedTuple):
    """Where a program runs: the prefix of its command, and its address."""

    prefix: tuple[str, ...] = ()
    address: str = "127.0.0.1"


HERE = (Home(), Home())


class Pair(Protocol):
    """Two programs, of which the second tells its host what the first publishes."""

    def start(self) -> tuple[Host, Host]: ...

    def publish(self, payload_b64: str, serial: int, /) -> bytes: ...


class SidecarPair:
    """Two sidecars in one topic, which is unsigned unless `join` has a mode or a key.

    `join` has further params of `topic.join`. With `profiles` each start makes new profiles in that folder.
    With `relay` both are connected to that, although their messages go directly.
    """

    def __init__(
        self,
        binary: Path,
        homes: tuple[Home, Home] = HERE,
        *arguments: str,
        join: dict[str, Any] | None = None,
        limits: dict[str, int] | None = None,
        profiles: Path | None = None,
        relay: Relay | None = None,
    ) -> None:
        self._join = {
            **({} if "key_hex" in (join or {}) else {"topic_id": TOPIC, "mode": "auto"}),
            **(join or {}),
        }
        self._limits = limits or {}
        self._profiles = profiles
        self._relay = relay
        self._command = [*(relay.trusting if relay else ()), str(binary), *arguments]
        self._homes = homes

    def start(self) -> tuple[Host, Host]:
        first, second = (Host(Program([*home.prefix, *self._command], b"")) for home in self._homes)
        for host, home in zip((first, second), self._homes, strict=True):
            net = {"bind_v4": f"{home.address}:0", "bind_v6": None}
            config = {
                "net": net,
                "dht": {"bootstrap_nodes": []},
                "dns": {"origins": []},
                "pkarr": {"relays": []},
                "relay": {"urls": [self._relay.url] if self._relay else []},
                "enable_local": False,
                "limits": self._limits,
            }
            profile = (
                {"data_dir": tempfile.mkdtemp(dir=self._profiles)} if self._profiles else {"ephemeral": True}
            )
            answered(host, request("initialize", {"api_version": 1, "config": config, **profile}))
        self.require_relay(first, second)
        info = answered(first, request("node.info"))["result"]
        address = f"{info['endpoint_id']}@{info['addresses'][0]['address']}"
        answered(second, request("events.subscribe"))
        second.write(request("topic.join", {**self.joins(first), "bootstrap": [address]}))
        _read_until(second, b'"state":"joined"')
        return first, second

    def require_relay(self, *hosts: Host) -> None:
        """Raise RuntimeError if the pair has a relay, and a sidecar is not connected to it."""
        if self._relay:
            for host in hosts:
                self._relay.require_home(partial(_node_info, host))

    def joins(self, first: Host) -> dict[str, Any]:
        """Put the first sidecar into the topic, and return how the second joins."""
        self._topic_id = answered(first, request("topic.join", self._join))["result"]["topic_id"]
        return self._join

    def publish(self, payload_b64: str, serial: int) -> bytes:
        return request("topic.publish", {"topic_id": self._topic_id, "payload_b64": payload_b64}, serial + 1)


class RustPair:
    """Two iroh-gossip nodes (tests/peers/iroh-peer), release build."""

    def __init__(self, binary: Path, homes: tuple[Home, Home] = HERE, *arguments: str) -> None:
        self._command = [str(binary), *arguments]
        self._homes = homes

    def start(self) -> tuple[Host, Host]:
        first, second = (
            Host(Program([*home.prefix, *self._command, "--bind", f"{home.address}:0"], b""))
            for home in self._homes
        )
        ready = [json.loads(_read_until(host, b'"ready"')) for host in (first, second)]
        address = f"{ready[0]['endpoint_id']}@{ready[0]['addresses'][0]}"
        first.write(_command("join", topic_id=TOPIC))
        _read_until(first, b'"ok"')  # a peer that connects before this is not noticed
        second.write(_command("join", topic_id=TOPIC, bootstrap=[address]))
        _read_until(second, b'"neighbor_up"')
        return first, second

    @staticmethod
    def publish(payload_b64: str, _serial: int) -> bytes:
        return _command("publish", topic_id=TOPIC, payload_b64=payload_b64)


class Run(NamedTuple):
    """What two hosts saw. Pairs of figures are the sender's and the receiver's; CPU time is per message."""

    count: int
    lost: int
    causes: Counter[str]  # of the losses, as far as the hosts know: error kinds, "not published", "lagged"
    gaps: int
    twice: int
    p50_ms: float
    p99_ms: float
    cpu_us: tuple[float, ...]
    hosts_cpu_us: float
    peak_mb: tuple[float, ...]


def talk(
    pair: SidecarPair | RustPair, *, rate: int, size: int, seconds: float, late_s: float = LATE_S
) -> dict[str, float]:
    """Publish at `rate`; return latency until the other host's event in ms, and CPU of both per message."""
    return figures_of(exchange(pair, rate=rate, size=size, seconds=seconds, late_s=late_s))


def figures_of(run: Run) -> dict[str, float]:
    """Raises RuntimeError unless each message has arrived once."""
    if run.lost or run.twice:
        raise RuntimeError(f"{run.count - run.lost + run.twice} of {run.count} messages arrived")
    return {"p50_ms": run.p50_ms, "p99_ms": run.p99_ms, "cpu_us": sum(run.cpu_us)}


def _cpu_s(host: Host) -> float:
    return sum(map(cpu_seconds, tree(host.pid)))  # the one-file program works in a child


def exchange(
    pair: Pair,
    *,
    rate: float,
    size: int,
    seconds: float,
    late_s: float,
    spent: Callable[[Host], float] = _cpu_s,
) -> Run:
    """Publish at `rate` and wait up to `late_s` more for what was accepted; losses are only counted."""
    first, second = pair.start()
    with first, second:
        time.sleep(LOADED_S)
        run = _carry(pair, first, second, rate, size, seconds, late_s, spent)
        if isinstance(pair, SidecarPair):
            pair.require_relay(first, second)
        return run


def alternate(
    pairs: Mapping[str, Pair],
    turns: int,
    *,
    rate: float,
    size: int,
    late_s: float,
    between: Callable[[], None] = lambda: None,
) -> dict[str, list[Run]]:
    """Let running pairs take short turns, as the speed of a shared machine changes within seconds.

    Every second round goes backwards, so that no pair always follows the same one.
    """
    runs: dict[str, list[Run]] = {name: [] for name in pairs}
    with ExitStack() as stack:
        hosts = {name: [*map(stack.enter_context, pair.start())] for name, pair in pairs.items()}
        time.sleep(LOADED_S)
        for turn in range(turns):
            for name in list(pairs)[:: (1, -1)[turn % 2]]:
                runs[name].append(_carry(pairs[name], *hosts[name], rate, size, TURN_S, late_s, _cpu_s))
            between()
    return runs


def _carry(
    pair: Pair,
    first: Host,
    second: Host,
    rate: float,
    size: int,
    seconds: float,
    late_s: float,
    spent: Callable[[Host], float],
) -> Run:
    padding = os.urandom(size - STAMP_BYTES)
    count = int(rate * seconds)
    sent = answered = refused = heard = gaps = 0
    causes = Counter[str]()
    late_ms: dict[int, float] = {}  # by stamp
    before, own_before = (spent(first), spent(second)), time.process_time()
    start = time.monotonic_ns()

    def seconds_in() -> float:
        return (time.monotonic_ns() - start) / 1e9

    while len(late_ms) + refused < count and seconds_in() < seconds + late_s:
        requests = []
        while sent < count and seconds_in() >= sent / rate and sent < answered + MAX_UNANSWERED:
            due = start + int(sent / rate * 1e9)  # the wait for a busy program counts
            stamp = due.to_bytes(STAMP_BYTES, "big")
            requests.append(pair.publish(base64.b64encode(stamp + padding).decode(), sent))
            sent += 1
        first.write(b"".join(requests))
        until = sent / rate - seconds_in() if sent < min(count, answered + MAX_UNANSWERED) else 0.1
        readable, _, _ = select.select([first.stdout, second.stdout], [], [], max(0.0, until))
        if first.stdout in readable:
            for line in first.read_lines():
                answered += 1
                if b'"error"' in line:
                    refused += 1
                    causes[found[1].decode() if (found := KIND.search(line)) else "error"] += 1
        if second.stdout in readable:
            now = time.monotonic_ns()
            for line in second.read_lines():
                if stamps := _stamps(line):
                    heard += len(stamps)
                    for due in stamps:
                        late_ms.setdefault(due, (now - due) / 1e6)
                elif b'"topic.gap"' in line:
                    gaps += 1
                elif found := MISSED.search(line):
                    causes["lagged"] += int(found[1])
    costs = (spent(first) - before[0], spent(second) - before[1])
    own_spent = time.process_time() - own_before
    peak_mb = (peak_rss_mb(first.pid), peak_rss_mb(second.pid))
    if len(late_ms) + refused < count:
        causes += Counter({"not published": count - answered})
    latencies = list(late_ms.values()) or [math.inf]
    return Run(
        count=count,
        lost=count - len(late_ms),
        causes=causes,
        gaps=gaps,
        twice=heard - len(late_ms),
        p50_ms=quantile(latencies, 0.5),
        p99_ms=quantile(latencies, 0.99),
        cpu_us=tuple(one / count * 1e6 for one in costs),
        hosts_cpu_us=own_spent / count * 1e6,
        peak_mb=peak_mb,
    )


def _stamps(line: bytes) -> list[int]:
    return [int.from_bytes(base64.b64decode(rest[:12])[:STAMP_BYTES]) for rest in line.split(PAYLOAD)[1:]]


def _command(name: str, **fields: Any) -> bytes:
    return json.dumps({"command": name, **fields}).encode() + b"\n"


def answered(host: Host, line: bytes) -> Any:
    """Send a request with id 1 and return its response."""
    host.write(line)
    answer = json.loads(_read_until(host, b'"id":1'))
    if "error" in answer:
        raise RuntimeError(f"{line!r} was answered by {answer!r}")
    return answer


def _node_info(host: Host) -> Any:
    host.write(request("node.info", request_id=0))  # Answers to publishes, which count from 1, may be unread.
    return json.loads(_read_until(host, b'"id":0'))["result"]


def _read_until(host: Host, part: bytes) -> bytes:
    until = time.monotonic() + READY_S
    while part not in (line := host.read_line(until - time.monotonic())):
        pass
    return line
