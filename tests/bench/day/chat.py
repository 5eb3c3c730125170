"""Friends who talk in a room, and what becomes of their messages."""

import base64
import secrets
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf

import anyio

from bench.day.town import POLL_S, ROOM, Town, enter, has_company, new_room
from peers.sidecar import Json, RpcError, Sidecar

EVERY_S = 2.0
LATE_S = 20.0  # a message that is still missing so long after the last one counts as lost


async def open_room(town: Town, inviter: Sidecar, *, has_relay: bool = True) -> tuple[str, Json]:
    """Return a new room's topic, and the params that join it by invitation."""
    if has_relay:
        await inviter.wait("node.changed", relay_url=town.config["relay"]["urls"][0])
    topic = await enter(inviter, new_room())
    return topic, ROOM | {"invitation": (await inviter.call("topic.invite", topic_id=topic))["invitation"]}


@dataclass
class Chat:
    topic: str
    members: Sequence[Sidecar]
    _refusals: Counter[str] = field(default_factory=Counter)
    _said: list[tuple[Sidecar, str, float]] = field(default_factory=list)

    async def gathered(self) -> None:
        """Wait until everybody has a neighbour, without adding to the line's load."""
        while not all(has_company(one, self.topic) for one in self.members):  # noqa: ASYNC110
            await anyio.sleep(POLL_S)

    async def talk(self, speakers: Sequence[Sidecar], size: int = 100) -> None:
        """Let the speakers take turns, until cancelled."""
        while True:
            for speaker in speakers:
                payload = base64.b64encode(secrets.token_bytes(size)).decode()
                self._said.append((speaker, payload, time.time()))
                try:
                    with anyio.CancelScope(shield=True):
                        await speaker.call("topic.publish", topic_id=self.topic, payload_b64=payload)
                except RpcError as error:
                    self._refusals[error.kind] += 1
                await anyio.sleep(EVERY_S)

    async def delays_ms(self) -> list[float]:
        """Return the time of each message to each listener, which is infinite if it was lost."""
        with anyio.move_on_after(LATE_S):
            while inf in self._delays_ms():  # noqa: ASYNC110
                await anyio.sleep(1)
        return self._delays_ms()

    def refusals(self) -> list[str]:
        """Describe the refused messages, which count as lost."""
        return [f"{count} refused as {kind}" for kind, count in self._refusals.items()]

    def breaks(self) -> int:
        """Count lost neighbours, and reports of invalid messages."""
        kinds = ("topic.neighbor_down", "topic.invalid")
        return sum(event["type"] in kinds for one in self.members for event in one.events)

    def _delays_ms(self) -> list[float]:
        delays = []
        for one in self.members:
            came = {e["payload_b64"]: e["ts_ms"] for e in one.events if e["type"] == "topic.message"}
            delays += [came.get(text, inf) - 1e3 * at for who, text, at in self._said if who is not one]
        return delays
