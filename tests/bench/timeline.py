"""Folded pages and badges in a large history, half of which is reactions (docs/performance.md).

    make bench-timeline [ARGS="--messages 20000 --sources"]

Linux. The first run signs and stores the messages below .cache/bench/archive. It fails if a goal is missed.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import shutil
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from random import Random

import anyio
from archive import PAGE, PATIENCE_S, TOPIC_ID, goal_row
from archive_messages import AUTHORS, CACHE, FIRST_MS, STEP_MS, keys_of
from archive_stores import STORES, add_to_store
from host import peak_rss_mb
from rows import Row, median

from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import LOOPBACK, Json, Sidecar, sidecar

CHANNELS = [f"channel {at}" for at in range(20)]
EMOJIS = ["👍", "🎉", "😢", "❤️"]
SESSION_MESSAGES, SAMPLES, UNREAD, GOAL = 5_000, 100, 200, 5
PLAIN = "A plain page of 50"
_TEXT = "The roses by our old gate need more water than we gave them in June, so please come early"
_NAME = file_name(keys_of(0).topic_id, True)


def author(number: int) -> SecretKey:
    return SecretKey(number.to_bytes(32))


def _messages(count: int) -> Iterator[bytes]:
    """The last tenth are reactions to one post, each by another author. Some posts are edited."""
    rng, access, posts = Random(0), SharedKeyAccess(keys_of(0)), []
    authors, written = [author(at) for at in range(AUTHORS)], defaultdict(int)
    for number in range(count):
        secret, is_storm = rng.choice(authors), number >= count - count // 10
        data: Json = {"channel": rng.choice(CHANNELS), "text": _TEXT}
        if is_storm:
            secret, data = author(number), {"kind": "reaction", "target": posts[-10][0], "emoji": EMOJIS[0]}
        elif number % 9 >= 5:
            data = {"kind": "reaction", "target": rng.choice(posts[-20:])[0], "emoji": rng.choice(EMOJIS)}
        elif number % 36 == 4:
            target, secret = posts[-2]
            data = {"kind": "edit", "target": target, "edit_number": 1, "text": _TEXT.upper()}
        session = number // SESSION_MESSAGES
        written[secret.endpoint_id, session] += 1
        content = access.seal(
            *(secret, json.dumps(data, ensure_ascii=False).encode(), rng.getrandbits),
            ts_ms=FIRST_MS + number * STEP_MS,
            session=session + 1,
            seq=written[secret.endpoint_id, session],
            flags=FLAG_LOGGED,
        )
        if "kind" not in data:
            posts.append((message_id(content).hex(), secret))
        yield content


def cached_store(count: int) -> Path:
    """Return a profile folder with only the history. Use a copy of it."""
    version = hashlib.sha256(Path(__file__).read_bytes().split(b"def cached_store")[0]).hexdigest()[:8]
    if not (folder := STORES / f"timeline-{version}-{count}").exists():
        STORES.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            add_to_store(Path(scratch), _NAME, _messages(count))
            folder.mkdir()
            (Path(scratch) / _NAME).rename(folder / _NAME)
    return folder


async def measure(folder: Path, count: int, frozen: bool) -> list[Row]:
    """Time the kinds of query in turns, so that a change in the machine's speed affects all alike."""
    async with sidecar(frozen=frozen) as host:
        host.is_ours = False  # Noting the answers would add to every time.
        await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK)
        await host.call(
            "topic.join", key_hex=keys_of(0).secret.hex(), history={"forever": True}, index=["channel"]
        )
        build_s, page = await _timed(host, "topic.history", folded=True)
        assert max(one["count"] for post in page["messages"] for one in post["reactions"]) >= count // 10
        page = {"before": None}
        for limit in (*[50] * (UNREAD // 50), 1):
            _, page = await _timed(host, "topic.history", folded=True, limit=limit, before=page["before"])
        for name in CHANNELS:
            await _timed(host, "topic.mark_read", mark=name, up_to=page["messages"][0]["message_id"])
        badges = {"where": {"channel": CHANNELS}, "by": "channel", "unread": True, "folded": True}
        times = defaultdict(list)
        for at in range(SAMPLES):
            one_author = {"folded": True, "from": [author(at % AUTHORS).endpoint_id.hex()]}
            for name, params in (
                (PLAIN, {}),
                ("A folded page", {"folded": True}),
                ("One author's", one_author),
            ):
                seconds, found = await _timed(host, "topic.history", limit=PAGE, **params)
                assert len(found["messages"]) == PAGE, name
                times[name].append(seconds)
            seconds, found = await _timed(host, "topic.count", **badges)
            assert found["count"] == UNREAD, found
            times[f"The badges of 20 channels, with {UNREAD} unread"].append(seconds)
        peak_mb = peak_rss_mb(host.process.pid)
    medians = {name: 1000 * median(seconds) for name, seconds in times.items()}
    plain = medians.pop(PLAIN)
    return [
        Row("Indexing, up to the first answer", f"{build_s:.1f} s"),
        Row(PLAIN, f"{plain:.2f} ms"),
        *(
            Row(name, f"{ms:.2f} ms: {ms / plain:.1f} times", f"{GOAL} times", ms <= GOAL * plain)
            for name, ms in medians.items()
        ),
        goal_row("Peak memory", peak_mb, 100, "MB", 0),
    ]


async def _timed(host: Sidecar, method: str, **params: object) -> tuple[float, Json]:
    start = time.perf_counter()
    result = await host.answer(await host.send(method, topic_id=TOPIC_ID, **params), PATIENCE_S)
    return time.perf_counter() - start, result


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, default=100_000, help="10,000 or more")
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    options = parser.parse_args()
    store = cached_store(options.messages)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        shutil.copytree(store, folder, dirs_exist_ok=True)
        rows = anyio.run(measure, Path(folder), options.messages, not options.sources)
    print(*rows, sep="\n")
    return any(row.reached is False for row in rows)


if __name__ == "__main__":
    sys.exit(main())
