"""`make bench-growth`: cost of doubling the load, four times in a row. Linux.

    python tests/bench/growth.py [--accept]

Messages and topics: CPU seconds of two frozen sidecars in one topic. Peers: CPU time of one endpoint whose
connections each send something every second of a virtual minute. DHT nodes: queries per lookup in a simulated
network. Fails when CPU time grows faster than the load, or queries faster than the logarithm of the network
size.
"""

from __future__ import annotations

import argparse
import base64
import json
import sys
import time
from collections.abc import Callable
from math import log
from random import Random

import page
from compare import BINARY
from host import cpu_seconds, request
from talk import SidecarPair, talk

from kukuri_sidecar.proto.quic.endpoint import EndpointCore
from kukuri_sidecar.proto.quic.events import StreamData
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey
from sim.dht_scenarios import look_up, publish, settled

TOLERANCE = 1.15  # CPU time varies by a tenth between runs
SAID_PER_TOPIC = 20
ALPN = "kukuri-sidecar/bench/0"


def messages(rate: int) -> float:
    """Return the CPU seconds of both sidecars for three seconds of messages at this rate."""
    return talk(SidecarPair(BINARY), rate=rate, size=256, seconds=3)["cpu_us"] * rate * 3 / 1e6


def topics(count: int) -> float:
    """Return the CPU seconds of both sidecars to join ``count`` topics and publish in each."""
    first, second = SidecarPair(BINARY).start()
    with first, second:
        info = json.loads(first.call(request("node.info")))["result"]
        address = f"{info['endpoint_id']}@{info['addresses'][0]['address']}"
        time.sleep(2)  # lazy imports after the first response are done by then
        before = cpu_seconds(first.pid) + cpu_seconds(second.pid)
        ids = [number.to_bytes(32, "big").hex() for number in range(count)]
        for number, topic in enumerate(ids):
            first.call(request("topic.join", join := {"topic_id": topic, "mode": "auto"}))
            second.write(request("topic.join", {**join, "bootstrap": [address]}, number))
        waiting = set(ids)
        while waiting:
            line = second.read_line()
            if b'"state":"joined"' in line:
                waiting -= {topic for topic in waiting if topic.encode() in line}
        for topic in ids:
            for serial in range(SAID_PER_TOPIC):  # identical messages would be delivered only once
                payload = base64.b64encode(serial.to_bytes(64, "big")).decode()
                first.call(request("topic.publish", {"topic_id": topic, "payload_b64": payload}))
            for _ in range(SAID_PER_TOPIC):
                while b'"payload_b64"' not in second.read_line():
                    pass
        return cpu_seconds(first.pid) + cpu_seconds(second.pid) - before


def peers(count: int) -> float:
    """Return the CPU seconds of an endpoint for a virtual minute.

    Each peer sends and receives 60 messages.
    """
    limits = QuicLimits(max_connections=count)
    hub = EndpointCore(SecretKey(bytes(31) + b"\1"), alpns=[ALPN], limits=limits, rng=Random(0))
    here = SocketAddr("127.0.0.1", 1)
    others = {}
    for number in range(count):
        secret = SecretKey((number + 2).to_bytes(32, "big"))
        others["127.0.0.2", number + 2] = EndpointCore(secret, alpns=[], limits=limits, rng=Random(number))
    now, spent, heard = 1_000.0, 0.0, 0
    hub_id = SecretKey(bytes(31) + b"\1").endpoint_id
    links = {where: core.dial(hub_id, ALPN, [here], now, now + 10) for where, core in others.items()}
    streams: dict[tuple[str, int], int] = {}
    for tick in range(62 * 20):
        now += 0.05
        arrived = []
        for where, core in others.items():
            if tick > 40 and tick % 20 == 0:
                if where not in streams:
                    streams[where] = links[where].open_uni()
                links[where].send(streams[where], bytes(256), is_end=False)
            if now >= core.deadline():
                core.on_deadline(now)
            core.take_events()
            arrived += [(data, where) for data, _ in core.transmit(now)]
        start = time.process_time()
        hub.receive(arrived, now)
        if now >= hub.deadline():
            hub.on_deadline(now)
        for event in hub.take_events():
            if type(event) is StreamData:
                heard += len(event.data)
                event.connection.consume(event.stream_id, len(event.data))
        leaving = hub.transmit(now)
        spent += time.process_time() - start
        for data, address in leaving:
            others[tuple(address)].receive([(data, here)], now)
    if heard < 59 * 256 * count:
        raise RuntimeError(f"{heard // 256} messages of {count} peers arrived")
    return spent


def dht_nodes(count: int) -> float:
    """Return the queries per lookup in a network of ``count`` nodes."""
    sim, _ = settled(count, seed=1)
    items, _ = publish(sim, 50)
    return look_up(sim, items, 0.2).questions


GROWTHS: dict[str, tuple[Callable[[int], float], int, str]] = {
    "messages a second": (messages, 50, "CPU s"),
    "topics": (topics, 2, "CPU s"),
    "peers": (peers, 4, "CPU s"),
    "DHT nodes": (dht_nodes, 250, "questions"),
}


def is_fair(name: str, counts: list[int], costs: list[float]) -> bool:
    """Say whether the cost grows no faster than allowed."""
    causes = [log(count) for count in counts] if name == "DHT nodes" else counts
    return costs[-1] / costs[0] <= causes[-1] / causes[0] * TOLERANCE


def main() -> int:
    """Return 1 when a cost grows too fast."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--accept", action="store_true", help="draw docs/growth.png anew from this run")
    arguments = parser.parse_args()
    grown, is_good = {}, True
    for name, (measure, first, unit) in GROWTHS.items():
        counts = [first << doubling for doubling in range(5)]
        costs = [measure(count) for count in counts]
        is_good &= (fair := is_fair(name, counts, costs))
        grown[name] = {"unit": unit, "counts": counts, "costs": costs}
        steps = "  ".join(f"{count:,}: {cost:.3g}" for count, cost in zip(counts, costs, strict=True))
        print(f"{name:18} {unit:10} {steps}   {'ok' if fair else 'TOO FAST'}", flush=True)
    if arguments.accept:
        page.draw_growth(grown)
    return int(not is_good)


if __name__ == "__main__":
    sys.exit(main())
