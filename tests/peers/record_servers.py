"""Run n0's iroh-dns-server and the pkarr relay (tests/peers/record-servers) beside a test."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from tempfile import TemporaryDirectory

from peers.peer import binary, running
from peers.record_server import RecordServer


@asynccontextmanager
async def real_servers(
    dht: Sequence[str] = (), *, limit: bool = False, bind: str = "127.0.0.1", prefix: Sequence[str] = ()
) -> AsyncIterator[RecordServer]:
    """Run n0's server.

    With `dht` (bootstrap nodes) also a pkarr relay at `relay_url` that stores records there.

    `limit` enables the write limit of n0's public server. `prefix` goes before the command.
    """
    with TemporaryDirectory() as directory:
        command = [*prefix, str(binary("record-servers")), directory, "--bind", bind]
        command += ["--dht", ",".join(dht)] if dht else []
        command += ["--limit"] if limit else []
        async with running(command) as servers:
            ready = servers.ready
            yield RecordServer(ready["iroh_url"], ready["dns"], ready["origin"], ready["relay_url"])
