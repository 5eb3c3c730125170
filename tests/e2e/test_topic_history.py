"""History between real sidecar processes on loopback."""

import base64
import sys
from pathlib import Path

import pytest

from e2e.hosts import close_stdin, ended, meet, new_topic, nodes, refused, until
from kukuri_sidecar.node.topics.recorder import MAX_KEPT_ENVELOPE_BYTES
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from peers.launcher import from_source
from peers.sidecar import Sidecar, node, sidecar

pytestmark = pytest.mark.anyio

KEEP = {"mode": "signed", "history": {}}


async def kept(host: Sidecar, topic: str) -> list[bytes]:
    """Read all pages; return the payloads, oldest first."""
    payloads, before = [], None
    while True:
        page = await host.call("topic.history", topic_id=topic, before=before)
        payloads += [base64.b64decode(message["payload_b64"]) for message in page["messages"]]
        if (before := page["before"]) is None:
            return payloads[::-1]


async def rejoin(host: Sidecar, topic: str) -> None:
    """Empty the host's gossip cache, from which a new neighbour could otherwise get recent messages."""
    await host.call("topic.leave", topic_id=topic, forget=False)
    await host.join(topic)


def files(folder: Path, *, logs: bool = False) -> list[Path]:
    return sorted(file for file in folder.glob("history-*") if logs or file.name[-4:] not in ("-wal", "-shm"))


async def test_a_late_joiner_reads_what_an_absent_author_said() -> None:
    topic, said = new_topic(), [b"%d" % number for number in range(65)]
    async with nodes(3) as (author, keeper, late):
        await meet(topic, author, keeper, **KEEP)
        for payload in said:
            await author.publish(topic, payload)
        await keeper.wait_messages(topic, len(said))
        assert await kept(author, topic) == said
        await close_stdin(author)
        await rejoin(keeper, topic)
        await late.join(topic, keeper.address, **KEEP)
        assert await late.wait_messages(topic, len(said)) == said[::-1]
        event = await late.wait("topic.message", late=True, author=author.endpoint_id)
        (row,) = (await keeper.call("topic.history", topic_id=topic, limit=1))["messages"]
        assert row.items() <= {**event, "delivery": None, "to_person": None, "other_person": None}.items()
        assert (await late.call("metrics.get"))["limits"]["history_messages"]["used"] == len(said)
        privacy = "\n".join((await late.call("privacy.describe"))["observable"])
        assert f"the last 24 h of topic {topic} are kept in memory; every neighbour" in privacy
        await close_stdin(keeper)
        await late.call("identity.rotate")
        assert await kept(late, topic) == said


@pytest.mark.long
async def test_the_largest_messages_that_are_kept() -> None:
    topic, options = new_topic(), {**KEEP, "max_message_bytes": 1 << 20}
    said = [bytes(MAX_KEPT_ENVELOPE_BYTES - OVERHEAD_BYTES + beyond) for beyond in (-1, 0, 0, 1)]
    async with nodes(3) as (a, b, late):
        await meet(topic, a, b, **options)
        for count, payload in enumerate(said, 1):
            await a.publish(topic, payload, confirm=True)
            await b.wait_messages(topic, count)
            await a.wait("topic.published")
        await close_stdin(a)
        await rejoin(b, topic)
        await late.join(topic, b.address, **options)
        await late.wait_messages(topic, 3)
        assert await kept(late, topic) == await kept(b, topic) == said[:3]
        assert len((await b.call("topic.history", topic_id=topic))["messages"]) == 2


@pytest.mark.virtual
async def test_refusals() -> None:
    topic = new_topic()
    async with node() as host:
        await refused(host, "mode_mismatch", "topic.join", topic_id=topic, mode="auto", history={})
        await refused(host, "unknown_topic", "topic.history", topic_id=topic)
        await host.join(topic, mode="signed")
        await refused(host, "mode_mismatch", "topic.history", topic_id=topic)
        await host.join(topic, history={})
        await refused(host, "invalid_params", "topic.history", topic_id=topic, before="00")
        await host.call("topic.leave", topic_id=topic, forget=False)
        await refused(host, "mode_mismatch", "topic.join", topic_id=topic, mode="raw")


