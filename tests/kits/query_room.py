"""A room for tests of queries, whose messages are written straight into its history."""

from __future__ import annotations

import json
from base64 import b64decode

from kukuri_sidecar.events import TopicEntryEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.rpc.methods import filters
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import retraction_scope
from kukuri_sidecar.wire.keys import SecretKey
from sim.devices import Device

FIELDS = ("channel", "'; DROP")
START_MS = 1_600_000_000_000


class Room(Device):
    """A member alone in a private room. Its messages are numbered from 1; author 0 is the member itself."""

    written = 0

    async def join(self, index=FIELDS, **limits) -> Room:
        options = {"keys": self.keys, "history": {"forever": True, **limits}, "index": index, "discard": True}
        await self.member.topics.join(JoinRequest(self.topic_id, None, (), Mode.SIGNED, 262_144, **options))
        self.history = self.member.history.of(self.topic_id)
        return self

    def write(self, data, *, author=0, at=None, flags=0) -> str:
        self.written += 1
        content = SharedKeyAccess(self.keys).seal(
            SecretKey(author.to_bytes(32)),
            json.dumps({"n": self.written, **data}).encode(),
            self.member.context.rng.getrandbits,
            ts_ms=START_MS + (self.written if at is None else at),
            session=1,
            seq=self.written,
        )
        self.history.record(content, parse_envelope(content), flags)
        return message_id(content).hex()

    async def retract(self, name: str) -> None:
        await self.member.history.retract(self.history, bytes.fromhex(name))

    def take_back(self, number: int, author: int) -> None:
        """Let another author retract its message."""
        secret, store = SecretKey(author.to_bytes(32)), self.history.store
        for _, old in list(store.numbered(secret.endpoint_id + (1).to_bytes(4), number, number)):
            if message := parse_envelope(old) if old else None:
                place = {"ts_ms": message.ts_ms, "session": 1, "seq": number}
                content = SharedKeyAccess(self.keys).seal(
                    *(secret, message_id(old), self.member.context.rng.getrandbits),
                    scope=retraction_scope(self.topic_id),
                    **place,
                )
                self.history.replace(content, tells_host=False, is_ours=False)

    async def count(self, **params) -> int:
        return (await self.call("topic.count", **params))["count"]

    async def walk(self, **params) -> list[int]:
        """Return the numbers of a page and of all pages on both sides of it, oldest first."""
        pages = [await self.call("topic.history", **params)]
        params.pop("around", None)
        while pages[0]["after"]:
            pages.insert(0, await self.call("topic.history", after=pages[0]["after"], **params))
        while pages[-1]["before"]:
            pages.append(await self.call("topic.history", before=pages[-1]["before"], **params))
        return [number for page in pages for number in numbers(page)][::-1]

    def follow(self, *, past=False, **params) -> int:
        wanted, history = filters.FilterParams(**params).wanted(), self.history
        return self.member.history.following.follow(
            history.topic, history, None, None, past=past, wanted=wanted
        )[0]

    def passed(self, cursor: int) -> list[int | None]:
        entries = (one for one in self.member.events if isinstance(one, TopicEntryEvent))
        return [json.loads(one.payload_b64 or "{}").get("n") for one in entries if one.cursor == cursor]

    @property
    def indexed(self) -> int:
        return self.history.store.database.query("SELECT count(*) FROM terms")[0][0]


def numbers(page) -> list[int]:
    return [json.loads(b64decode(one["payload_b64"]))["n"] for one in page["messages"]]
