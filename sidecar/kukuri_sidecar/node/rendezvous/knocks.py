"""Without a relay, a failed dial goes on through the DHT (docs/wire/knocks.md). This drives ``proto.knocks``.

Invariants:

1. Only a peer that ``Exposure.qualifies`` gets our addresses, in a knock or by a packet.
2. A knock entitles nobody. The group judges its request like one that a keeper has passed on.
3. A member with a relay writes only answers.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Protocol

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.errors import LimitReached, Refused, SidecarError
from kukuri_sidecar.events import PeerFoundEvent
from kukuri_sidecar.figures import KnockHealth
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.provider import worth_a_dial
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.rendezvous.boxes import Boxes
from kukuri_sidecar.node.service import Fill, NetworkChange, NodeContext, Service, Signal
from kukuri_sidecar.proto.knocks.box import MAX_SENDERS, Box
from kukuri_sidecar.proto.knocks.visits import MAX_VISITS, Visits, Wish
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.knock import Knock

NUDGE_S = 600.0  # Ours: our router must still be open when the sender has read our answer.
READS_BOX = (
    "this node polls its box of knocks in the DHT, which whoever knows its id can find and overwrite, but "
    "not read; the DHT nodes that store the box see our IP address, and those of the devices that write to it"
)
KNOCKS = (
    "this node has left its addresses, sealed, in the boxes of {count} absent peers; the DHT nodes that "
    "store such a box see our IP address, and that we seek its owner"
)
_NEW_PLACE = (
    NetworkChange.MOVED | NetworkChange.READDRESSED | NetworkChange.UDP_RETURNED | NetworkChange.DHT_RESTARTED
)


class KnockingGroups(Protocol):
    """What the groups provide."""

    on_change: Signal[[]]

    def has_any(self) -> bool:
        """Return whether a group is joined and not paused."""

    def all_rest(self) -> bool:
        """Return whether none of those is awake."""

    def seeks(self, peer: EndpointId) -> bool:
        """Return whether a group wants to meet the peer."""

    def asks(self, peer: EndpointId) -> bool:
        """Return whether one of those has not let this device in yet."""

    def greeting(self, peer: EndpointId, turn: int) -> tuple[bytes, bytes]:
        """Return the tag and the Hello for a knock at the peer."""

    def hear(self, peer: EndpointId, tag: bytes, hello: bytes) -> None:
        """Judge a knock, after which its sender may qualify."""


class Knocks(Service):
    """Reads our own box, and writes into those of others."""

    def __init__(
        self,
        context: NodeContext,
        dht: Dht,
        home: HomeRelay,
        local: LocalEndpoint,
        peers: PeerPool,
        groups: KnockingGroups,
    ) -> None:
        self._context, self._dht, self._home, self._local = context, dht, home, local
        self._peers, self._groups = peers, groups
        self._box = Box(context.secret, anyio.current_time())
        self._visits = Visits(context.secret, context.rng)
        self._boxes = Boxes(dht, peers.own_id)
        self._polled_at, self._is_polling = -inf, False
        self._written = local.addresses()  # Our knocks name these.
        self._news = Bell()
        peers.on_unreachable.connect(self._unreachable)
        peers.on_path.connect(self._path_changed)
        groups.on_change.connect(self._news.ring)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Read and write until cancelled."""
        async with anyio.create_task_group() as tasks:
            task_status.started()
            while True:
                await self._news.wait(deadline=self._advance(tasks) if self._is_on else inf)

    def network_changed(self, change: NetworkChange) -> None:
        """Knock and answer again if that may now reach more."""
        if change & _NEW_PLACE:
            self._boxes.choose_anew()
        if change & _NEW_PLACE or not {*self._local.addresses()} <= {*self._written}:
            self._written = self._local.addresses()
            self._box.moved(anyio.current_time())
            self._visits.moved()
        self._news.ring()

    def fill(self) -> Fill:
        """Return the peers that we seek or have answered, and the knocks that we have not accepted."""
        return {"knock_visits": (len(self._visits), MAX_VISITS), "knocks_held": (len(self._box), MAX_SENDERS)}

    def observable(self) -> Sequence[str]:
        """Say who sees that we read and write boxes."""
        count = len(self.knocked_at())
        return [*[READS_BOX] * self._reads_box(), *[KNOCKS.format(count=count)] * bool(count)]

    def health(self) -> KnockHealth:
        """Return the state of our box, and how many peers we knock at."""
        is_spoiled = self._box.is_spoiled(anyio.current_time())
        return KnockHealth(
            box="unused" if not self._reads_box() else "spoiled" if is_spoiled else "ok",
            knocking_at=len(self.knocked_at()),
        )

    def knocked_at(self) -> list[EndpointId]:
        """Return the absent peers at which we go on knocking."""
        return [one for one in self._visits.knocked_at() if self._is_on and self._wish(one) is Wish.KNOCK]

    def frozen(self) -> list[EndpointId]:
        """Return the absent peers whose box takes no knock."""
        return self._visits.frozen()

    @property
    def _is_on(self) -> bool:
        return self._dht.is_on and not self._context.config.offline

    @property
    def _lacks_relay(self) -> bool:
        return not (self._home.url or self._home.is_choosing)

    def _reads_box(self) -> bool:
        return self._is_on and (self._groups.has_any() or self._awaits_named())

    def _awaits_named(self) -> bool:
        return any(map(self._peers.is_chosen, self._visits.sought()))

    def _may_meet(self, peer: EndpointId) -> bool:
        """Even a node that hides nothing ignores strangers, who could aim its dials at any address."""
        return self._peers.exposure.qualifies(peer) and not self._peers.reputation.refuses(peer)

    def _wish(self, peer: EndpointId) -> Wish:
        if not self._may_meet(peer):
            return Wish.NOTHING
        if not (self._peers.is_chosen(peer) or self._groups.seeks(peer)):
            return Wish.ANSWER
        # The inviter may lack a relay, and would never knock at a guest that it does not know.
        return Wish.KNOCK if self._lacks_relay or self._groups.asks(peer) else Wish.WAIT

    def _unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        if not isinstance(error, Refused | LimitReached) and self._wish(peer) in (Wish.WAIT, Wish.KNOCK):
            self._visits.dial_failed(peer)
            self._news.ring()

    def _path_changed(self, peer: EndpointId) -> None:
        if self._peers.connection(peer):
            self._box.met(peer)
            self._visits.met(peer)

    def _advance(self, tasks: TaskGroup) -> float:
        """Start what is due, and return when the next thing is."""
        now = anyio.current_time()
        for knock in self._box.held(self._context.wall_ms()):
            if self._may_meet(knock.sender):
                self._accept(knock, now)
        due, write_at = self._visits.take_due(now, self._wish)
        for peer in due:
            tasks.start_soon(self._write, peer)
        if self._is_polling or not self._reads_box():
            return write_at
        is_resting = self._groups.all_rest() and not self._awaits_named()
        poll_at = self._polled_at + self._box.pause_s(
            now, lacks_relay=self._lacks_relay, is_resting=is_resting
        )
        if now < poll_at:
            return min(write_at, poll_at)
        self._polled_at, self._is_polling = now, True
        tasks.start_soon(self._poll)
        return write_at

    async def _poll(self) -> None:
        for item in await self._boxes.poll(self._box.known_seq):
            for knock in self._box.read(item, anyio.current_time(), self._context.wall_ms()):
                if knock.tag and not self._peers.reputation.refuses(knock.sender):
                    self._groups.hear(knock.sender, knock.tag, knock.hello)
        self._is_polling = False
        self._news.ring()

    def _accept(self, knock: Knock, now: float) -> None:
        peer, peers = knock.sender, self._peers
        self._box.accept(peer, now)
        addresses = worth_a_dial(knock.addresses, self._local.addresses())
        peers.learn(
            PeerHint(peer, tuple(HostPort(*one) for one in addresses)), "rendezvous", found_by="knock"
        )
        self._context.emit(
            PeerFoundEvent(
                endpoint_id=peer.hex(),
                source="dht",
                found_by="knock",
                addresses=[str(one) for one in addresses],
                relay_urls=[],
                topic_id=None,
                request_id=None,
            )
        )
        if peers.connection(peer):
            self._box.met(peer)
            return
        self._visits.answer(knock)
        peers.absences.end(peer)
        peers.want(peer)
        peers.absences.tell(peer)
        for address in addresses:
            peers.absences.nudges.start(address, peer, NUDGE_S)

    async def _write(self, peer: EndpointId) -> None:
        visits = self._visits
        box = await self._boxes.read(peer)  # Meanwhile the DHT also tells us our address.
        wall_ms, wish = self._context.wall_ms(), self._wish(peer)  # A removal may have come meanwhile.
        if wish is Wish.NOTHING or (wish is Wish.ANSWER and not visits.owes_answer(peer)):
            box = visits.withdraw(peer, box, wall_ms)
        else:
            if not visits.turn(peer):
                self._box.hurry(anyio.current_time())
            greeting, is_request = self._groups.greeting(peer, visits.turn(peer)), self._groups.asks(peer)
            box = visits.rewrite(peer, box, wall_ms, self._local.addresses(), greeting, is_request=is_request)
        if box:
            await self._boxes.write(box)
        visits.finish(peer, anyio.current_time())
        self._news.ring()
