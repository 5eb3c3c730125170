"""Runs `serve keeper` on a laptop: all of it but the command line, the signals and the line of JSON."""

import os
from asyncio import sleep
from contextlib import asynccontextmanager
from io import BytesIO
from types import SimpleNamespace

from kukuri_sidecar.assembly.servers.enrolled import Terms
from kukuri_sidecar.assembly.servers.keeper import Keeper, check_overrides, named
from kukuri_sidecar.serve import _follow_changes, _say
from kukuri_sidecar.terminal.keeper_authors import GivenAuthors
from kukuri_sidecar.terminal.keeper_options import DEFAULTS
from kukuri_sidecar.terminal.keeper_topics import POLL_S, GivenTopics
from sim.town.host import machine


class Served:
    """A keeper as its operator knows it: by the file of invitations and by what it says."""

    def __init__(self, laptop):
        self.laptop, self.endpoint_id = laptop, laptop.id
        self.file = laptop.town.new_folder() / "invitations"
        self._logs = SimpleNamespace(stderr=BytesIO())
        self._unwatched = None  # Looking at the file costs CPU time, so that begins with its first change.

    @property
    def address(self):
        return f"{self.endpoint_id}@{self.laptop.sidecar.node.local.addresses()[0]}"

    @property
    def topic_ids(self):
        return [one.hex() for one in self._keeper.topic_ids]

    @property
    def said(self):
        return self._logs.stderr.getvalue().decode()

    async def give(self, *lines):
        """Rewrite the file, and wait until the keeper has read it."""
        self._write(lines)
        given, self._unwatched = self._unwatched, None
        if given:
            with self.laptop._running():
                self.laptop.sidecar.tasks.start_soon(_follow_changes, self._keeper, given, self._logs)
        await sleep(3 * POLL_S)

    def _write(self, lines):
        self.file.write_text("\n".join(lines))
        os.utime(self.file, (self.laptop.unix_s,) * 2)  # The real clock may not have moved.

    def _say(self, text):
        _say(self._logs, text)

    async def _begin(self, lines, topics, authors, files_bytes, terms, lower, overrides):
        check_overrides(overrides)
        self._write(lines)
        given, sidecar = GivenTopics(str(self.file), [*map(named, topics)]), self.laptop.sidecar
        self._keeper = Keeper(sidecar.node, overrides, files_bytes, self._say)
        self.authors = authors
        authors.apply(sidecar.node.peers.authors)
        sidecar.tasks.start_soon(authors.follow, sidecar.node.peers.authors, self._say)
        problems = await self._keeper.start(given.topics, terms, lower)
        for problem in (*self._keeper.warnings, *given.problems, *problems):
            self._say(problem)
        self._unwatched = given


async def serve(
    laptop,
    *lines,
    topics=(),
    files_bytes=None,
    enrol=False,
    quota=None,
    total=None,
    expire=None,
    lower=None,
    refuse=None,
    favour=None,
    **overrides,
):
    """Start a laptop as the keeper of these invitations, until it quits or is killed. Raises InvalidConfig.

    ``topics`` is `--topic`, ``files_bytes`` is `--files`, and ``overrides`` are options such as `--hours`.
    ``lower`` has the values of `--lower-quota` and the like, as in ``{"quota": 1024}``.
    """
    laptop.options = {"defaults": DEFAULTS, "is_server": True} | laptop.options
    served = Served(await laptop.start())
    with laptop._running():
        authors, terms = GivenAuthors(refuse, favour), Terms(enrol, quota, total, expire)
        await served._begin(lines, topics, authors, files_bytes, terms, lower, overrides)
    return served


@asynccontextmanager
async def keeper(town, data_dir, *lines, config=None, **options):
    """Yield a keeper that the nodes of ``sim.town.host`` can reach."""
    served = await serve(machine(town, data_dir, config), *lines, **options)
    yield served
    await served.laptop.quit()
