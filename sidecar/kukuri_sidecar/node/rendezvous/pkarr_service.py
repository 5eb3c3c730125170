"""Decides which topics meet at which pkarr relays, and runs a ``RelayRounds`` for each of those relays."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.node.config.chosen import limit_s
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import proxy_of
from kukuri_sidecar.node.config.public_servers import rendezvous_relays
from kukuri_sidecar.node.discovery.pkarr import KEPT_S
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.listings import Listings
from kukuri_sidecar.node.rendezvous.search import TopicSearch
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.rendezvous.pkarr_roster import Progress
    from kukuri_sidecar.node.rendezvous.pkarr_rounds import RelayRounds

HEAD_START_S = 1.0  # Known members and the DHT go first, and the node's start loads nothing of this.
OBSERVABLE = (
    "{relays}: sees which IP addresses share a topic, under a key that changes every 6 h; whoever knows or "
    "guesses the topic's name (and secret) finds our id and our relay there, for about a week"
)


class PkarrRendezvous(Service):
    """The rendezvous over HTTPS, for members who share no DHT."""

    def __init__(
        self,
        context: NodeContext,
        peers: PeerPool,
        home: HomeRelay,
        *,
        is_record_due: Callable[[], bool],
        has_listed_schemes: Callable[[], bool],
    ) -> None:
        self.counters = RendezvousCounters()
        self._context = context
        self._peers = peers
        self._home = home
        self._is_record_due = is_record_due
        self._has_listed_schemes = has_listed_schemes
        self._searches: dict[TopicId, TopicSearch] = {}
        self._routes: dict[str, tuple[str | None, float]] = {}  # URL -> (proxy, timeout in seconds)
        self._rounds: dict[str, RelayRounds] = {}
        self._listings = Listings(context.wall_ms)
        self._is_wanted = anyio.Event()
        self._scope = anyio.CancelScope()
        self.configure(context.config)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Serve the relays from the first join on, and begin again when they or the network change."""
        task_status.started()
        await self._is_wanted.wait()
        while True:
            await anyio.sleep(HEAD_START_S)
            from kukuri_sidecar.node.rendezvous.pkarr_rounds import RelayRounds

            # A relay's budget outlasts changes of the network, and times without any relay.
            self._rounds = {
                url: self._rounds.get(url)
                or RelayRounds(
                    url, self._context, self._peers, self._home, self._is_record_due, self.counters
                )
                for url in self._routes or self._rounds
            }
            for topic_id in self._searches:
                self._update(topic_id, delay_s=0.0)
            async with anyio.create_task_group() as tasks:
                self._scope = tasks.cancel_scope
                for url, route in self._routes.items():
                    tasks.start_soon(self._rounds[url].run, *route)
                await anyio.sleep_forever()

    async def stop(self, deadline: float) -> None:
        """Send no further request."""
        self._routes = {}
        self._scope.cancel()

    def start(self, search: TopicSearch) -> None:
        """Search for the topic's members, if its plan and the configuration allow that."""
        self._searches[search.topic_id] = search
        self._update(search.topic_id)

    def withdraw(self, topic_id: TopicId) -> None:
        """Stop searching. Our entry stays in the roster."""
        self._searches.pop(topic_id, None)
        self._update(topic_id)

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Check that the topic's rosters still lead to a member."""
        for rounds in self._rounds.values():
            rounds.neighbor_down(topic_id, peer)

    @property
    def is_on(self) -> bool:
        """Whether the configuration lets topics meet at a pkarr relay."""
        return bool(self._routes)

    def serves(self, topic_id: TopicId) -> bool:
        """Return whether the topic's members are sought at pkarr relays."""
        search = self._searches.get(topic_id)
        if not (search and search.plan.schemes and self._routes):
            return False
        return search.plan.is_default or self._context.config.rendezvous.pkarr is True

    def leads_to_us(self, topic_id: TopicId) -> bool:
        """Return whether a newcomer would find us or a neighbour at one of the relays."""
        return any(one.leads_to_us(topic_id) for one in self._rounds.values())

    def progress(self, topic_id: TopicId) -> dict[str, Progress]:
        """Return what the search has tried and found, by relay."""
        return {url: found for url, one in self._rounds.items() if (found := one.progress(topic_id))}

    def listed(self, topic_id: TopicId) -> list[EndpointId]:
        """Return the other members that the relays list."""
        return [peer for one in self._rounds.values() for peer in one.listed(topic_id)]

    def configure(self, config: Config) -> None:
        """Apply a changed configuration or system proxy."""
        urls = rendezvous_relays(config, has_listed_schemes=self._has_listed_schemes())
        routes = {url: (proxy_of(config, url), limit_s(config, "pkarr.timeout_ms")) for url in urls}
        if routes != self._routes:
            for topic_id in self._searches:
                self._note_end(topic_id, [url for url in self._routes if url not in routes])
            self._routes = routes
            self._scope.cancel()
        for topic_id in self._searches:
            self._update(topic_id)

    def network_changed(self, change: NetworkChange) -> None:
        """Begin again in a new network, and correct our entries when we have another home relay."""
        if NetworkChange.MOVED in change:
            self._scope.cancel()
        elif NetworkChange.HOME_RELAY in change:
            for rounds in self._rounds.values():
                rounds.relay_changed()

    def observable(self) -> list[str]:
        """Say what the relays learn."""
        is_used = any(map(self.serves, self._searches))
        in_use = [OBSERVABLE.format(relays=", ".join(self._routes))] if is_used else []
        return [*in_use, *self._listings.observable()]

    def _note_end(self, topic_id: TopicId, urls: Collection[str]) -> None:
        for url, progress in self.progress(topic_id).items():
            if url in urls and progress.is_listed:
                self._listings.ended(f"our id and our relay at {url}", KEPT_S)

    def _update(self, topic_id: TopicId, delay_s: float = HEAD_START_S) -> None:
        if self.serves(topic_id):
            self._is_wanted.set()
            for rounds in self._rounds.values():
                rounds.add(self._searches[topic_id], delay_s)
        else:
            self._note_end(topic_id, self._routes)
            for rounds in self._rounds.values():
                rounds.remove(topic_id)
