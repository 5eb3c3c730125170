"""A minimal discovery plugin: a folder shared by all users, with one file per peer."""

import os
from collections.abc import AsyncIterator
from pathlib import Path

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId


class Directory:
    name = "directory"

    def __init__(self, own_id: EndpointId) -> None:
        self._own_id = own_id
        self._folder = Path(os.environ["DIRECTORY_PLUGIN"])

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        file = self._folder / endpoint_id.hex()
        if file.exists():
            addresses = tuple(map(SocketAddr.parse, file.read_text().split()))
            yield Discovered(endpoint_id, addresses, (), self.name)

    async def publish(self, data: EndpointData) -> int:
        (self._folder / self._own_id.hex()).write_text(" ".join(map(str, data.addresses)))
        return 1
