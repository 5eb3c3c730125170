"""Shares files in messages, and asks keepers about them."""

import base64
import json
import os
from contextlib import suppress
from random import Random

from e2e.hosts import until
from e2e.private_messages import whisper
from kits.room_secrets import KEY_HEX
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, encode_blob_ticket
from kukuri_sidecar.wire.ids import BlobHash

PICTURE = b"a picture that is known" + Random(0).randbytes(200_000)
PRIVATE = {"key_hex": KEY_HEX, "history": {}, "state": {}}
PUBLIC = {"topic": "album", "mode": "signed", "history": {}, "state": {}}


def naming(file):
    return json.dumps({"file": file}).encode()


async def add(host, topic, data):
    return await host.call("blob.add", topic_id=topic, data_b64=base64.b64encode(data).decode())


async def share(host, topic, data):
    """Return the result of `blob.add`, with the id of the message that has its ticket."""
    file = await add(host, topic, data)
    return file | await host.publish(topic, naming(file), if_isolated="queue")


async def kept(host, topic, file, timeout_ms=25_000):
    return (await host.call("blob.kept", topic_id=topic, ticket=file["ticket"], timeout_ms=timeout_ms))[
        "state"
    ]


async def becomes(host, topic, file, state):
    async def is_so():
        return await kept(host, topic, file, 0) == state

    await until(is_so, f"the keeper's {state}")


async def fetch(host, topic, file, **params):
    got = await host.call("blob.get", topic_id=topic, ticket=file["ticket"], **params)
    return base64.b64decode(got["data_b64"])


async def listed(host):
    return {one["hash"] for one in (await host.call("blob.list"))["blobs"]}


async def trashes(host, size):
    async def is_so():
        return (await host.call("blob.usage"))["trash_bytes"] == size

    await until(is_so, f"{size} bytes in the trash")


def absent(file, count):
    """Return the tickets of so many files that nobody has."""
    addr, _ = decode_blob_ticket(file["ticket"])
    return [encode_blob_ticket(addr, BlobHash(os.urandom(32))) for _ in range(count)]


def save_over(path):
    """Do what an editor does to a file that it has opened, even if that is read-only."""
    path.chmod(0o600)
    with path.open("r+b") as file:
        file.write(b"edited")


async def share_private(host, topic, to, data):
    """Return the result of `blob.add`, with that of the private message that has its ticket."""
    file = await host.call(
        "blob.add", topic_id=topic, for_person=to, data_b64=base64.b64encode(data).decode()
    )
    return file | await whisper(host, topic, to, json.dumps({"privateFile": file}).encode())


def plain_in(folder, content):
    """Return the files below a folder that have the start of this content."""
    found = []
    for path in folder.rglob("*"):
        with suppress(OSError):  # It is a folder, or has just gone.
            found += [path] if content[:32] in path.read_bytes() else []
    return found


async def erases(folder, content):
    async def is_so():
        return not plain_in(folder, content)

    await until(is_so, "erasing of the plain copies")


async def cached(host, *files):
    async def is_so():
        blobs = (await host.call("blob.list"))["blobs"]
        return {one["hash"] for one in blobs if one["state"] == "complete"} == {one["hash"] for one in files}

    await until(is_so, f"{len(files)} files in the store")
