"""Composition root: opens the profile, creates the services, runs them and shuts them down in order."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from random import SystemRandom
from typing import Literal

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import HostIdentity
from kukuri_sidecar.net.clock import Instants, wall_ms
from kukuri_sidecar.net.network_watch import watch
from kukuri_sidecar.net.proxies import proxy_for
from kukuri_sidecar.net.quic import QuicConfig, QuicEndpoint
from kukuri_sidecar.net.relay_paths import RelayPaths
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.live import Configured, LiveConfig
from kukuri_sidecar.node.config.lower_layers import (
    binds,
    cannot_bind,
    dht_config,
    gossip_config,
    home_relays,
    quic_limits,
    uses_dht,
)
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.dht.memory import DhtMemory
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.discovery.provider_source import ticket_of
from kukuri_sidecar.node.discovery.sources import SourceContext, wanted_sources
from kukuri_sidecar.node.events import Checked, Emit, NodeInfo
from kukuri_sidecar.node.identity_rotation import begin_anew, hand_over
from kukuri_sidecar.node.insight.insight import Insight, Services
from kukuri_sidecar.node.insight.privacy import Privacy, describe
from kukuri_sidecar.node.peers.bootstrap import bootstrap_peers, dial
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.providers.installed import installed
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.reachability.network_changes import NetworkChangeHandler
from kukuri_sidecar.node.reachability.port_mapping import PortMapping
from kukuri_sidecar.node.reachability.port_rotation import PortRotation
from kukuri_sidecar.node.reachability.udp_monitor import UdpMonitor
from kukuri_sidecar.node.rendezvous.local_network import LocalNetworkRendezvous
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.startup import NodeOptions, StartupState, begin
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.memory import (
    Keeper,
    held_bans,
    held_opinions,
    met_peers,
    resume_bans,
    seen_records,
)
from kukuri_sidecar.node.storage.profile import Profile, default_data_dir
from kukuri_sidecar.node.switchable_service import SwitchableService
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.bandwidth import Bandwidth
from kukuri_sidecar.node.topics.envelopes import Envelopes
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey

CLOSE_GRACE_S = 0.5  # part of the shutdown deadline reserved for sending the close frames


@dataclass(frozen=True, slots=True)
class ShutdownReport:
    """Result of a shutdown; ``graceful`` means that peers acknowledged everything within the deadline."""

    graceful: bool
    left_topics: int
    closed_connections: int
    unsent_messages: int


class Node:
    """One endpoint with its topics. ``open`` uses only the disk, ``run`` the network."""

    def __init__(self, beginning: StartupState, emit: Emit) -> None:
        secret, settings = beginning.secret, beginning.settings
        self.endpoint_id: EndpointId = secret.endpoint_id
        self.settings = settings
        self.opened = beginning.opened
        self._beginning = beginning
        self._profile = beginning.profile
        self._is_restored = False  # whether the topics of the last run have been joined again
        self._emit = emit
        config, rng = settings.config, SystemRandom()
        self._timer_queue = TimerQueue()
        self._book = beginning.book
        self.peers = PeerPool(
            own_id=self.endpoint_id,
            alpn=GOSSIP_ALPN,
            config=config,
            book=self._book,
            timer_queue=self._timer_queue,
            emit=emit,
            rng=rng,
            wall_ms=wall_ms,
        )
        self._dht = Dht(
            config=dht_config(config),
            bootstrap=config.dht.bootstrap_nodes,
            timer_queue=self._timer_queue,
            rng=rng,
            send=lambda datagrams: self._endpoint.send_datagrams(datagrams),
            on_public_address=lambda: self._network_changes.look(),
            saved=beginning.dht,
        )
        self._dht_switch = SwitchableService(self._run_dht, is_on=uses_dht(config))
        self._relays = RelayPaths(
            secret,
            rng,
            receive=lambda batch: self._endpoint.relayed(batch),
            proxy_for=lambda url: proxy_for(url, self.config.net.proxy_url, os.environ),
            token_for=lambda url: self.config.relay.token if url in self.config.relay.urls else None,
            changed=lambda: self._home.tell(),
        )
        self._relays.is_on = config.relay.mode != "disabled"
        self._home = HomeRelay(self._relays, lambda: self._network_changes.look())
        self._home.configure(home_relays(config))
        self._endpoint = QuicEndpoint(
            secret,
            QuicConfig(*binds(config), quic_limits(config)),
            alpns=[GOSSIP_ALPN],
            accept=self.peers.accepted,
            rng=rng,
            other_datagrams=self._dht.datagrams,
            relays=self._relays,
            moved=self.peers.moved,
            noted=self.peers.noted,
        )
        self._place = LocalEndpoint(self.endpoint_id, settings, self._endpoint, self._dht, self._home)
        nearby = LocalNetworkRendezvous(self.endpoint_id, self.peers, self._timer_queue)
        self.providers = ProviderRegistry()
        self._rendezvous = Rendezvous(
            identity=secret,
            dht=self._dht if uses_dht(config) else None,
            nearby=nearby,
            providers=self.providers,
            own_ticket=lambda: ticket_of(self.endpoint_id, self._place.data(self.config.publish.provider)),
            peers=self.peers,
            own_addresses=self._place.addresses,
            port=self._place.port,
            emit=emit,
            rng=rng,
            wall_ms=wall_ms,
        )
        self._freshness = beginning.freshness
        tallies = {source: Tally() for source in ("dns", "pkarr", "local")}
        self._source_context = SourceContext(
            identity=secret,
            dht=self._dht,
            providers=self.providers,
            freshness=self._freshness,
            own_addresses=self._place.addresses,
            nearby=nearby,
            timer_queue=self._timer_queue,
            tallies=tallies,
            emit=emit,
            rng=rng,
            wall_ms=wall_ms,
        )
        self.discovery = Discovery(self._place.data, emit=emit, rng=rng, instants=Instants(wall_ms))
        self.refresh_sources()
        self.providers.on_change = self.refresh_sources
        self.peers.admission.desk = self.providers
        self.topics = Topics(
            own_id=self.endpoint_id,
            core_config=gossip_config(config),
            config=config,
            peers=self.peers,
            timer_queue=self._timer_queue,
            emit=emit,
            rng=rng,
            wall_ms=wall_ms,
            bootstrap=bootstrap_peers(config),
            envelopes=Envelopes(secret, rng, wall_ms),
            bandwidth=Bandwidth(config.bandwidth, self._endpoint.carried),
            rendezvous=self._rendezvous,
        )
        swarm = self.topics.swarm
        self._udp = UdpMonitor(
            own_id=self.endpoint_id,
            endpoint=self._endpoint,
            dht=self._dht,
            relays=self._relays,
            discovery=self.discovery,
            tallies=tallies,
            timer_queue=self._timer_queue,
            changed=lambda: self._network_changes.look(),
            returned=lambda: self._network_changes.udp_returned(),
        )
        self._mapping = PortMapping(
            lambda: self._endpoint.bound,
            rng,
            lambda: self._network_changes.look(),
            is_on=config.net.port_mapping,
        )
        self._place.mapped = lambda: self._mapping.external
        self._place.is_udp_blocked = lambda: self._udp.is_blocked
        self.peers.wire(
            self._endpoint,
            swarm.user_for,
            swarm.unreachable,
            self.topics.topics_of,
            self.discovery,
            self._place.addresses,
            self._udp.explain,
        )
        self.peers.opinions.restore(beginning.opinions.items())
        self.peers.on_opinion = lambda: swarm.apply_reputation(self.peers.reputation)
        memory = beginning.files
        peers, records = partial(met_peers, self._book, self.peers), partial(seen_records, self._freshness)
        opinions = partial(held_opinions, self.peers.opinions)
        bans = partial(held_bans, self.peers.reputation, wall_ms)
        self._keeper = (
            Keeper(memory, self.topics.remembered, peers, records, opinions, bans) if memory else None
        )
        self._dht_memory = DhtMemory(memory, config.dht.bootstrap_nodes) if memory else None
        self._network_changes = NetworkChangeHandler(
            settings=settings,
            place=self._place,
            relays=self._relays,
            home=self._home,
            dht=self._dht,
            rendezvous=self._rendezvous,
            discovery=self.discovery,
            peers=self.peers,
            topics=self.topics,
            udp=self._udp,
            mapping=self._mapping,
            emit=emit,
        )
        self._port_rotation = PortRotation(config, rng, self._change_port)
        self._live_config = LiveConfig(
            settings=settings,
            endpoint=self._endpoint,
            relays=self._relays,
            home=self._home,
            dht=self._dht,
            dht_switch=self._dht_switch,
            rendezvous=self._rendezvous,
            discovery=self.discovery,
            refresh_sources=self.refresh_sources,
            peers=self.peers,
            topics=self.topics,
            lookout=self._network_changes,
            port_rotation=self._port_rotation,
            mapping=self._mapping,
            keeper=self._keeper,
            dht_memory=self._dht_memory,
        )
        self._live_config.remember(config)
        self._services = Services(
            settings=settings,
            endpoint=self._endpoint,
            dht=self._dht,
            home=self._home,
            tallies=tallies,
            discovery=self.discovery,
            rendezvous=self._rendezvous,
            book=self._book,
            peers=self.peers,
            topics=self.topics,
            profile=beginning.profile,
            bounded=(
                self.peers,
                self.peers.reputation,
                self.topics,
                self._endpoint,
                self._relays,
                self._dht,
                self._book,
                self.providers,
                self._freshness,
            ),
            online=self._place.online,
            udp=self._udp,
            mapping=self._mapping,
        )
        self.insight = Insight(self._services, emit, wall_ms, self._udp.look)
        self._changing = anyio.Lock()  # serialises changes of configuration and identity

    @classmethod
    async def open(cls, options: NodeOptions, emit: Emit) -> Node:
        """Open the profile, load the identity and check the configuration. Opens no socket.

        Raises InvalidConfig, ProfileInUse, IdentityCorrupt or StorageError; the profile is then released
        again.
        """
        if options.ephemeral:
            return cls(begin(options, None), emit)
        path = options.data_dir or default_data_dir()
        profile = await anyio.to_thread.run_sync(Profile.open, path)
        try:
            return await anyio.to_thread.run_sync(lambda: cls(begin(options, profile), emit))
        except BaseException:
            profile.close()
            raise

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Bind the sockets, then serve until cancelled. ``task_status`` is started once the node serves.

        Raises InvalidConfig when an address cannot be bound.
        """
        try:
            async with anyio.create_task_group() as tasks:
                try:
                    await tasks.start(self._endpoint.run)
                except OSError as exc:
                    raise cannot_bind(exc) from exc
                await tasks.start(self._timer_queue.run)
                await tasks.start(self._relays.run)
                await tasks.start(self.peers.run)
                resume_bans(self._beginning.bans, self.peers.reputation, wall_ms)
                self.peers.on_opinion()
                self._network_changes.look()
                await tasks.start(self._dht_switch.run)
                await tasks.start(self._rendezvous.run)
                await tasks.start(self.discovery.run)
                await tasks.start(self._home.run)
                tasks.start_soon(watch, self._network_changes.look, wall_ms)
                tasks.start_soon(self._run_plugins)
                tasks.start_soon(self._udp.run)
                tasks.start_soon(self._mapping.run)
                tasks.start_soon(self.insight.run)
                tasks.start_soon(self._port_rotation.run)
                dial(self.peers, bootstrap_peers(self.config))
                self.peers.keep(self._beginning.kept)
                for endpoint_id in self._beginning.wanted:
                    self.peers.want(endpoint_id, for_host=True)
                for topic in self._beginning.topics:
                    is_kept = topic.topic_id not in self._beginning.transient_topics
                    await self.topics.restore(topic, remember=is_kept)
                self._is_restored = True
                if self._keeper:
                    tasks.start_soon(self._keeper.run)
                if self._dht_memory:
                    tasks.start_soon(self._dht_memory.run, self._dht.saved)
                task_status.started()
        finally:
            if self._profile:
                self._profile.close()

    @property
    def config(self) -> Config:
        """The current configuration."""
        return self.settings.config

    async def configure(self, patch: Layer, *, persist: bool = False, dry_run: bool = False) -> Configured:
        """Apply a configuration patch while the node runs: all of it or, after an error, nothing.

        Raises InvalidConfig (also for an address that cannot be bound), EnvLocked and StorageError.
        """
        async with self._changing:
            return await self._live_config.configure(patch, persist=persist, dry_run=dry_run)

    async def _change_port(self) -> None:
        async with self._changing:
            await self._live_config.change_port()

    async def _run_dht(self, *, task_status: TaskStatus[None]) -> None:
        await self._dht.run(self._endpoint.bound, task_status=task_status)

    def require_own_key(self) -> None:
        """Raise HostIdentity if the host supplied the key, because only the host can change it then."""
        if self.opened.identity == "host":
            raise HostIdentity("the host gave the key: start a new process with another one")

    async def find_key(self, pow_bits: int) -> SecretKey:
        """Return a new key whose endpoint id has at least ``pow_bits`` of proof of work.

        The search stops when the call is cancelled. Raises HostIdentity as ``require_own_key`` does.
        """
        self.require_own_key()
        search = identity.KeySearch(pow_bits)
        if not pow_bits:
            return search.run()  # without a thread: the next request must already meet the new node
        try:
            return await anyio.to_thread.run_sync(search.run, abandon_on_cancel=True)
        finally:
            search.is_over = True

    async def rotate_identity(self, secret: SecretKey, deadline_s: float) -> Node:
        """Shut this node down and return its successor with another identity; the caller has to ``run`` it.

        The successor keeps topics, opinions, known addresses, providers and configuration. Neighbours see one
        peer leave and an unknown one join. Raises HostIdentity, and StorageError when the new key cannot be
        written; nothing has changed then.
        """
        self.require_own_key()
        async with self._changing:
            await anyio.to_thread.run_sync(identity.replace, self._profile, secret)
            ours = replace(self._beginning, profile=self._profile)
            heirs = begin_anew(ours, secret, self.topics, self.peers, self._dht)
            await self.shutdown(deadline_s)
        heir = Node(hand_over(heirs, self.peers), self._emit)
        self._profile = None  # the successor closes it
        heir.providers.adopt(self.providers)
        return heir

    async def shutdown(self, deadline_s: float) -> ShutdownReport:
        """Leave the topics, wait for acknowledgements, close the connections; at most ``deadline_s``."""
        deadline = anyio.current_time() + deadline_s
        if self._keeper and self._is_restored:  # else an incomplete list would replace the saved topics
            await self._keeper.save()
            self._keeper.is_on = False  # the topics are left below, but must stay in the saved state
        if self._dht_memory:
            await self._dht_memory.save(self._dht.saved)
        self._mapping.close()  # the router is told while the topics are left
        unsent = sum(self.topics.queued_messages)
        closed = len(list(self._endpoint.connections))  # now: some close as soon as their topic is left
        left = self.topics.leave_all()
        with anyio.CancelScope(deadline=deadline - CLOSE_GRACE_S):
            await self.topics.swarm.wait_acknowledged()
        graceful = self.topics.swarm.backlog_bytes == 0
        await self._endpoint.close_all(0, "", max(0.0, deadline - anyio.current_time()))
        return ShutdownReport(graceful, left, closed, unsent)

    def info(self) -> NodeInfo:
        """Return identity, addresses and online state."""
        return self._place.info()

    def ticket(
        self, kind: Literal["iroh", "address"], include: Literal["all", "direct", "relay"]
    ) -> tuple[str | None, str | None]:
        """Return (ticket, None), or (None, reason) when no dialable address of the wanted kind is known."""
        return self._place.ticket(kind, include)

    def privacy(self) -> Privacy:
        """Return what the node currently discloses, and to whom."""
        dht = self._dht if uses_dht(self.config) else None
        is_hidden = self.config.relay.mode == "only"
        return describe(
            self.discovery,
            dht,
            self._relays,
            self._mapping,
            self._rendezvous,
            self.topics,
            is_hidden=is_hidden,
        )

    async def diagnose(
        self,
        wanted: Sequence[str] | None,
        *,
        timeout_s: float,
        request_id: str | int | None,
        with_report: bool,
    ) -> tuple[list[Checked], str | None]:
        """Run the diagnostic checks, the likeliest cause first; each result is emitted as an event at once.

        ``wanted`` None runs every check. The returned report is a text without private data.
        """
        from kukuri_sidecar.node.diagnostics.examination import examine

        return await examine(
            self.endpoint_id,
            self._services,
            self.insight,
            self._emit,
            wanted=wanted,
            timeout_s=timeout_s,
            request_id=request_id,
            with_report=with_report,
        )

    def refresh_sources(self) -> None:
        """Start, stop or replace discovery sources as configured; unchanged sources keep running."""
        self.discovery.use(wanted_sources(self.config, self._source_context))

    async def _run_plugins(self) -> None:
        if entries := await anyio.to_thread.run_sync(installed):
            from kukuri_sidecar.node.providers.plugins import run_plugins

            await run_plugins(entries, self.providers, self.endpoint_id)
