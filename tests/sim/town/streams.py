"""Each stream delivers exactly what was sent or ends in a reset, and needs a cause for that."""

from asyncio import sleep
from itertools import permutations
from math import inf
from random import Random

from sim.town.town import LOOK_S

OUTAGE_S, FLOWS_S, FOUND_S = 120.0, 10.0, 30.0
PORT = 22


async def seconds_until(town, is_true, most_s=60.0):
    began = town.now
    while not is_true():
        if town.now > began + most_s:
            return inf
        await sleep(LOOK_S)
    return town.now - began


class Stream:
    def __init__(self, caller, listener):
        self.town, self.laptops = caller.town, (caller, listener)
        self.sidecars = (caller.sidecar, listener.sidecar)
        self.ends = []
        self._rng = Random(self.town.now)

    async def open(self, topic_id):
        caller, listener = self.laptops
        if PORT not in listener.sidecar.ports:
            await listener.call("stream.listen", topic_id=topic_id, alpn="ssh", port=PORT)
        listener.sidecar.ports[PORT] = self.ends.append
        forward = await caller.call("stream.forward", topic_id=topic_id, alpn="ssh", peer=listener.id)
        self.ends.append(caller.sidecar.ports[forward["port"]]())
        await seconds_until(self.town, lambda: len(self.ends) == 2 or self.ends[0].ending)
        assert len(self.ends) == 2, "the stream does not open"
        return self

    def write(self, size_bytes=3_000):
        for end in self.ends:
            end.send(self._rng.randbytes(size_bytes))

    def has_delivered(self):
        for one, other in permutations(self.ends):
            assert other.sent.startswith(one.got), "a stream has delivered other bytes than were sent"
            assert one.ending != "end" or one.got == other.sent, "a stream has ended early without a reset"
        return all(one.got == other.sent for one, other in permutations(self.ends))

    def resets(self):
        return sum(end.ending == "reset" for end in self.ends)

    async def flows_after_s(self):
        """Write both ways, and return the seconds until all has arrived."""
        self.write()
        return await seconds_until(self.town, self.has_delivered)

    async def resets_after_s(self):
        return await seconds_until(self.town, lambda: self.resets() == 2)


class Streams:
    """Keeps one stream open in a story's room. The checks return what took how long, and its limit."""

    def __init__(self, town, room, has_relay):
        self._town, self._room, self._has_relay = town, room, has_relay
        self._stream = None
        self._cut_at, self._flowed_s, self._has_cause = inf, None, False
        self._found_at = {}  # By when a laptop that has moved without a relay must be found again.

    def happened(self, laptop, event):
        stream, now = self._stream, self._town.now
        if is_lost := event.endswith(("elsewhere", "moves", "a new address")) and not self._has_relay:
            self._found_at[laptop] = now + FOUND_S
        if stream is None or laptop not in stream.laptops:
            return
        self._has_cause |= now > self._cut_at + OUTAGE_S or is_lost
        self._cut_at = min(self._cut_at, now)
        if not self._is_online():
            stream.write()
        elif not (self._has_cause or self._has_restarted()):
            self._cut_at, self._flowed_s = inf, []

            async def measure():
                self._flowed_s.append(await stream.flows_after_s())

            self._town.tasks.start_soon(measure)

    async def check(self):
        checks, stream = [], self._stream
        if self._flowed_s is not None:
            await seconds_until(self._town, lambda: self._flowed_s, inf)
            checks, self._flowed_s = [("        the stream flows", self._flowed_s[0], FLOWS_S)], None
        elif stream and self._has_restarted() and self._are_neighbors(*stream.laptops):
            checks, self._stream = (
                [("        the stream is reset", await stream.resets_after_s(), FLOWS_S)],
                None,
            )
        elif stream and self._has_cause:
            self._stream = None
        if stream:
            stream.has_delivered()
        if self._stream is None:
            await self._open()
        return checks

    async def finish(self):
        """A removal or a block cuts it."""
        stream, room = self._stream, self._room
        if stream is None or self._cut_at < inf:
            return []
        flowed_s = await stream.flows_after_s()
        one, other = sorted(stream.laptops, key=room.members.index)
        if room.is_group and one is room.members[0]:
            await one.call("group.remove", topic_id=room.topic_id, endpoint_id=other.id)
        else:
            await one.call("peer.set", endpoint_id=other.id, blocked=True)
        return [
            ("the stream still flows", flowed_s, 1),
            ("the stream is cut", await stream.resets_after_s(), 1),
        ]

    async def _open(self):
        if pairs := [pair for pair in permutations(self._room.members, 2) if self._are_neighbors(*pair)]:
            pair, began = self._town.rng.choice(pairs), self._town.now
            try:
                self._stream = await Stream(*pair).open(self._room.topic_id)
            except AssertionError:
                # Neighbours take seconds to notice that one of them has another address.
                if began > (found_at := max(self._found_at.get(one, -inf) for one in pair)):
                    raise
                await sleep(found_at - self._town.now)
                self._stream = await Stream(*pair).open(self._room.topic_id)
            self._cut_at, self._has_cause = inf, False

    def _are_neighbors(self, one, other):
        return one.is_online and other.is_online and other.id in one.neighbors(self._room.topic_id)

    def _is_online(self):
        return all(one.is_online for one in self._stream.laptops)

    def _has_restarted(self):
        return self._stream.sidecars != tuple(one.sidecar for one in self._stream.laptops)
