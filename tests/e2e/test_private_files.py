"""Files for one person of a group: who can read them, and that their plain text goes with their message."""

import json
import os
import sys
from base64 import b64decode
from pathlib import Path

import anyio
import pytest

from disk.kit import peak_mb
from e2e.groups import bring, create
from e2e.hosts import refused, until
from e2e.kept_files import add, erases, fetch, listed, naming, plain_in, share, share_private
from e2e.private_messages import person, stores, whisper
from kits.blob_kit import hash_of, random_file
from kits.named_rows import table
from kits.sealing_kit import KEY
from kukuri_sidecar.wire.private_files import PIECE_BYTES, split_ticket
from life.key_search import open_file
from peers.sidecar import named, node
from sim.devices import b64

pytestmark = pytest.mark.anyio


def of_blob(file):
    return file | {"ticket": split_ticket(file["ticket"])[1]}


async def retract(host, topic, *files):
    for one in files:
        await host.call("topic.retract", topic_id=topic, message_id=one["message_id"])


async def holds(host, *files):
    async def is_so():
        return await listed(host) == {one["hash"] for one in files}

    await until(is_so, f"{len(files)} files in the store")


@pytest.mark.virtual
async def test_a_third_member_is_not_asked_and_cannot_open_the_file_with_any_key(tmp_path):
    content = os.urandom(100_000)
    async with (
        node(data_dir=named(tmp_path / "cem")) as cem,
        node(data_dir=named(tmp_path / "ben"), config={"limits": {"spare_bytes": 0}}) as ben,
        node() as ada,
        node() as phone,
    ):
        topic = await create(cem)
        await bring(cem, topic, ada)
        to_ben = (await bring(cem, topic, ben))["person"]
        await bring(ada, topic, phone, "device")
        for_all = await share(ada, topic, b"for all")
        file = await share_private(ada, topic, to_ben, content)
        assert (file["size"], file["warnings"]) == (len(content), [])
        assert await fetch(ada, topic, file, extension="jpg") == content
        encrypted = await fetch(cem, topic, of_blob(file), extension="jpg", wait=True)
        await stores(phone, topic, 2)
        await phone.call("topic.join", topic_id=topic, mirror={})  # It takes the newest file first.
        await holds(phone, for_all)
        assert await fetch(phone, topic, file) == content
        for host in (ada, phone):
            await host.call("blob.remove", hash=file["hash"])
        await stores(ben, topic, 2)
        await refused(ben, "unknown_blob", "blob.get", topic_id=topic, ticket=file["ticket"])
    assert not plain_in(tmp_path, content)
    assert [open_file(tmp_path / who, topic, encrypted) for who in ("cem", "ben")] == [None, content]


@pytest.mark.virtual
async def test_it_opens_like_any_other_file(tmp_path):
    source, saved = tmp_path / "source", tmp_path / "saved"
    async with node(data_dir=named(tmp_path / "ada")) as ada:
        topic = await create(ada)
        to = {"topic_id": topic, "for_person": await person(ada, topic)}
        for size in (0, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1):
            source.write_bytes(content := os.urandom(size))
            draft = (await ada.call("blob.begin", size=size))["draft"]
            await ada.call("blob.write", draft=draft, offset=0, data_b64=b64(content))
            for given in ({"draft": draft}, {"path": named(source)}):
                file = await ada.call("blob.add", **to, **given)
                await whisper(ada, topic, to["for_person"], naming(file))
                assert not (size and plain_in(tmp_path / "ada", content))
            get = {"topic_id": topic, "ticket": file["ticket"], "max_bytes": size}
            await refused(ada, "unknown_blob", "blob.read", hash=file["hash"])
            got = await ada.call("blob.get", **get, extension="png")
            assert (got["size"], Path(got["path"]).suffix, await anyio.Path(got["path"]).read_bytes()) == (
                size,
                ".png",
                content,
            )
            piece = await ada.call("blob.read", hash=file["hash"], offset=1)
            assert (b64decode(piece["data_b64"]), piece["size"]) == (content[1:], size)
            if size:
                await refused(ada, "file_exists", "blob.get", **get, path=named(saved))
                details = await refused(ada, "blob_too_large", "blob.get", **get | {"max_bytes": size - 1})
                assert (details["size"], details["limit"]) == (size, size - 1)
            for overwrite in (True, False):
                await ada.call("blob.get", **get, path=named(saved), overwrite=overwrite)
                assert saved.read_bytes() == content
        await ada.call(
            "profile.backup", path=named(backup := tmp_path / "backup"), files=True, unencrypted=True
        )
        assert file["hash"].encode() in backup.read_bytes()
        assert plain_in(tmp_path, content) and backup not in plain_in(tmp_path, content)  # noqa: PT018
        await ada.call("blob.remove", hash=file["hash"], topic_id=topic)
        assert sorted(plain_in(tmp_path, content)) == [saved, source]


