"""A topic is the same topic after another join, a restart or a kill: still private, and still whole."""

import base64
import secrets
from contextlib import asynccontextmanager
from random import Random

import pytest

from e2e.hosts import nodes, refused, topic_info
from e2e.test_private_topics import holds, invite, join
from kits.room_secrets import PASSWORD
from kukuri_sidecar.node.topics.invitation import decode_invitation
from peers.sidecar import node, sidecar

pytestmark = pytest.mark.anyio

KEY = Random(0).randbytes(32)
DEFAULTS = {"hours": 24, "max_messages": 1000, "max_bytes": 4 << 20, "forever": False}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def killed(folder, **config):
    """Run a node on a profile, and kill it at the end of the block."""
    async with node(data_dir=str(folder), config=config) as host:
        yield host
        host.process.kill()
        await host.process.wait()


async def listed(host):
    return [topic["topic_id"] for topic in (await host.call("topic.list"))["topics"]]


async def stored(host, topic):
    count, before = 0, None
    while True:
        page = await host.call("topic.history", topic_id=topic, before=before)
        count += len(page["messages"])
        if (before := page["before"]) is None:
            return count


@pytest.mark.parametrize("history", [None, {}])
@pytest.mark.repeated
async def test_a_private_topic_never_comes_back_public(tmp_path, history):
    async with node() as stranger:
        async with killed(tmp_path) as ada:
            topic = await join(ada, topic="staff", key_hex=KEY.hex(), history=history)
            await stranger.join(topic, mode="signed")
            public = await invite(stranger, topic)
            assert (await ada.call("topic.join", invitation=public))["access"] == "private"
        async with killed(tmp_path) as ada:
            for way in ({"topic_id": topic}, {"invitation": public}, {"topic_id": topic, "access": "public"}):
                assert await refused(ada, "access_mismatch", "topic.join", **way) == {"access": "private"}
            assert await listed(ada) == []
            await refused(ada, "access_mismatch", "topic.join", topic="Staff")
            assert holds(tmp_path, KEY) == []
            left = await ada.call("topic.leave", topic_id=topic)
            assert left == {"state": "left", "reasons": []}
            assert list(tmp_path.glob("history-*")) == []
            assert holds(tmp_path, bytes.fromhex(topic)) == []
            await refused(ada, "unknown_topic", "topic.leave", topic_id=topic)


@pytest.mark.long
async def test_the_history_file_of_a_released_sidecar_keeps_its_topic_private_and_whole(tmp_path):
    async with node(data_dir=str(tmp_path)) as ada:
        topic = await join(ada, key_hex=KEY.hex(), history={"max_messages": 5000})
        for _ in range(30):
            await ada.publish_batch(topic, [b"x"] * 50, if_isolated="queue", if_busy="wait")
    async with node(data_dir=str(tmp_path)) as ada:
        assert (await ada.call("topic.join", key_hex=KEY.hex(), history={}))["history"][
            "max_messages"
        ] == 5000
        assert await stored(ada, topic) == 1500
    (tmp_path / "topic-traces.json").unlink()
    async with node(data_dir=str(tmp_path)) as ada:
        await refused(ada, "access_mismatch", "topic.join", topic_id=topic)
        await join(ada, key_hex=KEY.hex(), history={})
        await join(ada, topic_id=topic, history={"hours": 48})
        assert await stored(ada, topic) == 1500
        await join(ada, topic_id=topic, history={"max_messages": 100}, discard=True)
        assert await stored(ada, topic) == 100


@pytest.mark.virtual
async def test_access_states_what_the_host_expects():
    async with nodes(2) as (ada, ben):
        await refused(ada, "access_mismatch", "topic.join", topic="staff", access="private")
        await refused(ada, "access_mismatch", "topic.join", key_hex=KEY.hex(), access="public")
        assert await listed(ada) == []
        topic = await join(ada, key_hex=KEY.hex(), access="private")
        await refused(ada, "access_mismatch", "topic.join", topic_id=topic, access="keeper", remember=True)
        assert not (await topic_info(ada, topic))["remember"]
        for_keeper = await invite(ada, topic, "keeper")
        details = await refused(ben, "access_mismatch", "topic.join", invitation=for_keeper, access="private")
        assert details == {"access": "keeper"}
        assert await join(ben, invitation=for_keeper, access="keeper") == topic


