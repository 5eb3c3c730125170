"""Strangers in a public topic: floods by one key and by many, and false outlines. All is on loopback.

    PYTHONPATH=sidecar:tests python -m adversary.strangers [--source] [PART OF A NAME...]

Each attack states how many honest posts the reader holds in the end.
"""

from __future__ import annotations

import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import anyio

from adversary.gang import RNG, Gang, Intruder, Target
from kits.public_kit import FIRST_MS, FOREVER, TOPIC, author, count, posts, put_history
from kukuri_sidecar.node.peers.authors import AuthorRules
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.proto.history import answers
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.public.store import PublicStore
from kukuri_sidecar.rooms.replication.stream import HISTORY_FRAME_BYTES, HISTORY_STREAM
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.gossip_messages import FrameReader, Neighbor, Priority, frame
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.reconcile import (
    MAX_PARTS,
    POSITION_BYTES,
    Entries,
    Get,
    Kind,
    Outline,
    Subrange,
    Survey,
    decode_reconcile,
    encode_reconcile,
)
from peers.sidecar import LOOPBACK, Sidecar, sidecar
from rooms.history.stores import settle

MAX_BYTES, POST_BYTES, FLOOD = 4 << 20, 400, 24_000  # The flood is three times what the reader keeps.
FLOOD_MS, HOUR_MS = FIRST_MS + 10**9, 3_600_000
FRIENDS, OTHERS, PEST = range(1, 6), range(6, 11), 100
PATIENCE_S, LYING_S = 120.0, 5.0

Figures = dict[str, tuple[int, int, bool]]
"""By name: the honest posts that the reader holds, how many there are, and whether it must hold all."""


class Stage:
    """Starts sidecars in the topic, each with a profile of its own."""

    def __init__(self, stack: AsyncExitStack, frozen: bool) -> None:
        self._stack, self._frozen = stack, frozen

    async def start(
        self, contents: Sequence[bytes] = (), line: Sequence[str] | None = None, **history: int
    ) -> Sidecar:
        folder = Path(self._stack.enter_context(tempfile.TemporaryDirectory()))
        await anyio.to_thread.run_sync(put_history, folder, contents)
        host = await self._stack.enter_async_context(sidecar(frozen=self._frozen, line=line))
        await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK)
        host.info = await host.call("node.info")
        await host.call("events.subscribe", types=["topic.neighbor_up"])
        await host.join(TOPIC, mode="signed", history={"forever": True, **history}, discard=True)
        return host

    async def visit(self, reader: Sidecar, contents: Sequence[bytes]) -> None:
        """Let the reader fetch from a neighbour that has only these posts, and then goes."""
        host = await self.start(contents)
        await host.join(TOPIC, reader.address, **FOREVER)
        await reader.wait("topic.neighbor_up", endpoint_id=host.endpoint_id)
        await reader.answer(await reader.send("topic.sync", topic_id=TOPIC, timeout_ms=60_000), PATIENCE_S)
        await host.call("topic.leave", topic_id=TOPIC, forget=False)


@asynccontextmanager
async def stage(frozen: bool) -> AsyncIterator[Stage]:
    async with AsyncExitStack() as stack:
        yield Stage(stack, frozen)


