"""History on real processes survives a wrong date, locks and a full disk, or the host is told why not."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from e2e.hosts import meet, until
from e2e.signed_calls import node_ahead
from e2e.test_topic_history import KEEP, files, kept
from peers.record_server import record_server
from peers.sidecar import Json, Sidecar, node, sidecar

pytestmark = pytest.mark.anyio

TOPIC = "11" * 32
SAID = [b"%d" % number for number in range(21)]
DAY_S = 86_400


@contextmanager
def locked(file: Path, begin: str) -> Iterator[None]:
    with closing(sqlite3.connect(file, isolation_level=None)) as database:
        database.execute(begin)
        database.execute("SELECT count(*) FROM entries").fetchall()
        yield


async def storage(host: Sidecar, state: str) -> Json:
    async def read() -> Json | None:
        component = (await host.call("health.get"))["components"]["storage"]
        return component if component["state"] == state else None

    return await until(read, f"storage {state}")


async def stop(host: Sidecar) -> str | None:
    return (await host.call("shutdown", deadline_ms=5_000))["storage_error"]


async def write(folder: Path, other: Sidecar, said: list[bytes]) -> None:
    async with node(data_dir=str(folder)) as host:
        await meet(TOPIC, host, other, remember=True, **KEEP)
        for payload in said:
            await host.publish(TOPIC, payload)
        assert await stop(host) is None


@pytest.mark.long
async def test_a_start_with_a_wrong_date_costs_nothing(tmp_path: Path) -> None:
    async with node() as other:
        await write(tmp_path, other, SAID)
    for ahead_s, visible in ((2 * DAY_S, []), (-3650 * DAY_S, SAID), (0, SAID)):
        async with node_ahead(ahead_s, data_dir=str(tmp_path)) as host:
            assert await kept(host, TOPIC) == visible
            assert await stop(host) is None


@pytest.mark.long
async def test_what_a_confirmed_date_deletes_is_fetched_again(tmp_path: Path) -> None:
    async with node() as keeper:
        await write(tmp_path, keeper, SAID)
        await keeper.wait_messages(TOPIC, len(SAID))
        await keeper.call("topic.leave", topic_id=TOPIC, forget=False)
        async with node_ahead(2 * DAY_S, data_dir=str(tmp_path)) as host, node_ahead(2 * DAY_S) as witness:
            await keeper.call("peer.set", endpoint_id=host.endpoint_id, blocked=True)
            await meet(TOPIC, host, witness, **KEEP)

            async def is_empty() -> bool:
                return not (await host.call("metrics.get"))["limits"]["history_messages"]["used"]

            await until(is_empty, "deletion")
            assert await stop(host) is None
        async with node(data_dir=str(tmp_path)) as host:
            assert await kept(host, TOPIC) == []
            await keeper.call("peer.set", endpoint_id=host.endpoint_id, blocked=False)
            await keeper.join(TOPIC, host.address)

            async def is_whole() -> bool:
                return await kept(host, TOPIC) == SAID

            await until(is_whole, "the history")


@pytest.mark.parametrize(("begin", "count"), [("BEGIN", 1), ("BEGIN EXCLUSIVE", 2)])
@pytest.mark.long
async def test_messages_are_saved_beside_a_reader_or_writer(tmp_path: Path, begin: str, count: int) -> None:
    async with node() as other:
        await write(tmp_path, other, SAID[:1])
        with locked(*files(tmp_path), begin):
            await write(tmp_path, other, SAID[1:])
            assert [file.stat().st_mode & 0o777 for file in files(tmp_path)] == [0o600] * count
    async with node(data_dir=str(tmp_path)) as host:
        assert await kept(host, TOPIC) == SAID
        assert await stop(host) is None
    assert [file.suffix for file in files(tmp_path)] == [".sqlite2"]


@pytest.mark.long
async def test_a_file_that_is_locked_at_the_start_is_merged_later(tmp_path: Path) -> None:
    async with node() as other:
        await write(tmp_path, other, SAID[:20])
    async with node() as other, sidecar() as host:
        with locked(*files(tmp_path), "BEGIN EXCLUSIVE"):
            await host.initialize(data_dir=str(tmp_path))
            await meet(TOPIC, host, other, **KEEP)
            await host.publish(TOPIC, SAID[20])
            assert "another program has locked" in (await storage(host, "degraded"))["detail"]
        await storage(host, "ok")
        assert await kept(host, TOPIC) == SAID
        assert sorted(await other.wait_messages(TOPIC, len(SAID))) == sorted(SAID)
        assert [file.suffix for file in files(tmp_path)] == [".sqlite2"]


@pytest.mark.needs("mounts")
async def test_a_full_disk_shows_in_health_and_in_shutdown(tmp_path: Path) -> None:
    mount = 'mount -t tmpfs -o size=4m,mode=700 none "$0" && exec "$@"'
    async with node() as other, sidecar(prefix=["unshare", "-rm", "sh", "-c", mount, str(tmp_path)]) as host:
        await host.initialize(data_dir=str(tmp_path), config={"persist_peers": False})
        await meet(TOPIC, host, other, **KEEP)
        await host.publish(TOPIC, b"first")
        await storage(host, "ok")
        inside = Path(f"/proc/{host.process.pid}/root{tmp_path}")

        # Emptying SQLite's log frees space at any moment, so each round is larger than all before it.
        async def fill_and_publish(word: bytes, count: int) -> None:
            with pytest.raises(OSError, match="No space"):
                (inside / "ballast").write_bytes(bytes(8 << 20))
            for number in range(count):
                await host.publish(TOPIC, b"%d" % number + word * 600, if_busy="wait")

        await fill_and_publish(b"second", 50)
        failed = await storage(host, "failed")
        assert ("disk is full" in failed["detail"], failed["last_error"]) == (True, "storage_error")
        (inside / "ballast").unlink()
        await storage(host, "ok")
        # The log is read first, as a checkpoint may move the messages from there into the file.
        assert any(b"secondsecond" in file.read_bytes() for file in reversed(files(inside, logs=True)))
        await fill_and_publish(b"third", 250)
        assert await stop(host) == failed["detail"]


@pytest.mark.long
async def test_the_doctor_names_a_clock_that_prevents_meeting_without_any_peer() -> None:
    async with record_server() as server, node_ahead(9 * 3600, config=server.config(pkarr=True)) as host:
        first = (await host.call("diagnostics.run"))["results"][0]
        assert (first["id"], first["advice_id"]) == ("clock.skew", "clock_wrong")
        assert "cannot meet by name" in first["evidence"]
