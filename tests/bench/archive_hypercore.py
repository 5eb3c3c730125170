"""Hypercore's side of the benchmarks: a newcomer fetches a whole log from one provider."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from archive_messages import CACHE, PAYLOAD_BYTES
from distance import Side, apart
from host import cpu_seconds, peak_rss_mb
from rows import Row

from peers.sidecar import ROOT

# Hypercore's native modules crash on Node 20.
PEER = [str(ROOT / ".cache/runtimes/newest/bin/node"), str(Path(__file__).parent / "hypercore" / "peer.mjs")]


class Fetch(NamedTuple):
    """What catching up has cost. The start of the processes is left out."""

    seconds: float
    newcomer_cpu_s: float
    provider_cpu_s: float
    newcomer_peak_mb: float


def time_row(name: str, ours: Fetch, theirs: Fetch, share: float = 1) -> Row:
    """Compare the times; ours is to stay below ``share`` of theirs."""
    goal = "less" if share == 1 else f"{share} of it"
    return Row(
        name, f"{ours.seconds:.1f} s ({theirs.seconds:.1f} s)", goal, ours.seconds < share * theirs.seconds
    )


def fetch(
    count: int, scratch: Path, round_trip_ms: int = 0, *, is_map: bool = False, is_imported: bool = False
) -> Fetch:
    """Fetch ``count`` entries into ``scratch``, or the log of a Hyperbee with so many keys."""
    name, role, length = ("hyperbee", "put", count + 1) if is_map else ("hypercore", "fill", count)
    if is_imported:
        name, role = "hyperbee-imported", "import"
    log = CACHE / f"{name}-{count}"  # It is used in place, as Hypercore refuses a copied folder.
    subprocess.run([*PEER, role, log, str(count), str(PAYLOAD_BYTES)], check=True)
    with (
        apart(round_trip_ms) as (there, here),
        _peer(there, "provide", log, there.address) as (provider, served),
        _peer(here, "fetch", scratch, served["key"], served["port"], there.address) as (newcomer, _),
    ):
        assert newcomer.stdin is not None
        assert newcomer.stdout is not None
        before, start = [cpu_seconds(one.pid) for one in (newcomer, provider)], time.perf_counter()
        print(file=newcomer.stdin, flush=True)
        assert json.loads(newcomer.stdout.readline()) == {"length": length, "complete": True}
        return Fetch(
            time.perf_counter() - start,
            cpu_seconds(newcomer.pid) - before[0],
            cpu_seconds(provider.pid) - before[1],
            peak_rss_mb(newcomer.pid),
        )


@contextmanager
def _peer(side: Side, *arguments: object) -> Iterator[tuple[subprocess.Popen[str], Any]]:
    line = [*side.prefix, *PEER, *map(str, arguments)]
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield process, json.loads(process.stdout.readline())
        except BaseException:
            process.kill()
            raise
