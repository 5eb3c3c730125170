"""`make sim-live`: cursors and voice in the town, as signals, as messages and as bare QUIC datagrams.

Exits with 1 if a budget is broken. docs/performance.md has the method.
"""

import argparse
import multiprocessing
import sys
from asyncio import sleep
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import permutations
from math import inf
from typing import NamedTuple

import anyio

from bench.rows import Row, quantile, table
from kukuri_sidecar.errors import NoNeighbors, RateLimited
from sim.town.internet import Line
from sim.town.streams import seconds_until
from sim.town.town import run

SIGNALS, MESSAGES, DATAGRAMS = "signals", "keep: false", "bare datagrams"
MOST_BYTES = 1.25  # times those of bare datagrams
DELAY_SLACK_MS = 1.0  # The endpoint's batches fall differently in each run.
MOST_LOST = 0.1  # beside a transfer
MOST_SLOWDOWN = 1.25  # of a file. The cursors themselves take an eighth of the line.
MOST_RECOVERY_S = 1.0

ROUND_TRIPS_S = (0.0, 0.004, 0.01, 0.016, 0.026, 0.034)  # So the members are 22 to 50 ms apart.
SLOW_KBIT, BUFFER_S = 1_000, 0.1
BULK_BYTES, MESSAGE_BYTES = 800_000, 3_200
WARM_S, OUTAGE_S, AFTER_S = 3.0, 8.0, 2.0
BARE = b"\xb0"  # No datagram of a sidecar begins like this.


class Load(NamedTuple):
    name: str
    senders: int
    size_bytes: int
    per_s: int
    key: str | None


CURSORS, VOICE = Load("cursors", 6, 16, 30, "c"), Load("voice", 2, 80, 50, None)


@dataclass(frozen=True)
class Case:
    """Whatever is special happens to the first member."""

    load: Load = CURSORS
    way: str | None = SIGNALS  # With None, no live data is sent.
    members: int = 6
    seconds: float = 10.0
    is_relayed: bool = False
    loss: float = 0.0
    up_kbit: float = inf
    cap_bytes_per_s: int = 0  # `bandwidth.up_bytes_per_s`
    bulk: str | None = None  # "file" or "messages"; the measurement then lasts as long as they take.
    bulk_bytes: int = BULK_BYTES


class Flow(NamedTuple):
    """The fate of the frames between some pairs of members."""

    median_ms: float
    p99_ms: float
    lost: float

    def __str__(self):
        return f"{self.median_ms:.0f} / {self.p99_ms:.0f} ms, {100 * self.lost:.1f} % lost"


class Outcome(NamedTuple):
    everybody: Flow
    from_first: Flow
    among_others: Flow
    up_kbit: float  # of the member who sends most
    seconds: float
    are_last_right: bool


