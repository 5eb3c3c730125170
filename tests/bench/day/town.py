"""The lab of `make day`: its servers, and laptops behind metered routers."""

from __future__ import annotations

import json
import os
import re
import secrets
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

import anyio

from lab.internet import NETWORK
from lab.net import Host, Lab, lab
from peers.released import LAST_VERSION
from peers.serve import serving
from peers.sidecar import LOOPBACK, Json, RpcError, Sidecar, sidecar

OURS, RELEASED = "ours", LAST_VERSION
RTT_S = 0.04
PORT = 40_000
SET_UP_S = 120.0  # for first meetings, which are not timed
PATIENCE_S = 60.0  # for those that are
POLL_S = 0.1
ROOM: Json = {"mode": "signed", "presence": {}, "remember": True}


@dataclass
class Town:
    net: Lab
    config: Json
    servers: Mapping[str, str]  # names by address
    programs: Mapping[str, Sequence[str]]
    folder: Path
    logs: Path | None
    turn: anyio.Semaphore = field(default_factory=lambda: anyio.Semaphore(1))  # for work that needs a core

    def laptop(self, name: str, version: str, config: Json | None = None) -> Laptop:
        host = self.net.host(nat="metered")
        name = re.sub(r"[^\w.]+", "-", f"{name} {host.public}")
        return Laptop(self, name, host, self.programs[version], self.config | (config or {}))


@dataclass
class Laptop:
    """A host and a profile, which outlast the processes that use them."""

    town: Town
    name: str
    host: Host
    program: Sequence[str]
    config: Json
    port: int = PORT

    @asynccontextmanager
    async def app(self) -> AsyncIterator[Sidecar]:
        async with self._process() as one:
            await one.initialize(config=self._config(), data_dir=str(self.town.folder / self.name))
            yield one

    @asynccontextmanager
    async def keeper(self, invitation: str) -> AsyncIterator[None]:
        base = self.town.folder / self.name
        await anyio.Path(f"{base}.json").write_text(json.dumps(self._config()))
        await anyio.Path(f"{base}.txt").write_text(invitation)
        files = f"--data-dir={base}", f"--config={base}.json", f"--invitations={base}.txt"
        async with self._process("serve", "keeper", *files):
            yield

    def _config(self) -> Json:
        return self.config | {"net": {"bind_v4": f"0.0.0.0:{self.port}", "port_mapping": False}}

    @asynccontextmanager
    async def _process(self, *arguments: str) -> AsyncIterator[Sidecar]:
        # The wire and the servers come first: if they lag, every sidecar retries and adds to the load.
        prefix, logs = ("nice", *self.host.prefix), self.town.logs
        if logs:
            prefix += ("sh", "-c", 'exec "$@" 2>>"$0"', str(logs / f"{self.name}.log"))
            arguments = ("--log-level", "debug", *arguments)
        async with sidecar(*arguments, line=self.program, prefix=prefix) as one:
            try:
                yield one
            finally:
                if logs:
                    with (logs / f"{self.name}.events").open("a") as file:
                        file.writelines(json.dumps(event) + "\n" for event in one.events)


@asynccontextmanager
async def open_town(programs: Mapping[str, Sequence[str]], logs: Path | None) -> AsyncIterator[Town]:
    with lab(delay_s=RTT_S / 2, network=NETWORK) as net, TemporaryDirectory() as folder:
        net.multicast(False)
        relay, pkarr, pipe = net.host(), net.host(), subprocess.PIPE
        line = [*net.world().prefix, sys.executable, "-m", "lab.wide_dht"]
        async with (
            await anyio.open_process(line, stdin=pipe, stdout=pipe, stderr=None) as dht,
            serving("relay", "--bind", f"{relay.address}:80", prefix=relay.prefix),
            serving("pkarr-relay", "--bind", f"{pkarr.address}:80", prefix=pkarr.prefix),
        ):
            assert dht.stdout is not None
            config = LOOPBACK | {
                "relay": {"urls": [f"http://{relay.address}/"]},
                "pkarr": {"relays": [f"http://{pkarr.address}/pkarr"]},
                "dht": {"bootstrap_nodes": json.loads(await dht.stdout.receive())},
            }
            servers = {relay.address: "relay", pkarr.address: "pkarr"}
            yield Town(net, config, servers, programs, Path(folder), logs)


def new_room() -> Json:
    """Return the params that join a new private room."""
    return ROOM | {"key_hex": secrets.token_hex(32)}


async def enter(one: Sidecar, room: Json) -> str:
    return str((await one.call("topic.join", **room))["topic_id"])


def has_company(one: Sidecar, topic: str) -> bool:
    states = (
        e["state"] for e in reversed(one.events) if e["type"] == "topic.state" and e["topic_id"] == topic
    )
    return next(states, None) == "joined"


async def heard(speaker: Sidecar, listener: Sidecar | None, topic: str) -> None:
    """Wait until a new message has passed. Without a listener, a neighbour must confirm that it took it.

    A speaker without company makes no call, because a call of the host may end a back-off.
    """
    mark, since = secrets.token_bytes(8), len(speaker.events)

    def has_passed() -> bool:
        if listener:
            return mark in listener.messages(topic)
        return any(e["type"] == "topic.published" and e["acked_by"] for e in speaker.events[since:])

    while not has_passed():
        if has_company(speaker, topic):
            with suppress(RpcError):  # the neighbour may just have gone
                await speaker.publish(topic, mark, confirm=listener is None)
        await anyio.sleep(POLL_S)


async def core_percent(one: Sidecar, seconds: float) -> float:
    """Return the process's CPU time during the next seconds."""

    def used_s() -> float:
        fields = Path(f"/proc/{one.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before = used_s()
    await anyio.sleep(seconds)
    return 100 * (used_s() - before) / seconds
