"""Shared state as hosts see it: through kills, keepers and a new key."""

import shutil

import pytest

from e2e.hosts import health_of, refused, topic_info, until
from e2e.test_private_topics import holds, invite, join
from e2e.test_restart import killed
from kits.room_secrets import KEY_HEX
from peers.sidecar import ROOT, node
from sim.devices import b64

pytestmark = pytest.mark.anyio

PRIVATE = {"key_hex": KEY_HEX, "state": {}}
PUBLIC = {"topic": "shopping", "mode": "signed", "state": {}}


async def put(host, topic, key, value):
    return await host.call("state.set", topic_id=topic, key=key, value_b64=b64(value))


async def keys(host, topic):
    return [entry["key"] for entry in (await host.call("state.list", topic_id=topic))["entries"]]


async def has(host, topic, *wanted):
    async def is_there():
        return await keys(host, topic) == list(wanted)

    await until(is_there, f"the keys {wanted}")


async def test_a_write_survives_a_kill_and_reaches_a_latecomer_through_a_blind_keeper(tmp_path):
    name, value = "a known name", b"a known value"
    async with killed(tmp_path / "ada") as ada:
        topic = await join(ada, **PRIVATE, remember=True)
        await put(ada, topic, name, value)
        author = ada.endpoint_id
    async with node(data_dir=str(tmp_path / "keeper")) as keeper:
        async with node(data_dir=str(tmp_path / "ada")) as ada:
            assert (await topic_info(ada, topic))["shared_state"] == {"max_bytes": 256 << 20}
            await join(keeper, invitation=await invite(ada, topic, role="keeper"))
            await keeper.wait("state.synced", complete=True, full=False)
            invitation = await invite(ada, topic)
        await refused(keeper, "mode_mismatch", "state.list", topic_id=topic)
        async with node() as ben:
            await join(ben, invitation=invitation, bootstrap=[keeper.address])
            assert await ben.call("topic.sync", topic_id=topic) == {
                "state": "synced",
                "complete": True,
                "older": False,
                "messages": 0,
                "unsent": False,
                "unsent_files": [],
            }
            entry = await ben.call("state.get", topic_id=topic, key=name)
            assert (entry["value_b64"], entry["author"]) == (b64(value), author)
            assert (await ben.wait("state.changed", version=1))["entries"] == [entry]
            details = await refused(ben, "not_owner", "state.delete", topic_id=topic, key=f"~{author}/name")
            assert details == {"prefix": f"~{ben.endpoint_id}/"}
    assert list((tmp_path / "keeper").glob("state-*"))
    assert not holds(tmp_path / "keeper", name.encode(), value)
    assert not holds(tmp_path / "ada", value)


@pytest.mark.long
async def test_a_deleted_entry_leaves_every_file_also_of_a_member_who_was_away(tmp_path):
    name, value = "a regretted name", b"a regretted value"
    async with node(data_dir=str(tmp_path / "ada")) as ada:
        topic = await join(ada, **PUBLIC)
        entries = [{"key": key, "value_b64": b64(text)} for key, text in (("kept", b""), (name, value))]
        await ada.call("state.set", topic_id=topic, entries=entries)
        async with killed(tmp_path / "ben") as ben:
            await join(ben, **PUBLIC, bootstrap=[ada.address])
            await has(ben, topic, name, "kept")
        assert holds(tmp_path / "ben", value)
        await ada.call("state.delete", topic_id=topic, key=name)
        async with node(data_dir=str(tmp_path / "ben")) as ben:
            await join(ben, **PUBLIC, bootstrap=[ada.address])
            await has(ben, topic, "kept")

            async def is_erased():
                return not holds(tmp_path, name.encode(), value)

            await until(is_erased, "erasure")
    async with node(data_dir=str(tmp_path / "ben")) as ben:
        await ben.call("topic.leave", topic_id=topic)
        assert not list((tmp_path / "ben").glob("state-*")), "leaving erases the state of an earlier run"


@pytest.mark.parametrize("has_profile", [False, True])
@pytest.mark.long
async def test_the_limit_and_the_entries_outlast_joins_and_a_new_key(tmp_path, has_profile):
    async with node(**({"data_dir": str(tmp_path)} if has_profile else {})) as ada:
        await refused(ada, "mode_mismatch", "topic.join", topic="raw", mode="raw", state={})
        topic = await join(ada, topic="shopping", mode="signed")
        await refused(ada, "mode_mismatch", "state.get", topic_id=topic, key="a")
        await ada.join(topic, state={"max_bytes": 1_000})
        await put(ada, topic, "a", bytes(800))
        await ada.call("identity.rotate")
        assert (await ada.join(topic, state={}))["shared_state"] == {"max_bytes": 1_000}
        details = await refused(ada, "limit_reached", "state.set", topic_id=topic, key="b", value_b64="")
        assert (details["limit"], details["max"]) == ("state_bytes", 1_000)
        assert "shared state" in (await health_of(ada, "storage", "degraded"))["detail"]
        await ada.call("topic.leave", topic_id=topic, forget=False)
        assert (await put(ada, topic, "a", b""))["version"] == 2


@pytest.mark.virtual
async def test_a_file_of_version_1_opens_whole_and_its_writes_still_verify(tmp_path):
    shutil.copytree(ROOT / "tests/compat/stored/state-1", tmp_path, dirs_exist_ok=True)
    async with node(data_dir=str(tmp_path)) as ada, node() as ben:
        topic = await join(ada, key_hex=bytes(range(32)).hex(), state={})
        await join(ben, invitation=await invite(ada, topic))
        await has(ben, topic, "a", "b")
        entries = (await ben.call("state.list", topic_id=topic))["entries"]
        assert [entry["value_b64"] for entry in entries] == [b64(b"first"), b64(b"second")]
