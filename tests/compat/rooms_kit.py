"""What the tests with the release that has rooms share."""

from base64 import b64decode, b64encode

from e2e.hosts import until
from peers.sidecar import Sidecar


async def stored(host: Sidecar, topic: str, count: int = 0) -> list[bytes]:
    """Return a short history, oldest first, once it has ``count`` messages."""

    async def read() -> list[list[bytes]]:
        messages = (await host.call("topic.history", topic_id=topic))["messages"]
        return [[b64decode(one["payload_b64"]) for one in messages[::-1]]] if len(messages) >= count else []

    return (await until(read, f"history of {count} messages"))[0]


async def invite(host: Sidecar, topic: str, role: str = "member") -> str:
    return (await host.call("topic.invite", topic_id=topic, role=role))["invitation"]


async def share(host: Sidecar, topic: str, data: bytes) -> str:
    return (await host.call("blob.add", topic_id=topic, data_b64=b64encode(data).decode()))["ticket"]


async def fetch(host: Sidecar, topic: str, ticket: str) -> bytes:
    return b64decode((await host.call("blob.get", topic_id=topic, ticket=ticket))["data_b64"])
