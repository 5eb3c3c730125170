"""Private topics and invitations, as hosts see them."""

import base64
import json
import secrets
import unicodedata

import pytest

from e2e.hosts import holds, join, new_topic, nodes, refused
from kits.room_secrets import OTHER_PASSWORD
from peers.sidecar import node, sidecar

pytestmark = pytest.mark.anyio

PASSWORD = "grün がっこう 7"
PLAINTEXT = b"the salaries of the staff are confidential"


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def meet(topic, *hosts):
    for host in hosts:
        await host.wait("topic.neighbor_up", topic_id=topic)


async def history(host, topic):
    page = await host.call("topic.history", topic_id=topic)
    return [base64.b64decode(one["payload_b64"]) for one in page["messages"]]


async def invite(host, topic, role="member"):
    return (await host.call("topic.invite", topic_id=topic, role=role))["invitation"]


@pytest.mark.parametrize("lock", [{"password": PASSWORD}, {"rendezvous": {"secret_b64": "c2VjcmV0"}}])
@pytest.mark.long
async def test_a_member_of_another_topic_does_not_get_in_by_the_name(lock):
    async with nodes(3) as (a, b, c):
        lobby = await join(a, topic="lobby")
        await join(c, topic="lobby", bootstrap=[a.address])
        await meet(lobby, a, c)
        options = {"topic": "staff", "mode": "signed", "history": {}}
        staff = await join(a, **options, **lock)
        await join(b, **options, **lock, bootstrap=[a.address])
        await meet(staff, a, b)
        await a.publish(staff, PLAINTEXT)
        assert await b.wait_messages(staff, 1) == [PLAINTEXT]
        # A rendezvous secret only hides, but a password also holds against one who dials a member.
        bootstrap = [a.address] if "password" in lock else []
        guesses = {await join(c, **options, bootstrap=bootstrap)}
        guesses.add(await join(c, topic_id=staff, mode="signed", history={}, bootstrap=bootstrap))
        guesses.add(await join(c, **options, password=OTHER_PASSWORD, bootstrap=[a.address]))
        for topic in guesses:
            await c.wait("topic.state", topic_id=topic, state="isolated")
        await c.publish(lobby, b"all Joins were sent before this")
        await a.wait_messages(lobby, 1)
        assert [await history(c, topic) for topic in guesses] == [[]] * len(guesses)
        assert {one["topic_id"] for one in c.events if one["type"] == "topic.neighbor_up"} == {lobby}


@pytest.mark.long
async def test_connected_sidecars_find_a_common_topic_that_neither_was_told_of():
    async with nodes(2) as (a, b):
        lobby = await join(a, topic="lobby")
        await join(b, topic="lobby", bootstrap=[a.address])
        await meet(lobby, a, b)
        for params in ({"topic_id": new_topic()}, {"key_hex": secrets.token_hex(32)}):
            (topic,) = {await join(host, **params) for host in (a, b)}
            await meet(topic, a, b)


@pytest.mark.virtual
async def test_the_name_and_the_password_determine_the_topic():
    async with node() as host:
        joined = await host.call("topic.join", topic="staff", password=PASSWORD)
        assert (joined["access"], joined["mode"], joined["max_payload_bytes"]) == ("private", "signed", 3838)
        assert (
            await join(host, topic="staff", password=unicodedata.normalize("NFD", PASSWORD))
            == joined["topic_id"]
        )
        others = [
            {"topic": "staff", "access": "public"},
            {"topic": "staff", "password": PASSWORD.upper()},
            {"topic": "x", "password": PASSWORD},
        ]
        assert len({joined["topic_id"], *[await join(host, **one) for one in others]}) == 4


@pytest.mark.long
async def test_payloads_up_to_the_limit_arrive():
    async with nodes(2) as (a, b):
        topic = await join(a, key_hex=secrets.token_hex(32))
        limit = (await b.call("topic.join", invitation=await invite(a, topic)))["max_payload_bytes"]
        await meet(topic, a, b)
        said = [b"", bytes(limit - 1), bytes(limit)]
        for payload in said:
            await a.publish(topic, payload)
        assert await b.wait_messages(topic, 3) == said
        await refused(
            a,
            "message_too_large",
            "topic.publish",
            topic_id=topic,
            payload_b64=base64.b64encode(bytes(limit + 1)).decode(),
        )


@pytest.mark.virtual
async def test_nothing_weakens_a_private_topic():
    key = secrets.token_hex(32)
    async with node() as host:
        topic = await join(host, key_hex=key)
        for more in ({"mode": "auto"}, {"allow_unsigned": True}, {"rendezvous": {"secret_b64": "eA=="}}):
            await refused(host, "mode_mismatch", "topic.join", topic_id=topic, **more)
            await refused(host, "mode_mismatch", "topic.join", key_hex=secrets.token_hex(32), **more)
        await host.call("topic.leave", topic_id=topic, forget=False)
        assert (await host.call("topic.join", topic_id=topic, history={}))["access"] == "private"
        await host.call("identity.rotate")
        assert [one["access"] for one in (await host.call("topic.list"))["topics"]] == ["private"]
        await host.call("topic.leave", topic_id=topic)
        assert (await host.call("topic.join", topic_id=topic))["access"] == "public"
        await refused(host, "mode_mismatch", "topic.join", key_hex=key)
        for wrong in (
            {"key_hex": key[:-2]},
            {"key_hex": key, "password": "x"},
            {"topic_id": topic, "password": "x"},
            {"password": "x"},
            {"invitation": await invite(host, topic), "topic": "x"},
        ):
            await refused(host, "invalid_params", "topic.join", **wrong)