@pytest.mark.virtual
async def test_an_invitation_never_becomes_a_name():
    async with nodes(2) as (ada, ben):
        topic = await join(ada, topic="staff", key_hex=KEY.hex())
        text = await invite(ada, topic)
        for damaged in (text[:-9], text[:100], text[4:], text[:90] + text[91:]):
            details = await refused(ben, "invalid_params", "topic.join", topic=damaged)
            assert (details["path"], text[30:60] in details["reason"]) == ("topic", False)
        await refused(ben, "invalid_params", "topic.join", topic=text, password="x")
        assert await listed(ben) == []
        for pasted in (text, f"{text} {text}", f' "{text.upper()}"\n', f"{text[:7]}\n{text[7:]}"):
            joined = await ben.call("topic.join", topic=pasted)
            assert [joined[name] for name in ("topic_id", "access", "name", "note")] == [
                topic,
                "private",
                "staff",
                None,
            ]
        assert (await ben.call("topic.join", topic="kukuritopic-news"))["access"] == "public"


@pytest.mark.long
async def test_notes_warn_of_a_public_namesake_and_of_a_key_that_is_not_random(tmp_path):
    async with killed(tmp_path) as ada:
        assert (await ada.call("topic.join", topic="staff", key_hex=KEY.hex(), remember=True))["note"] is None
    async with killed(tmp_path) as ada:
        twin = await ada.call("topic.join", topic="staff", access="public")
        assert (twin["access"], "password" in twin["note"]) == ("public", True)
        assert (await ada.call("topic.join", topic="guests"))["note"] is None
        for weak in ("00" * 32, "abcd" * 16, "00" * 31 + "01"):
            assert "not random" in (await ada.call("topic.join", key_hex=weak, check_secret=False))["note"]


@pytest.mark.parametrize(
    "case", ["killed", "persist_peers off", "not restored", "beside a backup", "forgotten", "both"]
)
@pytest.mark.repeated
async def test_a_key_is_erased_before_the_answer(tmp_path, case):
    other = secrets.token_bytes(32)
    async with killed(tmp_path) as ada:
        topic = await join(ada, key_hex=KEY.hex(), remember=True, history={})
        stays = await join(ada, key_hex=other.hex(), remember=True)
        await ada.publish(topic, b"x", if_isolated="queue")
    file, ours = tmp_path / "private-topics.json", tmp_path / f"history-{topic}.private.sqlite.mine"
    ours.write_text("the application's own copy")
    if case == "beside a backup":
        file.with_suffix(".json.corrupt").write_text(
            file.read_text().replace(KEY.hex()[:3], "?", 1), "utf-16"
        )
        file.write_text(file.read_text()[:-3])
    if case in ("not restored", "both"):
        async with killed(tmp_path) as ada:  # A public topic comes first, and so takes the only place.
            filler = await join(ada, topic="filler", remember=True)
    limits = {"topics": 1 if case in ("not restored", "both") else 2}
    async with killed(tmp_path, limits=limits) as ada:
        if case in ("not restored", "both"):
            assert await listed(ada) == [filler]
            await ada.call("topic.leave", topic_id=filler)
        if case == "persist_peers off":
            await ada.call("config.set", patch={"persist_peers": False})
        if case in ("forgotten", "both"):
            await join(ada, key_hex=KEY.hex(), remember=False)
        else:
            await ada.call("topic.leave", topic_id=topic, discard=True)
    texts = [path.read_bytes().replace(b"\0", b"").decode("latin-1") for path in tmp_path.glob("*.json*")]
    assert not any(KEY.hex()[at : at + 16] in text for text in texts for at in range(49))
    assert sum(other.hex() in text for text in texts) == (3 if case == "beside a backup" else 1)
    assert ours.exists()
    async with node(data_dir=str(tmp_path)) as ada:
        assert await listed(ada) == [stays]


