"""The DHT state machine. It wraps ``Engine`` and adds the encoding and decoding of datagrams.

    core = DhtCore(is_v6=False, bootstrap=addrs, rng=rng)
    effects = core.on_deadline(now)                     # starts the bootstrap
    effects = core.handle(GetMutable(LookupId(1), key), now)

Pass it datagrams, commands and the time, and carry out the returned effects in order. Remote input never
raises.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.counters import DhtStatus
from kukuri_sidecar.proto.dht.engine import Engine
from kukuri_sidecar.proto.dht.events import (
    AddNodes,
    Cancel,
    Datagram,
    DhtEffect,
    DhtInput,
    InterfacesChanged,
    ProbeConnectivity,
    Reconfigure,
    SendDatagram,
)
from kukuri_sidecar.proto.dht.outbox import Outgoing, SendMessage
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.proto.dht.storage import Storage
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.krpc_encode import encode


class DhtCore:
    """The sans-IO state machine of a Mainline DHT node for one address family.

    ``bootstrap`` lists the addresses to query when no other nodes are known, so it determines whether we join
    the public DHT or a private one. The IPv4 and IPv6 nodes may share one ``storage``.
    """

    def __init__(
        self,
        *,
        is_v6: bool,
        rng: Rng,
        config: DhtCoreConfig | None = None,
        bootstrap: Sequence[SocketAddr] = (),
        saved: SavedNode | None = None,
        storage: Storage | None = None,
    ) -> None:
        config = config or DhtCoreConfig()
        self._engine = Engine(
            is_v6=is_v6,
            config=config,
            bootstrap=bootstrap,
            saved=saved,
            storage=storage or Storage(config),
            rng=rng,
        )

    def handle(self, event: DhtInput, now: float) -> list[DhtEffect]:
        """Process one event; return the effects to carry out, in order."""
        match event:
            case Datagram(sender, data):
                try:
                    message = decode(data)
                except DecodeError:
                    self._engine.counters.malformed += 1
                    return []
                return _encoded(self._engine.receive(sender, message, len(data), now))
            case Cancel() | AddNodes() | InterfacesChanged() | ProbeConnectivity() | Reconfigure():
                return _encoded(self._engine.control(event, now))
            case _:
                return _encoded(self._engine.command(event, now))

    def deadline(self) -> float:
        """Return when ``on_deadline`` must next run. The first deadline is due at once, to bootstrap."""
        return self._engine.deadline()

    def on_deadline(self, now: float) -> list[DhtEffect]:
        """Process everything that is due at ``now``; return the effects to carry out, in order."""
        return _encoded(self._engine.on_deadline(now))

    def saved(self, now: float) -> SavedNode:
        """Return the state to persist and to pass to the constructor as ``saved`` after a restart."""
        return self._engine.saved(now)

    @property
    def silent_hosts(self) -> tuple[str, ...]:
        """A sample of the IP addresses that failed to answer a query. Any DHT response clears the sample."""
        return self._engine.silent_hosts

    def status(self, now: float) -> DhtStatus:
        """Return the node's counters and how full each bounded table is."""
        engine = self._engine
        good = sum(contact.is_good(now) for contact in engine.table)
        return DhtStatus(
            counters=replace(engine.counters),
            node_id=engine.table.own_id,
            nodes_good=good,
            nodes_dubious=len(engine.table) - good,
            network_size=engine.network_size,
            is_serving=engine.is_serving,
            fill=engine.fill(),
        )


def _encoded(effects: list[Outgoing]) -> list[DhtEffect]:
    return [
        SendDatagram(effect.to, encode(effect.message)) if isinstance(effect, SendMessage) else effect
        for effect in effects
    ]
