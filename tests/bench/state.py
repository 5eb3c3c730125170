"""Shared state of 10,000 and 100,000 keys: writes, reads, and a newcomer beside Hyperbee.

    make bench-state [ARGS="--keys 10000 --only newcomer far"]

Linux, and root for the part `far`. The first run fills the Hyperbees below .cache/bench/archive.
The figures are in docs/performance.md.
"""

from __future__ import annotations

import argparse
import base64
import os
import re
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import cycle
from math import ceil
from pathlib import Path
from random import Random
from typing import Any

import archive_hypercore
from archive import PAGE_OF_RESULTS, PATIENCE_S, goal_row, table_of
from archive_hypercore import Fetch, time_row
from archive_messages import CACHE, PAYLOAD_BYTES
from compare import machine
from distance import ROUND_TRIPS_MS, apart
from host import Host, Program, cpu_seconds, peak_rss_mb, request
from rows import Row, median, quantile
from talk import HERE, LATE_S, MAX_UNANSWERED, TURN_S, SidecarPair, alternate, answered

from peers.sidecar import command

KEYS = (10_000, 100_000)
PARTS = ("writes", "newcomer", "far")
WRITES_PER_S, SECONDS, SAMPLED_GETS = 1_000, 20.0, 2_000
TABLE = re.compile(r"(?<=<!-- bench-state -->\n).*?(?=<!-- /bench-state -->)", re.DOTALL)


class Members:
    """A writer with its profile in ``folder``, and a newcomer that has yet to join. Implements ``Pair``."""

    def __init__(
        self, stack: ExitStack, program: Sequence[str], folder: Path, count: int, round_trip_ms: int = 0
    ) -> None:
        self._rng = Random(count)
        self._keys = [f"item/{self._rng.randbytes(8).hex()}" for _ in range(count)]
        self._next_keys = cycle(self._keys)  # A write that is replaced at once need not reach anybody.
        self._join = {"key_hex": self._rng.randbytes(32).hex(), "state": {}}
        sides = stack.enter_context(apart(round_trip_ms))
        hosts = [stack.enter_context(Host(Program([*side.prefix, *program], b""))) for side in sides]
        self.writer, self.newcomer = hosts
        for host, side, home in zip(hosts, sides, (folder, _scratch(stack)), strict=True):
            _call(host, "initialize", api_version=1, data_dir=str(home), config=side.config)
        self._topic_id = _call(self.writer, "topic.join", **self._join)["topic_id"]

    def fill(self) -> float:
        """Write each key in a call of its own; return the writes a second."""
        start = time.perf_counter()
        for index in range(len(self._keys) + MAX_UNANSWERED):
            if index >= MAX_UNANSWERED:
                assert b'"result"' in (answer := self.writer.read_line()), answer
            if index < len(self._keys):
                value_b64 = base64.b64encode(os.urandom(PAYLOAD_BYTES)).decode()
                self.writer.write(self._set(self._keys[index], value_b64, index))
        return len(self._keys) / (time.perf_counter() - start)

    def catch_up(self) -> Fetch:
        """Let the newcomer join and fetch the whole map."""
        info, pids = _call(self.writer, "node.info"), (self.newcomer.pid, self.writer.pid)
        address = f"{info['endpoint_id']}@{info['addresses'][0]['address']}"
        before, start = [cpu_seconds(pid) for pid in pids], time.perf_counter()
        _call(self.newcomer, "topic.join", **self._join, bootstrap=[address])
        while not _call(self.newcomer, "topic.sync", topic_id=self._topic_id, timeout_ms=10_000)["complete"]:
            assert time.perf_counter() - start < PATIENCE_S
        seconds = time.perf_counter() - start
        cpu_s = [cpu_seconds(pid) - was for pid, was in zip(pids, before, strict=True)]
        return Fetch(seconds, cpu_s[0], cpu_s[1], peak_rss_mb(pids[0]))

    def list_all(self) -> None:
        """Check that the newcomer lists every key."""
        keys, after = [], None
        while after or not keys:
            page = _call(self.newcomer, "state.list", topic_id=self._topic_id, after=after)
            keys, after = keys + [entry["key"] for entry in page["entries"]], page["next"]
            assert keys
        assert keys == sorted(self._keys)

    def get_ms(self) -> list[float]:
        """Return the round trips of reading random keys."""
        times = []
        for key in self._rng.choices(self._keys, k=SAMPLED_GETS):
            line, start = request("state.get", {"topic_id": self._topic_id, "key": key}), time.perf_counter()
            answer = self.newcomer.call(line)
            times.append(1000 * (time.perf_counter() - start))
            assert b'"value_b64":"' in answer, answer
        return times

    def start(self) -> tuple[Host, Host]:
        _call(self.newcomer, "events.subscribe", types=["state.changed"])
        return self.writer, self.newcomer

    def publish(self, payload_b64: str, serial: int) -> bytes:
        return self._set(next(self._next_keys), payload_b64, serial)

    def _set(self, key: str, value_b64: str, serial: int) -> bytes:
        params = {"topic_id": self._topic_id, "key": key, "value_b64": value_b64}
        return request("state.set", params, serial + 2)


