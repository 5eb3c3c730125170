"""Neighbours that try to get past `limits.bytes_per_s_per_peer` by what a reader fetches, on loopback.

PYTHONPATH=sidecar:tests python -m adversary.suppliers [--source] [PART OF A NAME...]
"""

from __future__ import annotations

import sys
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence

import anyio

from adversary.gang import Gang, Intruder, Target
from adversary.strangers import Stage, stage
from kits.public_kit import FIRST_MS, TOPIC, posts
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.rooms.replication.stream import HISTORY_FRAME_BYTES, HISTORY_STREAM
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.gossip_messages import FrameReader, Neighbor, Priority, frame
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.reconcile import (
    Entries,
    Get,
    Kind,
    Outline,
    Survey,
    decode_reconcile,
    encode_reconcile,
)
from peers.sidecar import Sidecar

LIMIT = Config().limits.bytes_per_s_per_peer
SECONDS, KEYS, VALUE_BYTES = 10.0, 60, 200_000
STATE_TOPIC = "71" * 32
BURST_BYTES = 2 * LIMIT  # The bucket starts full, and flow control lets some more in.
ONLY_OFFERS = """
from kukuri_sidecar import cli
from kukuri_sidecar.proto.history import state_exchange
state_exchange.MAX_PUSH_BYTES = 0
cli.main()
"""


async def known(place: Stage) -> tuple[Sidecar, int]:
    """Answer each Get with posts that the reader has, and repeat that answer without a pause."""
    contents = posts(1, 60, size=400)
    reader = await place.start(contents)
    host, _, port = reader.address.partition("@")[2].rpartition(":")
    target = Target(EndpointId.from_hex(reader.endpoint_id), (host, int(port)), TopicId.from_hex(TOPIC))
    await anyio.to_thread.run_sync(_repeat, target, tuple(contents[::-1]))
    return reader, 0


def _repeat(target: Target, contents: tuple[bytes, ...]) -> None:
    readers: dict[int, FrameReader] = defaultdict(lambda: FrameReader(HISTORY_FRAME_BYTES))
    gang, questions, page, end = Gang(), list[object](), b"", time.monotonic() + SECONDS
    liar, topic_id = gang.add(Intruder(target.crowd(0))), target.topic_id
    # The reader asks for two made-up posts as one range, in which ours lie.
    around = tuple(ms.to_bytes(6) + b"\1" * 40 for ms in (FIRST_MS + 10**6, FIRST_MS - 1))

    def hears(stream_id: int, data: bytes) -> None:
        bodies = readers[stream_id].feed(data)
        if readers[stream_id].topic_id == HISTORY_STREAM:
            questions.extend(map(decode_reconcile, bodies))

    liar.hears = hears
    assert gang.enter(target)
    liar.say(topic_id, Neighbor(Priority.HIGH, None))
    liar.say_raw(topic_id, frame(control_body(OURS | Capability.HISTORY | Capability.RECONCILE), 4096))
    while liar.is_in and time.monotonic() < end:
        asked = questions.pop(0) if questions else None
        if isinstance(asked, Survey):
            outline = Outline(topic_id, asked.number, False, 0, (), around * (asked.kind == Kind.MESSAGE))
            liar.say_raw(HISTORY_STREAM, frame(encode_reconcile(outline), HISTORY_FRAME_BYTES))
        elif isinstance(asked, Get):
            entries = Entries(topic_id, asked.number, True, b"", contents)
            page = frame(encode_reconcile(entries), HISTORY_FRAME_BYTES)
        while page and liar.backlog < 256 << 10:
            liar.say_raw(HISTORY_STREAM, page)
        gang.run(0.002)
    assert page, "the reader has not asked"
    gang.remove(liar)


async def rewritten(place: Stage) -> tuple[Sidecar, int]:
    """Write the same keys of the shared state again and again, and let the reader fetch them."""
    reader, writer = await place.start(), await place.start(line=[sys.executable, "-c", ONLY_OFFERS])
    await writer.call("config.set", patch={"limits": {"publish_per_s": 100_000}})
    settings = {"mode": "signed", "max_message_bytes": 256 << 10, "state": {"max_bytes": 64 << 20}}
    await reader.join(STATE_TOPIC, **settings)
    await writer.join(STATE_TOPIC, reader.address, **settings)
    value = b64encode(bytes(VALUE_BYTES)).decode()
    with anyio.move_on_after(SECONDS):
        while True:
            for key in range(KEYS):
                await writer.call("state.set", topic_id=STATE_TOPIC, key=str(key), value_b64=value)
    return reader, KEYS * VALUE_BYTES


ATTACKS: dict[str, Callable[[Stage], Awaitable[tuple[Sidecar, int]]]] = {
    "a supplier of what we have": known,
    "a supplier of rewritten keys": rewritten,
}


async def show(only: Sequence[str] = (), frozen: bool = True) -> list[str]:
    """Run the attacks whose names have one of these parts, and print their figures; return what is missed."""
    failed = []
    for name, attack in ATTACKS.items():
        if any(part in name for part in only or [""]):
            async with stage(frozen) as place:
                reader, kept_bytes = await attack(place)
                size_bytes = (await reader.call("metrics.get"))["gossip"]["bytes_in"]
            share = (size_bytes - kept_bytes - BURST_BYTES) / (LIMIT * SECONDS)
            text = f"{name}: {size_bytes / 1e6:.0f} MB in {SECONDS:.0f} s, {share:.2f} of the limit"
            print(text, flush=True)
            failed += [text] * (share > 1)
    return failed


if __name__ == "__main__":
    names = [one for one in sys.argv[1:] if one != "--source"]
    sys.exit("\n".join(anyio.run(show, names, "--source" not in sys.argv)) or None)
