"""The community of the query benchmark: signed, encrypted JSON messages in cached history files."""

from __future__ import annotations

import hashlib
import json
import shutil
import tempfile
from itertools import chain
from multiprocessing import Pool
from pathlib import Path
from random import Random

from archive_messages import AUTHORS, CACHE, FIRST_MS, STEP_MS, keys_of
from archive_stores import STORES, add_to_store

from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.keys import SecretKey

SESSION_MESSAGES = 5_000  # Of all authors together.
CHANNELS = ["general"] * 20 + [f"channel {at}" for at in range(20)]
QUIET = "quiet"  # It has only the very first message.
_WORDS = "The roses by our old gate need more water than we gave them in June so please come early"
_NAME = file_name(keys_of(0).topic_id, True)
_VERSION = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:8]


def cached_store(count: int) -> Path:
    """Return a profile folder with only a history of ``count`` messages. Use a copy of it."""
    folder = STORES / f"community-{_VERSION}-{count}"
    if not folder.exists():
        for outdated in STORES.glob(f"community-*-{count}"):
            shutil.rmtree(outdated)
        STORES.mkdir(parents=True, exist_ok=True)
        sessions = [range(count)[at : at + SESSION_MESSAGES] for at in range(0, count, SESSION_MESSAGES)]
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch, Pool() as pool:
            add_to_store(Path(scratch), _NAME, chain.from_iterable(pool.imap(_sign, sessions)))
            folder.mkdir()
            (Path(scratch) / _NAME).rename(folder / _NAME)
    return folder


def _sign(numbers: range) -> list[bytes]:
    rng, written, envelopes = Random(numbers.start), [0] * AUTHORS, []
    authors = [(SecretKey(bytes([at]) * 32), SharedKeyAccess(keys_of(0))) for at in range(AUTHORS)]
    for number in numbers:
        text = " ".join(rng.choices(_WORDS.split(), k=20)) + " 東京で会議" * (rng.random() < 0.1)
        data = {"channel": rng.choice(CHANNELS) if number else QUIET, "text": text}
        if number and rng.random() < 0.3:
            data["thread"] = f"{number // 50:064x}"
        secret, access = authors[who := rng.randrange(AUTHORS)]
        written[who] += 1
        envelopes.append(
            access.seal(
                secret,
                json.dumps(data, ensure_ascii=False, separators=(",", ":")).encode(),
                rng.getrandbits,
                ts_ms=FIRST_MS + number * STEP_MS,
                session=numbers.start + 1,
                seq=written[who],
                flags=FLAG_LOGGED,
            )
        )
    return envelopes
