"""Signed posts of made-up authors, and profiles that hold them as if they had been fetched."""

from pathlib import Path

from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, parse_envelope, seal
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.reconcile import Kind
from rooms.history.stores import inline_writer, settle

TOPIC = "70" * 32
FIRST_MS = 1_700_000_000_000
FOREVER = {"mode": "signed", "history": {"forever": True}}


def key(number):
    return SecretKey(number.to_bytes(32))


def author(number):
    return key(number).endpoint_id.hex()


def posts(number, count, *, size=20, first_ms=FIRST_MS, step_ms=1_000, session=4, topic=TOPIC):
    """Return the envelopes of author ``number``, whose texts begin with "by <number> "."""
    secret, topic_id = key(number), TopicId.from_hex(topic)
    return [
        seal(
            *(secret, topic_id, (b"by %d post %d " % (number, at)).ljust(size, b".")),
            ts_ms=first_ms + step_ms * at,
            session=session,
            seq=at + 1,
            flags=FLAG_LOGGED,
        )
        for at in range(count)
    ]


def put_history(folder, contents, topic=TOPIC):
    """Give a profile these posts of a public topic, all permanent. Return the folder as text."""
    profile, name = Profile.open(Path(folder)), file_name(TopicId.from_hex(topic), False)
    limits = HistoryLimits.forever()
    store = HistoryStore(Database(inline_writer(profile), name, SCHEMA), limits, lambda: FIRST_MS)
    store.database.file.create()
    store.load()
    for content in contents:
        store.add(Kind.MESSAGE, position_of(parse_envelope(content)), content, 0)
        if len(store.unsaved) == 2_000:
            settle(store)
    settle(store)
    store.database.file.checkpoint()
    store.database.file.close()
    profile.close()
    return str(folder)


async def count(host, *authors, topic=TOPIC, **filters):
    """Count the stored posts of these authors, or of all."""
    filters |= {"from": list(authors)} if authors else {}
    return (await host.call("topic.count", topic_id=topic, **filters))["count"]
