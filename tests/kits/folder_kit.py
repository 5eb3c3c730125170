"""Folders for tests, and a provider of collections that answers as iroh-blobs does, or misbehaves."""

import os
import random
from contextlib import asynccontextmanager, suppress

import anyio
from blake3 import blake3

from kits.blob_kit import bare_endpoint, response
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.wire.blob_request import UNAVAILABLE, decode_get
from kukuri_sidecar.wire.collection import encode_names


def write_folder(top, files):
    for name, data in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(data)
    return top


def read_folder(top):
    return {path.relative_to(top).as_posix(): path.read_bytes() for path in top.rglob("*") if path.is_file()}


def small_files(count):
    """Return files of up to 8 kB with Japanese names, a hundred to a subfolder. The first is empty."""
    sizes = [0, *random.Random(1).choices(range(1, 8_000), k=count - 1)]
    return {f"第{at // 100}巻/写真 ({at}).jpg": os.urandom(size) for at, size in enumerate(sizes)}


def blobs_of(files):
    """Return the blobs of a collection of (name, data) in the order of a request."""
    children = [encode_names([name for name, _ in files]), *(data for _, data in files)]
    return [b"".join(blake3(child).digest() for child in children), *children]


@asynccontextmanager
async def collection_provider(blobs, alter=lambda _index, _edges, answer: answer):
    """Yield the params of ``blob.get``, and the list of requests. If ``alter`` returns None, it resets."""
    asked = []

    async def serve(stream):
        with suppress(StreamBroken):
            asked.append(get := decode_get(await stream.receive_all(20_000)))
            for index, edges in get.selected(len(blobs) - 1):
                if (answer := alter(index, edges, response(blobs[index], edges))) is None:
                    await stream.drain(0, 30)
                    return stream.connection.reset(stream.id, UNAVAILABLE)
                stream.connection.send(stream.id, answer)
            stream.connection.send(stream.id, b"", end=True)
        return None

    async with anyio.create_task_group() as tasks:

        def accept(connection):
            return Channel(connection, lambda stream: tasks.start_soon(serve, stream))

        async with bare_endpoint(accept) as (_, address):
            yield {"hash": blake3(blobs[0]).hexdigest(), "collection": True, "peers": [address]}, asked
            tasks.cancel_scope.cancel()
