"""Host to host: one host publishes, the neighbor's host reads the event. Sidecars or native Rust nodes.

Both speak JSON lines, so the same host code drives them and one clock measures them. Every figure includes
the cost of the host itself: one line written, one line read.
"""

import base64
import json
import os
import select
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from host import Host, Program, cpu_seconds, request
from rows import quantile

TOPIC = os.urandom(32).hex()  # a topic that no other process on this machine uses
READY_S = 20.0
LOADED_S = 2.0  # lazy imports after the first response are done by then
LATE_S = 5.0  # default time to wait after the last publish
STAMP_BYTES = 8
MAX_UNANSWERED = 200  # a sidecar refuses requests beyond 288 unanswered ones
PAYLOAD = b'"payload_b64":"'


class Home(NamedTuple):
    """Where a program runs: the prefix of its command, and its address."""

    prefix: tuple[str, ...] = ()
    address: str = "127.0.0.1"


HERE = (Home(), Home())


class SidecarPair:
    """Two sidecars in one topic."""

    def __init__(self, binary: Path, homes: tuple[Home, Home] = HERE, *arguments: str) -> None:
        self._command = [str(binary), *arguments]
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
                "relay": {"urls": []},
            }
            answered(host, request("initialize", {"api_version": 1, "ephemeral": True, "config": config}))
        info = answered(first, request("node.info"))["result"]
        address = f"{info['endpoint_id']}@{info['addresses'][0]['address']}"
        answered(second, request("events.subscribe"))
        answered(first, request("topic.join", {"topic_id": TOPIC}))
        second.write(request("topic.join", {"topic_id": TOPIC, "bootstrap": [address]}))
        _read_until(second, b'"state":"joined"')
        return first, second

    @staticmethod
    def publish(payload_b64: str, serial: int) -> bytes:
        return request("topic.publish", {"topic_id": TOPIC, "payload_b64": payload_b64}, serial + 1)


class RustPair:
    """Two iroh-gossip nodes (tests/peers/iroh-peer), release build."""

    def __init__(self, binary: Path, homes: tuple[Home, Home] = HERE) -> None:
        self._binary = str(binary)
        self._homes = homes

    def start(self) -> tuple[Host, Host]:
        first, second = (
            Host(Program([*home.prefix, self._binary, "--bind", f"{home.address}:0"], b""))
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


def talk(
    pair: SidecarPair | RustPair, *, rate: int, size: int, seconds: float, late_s: float = LATE_S
) -> dict[str, float]:
    """Publish at `rate`; return latency until the other host's event in ms, and CPU of both per message."""
    first, second = pair.start()
    with first, second:
        time.sleep(LOADED_S)
        os.set_blocking(second.stdout, False)
        os.set_blocking(first.stdout, False)
        padding = os.urandom(size - STAMP_BYTES)
        count, sent, answered = int(rate * seconds), 0, 0
        late_ms: list[float] = []
        rest = b""
        before = cpu_seconds(first.pid) + cpu_seconds(second.pid)
        start = time.monotonic_ns()

        def seconds_in() -> float:
            return (time.monotonic_ns() - start) / 1e9

        while len(late_ms) < count and seconds_in() < seconds + late_s:
            while sent < count and seconds_in() >= sent / rate and sent < answered + MAX_UNANSWERED:
                due = start + int(sent / rate * 1e9)  # the wait for a busy program counts
                stamp = due.to_bytes(STAMP_BYTES, "big")
                first.write(pair.publish(base64.b64encode(stamp + padding).decode(), sent))
                sent += 1
            until = sent / rate - seconds_in() if sent < min(count, answered + MAX_UNANSWERED) else 0.1
            readable, _, _ = select.select([first.stdout, second.stdout], [], [], max(0.0, until))
            if first.stdout in readable:
                answered += os.read(first.stdout, 1 << 16).count(b"\n")
            if second.stdout in readable:
                now = time.monotonic_ns()
                *lines, rest = (rest + os.read(second.stdout, 1 << 16)).split(b"\n")
                late_ms += [(now - stamp) / 1e6 for stamp in _stamps(lines)]
        spent = cpu_seconds(first.pid) + cpu_seconds(second.pid) - before
        if len(late_ms) != count:
            raise RuntimeError(f"{len(late_ms)} of {count} messages arrived")
    return {
        "p50_ms": quantile(late_ms, 0.5),
        "p99_ms": quantile(late_ms, 0.99),
        "cpu_us": spent / count * 1e6,
    }


def _stamps(lines: list[bytes]) -> Iterator[int]:
    for line in lines:
        _, found, rest = line.partition(PAYLOAD)
        if found:
            yield int.from_bytes(base64.b64decode(rest[:12])[:STAMP_BYTES], "big")


def _command(name: str, **fields: Any) -> bytes:
    return json.dumps({"command": name, **fields}).encode() + b"\n"


def answered(host: Host, line: bytes) -> Any:
    """Send a request with id 1 and return its response."""
    host.write(line)
    answer = json.loads(_read_until(host, b'"id":1'))
    if "error" in answer:
        raise RuntimeError(f"{line!r} was answered by {answer!r}")
    return answer


def _read_until(host: Host, part: bytes) -> bytes:
    until = time.monotonic() + READY_S
    while part not in (line := host.read_line(until - time.monotonic())):
        pass
    return line