async def test_only_its_owner_can_read_the_file(tmp_path: Path) -> None:
    topic = "11" * 32
    async with node() as other, node(data_dir=str(tmp_path)) as host:
        await meet(topic, host, other, remember=True, **KEEP)
        await host.publish(topic, b"hello")
        assert {file.stat().st_mode & 0o777 for file in files(tmp_path, logs=True)} == {0o600}
    assert [file.stat().st_mode & 0o777 for file in files(tmp_path)] == [0o600]


@pytest.mark.long
async def test_a_restart_a_damaged_file_and_leaving(tmp_path: Path) -> None:
    topics = damaged, sound = "11" * 32, "22" * 32
    async with node() as other, node(data_dir=str(tmp_path)) as host:
        for topic in topics:
            await meet(topic, host, other, remember=True, **KEEP)
            await host.publish(topic, b"hello")
    files(tmp_path)[0].write_bytes(b"garbage" * 100)
    async with node(data_dir=str(tmp_path)) as host:
        assert (await kept(host, damaged), await kept(host, sound)) == ([], [b"hello"])
        assert [file.suffix for file in files(tmp_path)] == [".sqlite2", ".corrupt", ".sqlite2"]
        for topic in topics:
            await host.call("topic.leave", topic_id=topic, discard=True)
        assert files(tmp_path, logs=True) == []


# A sidecar that kills itself in the transaction that saves the payload "fatal". The small page cache makes
# SQLite write uncommitted pages to its log before that.
DIES_WHILE_WRITING = """
import os, runpy, sqlite3
connect = sqlite3.connect
def traced(*args, **options):
    database = connect(*args, **options)
    seen = []
    def trace(statement):
        seen.append(b"fatal".hex() in statement.lower())
        if statement == "COMMIT" and any(seen):
            os.kill(os.getpid(), 9)
    database.set_trace_callback(trace)
    return database
sqlite3.connect = traced
runpy.run_module("kukuri_sidecar", run_name="__main__")
"""


@pytest.mark.long
async def test_a_process_that_is_killed_while_it_writes_loses_only_that_write(tmp_path: Path) -> None:
    topic, options = new_topic(), {**KEEP, "max_message_bytes": 1 << 18}
    said = [b"saved before", b"fatal" + bytes(250_000)]

    async def is_being_saved() -> bool:
        return any(said[0] in file.read_bytes() for file in files(tmp_path, logs=True))

    async with node() as author:
        async with sidecar(line=[sys.executable, "-c", DIES_WHILE_WRITING]) as host:
            await host.initialize(data_dir=str(tmp_path))
            await meet(topic, host, author, **options)
            await author.publish(topic, said[0])
            await until(is_being_saved, "first write")
            await author.publish(topic, said[1])
            assert await ended(host) != 0
        assert files(tmp_path, logs=True)[-1].stat().st_size > 100_000
        async with node(data_dir=str(tmp_path)) as host:
            await host.join(topic, author.address, **options)
            await host.wait_messages(topic, 1)
            assert (await kept(host, topic), host.messages(topic)) == (said, said[1:])


@pytest.mark.long
async def test_nothing_is_loaded_or_written_where_history_is_off(tmp_path: Path) -> None:
    topic = new_topic()
    line = from_source("-X", "importtime")
    async with node() as keeper, sidecar(line=line) as host:
        await host.initialize(data_dir=str(tmp_path))
        await keeper.join(topic, **KEEP)
        await meet(topic, host, keeper, mode="signed")
        await keeper.publish(topic, b"live")
        await host.wait("topic.message", late=False)
    imports = "".join(host.log)
    assert "rooms.history.history" in imports
    assert [name for name in ("sqlite3", "wire.history", "history.store") if name in imports] == []
    assert files(tmp_path) == []


@pytest.mark.long
async def test_who_leaves_and_joins_again_gets_the_history_again() -> None:
    topic, said = new_topic(), [b"one", b"two"]
    async with nodes(2) as (author, reader):
        await meet(topic, author, reader, **KEEP)
        for payload in said:
            await author.publish(topic, payload)
        await reader.wait_messages(topic, 2)
        await reader.call("topic.leave", topic_id=topic)
        await reader.join(topic, author.address, **KEEP)
        assert await reader.wait_messages(topic, 4) == said + said[::-1]
        late = [event["late"] for event in reader.events if event["type"] == "topic.message"]
        assert late == [False, False, True, True]
