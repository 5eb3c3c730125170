"""Honest sidecars that exchange history with the victim while `histories` attacks it."""

from __future__ import annotations

import base64
from dataclasses import dataclass

import anyio

from adversary.histories import KEPT_TOPIC, VALID
from peers.sidecar import Json, RpcError, Sidecar

TOPIC = KEPT_TOPIC.hex()
MAX_KEPT = 1_000
KEEP = {"mode": "signed", "history": {"max_messages": MAX_KEPT}}
SAID = [b"honest %d" % number for number in range(50)]


@dataclass
class Keepers:
    """The victim must fetch the messages of ``author``, and then serve them to ``reader``."""

    victim: Sidecar
    author: Sidecar
    reader: Sidecar

    async def prepare(self) -> None:
        """Publish ``SAID`` so that only the author's history holds it; the victim joins without neighbors."""
        await self.author.join(TOPIC, **KEEP)
        await self.reader.join(TOPIC, self.author.address, mode="signed")
        await self.author.wait("topic.neighbor_up", topic_id=TOPIC)
        await self.author.publish_batch(TOPIC, SAID)
        await self.reader.wait_messages(TOPIC, len(SAID))
        await self.reader.call("topic.leave", topic_id=TOPIC)
        await self.author.call("topic.leave", topic_id=TOPIC, forget=False)
        await self.victim.join(TOPIC, **KEEP)

    async def exchange(self) -> None:
        """Once the first liar has joined, pass the history from the author via the victim to the reader."""
        await self.victim.wait("topic.neighbor_up", topic_id=TOPIC)
        await self.author.join(TOPIC, self.victim.address, **KEEP)
        while _honest_late(self.victim) < len(SAID):  # noqa: ASYNC110 - there is no event for a number
            await anyio.sleep(0.2)
        await self.author.call("topic.leave", topic_id=TOPIC)
        await self.reader.join(TOPIC, self.victim.address, **KEEP)

    async def figures(self) -> dict[str, int]:
        """Return what the three sidecars report after the attack."""
        allowed = {VALID, *SAID}
        delivered = [one for host in (self.victim, self.author, self.reader) for one in host.messages(TOPIC)]
        neighbors = {event["endpoint_id"] for event in _events(self.victim, "topic.neighbor_up")}
        liars = neighbors - {self.author.endpoint_id, self.reader.endpoint_id}
        return {
            "banned": sum([await self._is_banned(liar) for liar in liars]),
            "false_delivered": sum(payload not in allowed for payload in delivered),
            "valid_delivered": self.victim.messages(TOPIC).count(VALID),
            "kept": (await self.victim.call("metrics.get"))["limits"]["history_messages"]["used"],
            "honest_fetched": _honest_late(self.victim),
            "honest_served": _honest_late(self.reader),
        }

    async def _is_banned(self, peer: str) -> bool:
        try:
            await self.victim.call("peer.connect", peer=peer, timeout_ms=1_000)
        except RpcError as error:
            return error.details.get("reason") == "false_history"
        return False


def _events(host: Sidecar, type_: str) -> list[Json]:
    return [event for event in host.events if event["type"] == type_ and event["topic_id"] == TOPIC]


def _honest_late(host: Sidecar) -> int:
    """Count the messages of ``SAID`` that the host received as history."""
    late = [event for event in _events(host, "topic.message") if event.get("late")]
    return sum(base64.b64decode(event["payload_b64"]) in SAID for event in late)