@pytest.mark.virtual
async def test_mistakes_are_refused_and_add_nothing_in_the_clear(tmp_path):
    async with node() as ada:
        topic, open_to_all = await create(ada), (await ada.call("topic.join", topic="square"))["topic_id"]
        me, data = await person(ada, topic), {"data_b64": b64(b"secret")}
        for kind, params in (
            ("invalid_params", {**data, "for_person": me}),
            ("invalid_params", {**data, "topic_id": topic, "for_person": ""}),
            ("invalid_params", {"path": named(tmp_path), "topic_id": topic, "for_person": me}),
            ("unknown_member", {**data, "topic_id": topic, "for_person": "ab" * 32}),
            ("mode_mismatch", {**data, "topic_id": open_to_all, "for_person": me}),
        ):
            await refused(ada, kind, "blob.add", **params)
        assert not await listed(ada)
        ticket = (await share_private(ada, topic, me, b"secret"))["ticket"]
        for kind, params in (
            ("invalid_params", {"ticket": ticket}),
            ("invalid_params", {"ticket": ticket.replace(ticket[8:18], ""), "topic_id": topic}),
            ("blob_corrupt", {"ticket": ticket.replace(ticket[8:72], "0" * 64), "topic_id": topic}),
            ("mode_mismatch", {"ticket": ticket, "topic_id": open_to_all}),
        ):
            await refused(ada, kind, "blob.get", **params)
        both = naming([ticket, await add(ada, topic, b"all")])
        (warning,) = (await whisper(ada, topic, me, both, shared_files=True))["warnings"]
        assert "sharePrivate" in warning


@pytest.mark.virtual
async def test_retracting_erases_it_on_both_sides_also_on_a_device_that_was_off(tmp_path):
    sent, twice, moderated, late = contents = [os.urandom(1_000) for _ in range(4)]
    async with node(data_dir=named(tmp_path / "ada")) as ada:
        topic = await create(ada)
        async with node(data_dir=named(tmp_path / "ben")) as ben:
            to_ben, to_ada = (await bring(ada, topic, ben, remember=True))["person"], await person(ada, topic)
            files = [await share_private(ada, topic, to_ben, one) for one in (sent, twice)]
            files += [await share_private(ben, topic, to_ada, one) for one in (moderated, late)]
            await whisper(ada, topic, to_ben, naming(files[1]))
            # Calling an ordinary file private must not get it deleted.
            photo = await share(ben, topic, os.urandom(1_000))
            false = {"ticket": files[0]["ticket"].removesuffix(of_blob(files[0])["ticket"]) + photo["ticket"]}
            await refused(ben, "blob_corrupt", "blob.get", topic_id=topic, **false)
            for host in (ada, ben):
                await stores(host, topic, 6)
                for file, content in zip(files[:3], contents, strict=False):
                    assert await fetch(host, topic, file, extension="jpg") == content
            assert (await ben.call("blob.read", hash=photo["hash"]))["size"] == 1_000
            await retract(ben, topic, photo)
        assert len(plain_in(tmp_path, sent)) == 2
        await retract(ada, topic, *files)
        async with node(data_dir=named(tmp_path / "ben")) as ben:
            await ben.call("topic.join", topic_id=topic, bootstrap=[ada.address])
            for content in (sent, moderated):
                await erases(tmp_path, content)
            assert await fetch(ada, topic, files[3]) == late
            await erases(tmp_path, late)
            # An admin's retraction can be undone, so the sender has those files in the trash.
            await holds(ben, files[1])
            await holds(ada, files[1])
            assert len(plain_in(tmp_path, twice)) == 2
            assert [(await host.call("blob.clear", trash=True))["removed"] for host in (ada, ben)] == [0, 3]
            await ben.call("topic.leave", topic_id=topic, discard=True)
            assert not plain_in(tmp_path / "ben", twice)


