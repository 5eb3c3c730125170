"""The profiles of `make bench-sixty`, which are cached.

Messages are signed and encrypted with the members' real keys, but written into the files rather than sent.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import sqlite3
import time
import zlib
from asyncio import sleep
from base64 import b64encode
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import sixty_groups
from archive_stores import add_entries
from sixty_groups import DAYS, FRIENDS, GROUPS, address_of, device, set_clock

from kits.account_kit import until
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import retraction_scope
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.reconcile import Kind
from sim.town.keeper import serve
from sim.town.laptop import Laptop
from sim.town.town import Town, run

CACHE = Path(__file__).parents[2] / ".cache" / "bench" / "sixty"
FRESH_S = 30 * 86_400  # An older profile is made again, so that its last messages stay recent.
DAY_MS, FILE_BYTES, BATCH_KEYS = 86_400_000, 20_000, 50
SESSION_MS = 2 * DAY_MS
DEVICES = ("ada", "phone", "keeper")
RARE_WORD = "heron"  # Only the oldest message of each group has it.
TEXT = "the roses by our old gate need more water than we gave them in June so come early and bring cake"
WORDS = TEXT.split()


class Size(NamedTuple):
    entries: int
    files: int
    keys: int


SIZES = {
    "tiny": Size(3_000, 30, 500),  # for work on the benchmark itself
    "small": Size(30_000, 500, 10_000),
    "large": Size(300_000, 5_000, 10_000),
}


class Writer(NamedTuple):
    name: str
    secret: SecretKey
    access: GroupAccess


@dataclass
class Room:
    topic_id: str
    share: float  # of all entries, files and keys
    writers: list[Writer] = field(default_factory=list)  # Ada is the first.
    files: list[dict[str, Any]] = field(default_factory=list)
    last_seqs: defaultdict[str, Counter[bytes]] = field(default_factory=lambda: defaultdict(Counter))


def nearly_empty() -> Path:
    """Return the folder with the profiles of ``DEVICES``, whose groups have only members and names."""
    return _cached("groups", [sixty_groups.__file__], lambda folder: run(sixty_groups.found, 1, folder))


def filled(size: str) -> Path:
    """Return the folder with those profiles after three years. They have no indexes yet."""
    return _cached(size, [sixty_groups.__file__, __file__], lambda folder: _fill(folder, SIZES[size]))


def _cached(name: str, sources: list[str], make: Callable[[Path], object]) -> Path:
    key = hashlib.sha256(b"".join(Path(one).read_bytes() for one in sources)).hexdigest()[:12]
    folder = CACHE / f"{name}-{key}"
    done = folder / "done"
    if not done.exists() or not 0 <= time.time() - done.stat().st_mtime < FRESH_S:
        for outdated in CACHE.glob(f"{name}-*"):
            shutil.rmtree(outdated)
        folder.mkdir(parents=True)
        began = time.process_time()
        make(folder)
        done.touch()
        print(f"made the profiles '{name}' in {time.process_time() - began:.0f} s of CPU time", flush=True)
    return folder


def _fill(folder: Path, size: Size) -> None:
    shutil.copytree(
        nearly_empty(), folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("done", "ready")
    )
    rng = Random(1)
    for room in run(_add_state_and_files, 2, folder, size):
        name, scratch = file_name(bytes.fromhex(room.topic_id), True), folder / "scratch"
        add_entries(scratch, name, _entries(room, round(size.entries * room.share), rng))
        for who in DEVICES:
            for earlier in (folder / who).glob(name + "*"):
                earlier.unlink()
            _mark_as_received(shutil.copy(scratch / name, folder / who / name), room.last_seqs[who])
        shutil.rmtree(scratch)


async def _add_state_and_files(town: Town, folder: Path, size: Size) -> list[Room]:
    set_clock(town, 1)
    friends, rng = json.loads((folder / "rooms.json").read_text()), Random(2)
    weights = [1 / (rank + 2) for rank in range(GROUPS)]
    rooms = [Room(one, weight / sum(weights)) for one, weight in zip(friends, weights, strict=True)]

    ada = await device(town, folder, "ada").start()
    _enlist(ada, "ada", rooms)
    card = b64encode(json.dumps({"title": "x" * 100}).encode()).decode()
    last_keys = {}
    for room in rooms:
        keys = [f"card/{number}" for number in range(round(size.keys * room.share))]
        last_keys[room.topic_id] = keys[-1]
        for at in range(0, len(keys), BATCH_KEYS):
            entries = [{"key": key, "value_b64": card} for key in keys[at : at + BATCH_KEYS]]
            await ada.call("state.set", topic_id=room.topic_id, entries=entries)
        for _ in range(round(size.files * room.share)):
            data = b64encode(rng.randbytes(FILE_BYTES)).decode()
            added = await ada.call("blob.add", topic_id=room.topic_id, data_b64=data)
            room.files.append({"name": "photo.jpg"} | {one: added[one] for one in ("size", "hash", "ticket")})
        ada.events.clear()

    phone, keeper = await device(town, folder, "phone").start(), device(town, folder, "keeper")
    _enlist(phone, "phone", rooms)
    await serve(keeper, *(folder / "invitations").read_text().splitlines())
    for room in rooms:
        await ada.call("topic.join", topic_id=room.topic_id, bootstrap=[*map(address_of, (phone, keeper))])

    async def cards() -> set[str | None]:
        read = partial(phone.call, "state.get", partial=True)
        told = [await read(topic_id=one, key=key) for one, key in last_keys.items()]
        return {one["value_b64"] for one in told}

    await until(cards, {card})
    await sleep(5)
    for one in ada, phone, keeper:
        await one.quit()
    for name in FRIENDS:
        friend = await device(town, folder, name).start()
        _enlist(friend, name, [room for room in rooms if name in friends[room.topic_id]])
        await friend.quit()
    return rooms


def _enlist(laptop: Laptop, name: str, rooms: list[Room]) -> None:
    node = laptop.sidecar.node
    for room in rooms:
        access = node.topics.find(bytes.fromhex(room.topic_id)).access
        room.writers.append(Writer(name, node.context.secret, access))


def _entries(room: Room, count: int, rng: Random) -> Iterator[tuple[Kind, bytes]]:
    """Yield posts, some with a file or private, and reactions, edits and retractions, oldest first."""
    end_ms = int(time.time() * 1000) - DAY_MS
    files = dict(zip(rng.sample(range(1, count), len(room.files)), room.files, strict=True))
    recent: list[tuple[str, Writer]] = []
    for at in range(count):
        ts_ms = end_ms - DAYS * DAY_MS * (count - 1 - at) // count
        writer, dice = rng.choice(room.writers), rng.random()
        data: dict[str, Any] = {"text": " ".join(rng.choices(WORDS, k=12))}
        to_person, is_retracted = None, False
        if at == 0:
            data["text"] += f" {RARE_WORD}"
        elif at in files:
            data = {"file": files[at]}
        elif dice < 0.25:
            data = {"kind": "reaction", "target": rng.choice(recent)[0], "emoji": rng.choice("👍🎉😀")}
        elif dice < 0.30 and len(recent) > 1:
            target, writer = recent[-1]
            data |= {"kind": "edit", "target": target, "edit_number": ts_ms}
        elif dice < 0.32:
            is_retracted = True
        elif dice < 0.33 and writer.name in FRIENDS:
            to_person = room.writers[0].access.own_persons[0]

        # The lowest two bits of a session tell private messages from others.
        session = zlib.crc32(f"{writer.name} {ts_ms // SESSION_MS}".encode()) & ~3 | (3 if to_person else 0)
        seqs, source = room.last_seqs[writer.name], writer.secret.endpoint_id + session.to_bytes(4)
        seqs[source] += 1
        place: dict[str, Any] = {"ts_ms": ts_ms, "session": session, "seq": seqs[source]}
        payload, seal = json.dumps(data, ensure_ascii=False).encode(), writer.access.seal
        content = seal(
            writer.secret, payload, rng.getrandbits, flags=FLAG_LOGGED, to_person=to_person, **place
        )
        name = message_id(content)
        if is_retracted:
            scope = retraction_scope(writer.access.topic_id)
            yield Kind.RETRACTION, seal(writer.secret, bytes(name), rng.getrandbits, scope=scope, **place)
            continue
        if "kind" not in data and not to_person:
            recent = [*recent[-5:], (name.hex(), writer)]
        yield Kind.MESSAGE, content


def _mark_as_received(path: Path, last_seqs: Counter[bytes]) -> None:
    """Note that neighbours have a device's own messages, as the meetings of those years would have."""
    with closing(sqlite3.connect(path)) as sql:
        sql.execute("PRAGMA synchronous = OFF")
        with sql:
            sql.execute(
                "CREATE TABLE IF NOT EXISTS acked (source BLOB PRIMARY KEY, edges BLOB) WITHOUT ROWID"
            )
            rows = [(source, b"[1,%d]" % (seq + 1)) for source, seq in last_seqs.items()]
            sql.executemany("REPLACE INTO acked VALUES (?, ?)", rows)
