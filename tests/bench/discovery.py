"""Time from program start to the first peer, per discovery source and with some sources dead.

    make bench-discovery [ARGS="--runs 30 --only dht warm"] [ARGS=--blocked]

The frozen binary gets only an endpoint id, over links with 80 ms round trip time and 1 % loss. A source is a
row of `SOURCES`; sources that this build lacks are reported and skipped.

Every round runs each case once, so that load affects all cases. With a source dead, the median may exceed
that of the best live source in the same rounds by 100 ms, and the p95 may exceed that source's own limit by
100 ms: a single additional lost packet in 30 runs moves a p95 by 300 ms.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import combinations
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

import anyio
from host import cpu_seconds
from rows import Row, median, quantile, table

from kukuri_sidecar.node.config.fields import Config
from lab.net import Host, Lab, lab
from peers.sidecar import Json, RpcError, Sidecar, command, sidecar

RTT_S, LOSS = 0.08, 0.01
DHT_NETWORKS, DHT_NODES, DHT_DEAD = 50, 100, 0.3
ORIGIN = "records.test."
MARGIN_MS = 100  # additional time allowed when a source is dead
PATIENCE_S = 20.0
FOUND = "discovery.peer_found"


# --- the sources ----------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Source:
    """One discovery source.

    ``serve`` starts the servers it needs and returns its configuration and the host that can be cut off.
    """

    name: str  # ``enable_<name>`` in the configuration switches the source
    limit_ms: int  # largest allowed p95
    serve: Callable[[Lab, ExitStack, Path], tuple[Json, Host | None]]


def _dht(net: Lab, stack: ExitStack, _: Path) -> tuple[Json, Host]:
    crowd = net.host(1 + DHT_NETWORKS)
    program = [sys.executable, str(Path(__file__).with_name("dht_crowd.py"))]
    numbers = ["10.201", crowd.number + 1, DHT_NETWORKS, DHT_NODES, DHT_DEAD]
    addresses = stack.enter_context(served(crowd, [*program, *map(str, numbers)]))
    return {"dht": {"bootstrap_nodes": addresses}, "publish": {"dht": "all"}}, crowd


def _pkarr(net: Lab, stack: ExitStack, store: Path) -> tuple[Json, Host]:
    host = net.host()
    bind = f"{host.address}:80"
    serve = [
        *command(frozen=True),
        "serve",
        "pkarr-relay",
        "--bind",
        bind,
        "--store",
        str(store),
        "--puts-per-s",
        "0",
    ]
    stack.enter_context(served(host, serve))
    return {"pkarr": {"relays": [f"http://{bind}/pkarr"]}, "publish": {"dns_pkarr": "all"}}, host


def _dns(net: Lab, stack: ExitStack, store: Path) -> tuple[Json, Host]:
    """A separate DNS server that serves the records of the relay."""
    host = net.host()
    bind = f"{host.address}:53"
    serve = [*command(frozen=True), "serve", "dns", "--bind", bind, "--store", str(store), "--origin", ORIGIN]
    stack.enter_context(served(host, serve))
    return {"dns": {"servers": [bind], "origins": [ORIGIN]}}, host


def _local(*_: Any) -> tuple[Json, None]:
    return {}, None  # no server: the source is the link itself, and is dead when multicast is blocked


SOURCES = (
    Source("dht", 6000, _dht),
    Source("pkarr", 1500, _pkarr),
    Source("dns", 1500, _dns),
    Source("local", 1000, _local),
)


@contextmanager
def served(host: Host, command: Sequence[str]) -> Iterator[Any]:
    """Run a server that prints one line of JSON when it is ready and ends with its stdin."""
    pipe = subprocess.PIPE
    with subprocess.Popen([*host.prefix, *command], stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())


# --- the stage ------------------------------------------------------------------------------------------


class Times(NamedTuple):
    """Milliseconds since exec."""

    runs: float  # `initialize` is answered
    found: float | None
    connected: float
    cpu: float  # CPU time used until then


@dataclass
class Stage:
    """A peer that has published itself through every source, and a host on which others look for it."""

    net: Lab
    target: Sidecar
    seekers: Host
    config: Json = field(default_factory=dict)
    servers: dict[str, Host | None] = field(default_factory=dict)  # by source name

    def blocked(self, names: Sequence[str]) -> None:
        """Cut off exactly these sources."""
        self.net.multicast("local" not in names)
        cut = [server for name in names if (server := self.servers[name])]
        self.net.cut(*([server] for server in cut))

    async def seek(self, sources: Sequence[str], peer: str, **options: Any) -> Times:
        """Start a sidecar that looks for the peer; return its times."""
        switches = {f"enable_{name}": name in sources for name in self.servers}
        config = {**self.config, **switches, "net": {}, "bootstrap_peers": [peer]}
        peer_id = self.target.endpoint_id
        start = time.perf_counter()
        async with sidecar(frozen=True, prefix=self.seekers.prefix) as seeker:
            began_ms = 1000 * (time.time() - (time.perf_counter() - start))
            await seeker.initialize(config=config, **options)
            runs_s = time.perf_counter() - start
            connected = await seeker.wait("peer.state", PATIENCE_S, endpoint_id=peer_id, state="connected")
            cpu_ms = 1000 * cpu_seconds(seeker.process.pid)  # `ip netns exec` becomes the program
            found = [event["ts_ms"] - began_ms for event in seeker.events if event["type"] == FOUND]
            return Times(1000 * runs_s, found[0] if found else None, connected["ts_ms"] - began_ms, cpu_ms)


async def published(target: Sidecar) -> None:
    """Wait until every source has published our record."""
    with anyio.fail_after(60):
        while True:
            sinks = (await target.call("discovery.publish"))["sinks"]
            if all(sink["ok"] for sink in sinks):
                return
            await anyio.sleep(1)


# --- the cases ------------------------------------------------------------------------------------------


@dataclass(eq=False)
class Case:
    """One way to look for the peer; ``times`` gets one entry per round."""

    what: str
    sources: Sequence[str]
    limit_ms: int | None
    peer: str
    dead: Sequence[str] = ()
    options: Json = field(default_factory=dict)
    times: list[Times] = field(default_factory=list)

    @property
    def p50(self) -> float:
        return median(one.connected for one in self.times)


async def measure(runs: int, minutes: float, only: Sequence[str], with_blocked: bool) -> list[Row]:
    end = time.monotonic() + 60 * minutes
    absent = [one.name for one in SOURCES if f"enable_{one.name}" not in Config.__struct_fields__]
    rows = [Row(f"{name} alone", "not in this build") for name in absent]
    present = [one for one in SOURCES if one.name not in absent]
    names = [one.name for one in present]
    with lab() as net, ExitStack() as stack, tempfile.TemporaryDirectory() as scratch:
        config: Json = {}
        servers = {}
        for one in present:
            more, servers[one.name] = one.serve(net, stack, Path(scratch, "records"))
            publish = {**config.get("publish", {}), **more.pop("publish", {})}
            config |= more | {"publish": publish}
        home, seekers = net.host(), net.host()
        async with sidecar(frozen=True, prefix=home.prefix) as target:
            everywhere = {f"enable_{name}": True for name in names}
            await target.initialize(config={**config, **everywhere, "net": {}})
            await published(target)
            net.link(delay_s=RTT_S / 2, loss=LOSS)
            stage = Stage(net, target, seekers, config, servers)
            profile = {"data_dir": str(Path(scratch, "profile"))}
            cases = [
                case
                for case in wanted_cases(present, target, profile)
                if not only or case.what.split()[0].strip(",") in only
            ]
            if any(case.options for case in cases):
                await stage.seek([], target.address, **profile)
            for _ in range(runs):
                if time.monotonic() >= end:
                    break
                for case in cases:
                    stage.blocked(case.dead)
                    case.times.append(await stage.seek(case.sources, case.peer, **case.options))
            rows += [row(case, best_live(case, cases)) for case in cases]
            for count in range(len(names) + 1) if with_blocked else ():
                for blocked in combinations(names, count):
                    stage.blocked(blocked)
                    rows.append(await censored(stage, names, blocked))
                    print(rows[-1], flush=True)
    return rows


def wanted_cases(present: Sequence[Source], target: Sidecar, profile: Json) -> Iterator[Case]:
    peer, address = target.endpoint_id, target.address
    names = [one.name for one in present]
    for one in present:
        yield Case(f"{one.name} alone", [one.name], one.limit_ms, peer)
    yield Case("bootstrap peer with its address", [], None, address)
    yield Case("warm restart, no source at all", [], 1500, peer, options=profile)
    if len(names) > 1:
        yield Case("all", names, min(one.limit_ms for one in present), peer)
        for name in names:
            live = [one.limit_ms for one in present if one.name != name]
            yield Case(f"all, {name} black-holed", names, min(live) + MARGIN_MS, peer, dead=[name])


def best_live(case: Case, cases: Sequence[Case]) -> float | None:
    """Return the median of the fastest source that is alive in this case, as measured alone."""
    live = [[name] for name in case.sources if case.dead and name not in case.dead]
    return min((one.p50 for one in cases if list(one.sources) in live), default=None)


async def censored(stage: Stage, names: Sequence[str], blocked: Sequence[str]) -> Row:
    """Look for the peer while the ``blocked`` sources are cut off: one open source must be enough."""
    works = True
    try:
        await stage.seek(names, stage.target.endpoint_id)
    except (AssertionError, BaseExceptionGroup, RpcError):
        works = False
    what = f"blocked: {', '.join(blocked) or 'nothing'}"
    return Row(what, "connected" if works else "not connected", "", works or len(blocked) == len(names))


def row(case: Case, best_ms: float | None) -> Row:
    """Show the time until connected; in brackets the medians of the earlier steps."""
    times = case.times
    found = [one.found for one in times if one.found is not None]
    runs, p50, p95 = median(one.runs for one in times), case.p50, quantile([t.connected for t in times], 0.95)
    value = f"p50 {p50:.0f}  p95 {p95:.0f} ms, n {len(times)} (runs {runs:.0f}"
    value += f", found {median(found):.0f}" if found else ""
    value += f", CPU {median(one.cpu for one in times):.0f})"
    figures = {"runs_ms": runs, "p50_ms": p50, "p95_ms": p95, "n": len(times)}
    if case.limit_ms is None:
        return Row(case.what, value, figures=figures)
    target, reached = f"p95 <= {case.limit_ms} ms", p95 <= case.limit_ms
    if best_ms is not None:
        target += f", p50 <= {best_ms:.0f} + {MARGIN_MS}"
        reached = reached and p50 <= best_ms + MARGIN_MS
    return Row(case.what, value, target, reached, figures)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=30)
    parser.add_argument("--minutes", type=float, default=inf, help="then no other round begins")
    parser.add_argument("--only", nargs="+", default=[], metavar="WORD", help="cases that begin with it")
    parser.add_argument("--blocked", action="store_true", help="also every subset of the sources cut off")
    arguments = parser.parse_args()
    rows = anyio.run(measure, arguments.runs, arguments.minutes, arguments.only, arguments.blocked)
    print(f"\n{table(rows)}\nload {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