def measure(program: Sequence[str], count: int, seconds: float, parts: Sequence[str]) -> list[Row]:
    with ExitStack() as outer:
        folder = _scratch(outer)
        with ExitStack() as stack:
            members = Members(stack, program, folder, count)
            rows = [_plain("Filling the map alone, one key a call", f"{members.fill():,.0f} a second")]
            ours = members.catch_up()
            members.list_all()
            if "writes" in parts:
                join = {"key_hex": os.urandom(32).hex(), "history": {}}
                stored = SidecarPair(
                    Path(program[0]), HERE, *program[1:], join=join, profiles=_scratch(outer)
                )
                rows += _writes(members, stored, seconds)
        if "newcomer" in parts:
            rows += _newcomer(ours, archive_hypercore.fetch(count, _scratch(outer), is_map=True))
        for ms in ROUND_TRIPS_MS if "far" in parts else ():
            with ExitStack() as stack:
                members = Members(stack, program, folder, count, ms)
                ours = members.catch_up()
                members.list_all()
            theirs = archive_hypercore.fetch(count, _scratch(outer), ms, is_map=True)
            rows.append(time_row(f"A newcomer {ms} ms away: time (Hyperbee)", ours, theirs))
    return rows


def _writes(members: Members, stored: SidecarPair, seconds: float) -> list[Row]:
    get_ms = members.get_ms()
    pairs, turns = {"state": members, "stored": stored}, ceil(seconds / TURN_S)
    runs, others = alternate(pairs, turns, rate=WRITES_PER_S, size=PAYLOAD_BYTES, late_s=LATE_S).values()
    ratio = median(ours.p99_ms / other.p99_ms for ours, other in zip(runs, others, strict=True))
    cpu_us = (median(run.cpu_us[side] for run in runs) for side in (0, 1))
    return [
        goal_row("1,000 writes a second: lost", sum(run.lost for run in runs), 0, "writes", 0),
        _plain("1,000 writes a second: median", f"{median(run.p50_ms for run in runs):.1f} ms"),
        goal_row("1,000 writes a second: p99", median(run.p99_ms for run in runs), 20, "ms", 1),
        goal_row("That p99 beside a stored message's", ratio, 1.5, "times", 1),
        _plain("CPU time of writer + reader for each", "{:.0f} + {:.0f} µs".format(*cpu_us)),
        goal_row("`state.get`: median", median(get_ms), 1, "ms", 2),
        goal_row("`state.get`: p99", quantile(get_ms, 0.99), 1, "ms", 2),
        goal_row("Peak memory of either member", max(runs[-1].peak_mb), 100, "MB", 0),
    ]


def _newcomer(ours: Fetch, theirs: Fetch) -> list[Row]:
    cpu = [f"{one.newcomer_cpu_s:.1f} + {one.provider_cpu_s:.1f} s" for one in (ours, theirs)]
    return [
        time_row("A newcomer: time (Hyperbee)", ours, theirs),
        Row(
            "CPU time of newcomer + provider (Hyperbee)",
            f"{cpu[0]} ({cpu[1]})",
            "less",
            ours.newcomer_cpu_s + ours.provider_cpu_s < theirs.newcomer_cpu_s + theirs.provider_cpu_s,
        ),
        Row(
            "The newcomer's peak memory (Hyperbee)",
            f"{ours.newcomer_peak_mb:.0f} MB ({theirs.newcomer_peak_mb:.0f} MB)",
            "less",
            ours.newcomer_peak_mb < theirs.newcomer_peak_mb,
        ),
    ]


def _call(host: Host, method: str, **params: Any) -> Any:
    return answered(host, request(method, params))["result"]


def _scratch(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=CACHE)))


def _plain(name: str, value: str) -> Row:
    return Row(name, value, reached=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=KEYS)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of 1,000 writes a second")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    parser.add_argument("--accept", action="store_true", help="write the table into docs/performance.md")
    options = parser.parse_args()
    if options.accept and (
        options.sources or (options.keys, options.seconds, options.only) != (KEYS, SECONDS, PARTS)
    ):
        parser.error("--accept needs a whole run of the frozen program")
    CACHE.mkdir(parents=True, exist_ok=True)
    columns: dict[str, list[Row]] = {}
    for count in options.keys:
        print(f"{count:,} keys; {machine()}", flush=True)
        rows = columns[f"{count:,} keys"] = measure(
            command(not options.sources), count, options.seconds, options.only
        )
        print(*rows, sep="\n", flush=True)
    print(f"\n{(table := table_of(columns))}")
    if options.accept:
        PAGE_OF_RESULTS.write_text(TABLE.sub(table, PAGE_OF_RESULTS.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
