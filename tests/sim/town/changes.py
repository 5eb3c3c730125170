"""Stories in which a node's network and settings change at random moments, also during a write or a dial."""

from asyncio import sleep
from contextlib import suppress
from functools import partial
from math import inf

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.relay_paths import IDLE_S
from sim.town.host import NO_SERVERS
from sim.town.streams import seconds_until
from sim.town.watched_servers import DHT, PKARRS, RELAYS, WatchedServers

# A move is noticed within 5 s, a write that it has cut off takes 10 s to fail, and the next may be refused.
RECORD_S = 30.0
DIAL_S = 5.0
SILENT_S = 1.0
POLICIES = ("auto", "none", "relay", "direct", "all", "all")


class Story:
    """Ada's node, and a diary of its changes for the message of a failure."""

    def __init__(self, town, servers, ada):
        self.town, self.servers, self.ada, self.rng = town, servers, ada, town.rng
        self.diary, self.calls = [], 0
        self.off = {}  # By server: from when nothing may go there.
        self.dialling = Bell()
        ada.on_event = lambda event: getattr(event, "state", None) == "connecting" and self.dialling.ring()

    @property
    def config(self):
        return self.ada.sidecar.node.context.config

    def tell(self, what):
        self.diary.append(f"{self.town.now:.2f} {what}")

    def require(self, is_true, what):
        assert is_true, "\n".join([f"{self.town.now:.2f} {what}, after:", *self.diary[-12:]])

    async def a_moment(self, *bells):
        """Wait for a random time, or until one of the operations has begun."""
        if bell := self.rng.choice([None, *bells]):
            await bell.next(deadline=anyio.current_time() + 3)
            await sleep(self.rng.uniform(0, 0.04))
        else:
            await sleep(self.rng.choice((0.1, 1, 6)) * self.rng.random())

    async def set(self, **patch):
        self.judge_silence()
        self.tell(patch)
        await self.ada.call("config.set", patch=patch)
        config = self.config
        is_on = {DHT: config.enable_dht and config.relay.mode != "only"}
        is_on |= {url: config.enable_pkarr and url in config.pkarr.relays for url in PKARRS}
        is_on |= {url: config.relay.mode != "disabled" and url in config.relay.urls for url in RELAYS}
        for server, is_used in is_on.items():
            # Peers may still use a relay that is only struck from the list, so it is left once it is idle.
            may_linger = server in RELAYS and config.relay.mode in ("fallback", "prefer")
            if is_used or (may_linger and self.off.get(server, inf) < self.town.now + SILENT_S):
                self.off.pop(server, None)
            if not is_used:
                since = self.town.now + (2 * IDLE_S if may_linger else SILENT_S)
                self.off[server] = min(self.off.get(server, inf), since)

    def judge_silence(self):
        sent, self.servers.sent = self.servers.sent, []
        for at, laptop, server in sent:
            is_late = laptop is self.ada and at > self.off.get(server, inf)
            self.require(not is_late, f"{server} is switched off, but got something at {at:.2f}")

    def call_aside(self, method, **params):
        """Begin a call that may fail, but must end."""

        async def call():
            with suppress(SidecarError):
                await self.ada.call(method, **params)
            self.calls -= 1

        self.tell(method)
        self.calls += 1
        self.town.tasks.start_soon(call)

    def some(self, urls):
        return self.rng.sample(urls, self.rng.choice((0, 1, 1, 1, 2, 2)))


class Records(Story):
    async def change(self):
        rng = self.rng
        match rng.choice(
            ("move", "advertise") * 3 + ("relays", "mode", "pkarrs", "source", "policy", "call")
        ):
            case "move":
                self.tell("move")
                self.ada.move()
            case "advertise":
                await self.set(net={"advertise": [f"13.0.0.{rng.randrange(1, 4)}:4000"]})
            case "relays":
                await self.set(relay={"urls": self.some(RELAYS)})
            case "mode":
                await self.set(relay={"mode": rng.choice(("disabled", "fallback", "prefer"))})
            case "pkarrs":
                await self.set(pkarr={"relays": self.some(PKARRS)})
            case "source":
                name = rng.choice(("enable_dht", "enable_pkarr"))
                await self.set(**{name: not getattr(self.config, name)})
            case "policy":
                await self.set(publish={rng.choice(("dht", "dns_pkarr")): rng.choice(POLICIES)})
            case "call" if rng.random() < 0.5:
                self.call_aside("discovery.publish")
            case "call":
                self.call_aside("peer.connect", peer=self.town.laptop().id)

    def faults(self):
        """Compare each record with the settings and the network, not with what the node believes."""
        config, ada = self.config, self.ada
        policies = {DHT: config.publish.dht} if config.enable_dht else {}
        policies |= dict.fromkeys(
            config.pkarr.relays if config.enable_pkarr else (), config.publish.dns_pkarr
        )
        relays = config.relay.urls if config.relay.mode != "disabled" else []
        home = (ada.sidecar.node.local.status().relay_url,) if relays else ()
        if not set(home) <= set(relays):
            yield f"the home relay is {home}"
        port = ada.sidecar.node.local.port()
        own = {f"{ada.ip}:{port}", *config.net.advertise}
        for server, policy in policies.items():
            record = self.servers.record(server, ada)
            shown = set(map(str, record.addresses))
            if policy in ("direct", "all") or (policy == "auto" and not relays):
                is_right = own <= shown <= own | {f"{ada.router.ip}:{port}"}
            else:
                is_right = not shown
            if not is_right or record.relay_urls != (home if policy in ("auto", "relay", "all") else ()):
                yield f"{server} shows {record}"
        if self.calls:
            yield "a call has no answer"

    async def judge(self):
        await sleep(RECORD_S)
        self.require(not (faults := list(self.faults())), faults)
        self.require(not self.servers.wasted, f"a dead connection got {self.servers.wasted}")
        self.judge_silence()


