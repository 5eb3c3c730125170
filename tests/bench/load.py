"""Overload: hubs at 10,000 messages a second, and a host that publishes as fast as it can. Linux.

    make bench-load [ARGS="--seconds 10"]

The hub runs from sources, one process per role (scenarios.py); the publishing host uses two frozen sidecars.
Every accepted message must arrive, or be counted as lost.
"""

from __future__ import annotations

import argparse
import base64
import os
import select
import time
from pathlib import Path

from host import Host, request
from rows import Row, median, stolen_s
from scenarios import Variant, hub
from talk import MISSED, SidecarPair, answered

from kukuri_sidecar.node.config.lower_layers import MAX_STREAM_BACKLOG_BYTES

BINARY = Path(__file__).parents[2] / "dist" / "kukuri-sidecar" / "kukuri-sidecar"
TURNS = 3
OURS = Variant("ours", limits={"max_stream_backlog_bytes": MAX_STREAM_BACKLOG_BYTES})  # a sidecar's default
BUSY = ("core_percent", "receivers_percent", "source_percent")
UNANSWERED = 200  # a sidecar refuses requests beyond 288 unanswered ones
PAYLOAD_BYTES = 1024
QUIET_S = 2.0  # after this time without a message, no more are expected


def hubs(seconds: float) -> None:
    for size, limit_ms in ((256, 25), (1024, 100)):
        name = f"hub 1 -> 5, 10,000 x {size} B: p99, ms"
        try:
            runs = [hub(OURS, rate=10_000, size=size, seconds=seconds) for _ in range(TURNS)]
        except RuntimeError as exc:  # the hub fails when a peer's backlog exceeds its limit
            print(Row(name, f"does not hold: {str(exc)[-40:]}", f"<= {limit_ms}", False), flush=True)
            continue
        p99, *busy = (median(run[figure] for run in runs) for figure in ("p99_ms", *BUSY))
        value = "{:.1f}; of a core {:.0f} %, receivers {:.0f} %, source {:.0f} %".format(p99, *busy)
        print(Row(name, value, f"<= {limit_ms}", p99 <= limit_ms), flush=True)


class Ears:
    """Counts what the second host receives."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._rest = b""
        self.received = self.missed = 0
        self.heard_at = time.monotonic()

    def listen(self) -> None:
        *lines, self._rest = (self._rest + os.read(self._host.stdout, 1 << 18)).split(b"\n")
        for line in lines:
            if b'"topic.message"' in line:
                self.received += 1
                self.heard_at = time.monotonic()
            elif b'"lagged"' in line and (found := MISSED.search(line)):
                self.missed += int(found[1])


def overload(seconds: float) -> None:
    first, second = SidecarPair(BINARY).start()
    with first, second:
        unlimited = {
            "publish_per_s": 100_000,
            "messages_per_s_per_peer": 1_000_000,
            "bytes_per_s_per_peer": 1 << 30,
        }
        for host in (first, second):
            answered(host, request("config.set", {"patch": {"limits": unlimited}}))
            os.set_blocking(host.stdout, False)
        ears = Ears(second)
        payload = base64.b64encode(os.urandom(PAYLOAD_BYTES)).decode()
        sent = accepted = refused = 0
        peak = [0.0, 0.0]
        rest = b""
        start = time.monotonic()
        while (now := time.monotonic()) < start + seconds or sent > accepted + refused:
            if now < start + seconds and sent - accepted - refused < UNANSWERED:
                stamped = base64.b64encode(sent.to_bytes(6, "big")).decode() + payload[8:]
                first.write(SidecarPair.publish(stamped, sent))
                sent += 1
            wait_s = 0.0 if sent - accepted - refused < UNANSWERED else 0.05
            readable, _, _ = select.select([first.stdout, second.stdout], [], [], wait_s)
            if first.stdout in readable:
                *lines, rest = (rest + os.read(first.stdout, 1 << 18)).split(b"\n")
                accepted += sum(b'"accepted"' in one for one in lines)
                refused += sum(b'"error"' in one for one in lines)
            if second.stdout in readable:
                ears.listen()
            if sent % 500 == 0:
                peak = [max(was, _rss_mib(host.pid)) for was, host in zip(peak, (first, second), strict=True)]
        ended = time.monotonic()
        while time.monotonic() < max(ears.heard_at, ended) + QUIET_S:
            if select.select([second.stdout], [], [], 0.1)[0]:
                ears.listen()
        recovery_s = max(0.0, ears.heard_at - ended)
    told = ears.received + ears.missed
    value = f"{accepted / seconds:,.0f}/s accepted, {refused:,} refused, {ears.received:,} received"
    print(Row(f"overload, {seconds:g} s x {PAYLOAD_BYTES} B", value))
    print(
        Row("overload: accepted, and neither heard nor counted", f"{accepted - told}", "0", accepted == told)
    )
    print(Row("overload: s until the last one is there", f"{recovery_s:.2f}", "<= 2", recovery_s <= 2))
    print(Row("overload: RSS peaks, MiB", f"{peak[0]:.1f} and {peak[1]:.1f}", "<= 160", max(peak) <= 160))


def _rss_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="of overload")
    options = parser.parse_args()
    stolen = stolen_s()
    hubs(3.0)
    overload(options.seconds)
    print(f"load {os.getloadavg()[0]:.1f}, {stolen_s() - stolen:.1f} s stolen by other machines")


if __name__ == "__main__":
    main()
