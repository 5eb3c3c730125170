"""The signed messages of the archive benchmark. They are cached, as a million take over a minute to sign."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from pathlib import Path
from random import Random

from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, OVERHEAD_BYTES
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import SEALED_BYTES, TopicKeys

CACHE = Path(__file__).parents[2] / ".cache" / "bench" / "archive"
PAYLOAD_BYTES = 200
ENVELOPE_BYTES = PAYLOAD_BYTES + SEALED_BYTES + OVERHEAD_BYTES
AUTHORS, SESSION_MESSAGES = 20, 1_000
FIRST_MS, STEP_MS = 1_704_067_200_000, 30_000  # A million messages fill the year 2024.


def keys_of(topic: int) -> TopicKeys:
    """Return the keys of the private topic with this number."""
    return TopicKeys(hashlib.sha256(b"archive topic %d" % topic).digest())


def envelopes(topic: int, count: int) -> Iterator[bytes]:
    """Yield a topic's first ``count`` messages, oldest first."""
    path = CACHE / f"messages-{topic}"
    if not path.exists() or path.stat().st_size < count * ENVELOPE_BYTES:
        CACHE.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            file.writelines(_sign(topic, count))
    with path.open("rb") as file:
        for _ in range(count):
            yield file.read(ENVELOPE_BYTES)


def _sign(topic: int, count: int) -> Iterator[bytes]:
    rng = Random(topic)
    authors = [(SecretKey(rng.randbytes(32)), SharedKeyAccess(keys_of(topic))) for _ in range(AUTHORS)]
    written = [0] * AUTHORS
    for index in range(count):
        who = rng.randrange(AUTHORS)
        (secret, access), (session, before) = authors[who], divmod(written[who], SESSION_MESSAGES)
        written[who] += 1
        yield access.seal(
            secret,
            rng.randbytes(PAYLOAD_BYTES),
            rng.getrandbits,
            ts_ms=FIRST_MS + index * STEP_MS,
            session=session + 1,
            seq=before + 1,
            flags=FLAG_LOGGED,
        )
