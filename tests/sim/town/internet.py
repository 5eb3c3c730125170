"""Routers, and the way of datagrams between them."""

from collections import Counter
from dataclasses import dataclass
from math import inf
from random import Random

from lab.line import Way
from lab.metered import STREAM_AFTER_S, STREAM_S
from lab.nat import UNANSWERED_S

HOP_S = 0.02  # as in the lab of `make day`
LAN_S = 0.001
UDP_HEADER_BYTES = 28


@dataclass(frozen=True)
class Line:
    """What lies between a router and the internet."""

    up_kbit: float = inf
    down_kbit: float = inf
    buffer_s: float = 0.5
    round_trip_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0  # in each direction
    mtu_bytes: float = inf

    def __str__(self):
        changed = (f"{name} {value:g}" for name, value in vars(self).items() if value != getattr(Line, name))
        return f"({', '.join(changed) or 'unlimited'})"


UNLIMITED = Line()


@dataclass(slots=True)
class Flow:
    began: float
    until: float = 0.0
    is_answered: bool = False


class Router:
    """The router of one laptop. It forgets flows when Linux would, and counts the bytes on its line.

    A ``cone`` keeps ports, a ``symmetric`` one takes a new port for each destination, an ``open`` one lets
    everybody in, and ``no UDP`` passes only TCP. With ``none``, the laptop itself has the public address.
    ``no hairpin`` is a cone that drops what is sent to its own public address.
    """

    def __init__(self, internet, kind, line=UNLIMITED):
        self.internet, self.kind = internet, kind
        self.is_up = True
        self.ip = None
        self.bytes = Counter()  # by cause
        self.private_targets = set()  # The private IP addresses to which the laptop has sent.
        self.restart()
        self.lan = f"192.168.{internet.count % 256}"
        self.up, self.down = Way(internet.rng), Way(internet.rng)
        self.set_line(line)

    def set_line(self, line):
        self.line, self.is_unlimited = line, line == UNLIMITED
        for way, kbit in ((self.up, line.up_kbit), (self.down, line.down_kbit)):
            way.bits_per_s, way.buffer_s, way.delay_s = 1000 * kbit, line.buffer_s, line.round_trip_s / 2
            way.jitter_s, way.loss, way.mtu_bytes = line.jitter_s, line.loss, line.mtu_bytes

    def restart(self):
        """Come back with another public address and an empty table."""
        self.internet.routers.pop(self.ip, None)
        self.ip = self.internet.connect(self)
        self._flows, self._sockets, self._ports = {}, {}, {}

    def entries(self):
        return sum(self.internet.loop.now < flow.until for flow in self._flows.values())

    def bind(self, socket):
        self._sockets[socket.address.port] = socket

    def send(self, socket, data, to):
        if self.is_up and self.kind != "no UDP":
            port = socket.address.port
            if self.kind == "symmetric":
                port = self._ports.setdefault((port, to), 1024 + len(self._ports))
            self._sockets[port] = socket
            self._passes(port, to, is_out=True)
            if to[0].startswith("192.168."):
                self.private_targets.add(to[0])
                if (other := self._sockets.get(to[1])) and other.laptop.ip == to[0] != socket.laptop.ip:
                    self.internet.loop.later(
                        LAN_S, other.arrive, data, (socket.laptop.ip, socket.address.port)
                    )
            elif not (self.kind == "no hairpin" and to[0] == self.ip):
                self._cross(self.up, self.internet.carry, data, self, (self.ip, port), to)

    def receive(self, data, source, port, cause):
        self._cross(self.down, self._let_in, data, source, port, cause)

    def _cross(self, way, action, data, *arguments):
        loop = self.internet.loop
        if self.is_unlimited:
            action(data, *arguments)
        elif (arrival := way.carry(UDP_HEADER_BYTES + len(data), loop.now)) is not None:
            loop.later(arrival - loop.now, action, data, *arguments)

    def _let_in(self, data, source, port, cause):
        if self.is_up and self.kind != "no UDP":
            self.bytes[cause] += UDP_HEADER_BYTES + len(data)
            socket = self._sockets.get(port)
            if socket and socket.laptop.router is self and self._passes(port, source, is_out=False):
                socket.arrive(data, source)

    def _passes(self, port, other, *, is_out):
        now, flow = self.internet.loop.now, self._flows.get((port, other))
        if flow is None or now >= flow.until:
            if not is_out:
                return self.kind in ("open", "none")
            flow = self._flows[port, other] = Flow(now)
        flow.is_answered |= not is_out
        is_stream = flow.is_answered and now > flow.began + STREAM_AFTER_S
        flow.until = now + (STREAM_S if is_stream else UNANSWERED_S)
        return True


class Internet:
    def __init__(self, loop, dht, seed):
        self.loop, self.dht, self.rng = loop, dht, Random(seed)
        self.routers = {}  # by public address
        self.count = 0
        self.cut_off = set()  # These routers exchange datagrams only with each other and with the DHT.

    def connect(self, router):
        """Return a new public address for a router."""
        self.count += 1
        self.routers[ip := f"12.{self.count // 256}.{self.count % 256}.2"] = router
        return ip

    def carry(self, data, sender, source, to):
        cause = "peers"
        if self.dht.has(to):
            cause, answer = self.dht.ask(data, source, to)
            if answer:
                self.loop.later(2 * HOP_S, self._arrive, answer, to, source, cause)
        elif (sender in self.cut_off) == (self.routers.get(to[0]) in self.cut_off):
            self.loop.later(HOP_S, self._arrive, data, source, to, cause)
        sender.bytes[cause] += UDP_HEADER_BYTES + len(data)

    def _arrive(self, data, source, to, cause):
        if router := self.routers.get(to[0]):
            router.receive(data, source, to[1], cause)
