"""Files for tests, and providers of iroh-blobs that misbehave."""

import os
import random
import tempfile
from contextlib import asynccontextmanager, closing, suppress
from functools import cache
from pathlib import Path

import anyio
from blake3 import blake3

from kukuri_sidecar.net.quic import QuicConfig, QuicEndpoint, QuicLimits
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.files import Source
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bao import GROUP_BYTES, LAST_CHUNK, group_values, tree_of, walk
from kukuri_sidecar.wire.blob_request import decode_get
from kukuri_sidecar.wire.chaining_values import chunk_values
from kukuri_sidecar.wire.keys import SecretKey


def content(size):
    return (bytes(range(251)) * (size // 251 + 1))[:size]


def random_file(path, size):
    with path.open("wb") as file:
        for start in range(0, size, 1 << 22):
            file.write(os.urandom(min(1 << 22, size - start)))
    return path


def hash_of(path):
    return blake3().update_mmap(path).hexdigest()


@cache
def tree(data):
    return tree_of(group_values(chunk_values(data, 0)))[0] if len(data) > GROUP_BYTES else b""


def response(data, edges):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "data").write_bytes(data)
        Path(folder, "tree").write_bytes(tree(data))
        with closing(Source(Path(folder, "data"), tree=Path(folder, "tree"))) as source:
            return len(data).to_bytes(8, "little") + source.respond(list(walk(len(data), edges)))


@asynccontextmanager
async def bare_endpoint(accept=lambda _: None):
    config = QuicConfig(SocketAddr("127.0.0.1", 0), None, QuicLimits(max_stream_backlog_bytes=1 << 26))
    key = SecretKey(os.urandom(32))
    endpoint = QuicEndpoint(key, config, alpns=[ALPN], accept=accept, rng=random.SystemRandom())
    async with anyio.create_task_group() as tasks:
        await tasks.start(endpoint.run)
        yield endpoint, f"{key.endpoint_id.hex()}@{endpoint.bound[0]}"
        tasks.cancel_scope.cancel()


@asynccontextmanager
async def false_provider(data, fault):
    """Serve ``data`` with one fault; yield the address, and the list of requested edges."""
    asked = []

    async def serve(stream):
        with suppress(StreamBroken):
            edges = decode_get(await stream.receive_all(1_000)).edges
            asked.append(edges)
            answer, is_proof = bytearray(response(data, edges)), edges == LAST_CHUNK
            if fault == "size" or (fault == "later size" and not is_proof):
                answer[:8] = (1 << 62).to_bytes(8, "little")
            elif fault in ("data", "pair") and not is_proof:
                answer[{"data": -len(data) // 4, "pair": 80}[fault]] ^= 1
            elif fault == "short" and not is_proof:
                del answer[len(answer) // 2 :]
            elif fault in ("trickle", "silent") and not is_proof:
                for at in range(0, len(answer) if fault == "trickle" else 0, 10):
                    stream.connection.send(stream.id, bytes(answer[at : at + 10]))
                    await anyio.sleep(0.1)
                return
            stream.connection.send(stream.id, bytes(answer), end=True)

    async with anyio.create_task_group() as tasks:

        def accept(connection):
            return Channel(connection, lambda stream: tasks.start_soon(serve, stream))

        async with bare_endpoint(accept) as (_, address):
            yield address, asked
            tasks.cancel_scope.cancel()