@pytest.mark.parametrize(
    "more", [{"password": PASSWORD}, {"rendezvous": {"secret_b64": "eA=="}, "mode": "signed"}]
)
@pytest.mark.repeated
@pytest.mark.virtual
async def test_an_invitation_needs_nothing_else_and_outlives_its_maker(more):
    async with nodes(3) as (a, b, c):
        ours = await a.call("topic.join", topic="庭", max_message_bytes=9000, history={"hours": 2}, **more)
        topic = ours["topic_id"]
        await a.publish(topic, PLAINTEXT, if_isolated="queue")
        theirs = await b.call("topic.join", invitation=await invite(a, topic))
        assert theirs | {"state": None} == ours | {"state": None}
        assert await b.wait_messages(topic, 1) == [PLAINTEXT]
        invitation = await invite(a, topic)
        await a.call("shutdown")
        await c.call("topic.join", invitation=invitation)
        assert await c.wait_messages(topic, 1) == await history(c, topic) == [PLAINTEXT]


@pytest.mark.long
async def test_an_invitation_survives_pasting_or_says_what_is_wrong():
    async with nodes(2) as (a, b):
        topic = await join(a, key_hex=secrets.token_hex(32))
        text = await invite(a, topic)
        wide = "".join(chr(ord(char) + 0xFEE0) for char in text)
        broken = "\r\n".join(text[at : at + 40] for at in range(0, len(text), 40))
        for pasted in (
            f'"{text}".',
            f"「{wide}」",
            text.upper(),
            broken,
            f"join us: <{text}>",
            "Ada wrote:\n> " + broken.replace("\n", "\n> > ") + "\n> See you",
            f"{text} and again {text}",
            f"\ufeff{text}\u200b",
        ):
            assert await join(b, invitation=pasted) == topic
        altered = text[:30] + ("a" if text[30] != "a" else "b") + text[31:]
        for wrong, cause in (
            (text[:-9], "cut short"),
            (altered, "altered"),
            (text + altered, "one invitation"),
            (a.address, "begins with"),
        ):
            error = await refused(b, "invalid_params", "topic.join", invitation=wrong)
            assert cause in str(error)
            assert text[11:60] not in str(error)


@pytest.mark.long
async def test_a_keeper_holds_messages_that_it_can_neither_read_nor_write(tmp_path):
    async with node() as a, node() as b, node(data_dir=str(tmp_path)) as keeper:
        key = secrets.token_bytes(32)
        topic = await join(a, topic="the family", key_hex=key.hex(), history={})
        joined = await keeper.call("topic.join", invitation=await invite(a, topic, "keeper"), remember=True)
        assert (joined["access"], joined["name"]) == ("keeper", None)
        await meet(topic, a, keeper)
        await a.publish(topic, PLAINTEXT, confirm=True)
        await a.wait("topic.published", state="acked")
        invitation = await invite(a, topic)
        await a.call("shutdown")
        await refused(keeper, "mode_mismatch", "topic.publish", topic_id=topic, payload_b64="eA==")
        await refused(keeper, "mode_mismatch", "topic.history", topic_id=topic)
        await refused(keeper, "mode_mismatch", "topic.invite", topic_id=topic)
        await b.call("topic.join", invitation=invitation)
        assert await b.wait_messages(topic, 1) == [PLAINTEXT]
        await keeper.call("shutdown")
        assert keeper.messages(topic) == []
    assert (tmp_path / f"history-{topic}.private.sqlite2").exists()
    assert holds(tmp_path, PLAINTEXT, key, b"the family") == []


async def test_the_profile_keeps_the_key_but_no_password_or_plaintext(tmp_path):
    async with sidecar("--log-level", "debug") as a, node() as b:
        await a.initialize(data_dir=str(tmp_path))
        topic = await join(a, topic="staff", password=PASSWORD, history={}, remember=True)
        await b.call("topic.join", invitation=(invitation := await invite(a, topic)))
        await meet(topic, a, b)
        await b.publish(topic, PLAINTEXT)
        await a.wait_messages(topic, 1)
        told = " ".join((await a.call("privacy.describe"))["observable"])
        assert all(
            fact in told for fact in ("kept encrypted on disk", "cannot be removed", "a keeper", "offline")
        )
        await a.call("shutdown")
    saved = tmp_path / "private-topics.json"
    key = bytes.fromhex(json.loads(saved.read_text())["topics"][0]["private"]["secret_hex"])
    assert saved.stat().st_mode == (tmp_path / "identity.json").stat().st_mode
    assert topic not in (tmp_path / "topics.json").read_text()
    (tmp_path / "log").write_text("\n".join(a.log))
    assert a.log
    assert holds(tmp_path, PLAINTEXT, PASSWORD.encode(), invitation.encode()) == []
    assert holds(tmp_path, key) == [saved.name]
    async with node(data_dir=str(tmp_path)) as again:
        assert await history(again, topic) == [PLAINTEXT]
        await again.call("topic.leave", topic_id=topic, discard=True)
        await again.call("shutdown")
    assert holds(tmp_path, key) == []
    assert not list(tmp_path.glob("history-*"))


@pytest.mark.long
async def test_a_remembered_key_survives_a_kill_right_after_the_join(tmp_path):
    async with node(data_dir=str(tmp_path)) as host:
        topic = await join(host, key_hex=secrets.token_hex(32), remember=True)
        host.process.kill()
        await host.process.wait()
    async with node(data_dir=str(tmp_path)) as again:
        (row,) = (await again.call("topic.list"))["topics"]
        assert (row["topic_id"], row["access"]) == (topic, "private")