@pytest.mark.long
async def test_remember_is_saved_before_the_answer_or_says_why_not(tmp_path):
    async def unsaved(host, name):
        joined = await host.call("topic.join", topic=name, remember=True)
        assert not joined["remembered"]
        return joined["note"]

    async with node() as ada:
        assert "no profile" in await unsaved(ada, "ephemeral")
    async with killed(tmp_path) as ada:
        joined = await ada.call("topic.join", topic="saved", remember=True)
        assert (joined["remembered"], joined["note"]) == (True, None)
        paused = await join(ada, topic="paused", remember=True)
        await ada.call("topic.leave", topic_id=paused, forget=False)
    async with killed(tmp_path, persist_peers=False) as ada:
        assert (await ada.call("topic.join", topic="off", remember=True))["remembered"]
        await ada.call("config.set", patch={"persist_peers": True})
        file, aside = tmp_path / "topics.json", tmp_path / "aside"
        file.rename(aside)
        file.mkdir()
        assert "check the disk" in await unsaved(ada, "failing")
        file.rmdir()
        aside.rename(file)
        assert (await ada.call("topic.join", topic="failing"))["remembered"]
    async with node(data_dir=str(tmp_path)) as ada:
        states = {one["name"]: one["state"] == "paused" for one in (await ada.call("topic.list"))["topics"]}
        assert states == {"saved": False, "paused": True, "off": False, "failing": False}


@pytest.mark.long
async def test_what_a_join_leaves_out_keeps_invited_limits_and_our_state(tmp_path):
    large = {"hours": 720, "max_messages": 5000, "max_bytes": 8 << 20}
    async with node() as ada:
        topic = await join(ada, key_hex=KEY.hex(), history=large)
        invitation = await invite(ada, topic)
        assert (await ada.call("topic.join", topic="new", mode="signed", history={}))["history"] == DEFAULTS
    async with killed(tmp_path) as ben:
        me = {"state": {"name": "Ben"}}
        joined = await ben.call("topic.join", invitation=invitation, history={}, presence=me, remember=True)
        assert joined["history"] == large | {"forever": False}
    async with node(data_dir=str(tmp_path)) as ben:
        joined = await ben.join(topic, history={}, presence={})
        assert (joined["history"], joined["presence"]) == (large | {"forever": False}, me)
        assert (await ben.join(topic, presence={"state": {}}))["presence"] == {"state": {}}


@pytest.mark.virtual
async def test_publish_returns_what_was_signed():
    fields = ("message_id", "author_time_ms", "author_session", "author_seq")
    async with nodes(2) as (ada, ben):
        topic = await join(ada, topic="garden", mode="signed")
        queued = await ada.publish(topic, b"first", if_isolated="queue")
        await ben.join(topic, ada.address, mode="signed")
        await ben.wait_messages(topic, 1)
        for sent in (queued, await ada.publish(topic, b"second")):
            heard = await ben.wait("topic.message")
            assert [sent[name] for name in fields] == [heard[name] for name in fields]
        unsigned = await ada.publish(await join(ada, topic="raw", mode="raw"), b"x", if_isolated="queue")
        assert [unsigned[name] for name in fields[1:]] == [None] * 3


@pytest.mark.long
async def test_keepers_are_marked_and_invitations_name_only_who_has_proved_the_key():
    async def named():
        return {hint.endpoint_id.hex() for hint in decode_invitation(await invite(ada, topic)).hints}

    async with nodes(4) as (ada, ben, keeper, stranger):
        topic = await join(ada, key_hex=KEY.hex(), bootstrap=[stranger.address])
        await join(ben, invitation=await invite(ada, topic))
        await join(keeper, invitation=await invite(ada, topic, "keeper"))
        for host, role in ((ben, "member"), (keeper, "keeper")):
            assert (await ada.wait("topic.neighbor_up", endpoint_id=host.endpoint_id))["role"] == role
            assert (await host.wait("topic.neighbor_up", endpoint_id=ada.endpoint_id))["role"] == "member"
            assert (await topic_info(ada, topic))["roles"][host.endpoint_id] == role
        for host, roles in ((ben, {topic: "member"}), (keeper, {topic: "keeper"}), (stranger, {})):
            await host.call(
                "peer.send", endpoint_id=ada.address, payload_b64=base64.b64encode(b"hi").decode()
            )
            assert (await ada.wait("peer.message"))["roles"] == roles
        assert await named() == {one.endpoint_id for one in (ada, ben, keeper)}
        await ada.call("peer.set", endpoint_id=ben.endpoint_id, blocked=True)
        assert await named() == {one.endpoint_id for one in (ada, keeper)}


async def test_the_log_shows_too_little_of_an_id_to_test_a_password():
    async with sidecar("--log-level", "debug") as ada:
        await ada.initialize()
        topic = await join(ada, topic="staff", password=PASSWORD)
        await ada.wait("topic.state", topic_id=topic)
    lines = [line for line in ada.log if "neighbours" in line]
    assert lines
    assert not any(topic[:4] in line for line in lines)
