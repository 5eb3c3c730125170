"""A line that is drawn from a seed, and a transfer beside a chat on it.

``python -m sim.drawn_lines CONTROLLER SEED...`` prints the results as JSON, with whichever version of the
program is on the path.
"""

import json
import sys
from dataclasses import dataclass, replace
from math import exp, inf, log
from random import Random
from statistics import median
from typing import NamedTuple

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.congestion import NAME
from kukuri_sidecar.proto.quic.limits import MIB, QuicLimits

SECONDS, STEP_S, CHAT_STEPS = 40, 0.1, 10
SLOWEST, FASTEST = 64e3, 20e6
MESSAGE_BYTES, PACKET_BYTES = 200, 1_500
PATIENCE_S = 600


@dataclass(frozen=True)
class Line:
    bits_per_s: float
    rtt_s: float
    buffer_s: float
    loss: float = 0.0  # in each direction, as is the jitter
    burst: float = 1.0
    jitter_s: float = 0.0
    change: tuple[int, float] | None = None  # The second at which the rate changes, and the new rate.
    rival: str = ""  # A flow of Cubic goes "along" with ours, or "against" it and delays our ACKs.
    rival_at_s: int = 0  # Its start, counted from ours.
    back_share: float = 1.0  # The rate of the way back, as a part of ``bits_per_s``.

    def __str__(self):
        parts = (
            f"{self.bits_per_s / 1e3:,.0f} kbit/s, RTT {self.rtt_s:.3f} s, buffer {self.buffer_s:.2f} s",
            self.loss and f"{self.loss:.1%} loss" + f" in runs of {self.burst}" * (self.burst > 1),
            self.jitter_s and f"jitter {self.jitter_s:.3f} s",
            self.change and f"{self.change[1] / 1e3:,.0f} kbit/s from {self.change[0]} s",
            self.rival and f"Cubic {self.rival} from {self.rival_at_s} s",
        )
        return ", ".join(filter(None, parts))


class Result(NamedTuple):
    used: float  # The payload, as a part of what the line could carry.
    queue_s: float  # The median wait in the buffer.
    chat_s: float  # The median time until a message is acknowledged.
    dropped: float  # The part of our direction's packets that overflowed the buffer.
    rival_used: float


def draw(seed):
    rng = Random(seed)

    def between(low, high):
        return exp(rng.uniform(log(low), log(high)))

    rate = between(SLOWEST, FASTEST)
    change = rng.randrange(8, 25), min(FASTEST, max(SLOWEST, rate * between(0.2, 5)))
    line = Line(
        rate,
        rtt_s=between(0.005, 1),
        buffer_s=between(0.02, 4),
        loss=rng.choice((0, 0, rng.uniform(0, 0.03), rng.uniform(0, 0.12))),
        burst=rng.choice((1, 1, 3)),
        jitter_s=rng.choice((0, between(0.002, 0.06))),
        change=rng.choice((None, None, change)),
        rival=rng.choice(("", "", "", "along", "against")),
        rival_at_s=rng.choice((-5, 0, 5)),
        back_share=max(SLOWEST / rate, rng.choice((1, 0.2))),
    )
    # A real buffer holds at least one packet, in each direction and at each rate.
    slowest = min(rate * line.back_share, line.change[1] if line.change else rate)
    return replace(line, buffer_s=max(line.buffer_s, 8 * PACKET_BYTES / slowest))


class _Flow:
    def __init__(self, net, sender, receiver):
        self._sender, self.connection = sender, sender.dial(receiver, timeout_s=PATIENCE_S)
        assert net.run(PATIENCE_S, lambda: self.connection in sender.live)
        self._stream = self.connection.open_uni()

    @property
    def acked(self):
        return self.connection.acked(self._stream)

    def send(self, size):
        self.connection.send(self._stream, bytes(size), is_end=False)
        self._sender.pump()

    def fill(self):
        if (free := MIB - self.connection.backlog(self._stream)) > 65_536:
            self.send(free)


def measure(line, controller=NAME, seed=0, seconds=SECONDS):
    net = QuicNet(seed, latency_s=line.rtt_s / 2, bandwidth_bps=line.bits_per_s, queue_s=line.buffer_s)
    net.is_recording = False
    net.down.bits_per_s *= line.back_share

    def host(number, address, controller):
        waits = dict.fromkeys(("dial_stall_s", "handshake_deadline_s", "dead_after_s", "idle_s"), PATIENCE_S)
        return net.host(number, limits=QuicLimits(congestion_control=controller, **waits), host=address)

    here, there = host(1, "192.0.2.1", controller), host(2, "198.51.100.1", controller)
    file, chat, rival = None, _Flow(net, here, there), None
    if line.rival == "along":
        rival = _Flow(net, host(3, "192.0.2.2", "cubic"), there)
    elif line.rival:
        rival = _Flow(net, host(3, "198.51.100.2", "cubic"), here)
    for way in (net.up, net.down):
        way.loss, way.burst, way.jitter_s = line.loss, line.burst, line.jitter_s

    capacity, rival_before, queues_s, said_at, chats_s = 0.0, 0, [], [], []
    for step in range(round(min(0, line.rival_at_s) / STEP_S), round(seconds / STEP_S)):
        if step == 0:  # Each file has a new connection, which has never seen the line without the rival.
            file = _Flow(net, here, there)
        if line.change and step * STEP_S >= line.change[0]:
            net.up.bits_per_s = line.change[1]
        if rival and step * STEP_S >= line.rival_at_s:
            rival.fill()
            rival_before = rival_before if step > 0 else rival.acked
        if step >= 0:
            file.fill()
            capacity += net.up.bits_per_s * STEP_S / 8
            queues_s.append(net.up.queued_s(net.now))
            if step % CHAT_STEPS == 0:
                chat.send(MESSAGE_BYTES)
                said_at.append(net.now)
        net.run(STEP_S, max_steps=5_000_000)
        chats_s += [net.now - at for at in said_at[len(chats_s) : chat.acked // MESSAGE_BYTES]]
        for one in (here, there):
            for connection, stream in one.received:
                connection.widen(stream, 4 * MIB)  # as a download does
            one.pump()
            one.received.clear()
            one.events.clear()
    near = (one for one in net.hosts.values() if one.address.host.startswith("192."))
    return Result(
        file.acked / capacity,
        median(queues_s),
        median(chats_s + [inf] * (len(said_at) - len(chats_s))),
        net.up.overflows / sum(one.core.counters.datagrams_out for one in near),
        (rival.acked - rival_before) / capacity if rival else 0.0,
    )


if __name__ == "__main__":
    for number in map(int, sys.argv[2:]):
        print(json.dumps(measure(draw(number), sys.argv[1], number)), flush=True)
