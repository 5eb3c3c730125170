"""Private messages belong to people, whichever devices these use."""

import sqlite3
from contextlib import closing

import pytest

from e2e.groups import bring, create, enter, invite, lists, pause, reads, say, synced
from e2e.hosts import refused, until
from e2e.private_messages import has_private, person, stores, whisper
from kits.room_secrets import KEY_HEX
from kukuri_sidecar.rooms.groups.handover import MESSAGE_SECRETS
from peers.sidecar import named, node
from sim.devices import b64

pytestmark = pytest.mark.anyio


async def count(host, topic, **filters):
    return (await host.call("topic.count", topic_id=topic, with_person=True, **filters))["count"]


async def export(host, topic, **options):
    return (await host.call("group.export", topic_id=topic, **options))["recovery"]


async def meet(host, topic, other):
    await host.call("topic.join", topic_id=topic, bootstrap=[other.address])


async def stands(host, topic, standing):
    async def is_so():
        return (await host.call("group.members", topic_id=topic))["standing"] == standing

    await until(is_so, f"the standing {standing}")


async def follow(host, topic, **options):
    await host.call("events.subscribe", types=["topic.entry"])
    return await host.call("topic.follow", topic_id=topic, with_person=True, **options)


def passed(host):
    return sorted(one["payload_b64"] for one in host.events if one["type"] == "topic.entry")


async def test_a_new_laptop_reads_what_a_friend_who_was_away_writes_also_without_the_key(tmp_path):
    folder = tmp_path / "laptop"
    async with node() as ada, node() as old:
        topic = await create(ada)
        to_ben = (await bring(ada, topic, old))["person"]
        await whisper(ada, topic, to_ben, b"before")
        await has_private(old, topic, b"before")
        await pause(ada, topic)
        async with node(data_dir=named(folder)) as laptop:
            await enter(laptop, await export(old, topic))
            assert await count(laptop, topic) == 1
            await follow(laptop, topic, past=True)
            await pause(old, topic)
            await pause(laptop, topic)
            await ada.call("topic.join", topic_id=topic)
            await whisper(ada, topic, to_ben, b"unaware")
            await meet(laptop, topic, ada)
            await laptop.wait(
                "topic.entry", payload_b64=b64(b"unaware"), other_person=await person(ada, topic)
            )
            await export(laptop, topic, forget=True)
            assert passed(laptop) == [b64(b"before"), b64(b"unaware")]
            laptop.process.kill()
        await pause(ada, topic)
    for is_damaged in (False, True):
        if is_damaged:
            (path,) = folder.glob("history-*.sqlite2")
            with closing(sqlite3.connect(path)) as sql, sql:
                sql.execute("UPDATE totals SET json = 'damaged'")
        async with node(data_dir=named(folder)) as laptop:
            assert not (await laptop.call("group.members", topic_id=topic))["has_person_key"]
            await has_private(laptop, topic, b"before", b"unaware")


@pytest.mark.virtual
async def test_a_link_hands_over_only_if_asked_and_also_after_a_restart(tmp_path):
    async with node() as ada, node() as phone, node() as tablet:
        topic = await create(ada)
        await refused(ada, "invalid_params", "topic.invite", topic_id=topic, private_messages=True)
        async with node(data_dir=named(tmp_path)) as ben:
            to_ben = (await bring(ada, topic, ben))["person"]
            await whisper(ben, topic, await person(ada, topic), b"from Ben")
            plain = await invite(ben, topic, role="device")
            with_past = await invite(ben, topic, role="device", private_messages=True)
            await stores(ada, topic, 1)
        await whisper(ada, topic, to_ben, b"while Ben is away")
        for host, link in ((phone, with_past), (tablet, plain)):
            await enter(host, link, ada.address, index=["kind"])
            assert await count(host, topic) == 0
        early = await follow(phone, topic, past=True)
        for _ in range(2):  # The second start hands nothing over.
            async with node(data_dir=named(tmp_path)) as ben:
                await meet(ben, topic, ada)
                await has_private(phone, topic, b"from Ben", b"while Ben is away")
                await synced(ben, topic)
        await stores(tablet, topic, 3)
        assert [await count(one, topic, others_only=True) for one in (phone, tablet)] == [1, 0]
        assert await count(ada, topic) == 2
        await whisper(ada, topic, to_ben, b"now")
        await phone.wait("topic.entry", payload_b64=b64(b"now"))
        wanted = sorted(map(b64, (b"from Ben", b"while Ben is away", b"now")))

        async def has_all():
            return passed(phone) == wanted

        await until(has_all, "each entry once")
        await stores(phone, topic, 4)
        again = await phone.call("topic.follow", topic_id=topic, with_person=True, after=early["position"])
        await phone.wait("topic.entry", cursor=again["cursor"], payload_b64=b64(b"from Ben"))


@pytest.mark.virtual
async def test_a_linked_device_that_gets_the_key_reads_the_past():
    async with node() as ada, node() as phone:
        topic = await create(ada)
        await whisper(ada, topic, await person(ada, topic), b"a note")
        await bring(ada, topic, phone, "device")
        await follow(phone, topic)
        assert await count(phone, topic) == 0
        await enter(phone, await export(ada, topic))
        assert await count(phone, topic) == 1
        await phone.wait("topic.entry", payload_b64=b64(b"a note"))


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.virtual
async def test_a_profile_that_is_linked_to_somebody_else_hides_its_conversations(is_removed):
    async with node() as ada, node() as ben:
        topic = await create(ada)
        async with node() as cem:
            to_ben = (await bring(ada, topic, ben))["person"]
            to_cem = (await bring(ada, topic, cem))["person"]
            await whisper(ada, topic, to_ben, b"for Ben")
            await has_private(ben, topic, b"for Ben")

            async def come_back(inviter, role):
                remover = ada if is_removed else ben
                await remover.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id)
                await stands(ben, topic, "removed")
                for host in (ada, cem):
                    await lists(host, topic, {ada: "owner", cem: "member"})
                return (await bring(inviter, topic, ben, role))["person"]

            assert await come_back(ada, "member") != to_ben
            assert await count(ben, topic) == 1
            assert await come_back(cem, "device") == to_cem
            assert await count(ben, topic) == 0
            await has_private(ben, topic)
            await lists(ada, topic, {ada: "owner", cem: "member", ben: "member"})
            await follow(ben, topic, past=True)
            await whisper(ada, topic, to_cem, b"for Cem")
            await ben.wait("topic.entry", payload_b64=b64(b"for Cem"))
            assert passed(ben) == [b64(b"for Cem")]


