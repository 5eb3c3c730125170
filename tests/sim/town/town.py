"""Runs a story in a new town: ``run(story, seed)`` awaits ``story(town)``."""

import logging
import os
import shutil
import tempfile
from asyncio import sleep
from contextlib import suppress
from functools import wraps
from inspect import Parameter, signature
from logging.handlers import BufferingHandler
from math import inf
from pathlib import Path
from random import Random

import anyio
import pytest

from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from sim.town import system
from sim.town.internet import UNLIMITED, Internet
from sim.town.laptop import Laptop
from sim.town.loop import VirtualLoop
from sim.town.servers import PKARR_URL, RELAY_URL, Dht, Pkarr, Relay
from sim.town.threads import Threads

EPOCH = 83_300  # of the rooms' keys, in January 2027
LOOK_S = 0.25


class Town:
    def __init__(self, loop, seed, patch, folder):
        self.loop, self.rng = loop, Random(seed)
        self.dht, self.relay, self.pkarr = Dht(loop, self.rng), Relay(loop, self.rng), Pkarr(loop)
        self.internet = Internet(loop, self.dht, seed)
        self.names = {}  # IP addresses by host name
        self.laptops = []
        self.tasks = None
        self.threads = Threads(loop)
        self.set_time(3.0)
        self._patch, self._folder, self._programs = patch, folder, []
        system.install_shared(patch, self)

    @property
    def now(self):
        return self.loop.now

    @property
    def unix_s(self):
        return self._began_s + self.now

    def set_time(self, hours):
        """Set all clocks to so many hours after a change of the rooms' keys."""
        self._began_s = EPOCH * EPOCH_S + 3600 * hours - self.now

    def skip_days(self, days):
        """Move all wall clocks ahead. A laptop that runs takes that for a sleep."""
        self._began_s += 86_400 * days

    def install(self, program):
        """Give a version the town's sockets and clocks in place of the real ones."""
        if program not in self._programs:
            self._programs.append(program)
            system.install(self._patch, self, program)

    def laptop(self, config=None, *, router="cone", line=UNLIMITED, ahead_s=0.0, program=system.OURS):
        """``config`` changes the defaults, in which only the servers are the town's."""
        self.install(program)
        self.laptops.append(laptop := Laptop(self, program, self.config(config), router, ahead_s))
        laptop.router.set_line(line)
        return laptop

    def config(self, changes):
        merged = {
            "enable_dns": False,
            "enable_local": False,
            "relay": {"urls": [RELAY_URL]},
            "pkarr": {"relays": [PKARR_URL]},
            "dht": {"bootstrap_nodes": self.dht.bootstrap},
            "net": {"port_mapping": False, "bind_v6": None},
        }
        for name, value in (changes or {}).items():
            merged[name] = merged.get(name, {}) | value if isinstance(value, dict) else value
        return merged

    def new_room(self):
        """Return the params that join a new private room."""
        return {"key_hex": self.rng.randbytes(32).hex()}

    def new_folder(self):
        return Path(tempfile.mkdtemp(dir=self._folder))

    async def talk(self, parties, patience_s=120.0):
        """Return the seconds until each member of each party has a new message of all others, or ``inf``.

        ``parties`` has pairs of a topic's id and laptops. Nobody writes until neighbours connect a party,
        because a message would itself mend a split.
        """
        began, waiting = self.now, [_Party(*party) for party in parties if len(party[1]) > 1]
        while waiting := [party for party in waiting if not party.has_talked()]:
            if self.now > began + patience_s:
                return inf
            for party in waiting:
                await party.speak(self)
            await sleep(LOOK_S)
        return self.now - began


class _Party:
    REPEAT_S = 1.0

    def __init__(self, topic_id, members):
        self._topic_id, self._members = topic_id, {one.id: one for one in members}
        self._read = {one.id: len(one.events) for one in members}
        self._missing = {one.id: self._members.keys() - {one.id} for one in members}
        self._authors = {}  # by payload
        self._spoke_at = -inf

    def has_talked(self):
        for name, member in self._members.items():
            news, self._read[name] = member.events[self._read[name] :], len(member.events)
            self._missing[name] -= {self._authors.get(getattr(event, "payload_b64", None)) for event in news}
        return not any(self._missing.values())

    async def speak(self, town):
        if town.now >= self._spoke_at + self.REPEAT_S and self._is_connected():
            self._spoke_at = town.now
            for name in sorted(set().union(*self._missing.values())):
                member, payload = self._members[name], town.rng.randbytes(8)
                self._authors[payload] = name
                errors = member.program.module("errors")
                with suppress(errors.NoNeighbors, errors.RateLimited):
                    await member.say(self._topic_id, payload)

    def _is_connected(self):
        neighbors = {name: member.neighbors(self._topic_id) for name, member in self._members.items()}
        reached = [next(iter(neighbors))]
        for name in reached:
            reached += [
                one for one in neighbors[name] if one not in reached and name in neighbors.get(one, ())
            ]
        return len(reached) == len(neighbors)


def memory_disk():
    """Return a folder in which files are cheaper than on a disk, if there is one with enough room."""
    folder = "/dev/shm"  # noqa: S108
    return folder if os.access(folder, os.W_OK) and shutil.disk_usage(folder).free > 4 << 30 else None


def run(story, seed, *arguments):
    """Return what ``story(town, *arguments)`` returns. An error in a log or a thread's fault fails it."""
    loop, errors = VirtualLoop(), BufferingHandler(capacity=1 << 20)
    errors.setLevel(logging.ERROR)

    async def main():
        async with anyio.create_task_group() as town.tasks:
            try:
                return await story(town, *arguments)
            finally:
                for laptop in town.laptops:
                    if laptop.sidecar and laptop.sidecar.node:
                        with anyio.CancelScope(shield=True):
                            laptop.sidecar.is_killed = True
                            loop.resume(laptop.sidecar)
                            await laptop.quit()

    logging.root.addHandler(errors)
    try:
        with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(dir=memory_disk()) as folder:
            town = Town(loop, seed, patch, folder)
            try:
                result = anyio.run(main, backend_options={"loop_factory": lambda: loop})
            finally:  # Or its warning would fail a later test.
                town.pkarr.store.close()
    finally:
        logging.root.removeHandler(errors)
    assert not town.threads.faults, "\n".join(f"{what}: {by}" for what, by in town.threads.faults.items())
    assert not errors.buffer, [errors.format(record) for record in errors.buffer[:3]]
    return result


def in_town(test):
    """Run an async test in a new town, which it gets as its first argument."""

    @wraps(test)
    def plain(seed, **arguments):
        run(lambda town: test(town, **arguments), seed)

    _, *others = signature(test).parameters.values()
    plain.__signature__ = signature(test).replace(
        parameters=[Parameter("seed", Parameter.POSITIONAL_OR_KEYWORD), *others]
    )
    return plain