async def records_follow(town, rounds):
    """Soon after the last change, each record shows the present, and unused servers get nothing."""
    with WatchedServers(town) as servers:
        config = {"publish": {"dht": "all", "dns_pkarr": "all"}}
        story = Records(town, servers, await town.laptop(config).start())
        for _ in range(rounds):
            await story.set(enable_dht=True, enable_pkarr=True)
            for _ in range(town.rng.randint(2, 5)):
                await story.a_moment(*servers.writing.values())
                await story.change()
            await story.judge()


class Dials(Story):
    def __init__(self, town, servers, ada, friends):
        super().__init__(town, servers, ada)
        self.friends, self.entries = friends, {}

    async def enter(self, friend, entry):
        self.entries[friend] = entry
        await self.set(bootstrap_peers=[entry for entry in self.entries.values() if entry])

    async def correct(self, friend):
        """Name the friend's address or, if relays are on, perhaps only its relay."""
        by_relay = self.config.relay.mode != "disabled" and self.rng.random() < 0.5
        await friend.sidecar.node.local.settled()
        ticket = await friend.call("node.ticket", include="relay" if by_relay else "direct")
        if ticket["ticket"] == self.entries.get(friend):  # An entry that stays is not dialled again.
            await self.enter(friend, None)
        await self.enter(friend, ticket["ticket"])

    async def change(self):
        rng, friend = self.rng, self.rng.choice(self.friends)
        match rng.choice(("mistype", "mistype", "id", "remove", "correct", "relays", "mode", "source")):
            case "mistype":
                await self.enter(friend, f"{friend.id}@12.200.0.{rng.randrange(1, 4)}:4000")
            case "id":
                await self.enter(friend, friend.id)
            case "remove":
                await self.enter(friend, None)
            case "correct":
                await self.correct(friend)
            case "relays":
                await self.set(relay={"urls": self.some(RELAYS)})
            case "mode":
                await self.set(relay={"mode": rng.choice(("disabled", "fallback", "prefer"))})
            case "source":
                await self.set(enable_pkarr=not self.config.enable_pkarr)

    async def relocate(self, friend):
        """Bring a friend back at another address and relay."""
        self.tell(f"{friend.id[:8]} relocates")
        await friend.quit()
        friend.move()
        friend.config["relay"] = {
            "urls": [url for url in RELAYS if url not in friend.config["relay"]["urls"]]
        }
        await friend.start()

    def is_connected(self, friend):
        return any(one.peer.hex() == self.ada.id for one in friend.sidecar.node.endpoint.connections)


async def dials_follow(town, rounds):
    """Soon after its entry is right, a bootstrap peer is connected, whatever was being dialled then."""
    with WatchedServers(town) as servers:
        config = NO_SERVERS | {"relay": {"urls": [RELAYS[0]]}}
        friends = [await town.laptop(config, router="none").start() for _ in range(2)]
        story = Dials(town, servers, await town.laptop({"enable_dht": False}).start(), friends)
        for _ in range(rounds):
            await story.relocate(friend := town.rng.choice(friends))
            for _ in range(town.rng.randint(1, 5)):
                await story.change()
                await story.a_moment(story.dialling)
            await story.correct(friend)
            # A connection to the old place gets three round trips to answer, whose estimate can be long.
            rtts_s = [one.rtt_s or 0 for one in story.ada.sidecar.node.endpoint.connections]
            patience_s = DIAL_S + 3 * max(rtts_s, default=0)
            waited_s = await seconds_until(town, partial(story.is_connected, friend), patience_s)
            story.require(waited_s < inf, f"{friend.id[:8]} is not connected")
            story.judge_silence()