def _honest(authors: range, each: int, first_ms: int) -> list[bytes]:
    """Each call stands for a session of its own."""
    session = 4 * ((first_ms - FIRST_MS) // HOUR_MS + 1)
    return [
        one
        for key in authors
        for one in posts(key, each, size=POST_BYTES, first_ms=first_ms, session=session)
    ]


async def _flooded(stage: Stage, keys: int, favoured: Sequence[int]) -> Sidecar:
    """Ten authors write 20 posts each before the flood, 20 that are missed meanwhile, and 20 after it."""
    reader, both = await stage.start(max_bytes=MAX_BYTES), range(FRIENDS[0], OTHERS[-1] + 1)
    for key in favoured:
        await reader.call("peer.set", endpoint_id=author(key), favoured=True)
    flood = [posts(PEST + key, FLOOD // keys, size=POST_BYTES, first_ms=FLOOD_MS) for key in range(keys)]
    await stage.visit(reader, _honest(both, 20, FIRST_MS))
    await stage.visit(reader, [one for contents in flood for one in contents])
    await stage.visit(
        reader, _honest(both, 20, FIRST_MS + HOUR_MS) + _honest(both, 20, 2 * FLOOD_MS - FIRST_MS)
    )
    return reader


async def one_key(stage: Stage) -> Figures:
    reader = await _flooded(stage, 1, ())
    held = await count(reader, *map(author, [*FRIENDS, *OTHERS]))
    figures = {f"beside {await count(reader) - held:,} of the flood": (held, 600, True)}
    await reader.call("peer.set", endpoint_id=author(PEST), refused=True)
    return figures | {"and no other after a refusal": (await count(reader), 600, True)}


async def many_keys(stage: Stage) -> Figures:
    reader = await _flooded(stage, 100, FRIENDS)
    return {
        "of five favoured authors": (await count(reader, *map(author, FRIENDS)), 300, True),
        "of five others": (await count(reader, *map(author, OTHERS)), 300, False),
    }


async def false_outlines(stage: Stage) -> Figures:
    reader, contents = await stage.start(), posts(FRIENDS[0], 2_000) + posts(PEST, 2_000)
    await reader.call("peer.set", endpoint_id=author(PEST), refused=True)
    await stage.visit(reader, contents[-1:])  # From now on it lists a part before it gets it.
    host, _, port = reader.address.partition("@")[2].rpartition(":")
    target = Target(EndpointId.from_hex(reader.endpoint_id), (host, int(port)), TopicId.from_hex(TOPIC))
    honest = await stage.start(contents)
    told, is_over = list[int](), threading.Event()
    await anyio.to_thread.run_sync(
        _lie, target, lambda: _omitting(contents), threading.Event(), told, LYING_S
    )
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(anyio.to_thread.run_sync, _lie, target, lambda: _endless, is_over, told, PATIENCE_S)
        await anyio.sleep(LYING_S)
        await honest.join(TOPIC, reader.address, **FOREVER)
        with anyio.move_on_after(PATIENCE_S / 4):
            while await count(reader) < 2_000:  # noqa: ASYNC110 - catching up does not end beside the liar
                await anyio.sleep(0.2)
        is_over.set()
    assert min(told) > 100, f"the reader has taken only {told} outlines of the liars"
    return {f"after {sum(told):,} false outlines": (await count(reader), 2_000, True)}


def _omitting(contents: list[bytes]) -> Callable[[Survey], Outline]:
    """Give an honest neighbour's fingerprints, but list only the refused author's posts."""
    store = PublicStore(
        Database(Writer(None), "", SCHEMA), HistoryLimits.forever(), lambda: FLOOD_MS, AuthorRules()
    )
    store.load()
    for content in contents:
        store.add(Kind.MESSAGE, position_of(parse_envelope(content)), content, 0)
    settle(store)
    pest = bytes.fromhex(author(PEST))

    def answer(survey: Survey) -> Outline:
        true = answers.outline(store, survey)
        return true._replace(positions=tuple(one for one in true.positions if pest in one))

    return answer


def _endless(survey: Survey) -> Outline:
    """Split every range into parts with made-up fingerprints, as far as it can be split."""
    low, high = (int.from_bytes(one.ljust(POSITION_BYTES, b"\0")[:POSITION_BYTES]) for one in survey[-2:])
    step = (high - low) // MAX_PARTS if survey.kind == Kind.MESSAGE and high - low > 1 << 340 else 0
    lows = [(low + step * at).to_bytes(POSITION_BYTES) for at in range(MAX_PARTS if step else 0)]
    parts = tuple(Subrange(one, 1_000, RNG.randbytes(16)) for one in reversed(lows))
    return Outline(survey.topic_id, survey.number, False, 0, parts, ())


def _lie(
    target: Target,
    make: Callable[[], Callable[[Survey], Outline]],
    is_over: threading.Event,
    told: list[int],
    seconds: float,
) -> None:
    """Be a neighbour that offers again every second, and has no entries. Add its number of outlines."""
    readers: dict[int, FrameReader] = defaultdict(lambda: FrameReader(HISTORY_FRAME_BYTES))
    gang, answer, outlines, end = Gang(), make(), 0, time.monotonic() + seconds
    liar, questions = gang.add(Intruder(target.crowd(len(told)))), list[object]()

    def hears(stream_id: int, data: bytes) -> None:
        bodies = readers[stream_id].feed(data)
        if readers[stream_id].topic_id == HISTORY_STREAM:
            questions.extend(map(decode_reconcile, bodies))

    liar.hears, offered_at = hears, 0.0
    assert gang.enter(target)
    liar.say(target.topic_id, Neighbor(Priority.HIGH, None))
    while liar.is_in and not is_over.is_set() and (now := time.monotonic()) < end:
        if now > offered_at + 1:
            offered_at, offer = now, control_body(OURS | Capability.HISTORY | Capability.RECONCILE)
            liar.say_raw(target.topic_id, frame(offer, HISTORY_FRAME_BYTES))
        while questions:
            if isinstance(asked := questions.pop(0), Survey | Get):
                is_survey = isinstance(asked, Survey)
                reply = answer(asked) if is_survey else Entries(asked.topic_id, asked.number, True, b"", ())
                liar.say_raw(HISTORY_STREAM, frame(encode_reconcile(reply), HISTORY_FRAME_BYTES))
                outlines += is_survey
        gang.run(0.005)
    gang.remove(liar)
    told.append(outlines)


ATTACKS: dict[str, Callable[[Stage], Awaitable[Figures]]] = {
    "a flood by one key": one_key,
    "a flood by 100 keys": many_keys,
    "false outlines": false_outlines,
}


async def show(only: Sequence[str] = (), frozen: bool = True) -> list[str]:
    """Run the attacks whose names have one of these parts, and print their figures; return what is missed."""
    failed = []
    for name, attack in ATTACKS.items():
        if any(part in name for part in only or [""]):
            async with stage(frozen) as place:
                figures = await attack(place)
            texts = {
                what: f"{held:,} of {due:,} honest posts {what}" for what, (held, due, _) in figures.items()
            }
            print(f"{name}: {'; '.join(texts.values())}", flush=True)
            failed += [
                f"{name}: {texts[what]}"
                for what, (held, due, must) in figures.items()
                if must and held != due
            ]
    return failed


if __name__ == "__main__":
    names = [one for one in sys.argv[1:] if one != "--source"]
    sys.exit("\n".join(anyio.run(show, names, "--source" not in sys.argv)) or None)
