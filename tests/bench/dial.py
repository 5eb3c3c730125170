"""How long `peer.connect` takes, by delay, loss and stale addresses. Linux, root.

    make bench-dial [ARGS="--count 200 --simulated 2000"]

Measured twice: the protocol alone on a virtual clock, which load cannot disturb, and two sidecars over
emulated links.
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Iterator, Sequence

import anyio
from rows import Row, median, quantile, table

from kits.quic_net import QuicNet
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket
from lab.net import lab
from peers.launcher import BINARY
from peers.sidecar import Sidecar, node

LINKS = [(rtt_ms, loss) for rtt_ms in (20, 80, 200) for loss in (0.0, 0.01, 0.05)]
TARGETS_MS = {(80, 0.01): 1000}
STALE_TARGET_MS = 250
STALE = [SocketAddr(f"10.201.250.{n}", 4433) for n in (1, 2, 3)]  # routed, but no host has them
EVERY_S = 0.27  # an endpoint accepts four handshakes a second from an unknown peer's network


def simulated(count: int) -> Iterator[Row]:
    """Measure from the first datagram until the dialler knows that it is accepted, on a virtual clock."""
    for rtt_ms, loss in LINKS:
        times = []
        for seed in range(count):
            net = QuicNet(seed, latency_s=rtt_ms / 2000, loss=loss)
            net.is_recording = False
            client, server = net.pair()
            start, dialled = net.now, client.dial(server)
            net.run(10, lambda client=client, dialled=dialled: dialled in client.live)
            times.append(net.now - start)
        yield row(f"protocol alone, {name(rtt_ms, loss)}", times, TARGETS_MS.get((rtt_ms, loss)))


async def real(count: int, links: Sequence[tuple[int, float]]) -> list[Row]:
    """Measure from the request to its response, as the host sees it."""
    rows = []
    frozen = BINARY.exists()
    with lab() as net:
        a, b = net.host(), net.host()
        config = {"net": {}, "enable_dht": False}
        async with (
            node(prefix=a.prefix, config=config, frozen=frozen) as dialler,
            node(prefix=b.prefix, config=config, frozen=frozen) as other,
        ):
            good = SocketAddr.parse(other.info["addresses"][0]["address"])
            for rtt_ms, loss in links:
                net.link(delay_s=rtt_ms / 2000, loss=loss)
                fresh, stale = [], []
                for _ in range(count):  # in turns, so that all links see the same load
                    fresh.append(await connect(dialler, other, [good]))
                    stale.append(await connect(dialler, other, [*STALE, good]))
                limit_ms = TARGETS_MS.get((rtt_ms, loss))
                rows.append(row(f"two sidecars, {name(rtt_ms, loss)}", fresh, limit_ms))
                print(rows[-1], flush=True)
                cost_ms = 1000 * (median(stale) - median(fresh))
                rows.append(
                    Row(
                        "  ... three stale addresses before the good one",
                        f"{cost_ms:+.0f} ms at p50, p99 {1000 * quantile(stale, 0.99):.0f} ms",
                        f"<= {STALE_TARGET_MS} ms",
                        cost_ms <= STALE_TARGET_MS,
                    )
                )
                print(rows[-1], flush=True)
    return rows


async def connect(dialler: Sidecar, other: Sidecar, addresses: Sequence[SocketAddr]) -> float:
    """Dial, then forget the peer, so that the next dial starts without cached addresses."""
    ticket = encode_ticket(EndpointAddr(EndpointId.from_hex(other.endpoint_id), tuple(addresses)))
    start = time.perf_counter()
    await dialler.call("peer.connect", peer=ticket)
    took_s = time.perf_counter() - start
    await dialler.call("peer.disconnect", endpoint_id=other.endpoint_id, forget=True)
    await anyio.sleep(max(0.0, start + EVERY_S - time.perf_counter()))
    return took_s


def name(rtt_ms: int, loss: float) -> str:
    return f"{rtt_ms} ms there and back, {loss:.0%} lost"


def row(what: str, times: Sequence[float], limit_ms: int | None) -> Row:
    p50, p95, p99 = (1000 * quantile(times, share) for share in (0.5, 0.95, 0.99))
    value = f"p50 {p50:.0f}  p95 {p95:.0f}  p99 {p99:.0f} ms, n {len(times)}"
    figures = {"p50_ms": p50, "p95_ms": p95, "p99_ms": p99, "n": len(times)}
    if limit_ms is None:
        return Row(what, value, figures=figures)
    return Row(what, value, f"p99 <= {limit_ms} ms", p99 <= limit_ms, figures)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--count", type=int, default=100, help="dials per link, and as many with stale ones")
    parser.add_argument("--simulated", type=int, default=1000, help="dials per link on the virtual clock")
    parser.add_argument("--all", action="store_true", help="real links of every delay and loss, not three")
    arguments = parser.parse_args()
    rows = []
    for one in simulated(arguments.simulated):
        print(one, flush=True)
        rows.append(one)
    links = LINKS if arguments.all else [(80, 0.0), (80, 0.01), (80, 0.05)]
    rows += anyio.run(real, arguments.count, links)
    print(f"\n{table(rows)}\nload {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
