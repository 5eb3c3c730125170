"""Relays that die, hang and restart under a chat."""

from asyncio import sleep
from bisect import bisect_left
from contextlib import asynccontextmanager, suppress
from math import inf

import anyio

from sim.town.loop import RUNNING
from sim.town.servers import HTTP_HEAD_BYTES, PKARR_RELAY, RELAY_URL, Relay
from sim.town.system import OURS
from sim.town.tcp import round_trip

SECOND_URL, THIRD_URL = "http://11.0.0.5/", "http://11.0.0.6/"
SETTLE_S = 80.0  # By then a node has left the relays that are not its home.
SAY_S = 0.25


class MortalRelay(Relay):
    """It is "up", "dead" or "hanging"."""

    def __init__(self, town, state):
        super().__init__(town.loop, town.rng)
        self.state, self._rng = state, town.rng
        self.calls, self.logins, self.frames = [], [], []  # The times at which they came.
        self.callers = set()
        self._open = {}

    def kill(self):
        self.state = "dead"
        for connection in self._open:
            connection.arrive(b"")
        self._open.clear()
        super().__init__(self.loop, self._rng)

    def receive(self, connection, message):
        if self.state == "up" and connection in self._open:
            self.frames.append(self.loop.now)
            super().receive(connection, message)

    def _perform(self, effects):
        if self.state != "hanging":  # It would tell the others of a user who has left.
            super()._perform(effects)

    @asynccontextmanager
    async def connect(self, url, process):
        program = process.laptop.program
        await round_trip(process.laptop.router)
        self.calls.append(self.loop.now)
        self.callers.add(process.laptop)
        if self.state == "hanging":
            await anyio.sleep_forever()
        await round_trip(process.laptop.router, HTTP_HEAD_BYTES, HTTP_HEAD_BYTES)
        if self.state == "dead":
            raise program.module("errors").RelayUnavailable(f"{url}: refused", url=url, reason="refused")
        self.logins.append(self.loop.now)
        self._open[connection := self.open(process)] = None
        receive = connection.receive

        async def receive_until_end():
            if b"" in (messages := await receive()):
                raise program.module("net.websocket").WebSocketEnded("closed")
            return messages

        connection.receive = receive_until_end
        try:
            yield connection
        finally:
            if self._open.pop(connection, True) is None:
                self.close(connection)


class Chat:
    """Users of one room, who can reach each other only by relay. All have the first relay as their home."""

    def __init__(self, town, program=OURS):
        self.town, self._program = town, program
        self.relays = {url: MortalRelay(town, "dead") for url in (RELAY_URL, SECOND_URL, THIRD_URL)}
        self.first = self.relays[RELAY_URL]
        town.install(program)
        town._patch.setattr(f"{program.package}.net.relay_link.connect", self._connect)

    def _connect(self, url, *protocols, **options):
        return self.relays[url.removesuffix("relay")].connect(url, RUNNING.get())

    async def gather(self, relays_of_each, *, mode="only", has_pkarr=True):
        town, self.first.state = self.town, "up"
        room = town.new_room()
        for urls in relays_of_each:
            config = {"relay": {"mode": mode, "urls": urls}, "enable_dht": False, "enable_pkarr": has_pkarr}
            laptop = town.laptop(config, router="no UDP", program=self._program)
            await laptop.start()
            await sleep(2)
            self.topic_id = await laptop.join(**room)
            room = await laptop.invite(self.topic_id)
        for relay in self.relays.values():
            relay.state = "up"
        await sleep(SETTLE_S + 15 * town.rng.random())
        return self

    async def restart(self, down_s):
        self.first.kill()
        await self.pause_s(down_s)
        self.first.state = "up"

    async def pause_s(self, patience_s=75.0):
        """Return how long it takes until all hear the first and the last user again, who keep writing."""
        town, began = self.town, self.town.now
        read = {one: len(one.events) for one in town.laptops}
        writers = (town.laptops[0], town.laptops[-1])
        missing = {(one, writer) for one in town.laptops for writer in writers if one is not writer}
        authors, errors = {}, self._program.module("errors")
        while missing:
            if town.now >= began + patience_s:
                return inf
            for writer in writers:
                authors[payload := town.rng.randbytes(8)] = writer
                with suppress(errors.NoNeighbors, errors.RateLimited):
                    await writer.say(self.topic_id, payload)
            await sleep(SAY_S)
            for one in town.laptops:
                news, read[one] = one.events[read[one] :], len(one.events)
                missing -= {(one, authors.get(getattr(event, "payload_b64", None))) for event in news}
        return town.now - began


def peak(times, window_s):
    """Return the most of these sorted times that fall into one window."""
    return max((bisect_left(times, at + window_s) - index for index, at in enumerate(times)), default=0)


async def crowd(town, program, down_s, users=50):
    """Restart the only relay of a room, or with ``down_s`` of ``inf`` kill the first of two."""
    urls = [RELAY_URL, SECOND_URL][: 1 + (down_s == inf)]
    chat = await Chat(town, program).gather([urls] * users)
    town.pkarr.limit(PKARR_RELAY)
    town.pkarr.refusals, requests, exchange = 0, [], town.pkarr.exchange
    town.pkarr.exchange = lambda *request: requests.append(town.now) or exchange(*request)
    for relay in chat.relays.values():
        relay.calls, relay.logins, relay.frames = [], [], []
    began = town.now
    chat.first.kill()
    if down_s < inf:
        await sleep(down_s)
        chat.first.state = "up"
    pause_s = await chat.pause_s()
    await sleep(began + 30 - town.now)
    serving = chat.relays[urls[-1]]
    return {
        "pause_s": round(pause_s, 1),
        "calls": len(chat.first.calls),
        "most calls in 0.1 s": peak(chat.first.calls, 0.1),
        "most logins in 0.1 s": peak(serving.logins, 0.1),
        "most frames in 0.1 s": peak(serving.frames, 0.1),
        "pkarr requests": len(requests),
        "pkarr refusals": town.pkarr.refusals,
    }
