"""Servers of our own for `doctor --meet`, and the command with a configuration that names only them."""

import json
import os
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

import anyio

from kukuri_sidecar.terminal.meet.rows import TRIALS
from peers.serve import serving
from peers.sidecar import ROOT, command

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
PATIENT = ("--wait", "90")  # A trial that works ends at once, however long it may wait.
NO_SOURCE = {
    **{f"enable_{source}": False for source in ("dht", "dns", "pkarr", "local")},
    "net": {"port_mapping": False},
    "dns": {"public_fallback": False},
    "relay": {"urls": []},
}


@asynccontextmanager
async def servers(address="127.0.0.1", prefix=(), *, has_dht=True):
    """Run a DHT, a pkarr relay with DNS and a relay; yield the configuration that uses them."""
    bind = ("--bind", f"{address}:0")
    async with AsyncExitStack() as stack:

        async def serve(mode, *arguments):
            return (await stack.enter_async_context(serving(mode, *bind, *arguments, prefix=prefix))).line

        records, relay = await serve("pkarr-relay", "--dns", f"{address}:0"), await serve("relay")
        yield {
            "net": {"port_mapping": False},
            "dht": {"bootstrap_nodes": (await serve("dht"))["addresses"] if has_dht else []},
            "dns": {"servers": records["dns_addresses"], "origins": ["iroh.test."]},
            "pkarr": {"relays": [f"http://{records['addresses'][0]}"]},
            "relay": {"urls": [f"http://{relay['addresses'][0]}/"]},
        }


@dataclass
class Met:
    code: int
    stdout: str
    stderr: str

    @property
    def rows(self):
        return {row["id"]: row for row in json.loads(self.stdout)["results"]}

    @property
    def worked(self):
        """The trials that have passed. A busy machine may make one miss its goal."""
        return [id_ for id_ in TRIALS if self.rows[id_]["status"] in ("ok", "warn")]

    def having(self, status, field):
        return {id_: row[field] for id_, row in self.rows.items() if row["status"] == status}


def command_line(folder, config, *arguments, prefix=()):
    file = folder / "meet.json"
    file.write_text(json.dumps(config))
    return [*prefix, *command(), "doctor", "--meet", "--config", str(file), *arguments]


async def meet(folder, config, *arguments, prefix=(), **env):
    line = command_line(folder, config, *arguments, prefix=prefix)
    done = await anyio.run_process(line, check=False, stdin=subprocess.PIPE, env={**ENV, **env})
    return Met(done.returncode, done.stdout.decode(), done.stderr.decode())
