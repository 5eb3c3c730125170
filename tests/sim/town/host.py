"""Gives a laptop the interface of ``peers.sidecar``, so that the kits of the process tests work here."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import msgspec

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.rpc.messages import failure
from peers.sidecar import Sidecar

NO_SERVERS = {"enable_dht": False, "enable_pkarr": False, "relay": {"urls": []}}


class Host(Sidecar):
    """Gets every event of ``laptop`` from now on. There are no batches and no subscriptions."""

    def __init__(self, laptop):
        super().__init__(SimpleNamespace(returncode=None))
        self.laptop, laptop.on_event = laptop, self._hear

    async def send_raw(self, data):
        self.laptop.town.tasks.start_soon(self._answer, json.loads(data))

    async def _answer(self, request):
        try:
            result = await self.laptop.call(request["method"], **request["params"])
            self._take({"id": request["id"], "result": result})
        except SidecarError as error:
            self._take(json.loads(failure(request["id"], error)))
        self._wake()

    def _hear(self, event):
        stamp = {"seq": self.last_seq + 1, "ts_ms": int(1000 * self.laptop.unix_s)}
        self._take({"method": "event", "params": stamp | json.loads(msgspec.json.encode(event))})
        self._wake()


def machine(town, data_dir=None, config=None):
    """Return a laptop that has a public address and asks no server. A ``data_dir`` keeps its laptop."""
    known = [one for one in town.laptops if data_dir and one._profile == data_dir]
    laptop = known[0] if known else town.laptop(router="none")
    laptop._profile, laptop.config, laptop.options = data_dir, town.config(NO_SERVERS | (config or {})), {}
    return laptop


@asynccontextmanager
async def node(town, *, data_dir=None, config=None):
    """Yield the host of a running node, which is ephemeral without a ``data_dir``."""
    host = Host(machine(town, data_dir, config))
    await host.laptop.start()
    host.info = await host.call("node.info")
    yield host
    await host.laptop.quit()
