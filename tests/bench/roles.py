"""One process of a scenario: `python roles.py ROLE OPTIONS [CONTACT]`. Driven by `scenarios.py`.

Prints the contact of its endpoint first, then one JSON object per input line, and nothing after the last.
Messages are a 4-byte length, 8 bytes of clock (monotonic, ns), a serial number and random bytes; every
receiver parses them from the stream, as a real application must.
"""

import hashlib
import json
import os
import sys
import time
from functools import partial
from math import inf
from typing import Any

import anyio
from rows import quantile
from transports import KINDS

HEAD = 4
STAMP = slice(4, 12)
TICK_S = 0.002  # interval at which the paced source checks the clock
PACED_AT_ONCE = 256  # messages per write of a delayed source; a stream takes 1 MiB
STREAMED_AT_ONCE = 64  # messages per write; the Rust endpoint is slow from Python with smaller writes


class Frames:
    """Parses messages from a stream."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> list[bytes]:
        buffer = self._rest + data if self._rest else data
        at, end, out = 0, len(buffer), []
        while end - at >= HEAD:
            stop = at + HEAD + int.from_bytes(buffer[at : at + HEAD], "big")
            if stop > end:
                break
            out.append(buffer[at:stop])
            at = stop
        self._rest = buffer[at:]
        return out


class Meter:
    """CPU time of all threads of this process and wall time, between two moments."""

    def __init__(self) -> None:
        self._cpu, self._wall = time.process_time(), time.monotonic()

    def read(self) -> dict[str, float]:
        return {"cpu_s": time.process_time() - self._cpu, "wall_s": time.monotonic() - self._wall}


def messages(first: int, last: int, size: int, padding: bytes, due_s: float = inf) -> bytes:
    """Return messages stamped with the current time or their due time.

    Due times count the wait for room in a stream as latency.
    """
    stamp = int(min(time.monotonic(), due_s) * 1e9)
    head = size.to_bytes(HEAD, "big") + stamp.to_bytes(8, "big")
    return b"".join([head + serial.to_bytes(8, "big") + padding for serial in range(first, last)])


def say(value: object) -> None:
    print(json.dumps(value), flush=True)


async def asked() -> None:
    await anyio.to_thread.run_sync(sys.stdin.readline)


class Sink:
    """Counts received messages and their latency."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.options = options
        self.count = 0
        self.delays_ms: list[float] = []
        self.meter: Meter | None = None
        self.spent: dict[str, float] = {}
        self.done = anyio.Event()
        self._streams: dict[object, Frames] = {}

    def on_data(self, stream: object, data: bytes) -> None:
        now = time.monotonic_ns()
        if self.meter is None:
            self.meter = Meter()
        frames = self._streams.get(stream)
        if frames is None:
            frames = self._streams[stream] = Frames()
        found = frames.feed(data)
        self.count += len(found)
        if self.options["rate"]:
            self.delays_ms += [(now - int.from_bytes(message[STAMP], "big")) / 1e6 for message in found]
        if self.count >= self.options["expected"] and not self.spent:
            self.spent = self.meter.read()
            self.done.set()

    async def run(self, endpoint: Any, _contact: Any) -> None:
        await asked()
        with anyio.move_on_after(self.options["patience_s"]):
            await self.done.wait()
        delays = self.delays_ms or [0.0]
        say(
            {
                "count": self.count,
                "p50_ms": quantile(delays, 0.5),
                "p99_ms": quantile(delays, 0.99),
                **(self.spent or {"cpu_s": float("nan"), "wall_s": float("nan")}),
            }
        )


class Source:
    """Writes `count` messages, as fast as possible or at `rate` per second."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.options = options

    def on_data(self, _stream: object, _data: bytes) -> None: ...

    async def run(self, endpoint: Any, contact: Any) -> None:
        size, count, rate = (self.options[key] for key in ("size", "count", "rate"))
        stream = await endpoint.dial(contact)
        await asked()
        padding = os.urandom(size - 16)
        meter = Meter()
        sent = 0
        start = time.monotonic()
        while sent < count:
            if not rate:
                until = min(count, sent + STREAMED_AT_ONCE)
                await stream.write(messages(sent, until, size, padding))
                sent = until
                continue
            due = min(count, int((time.monotonic() - start) * rate) + 1)
            while sent < due:
                until = min(due, sent + PACED_AT_ONCE)
                await stream.write(messages(sent, until, size, padding, start + sent / rate + TICK_S))
                sent = until
            await anyio.sleep(TICK_S)
        say({"sent": sent})
        await asked()
        say(meter.read())


class Hub:
    """Forwards every new message to `fan` connections, as a gossip node with that many neighbors does."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.options = options
        self.meter: Meter | None = None
        self._frames = Frames()
        self._seen: dict[bytes, None] = {}
        self._outs: list[Any] = []

    def on_data(self, _stream: object, data: bytes) -> None:
        if self.meter is None:
            self.meter = Meter()
        fresh = []
        for message in self._frames.feed(data):
            key = hashlib.blake2b(message, digest_size=16).digest()
            if key not in self._seen:
                self._seen[key] = None
                fresh.append(message)
        if fresh:
            joined = b"".join(fresh)
            for out in self._outs:
                out.put(joined)

    async def run(self, endpoint: Any, contact: Any) -> None:
        self._outs = [await endpoint.dial(contact) for _ in range(self.options["fan"])]
        say("ready")
        await asked()
        assert self.meter is not None
        say(self.meter.read())


ROLES = {"sink": Sink, "source": Source, "hub": Hub}


async def main(role: str, options: dict[str, Any], contact: Any) -> None:
    part = ROLES[role](options)
    async with KINDS[options["kind"]](part.on_data, options["limits"]) as endpoint:
        say(endpoint.contact)
        with anyio.move_on_after(2 * options["patience_s"]):
            await part.run(endpoint, contact)
            await anyio.sleep_forever()  # others may still need our acknowledgements
        os._exit(1)  # the thread that reads stdin cannot be cancelled


if __name__ == "__main__":
    _, name, given, *where = sys.argv
    chosen = json.loads(given)
    task = partial(main, name, chosen, json.loads(where[0]) if where else None)
    anyio.run(task, backend_options={"use_uvloop": chosen["uvloop"]})