@pytest.mark.virtual
async def test_what_he_wrote_before_a_restore_as_a_new_device_is_his_own(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        to_ada = await person(ada, topic)
        async with node(data_dir=named(tmp_path / "old")) as old:
            to_old = (await bring(ada, topic, old))["person"]
            room = {"key_hex": KEY_HEX, "history": {}, "remember": True}
            shared = (await old.call("topic.join", **room))["topic_id"]
            await say(old, shared, b"in a private room")
            await say(old, topic, b"to all")
            await whisper(old, topic, to_ada, b"question")
            await whisper(ada, topic, to_old, b"answer")
            await has_private(old, topic, b"question", b"answer")
            await old.call("profile.backup", path=named(tmp_path / "backup"), unencrypted=True)
        places = {"path": named(tmp_path / "backup"), "data_dir": named(tmp_path / "new")}
        await ada.call("profile.restore", **places, new_device=True)
        await ada.call("group.remove", topic_id=topic, endpoint_id=to_old)
        async with node(data_dir=named(tmp_path / "new")) as ben:
            assert (await bring(ada, topic, ben))["person"] != to_old
            assert await count(ben, topic, others_only=True) == 1
            for one in (topic, shared):
                counts = [
                    await ben.call("topic.count", topic_id=one, others_only=only) for only in (False, True)
                ]
                assert counts == [{"count": 1}, {"count": 0}]
            page = await ben.call("topic.history", topic_id=topic, with_person=to_ada)
            assert [one["other_person"] for one in page["messages"]] == [to_ada] * 2


@pytest.mark.virtual
async def test_the_first_question_about_private_messages_builds_an_index(tmp_path):
    def has_index():
        (path,) = tmp_path.glob("history-*.sqlite2")
        with closing(sqlite3.connect(path)) as sql:
            return bool(sql.execute("SELECT 1 FROM sqlite_master WHERE name = 'terms'").fetchall())

    async with node(data_dir=named(tmp_path)) as ada:
        topic = await create(ada)
        await whisper(ada, topic, await person(ada, topic), b"a note")
        await ada.call("topic.count", topic_id=topic)
        assert not has_index()
        assert (await count(ada, topic), has_index()) == (1, True)


@pytest.mark.long
@pytest.mark.parametrize("is_caught_up", [False, True])
async def test_an_owner_with_an_old_backup_is_told_to_catch_up(tmp_path, is_caught_up):
    async with node() as ben, node() as newest:
        async with node(data_dir=named(tmp_path / "old")) as old:
            topic = await create(old)
            await bring(old, topic, ben)
            rude = await say(ben, topic, b"rude")
            await reads(old, topic, b"rude")
            await old.call("profile.backup", path=named(tmp_path / "backup"), unencrypted=True)
            await old.call("topic.retract", topic_id=topic, message_id=rude["message_id"])
            await bring(old, topic, newest)
            await lists(ben, topic, {old: "owner", ben: "member", newest: "member"})
        for host in (ben, newest):
            await pause(host, topic)
        places = {"path": named(tmp_path / "backup"), "data_dir": named(tmp_path / "new")}
        assert "catch up" in str((await ben.call("profile.restore", **places, new_device=True))["warnings"])
        async with node(data_dir=named(tmp_path / "new")) as ada:
            if is_caught_up:
                await meet(ben, topic, ada)
                await synced(ada, topic)
            stolen = {"endpoint_id": old.endpoint_id, "device_only": True}
            note = (await ada.call("group.remove", topic_id=topic, **stolen))["note"]
            assert ("catch up" in note) != is_caught_up
            await meet(ben, topic, ada)
            if not is_caught_up:
                await reads(ben, topic, b"rude")
                await meet(newest, topic, ada)
                await stands(newest, topic, "in_doubt")
                await ada.call("group.confirm", topic_id=topic, endpoint_id=newest.endpoint_id)
                await ada.call("topic.retract", topic_id=topic, message_id=rude["message_id"])
            await lists(ben, topic, {ada: "owner", ben: "member", newest: "member"})
            for host in (ada, ben):
                await reads(host, topic)


@pytest.mark.long
async def test_a_handover_of_several_messages_passes_a_keeper():
    async with node() as ben, node() as keeper, node() as phone:
        topic, texts = await create(ben), [b"%d" % number for number in range(MESSAGE_SECRETS + 1)]
        to_ben = await person(ben, topic)
        for text in texts:
            await whisper(ben, topic, to_ben, text)
        await bring(ben, topic, keeper, "keeper")
        link = await invite(ben, topic, role="device", private_messages=True)
        await phone.call("topic.join", invitation=link)
        await phone.call("group.wait", topic_id=topic, timeout_ms=9_000)
        await pause(phone, topic)
        await stores(keeper, topic, len(texts) + 2)
        await pause(ben, topic)
        await meet(phone, topic, keeper)
        await has_private(phone, topic, *texts)