@pytest.mark.virtual
async def test_an_admins_retraction_puts_it_into_the_senders_trash():
    async def has_trash():
        return (await ben.call("blob.usage"))["trash_bytes"] == sum(sizes)

    async with node() as ada, node() as ben:
        topic = await create(ada)
        await bring(ada, topic, ben, free_files=True)
        files = (
            await share_private(ben, topic, await person(ada, topic), bytes(500)),
            await share(ben, topic, b"a"),
        )
        await stores(ada, topic, 2)
        sizes = [one["size"] for one in (await ben.call("blob.list"))["blobs"]]
        await retract(ada, topic, *files)
        await until(has_trash, "both files in the trash")
        assert (len(sizes), (await ben.call("blob.list"))["blobs"]) == (2, [])


async def test_the_next_start_erases_what_a_crash_has_left_of_a_plain_copy(tmp_path):
    content, profile, part = os.urandom(100), tmp_path / "ada", tmp_path / "saved.0123456789ab.part"
    async with node(data_dir=named(profile)) as ada:
        topic = await create(ada)
        file = await share_private(ada, topic, await person(ada, topic), content)
    record = {"hash": file["hash"], "size": 0, "target": "saved", "audience": topic, "is_plain": True}
    (profile / "blobs/partials.json").write_text(json.dumps({str(part): record}))
    for path in (part, profile / "blobs/0123456789abcdef.new"):
        path.write_bytes(content)
    async with node(data_dir=named(profile)):
        await erases(tmp_path, content)


@table(
    "is_sealed, is_killed",
    {"sealed, exit": (True, False), "sealed, crash": (True, True), "not sealed": (False, False)},
)
async def test_a_sealed_profile_keeps_no_plain_copy_between_runs(tmp_path, is_sealed, is_killed):
    content, passed_on, picture = (os.urandom(100) for _ in range(3))
    profile, saved = tmp_path / "ada", tmp_path / "saved"
    options = {"data_dir": named(profile)} | ({"storage_key_hex": KEY.hex()} if is_sealed else {})
    async with node(**options) as ada:
        to = await person(ada, topic := await create(ada))
        file, other = [await share_private(ada, topic, to, one) for one in (content, passed_on)]
        for how in ({"extension": "jpg"}, {"extension": "png"}, {"path": named(saved)}):
            await ada.call("blob.get", topic_id=topic, ticket=file["ticket"], **how)
        copies = [
            (await ada.call("blob.get", topic_id=topic, ticket=one["ticket"], extension="jpg"))["path"]
            for one in (other, await share(ada, topic, picture))
        ]
        await ada.call("blob.add", path=copies[0], copy=False)  # It is now a path of the host's.
        if is_killed:
            ada.process.kill()
            await ada.process.wait()
    assert len(plain_in(profile, content)) == (0 if is_sealed and not is_killed else 2)
    async with node(**options) as ada:
        if is_sealed:
            await erases(profile, content)
        assert [await anyio.Path(one).read_bytes() for one in (saved, *copies)] == [
            content,
            passed_on,
            picture,
        ]
        assert await fetch(ada, topic, file) == content


@pytest.mark.slow
@pytest.mark.real_start
@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
async def test_a_private_file_of_1_gb_passes_in_under_100_mb(tmp_path):
    film = random_file(tmp_path / "film", 10**9)
    async with node(data_dir=named(tmp_path / "ada")) as ada, node(data_dir=named(tmp_path / "ben")) as ben:
        topic = await create(ada)
        to_ben = (await bring(ada, topic, ben))["person"]
        file = await ada.answer(
            await ada.send("blob.add", topic_id=topic, for_person=to_ben, path=named(film)), 300
        )
        await whisper(ada, topic, to_ben, naming(file))
        await stores(ben, topic, 1)
        got = await ben.answer(await ben.send("blob.get", topic_id=topic, ticket=file["ticket"]), 300)
        peaks = [round(peak_mb(host.process)) for host in (ada, ben)]
        print("the peak memory of sender and receiver, in MB:", peaks)
        assert hash_of(Path(got["path"])) == hash_of(film)
        assert max(peaks) < 100
