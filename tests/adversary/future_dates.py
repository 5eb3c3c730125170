"""A stranger brings a public topic 100,000 posts that are dated a year ahead.

    python -m adversary.future_dates [--source]

It needs only sidecars on loopback. An honest author writes before and after the flood, and then a newcomer
fetches all from the reader. `make adversary` runs it with the frozen program.
"""

from __future__ import annotations

import sys
import tempfile
import time
from contextlib import AsyncExitStack
from pathlib import Path

import anyio

from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.reconcile import Kind
from peers.sidecar import LOOPBACK, Json, Sidecar, sidecar
from rooms.history.stores import inline_writer, settle

NAME = "a flood of future dates"
TOPIC = TopicId(b"f" * 32)
KEEP = {"mode": "signed", "history": {"forever": True}}
FLOOD, KEYS, HONEST = 100_000, 100, 200
YEAR_MS, PATIENCE_S = 365 * 86_400_000, 300.0
MAX_RSS_MIB, MAX_PAGE_MS = 160.0, 50.0


def write_flood(folder: Path) -> None:
    """Sign the posts offline, into the stranger's profile."""
    profile, secrets = Profile.open(folder), [SecretKey((1 + one).to_bytes(32)) for one in range(KEYS)]
    database = Database(inline_writer(profile), file_name(TOPIC, False), SCHEMA)
    store, first_ms = HistoryStore(database, HistoryLimits.forever(), wall_ms), wall_ms() + YEAR_MS
    database.file.create()
    store.load()
    for number in range(FLOOD):
        seq, key = divmod(number, KEYS)
        content = seal(
            secrets[key], TOPIC, b'{"text": "spam"}', ts_ms=first_ms + number, session=1, seq=seq + 1
        )
        envelope = parse_envelope(content)
        assert envelope is not None
        store.add(Kind.MESSAGE, position_of(envelope), content, 0)
        if len(store.unsaved) >= 5_000:
            settle(store)
    settle(store)
    database.file.checkpoint()
    database.file.close()
    profile.close()


async def attack(*, frozen: bool) -> dict[str, float]:
    """Return how many honest posts survive, where they stand, and what the flood costs the reader."""
    topic = TOPIC.hex()
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))

        async def start(name: str, *others: Sidecar) -> Sidecar:
            host = await stack.enter_async_context(sidecar(frozen=frozen))
            await host.call("initialize", api_version=1, data_dir=str(folder / name), config=LOOPBACK)
            host.info = await host.call("node.info")
            await host.join(topic, *(one.address for one in others), **KEEP)
            return host

        async def write(count: int) -> None:
            for _ in range(count):
                await author.publish(topic, b'{"text": "hello"}', if_isolated="queue")

        await anyio.to_thread.run_sync(write_flood, folder / "stranger")
        reader = await start("reader")
        author = await start("author", reader)
        await write(HONEST // 2)
        await _until_held(reader, HONEST // 2)
        stranger = await start("stranger", reader)
        await _until_held(reader, HONEST // 2 + FLOOD)
        await stranger.call("topic.leave", topic_id=topic, forget=False)
        await write(HONEST // 2)
        await _until_held(reader, HONEST + FLOOD)
        newcomer = await start("newcomer", reader)
        for one in (newcomer, author):
            await _until_held(one, HONEST + FLOOD)

        figures: dict[str, float] = {}
        honest: Json = {"from": [author.endpoint_id]}
        for name, host in (("reader", reader), ("newcomer", newcomer)):
            figures[f"{name}_honest"] = (await host.call("topic.count", topic_id=topic, **honest))["count"]
            newest, _ = await _newest(host, HONEST)
            spam = (at for at, one in enumerate(newest) if one["author"] != author.endpoint_id)
            figures[f"{name}_honest_at_the_end"] = next(spam, HONEST)
        figures["page_ms"] = (await _newest(reader, 1))[1]
        figures["all_honest_ms"] = (await _newest(reader, HONEST, **honest))[1]
        status = await anyio.Path(f"/proc/{reader.process.pid}/status").read_text()
        figures["peak_mib"] = int(status.partition("VmHWM:")[2].split()[0]) / 1024
        return figures


async def _until_held(host: Sidecar, count: int) -> None:
    """Give up in silence, as the figures then tell what is missing."""
    with anyio.move_on_after(PATIENCE_S):
        while (await host.call("topic.sync", topic_id=TOPIC.hex(), timeout_ms=0))["messages"] < count:  # noqa: ASYNC110
            await anyio.sleep(0.2)


async def _newest(host: Sidecar, count: int, **filters: object) -> tuple[list[Json], float]:
    """Return the pages with so many of the newest posts, and the milliseconds that reading them took."""
    began, posts, before = time.perf_counter(), list[Json](), None
    while len(posts) < count:
        page = await host.call("topic.history", topic_id=TOPIC.hex(), before=before, **filters)
        posts += page["messages"]
        if (before := page["before"]) is None:
            break
    return posts[:count], 1000 * (time.perf_counter() - began)


async def show(*, frozen: bool = True) -> list[str]:
    """Run the attack and print its figures; return the missed criteria."""
    figures = await attack(frozen=frozen)
    print(f"{NAME}: {', '.join(f'{name} {value:.0f}' for name, value in figures.items())}", flush=True)
    due = dict.fromkeys(("reader_honest", "newcomer_honest", "newcomer_honest_at_the_end"), HONEST)
    due["reader_honest_at_the_end"] = HONEST // 2
    most = {"page_ms": MAX_PAGE_MS, "peak_mib": MAX_RSS_MIB}
    wrong = [name for name in due if figures[name] < due[name]]
    wrong += [name for name in most if figures[name] > most[name]]
    return [f"{NAME}: {name} is {figures[name]:.0f}" for name in wrong]


if __name__ == "__main__":
    sys.exit("\n".join(anyio.run(lambda: show(frozen="--source" not in sys.argv))) or None)