class Party:
    """Members of one room who send each other numbered frames."""

    def __init__(self, town, case):
        self.town, self.case = town, case
        self.topic_id = ""
        self.is_sending = True
        self.sent_at = [[] for _ in range(min(case.load.senders, case.members))]
        # By sender and receiver, when each frame has come, in the order of arrival.
        self.heard = {
            pair: {} for pair in permutations(range(case.members), 2) if pair[0] < len(self.sent_at)
        }

    async def gather(self):
        town, case = self.town, self.case
        config = {"relay": {"mode": "only"}} if case.is_relayed else {}
        capped = config | {"bandwidth": {"up_bytes_per_s": case.cap_bytes_per_s}}
        lines = [Line(round_trip_s=one, buffer_s=BUFFER_S) for one in ROUND_TRIPS_S[: case.members]]
        founder, *guests = [
            await town.laptop(config if town.laptops else capped, line=line).start() for line in lines
        ]
        await sleep(2)
        self.topic_id = await founder.join(**town.new_room())
        for guest in guests:
            await guest.join(**await founder.invite(self.topic_id))
        assert await town.talk([(self.topic_id, town.laptops)]) < inf
        for number, laptop in enumerate(town.laptops):
            await self._listen(number, laptop)
        await sleep(5)
        founder.router.set_line(replace(lines[0], loss=case.loss, up_kbit=case.up_kbit))
        for number in range(len(self.sent_at) if case.way else 0):
            town.tasks.start_soon(self._speak, number, town.rng.random() / case.load.per_s)
        await sleep(WARM_S)
        return self

    def flow(self, since, until, is_counted=lambda _sender, _receiver: True):
        delays_s = [
            heard.get(number, inf) - at
            for (sender, receiver), heard in self.heard.items()
            if is_counted(sender, receiver)
            for number, at in enumerate(self.sent_at[sender])
            if since <= at < until
        ]
        if not (arrived := [1000 * one for one in delays_s if one < inf]):
            return Flow(inf, inf, 1.0)
        return Flow(quantile(arrived, 0.5), quantile(arrived, 0.99), 1 - len(arrived) / len(delays_s))

    async def send_file(self):
        owner, getter = self.town.laptops[:2]
        data, folder = self.town.rng.randbytes(self.case.bulk_bytes), self.town.new_folder()
        (folder / "sent").write_bytes(data)
        ticket = (await owner.call("blob.add", path=str(folder / "sent"), topic_id=self.topic_id))["ticket"]
        await getter.call("blob.get", ticket=ticket, topic_id=self.topic_id, path=str(folder / "got"))
        assert (folder / "got").read_bytes() == data

    async def send_messages(self):
        author, *others = self.town.laptops
        for _ in range(count := self.case.bulk_bytes // MESSAGE_BYTES):
            await author.say(self.topic_id, self.town.rng.randbytes(MESSAGE_BYTES), if_busy="wait")

        def has_all(member):
            return (
                sum(len(getattr(one, "payload_b64", b"")) == MESSAGE_BYTES for one in member.events) >= count
            )

        await seconds_until(self.town, lambda: all(map(has_all, others)), inf)

    async def _listen(self, number, laptop):
        def hear(payload):
            self.heard[payload[1], number].setdefault(int.from_bytes(payload[2:6]), self.town.now)

        def on_event(event):
            payload = getattr(event, "payload_b64", b"")
            if len(payload) == self.case.load.size_bytes:
                laptop.events.pop()
                hear(payload)

        laptop.on_event = on_event
        if self.case.way == SIGNALS:
            await laptop.call("topic.handle", topic_id=self.topic_id, signals=True)
        elif self.case.way == DATAGRAMS:
            endpoint = laptop.sidecar.node._transport.endpoint
            noted = endpoint._noted
            endpoint._noted = lambda by, data: hear(data) if data.startswith(BARE) else noted(by, data)
            for other in self.town.laptops[:number]:
                await laptop.call("peer.connect", peer=other.id)

    async def _speak(self, number, phase_s):
        laptop, load, sent_at = self.town.laptops[number], self.case.load, self.sent_at[number]
        await sleep(phase_s)
        while self.is_sending:
            payload = (BARE + bytes([number]) + len(sent_at).to_bytes(4)).ljust(load.size_bytes, b"\0")
            sent_at.append(self.town.now)
            await self._send(laptop, payload)
            await sleep(1 / load.per_s)

    async def _send(self, laptop, payload):
        if self.case.way == SIGNALS:
            text = b64encode(payload).decode()
            await laptop.call(
                "topic.signal", topic_id=self.topic_id, key=self.case.load.key, payload_b64=text
            )
        elif self.case.way == MESSAGES:
            with suppress(NoNeighbors, RateLimited):
                await laptop.say(self.topic_id, payload, keep=False)
        else:
            with laptop._running():
                for other in self.town.laptops:
                    if other is not laptop:
                        laptop.sidecar.node.peers.connection(bytes.fromhex(other.id)).send_note(payload)


async def steady(town, case):
    party = await Party(town, case).gather()
    began, before = town.now, [one.router.up.offered_bytes for one in town.laptops]
    with anyio.fail_after(300):
        await {"file": party.send_file, "messages": party.send_messages, None: partial(sleep, case.seconds)}[
            case.bulk
        ]()
    ended, party.is_sending = town.now, False
    most = max(one.router.up.offered_bytes - old for one, old in zip(town.laptops, before, strict=True))
    await sleep(AFTER_S)
    return Outcome(
        party.flow(began, ended),
        party.flow(began, ended, lambda sender, _: sender == 0),
        party.flow(began, ended, lambda *pair: 0 not in pair),
        8 * most / 1000 / (ended - began),
        ended - began,
        all(
            list(heard)[-1:] == [len(party.sent_at[sender]) - 1] for (sender, _), heard in party.heard.items()
        ),
    )


async def outage(town, case):
    """Return how many frames over a second old arrive afterwards, and when all have a new one, at worst."""
    party = await Party(town, case).gather()
    router = town.laptops[0].router
    router.is_up = False
    await sleep(OUTAGE_S)
    router.is_up, back_at = True, town.now
    await sleep(case.seconds)
    party.is_sending = False
    stale, fresh_at = 0, back_at
    for (sender, _), heard in party.heard.items():
        times = [(party.sent_at[sender][number], at) for number, at in heard.items()]
        stale = max(stale, sum(at > sent + 1 for sent, at in times))
        fresh_at = max(fresh_at, min((at for sent, at in times if sent >= back_at), default=inf))
    return stale, fresh_at - back_at


def is_like_bare(ours, bare):
    delays = zip(ours.everybody[:2], bare.everybody[:2], strict=True)
    return (
        ours.up_kbit <= MOST_BYTES * bare.up_kbit
        and all(own <= other + DELAY_SLACK_MS for own, other in delays)
        and ours.everybody.lost <= bare.everybody.lost
    )


def ways(seed):
    for load in (CURSORS, VOICE):
        got = {way: run(steady, seed, Case(load, way)) for way in (SIGNALS, DATAGRAMS, MESSAGES)}
        got["signals through a relay"] = run(steady, seed, Case(load, is_relayed=True))
        for way, one in got.items():
            budget = (f"{MOST_BYTES} times bare, no later", is_like_bare(one, got[DATAGRAMS]))
            text = f"{one.everybody}, {one.up_kbit:,.0f} kbit/s"
            yield Row(f"{load.name}: {way}", text, *(budget if way == SIGNALS else ()))


def losses(seed):
    for loss in (0.03, 0.1):
        got = run(steady, seed, Case(loss=loss))
        name = f"{100 * loss:.0f} % loss at one member"
        yield Row(f"{name}: his cursor", str(got.from_first), "all last ones right", got.are_last_right)
        yield Row(f"{name}: the others'", str(got.among_others), "none lost", not got.among_others.lost)


def transfers(seed):
    for name, members, bulk in (
        ("a file", 6, "file"),
        ("messages to one", 2, "messages"),
        ("messages to five", 6, "messages"),
    ):
        case = Case(members=members, up_kbit=SLOW_KBIT, bulk=bulk)
        got, alone = run(steady, seed, case), run(steady, seed, replace(case, way=None))
        lost = got.from_first.lost
        yield Row(f"beside {name}", str(got.from_first), f"{100 * MOST_LOST:.0f} % lost", lost <= MOST_LOST)
        budget = (f"{MOST_SLOWDOWN} times", got.seconds <= MOST_SLOWDOWN * alone.seconds)
        text = f"{got.seconds:.1f} s, alone {alone.seconds:.1f} s"
        yield Row(f"the time for {name}", text, *(budget if bulk == "file" else ()))


def caps(seed):
    for bulk in ("file", "messages"):
        got = run(steady, seed, Case(members=3, cap_bytes_per_s=50_000, bulk=bulk, bulk_bytes=200_000))
        yield Row(f"capped at 400 kbit/s, beside 200 kB: {bulk}", str(got.from_first))


def outages(seed):
    for load, way in ((CURSORS, SIGNALS), (VOICE, SIGNALS), (CURSORS, MESSAGES)):
        stale, fresh_s = run(outage, seed, Case(load, way, seconds=6))
        budget = (f"none, {MOST_RECOVERY_S:.0f} s", not stale and fresh_s <= MOST_RECOVERY_S)
        text = f"{stale} old ones, a new one after {fresh_s:.2f} s"
        yield Row(f"{load.name} after an outage: {way}", text, *(budget if way == SIGNALS else ()))


PARTS = {part.__name__: part for part in (ways, losses, transfers, caps, outages)}


def rows_of(seed, part):
    return list(PARTS[part](seed))


def main():
    parser = argparse.ArgumentParser("sim-live", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    with multiprocessing.get_context("fork").Pool() as pool:
        rows = [row for part in pool.map(partial(rows_of, options.seed), options.only) for row in part]
    print(table(rows))
    return any(row.fails for row in rows)


if __name__ == "__main__":
    sys.exit(main())
