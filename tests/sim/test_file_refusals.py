"""What members and keepers refuse to send, to take and to believe about files."""

from asyncio import create_task, sleep
from base64 import b64decode

import pytest
from msgspec.structs import replace

from kits.scripted_caller import NOT_HELD, add, outsider, private_room, sealed_name, topic_of
from kukuri_sidecar.errors import ModeMismatch, SidecarError
from kukuri_sidecar.rooms.blobs import uploads
from kukuri_sidecar.rooms.room_files.constants import FILES_STREAM
from kukuri_sidecar.wire import room_files as wire
from kukuri_sidecar.wire.blob_request import BUSY, UNAVAILABLE
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import BlobHash
from kukuri_sidecar.wire.room_files import ANSWER, BLOB_HEAD, PIECE_BYTES, SKIPPED, Resume, Status
from sim.family import founder, send, start
from sim.town.internet import Line
from sim.town.town import in_town


async def member_and_caller(town, role):
    ada = await private_room(town, (await start(town)).laptop)
    keys = topic_of(ada).keys
    sam = await outsider(town, keys.keeper_secret if role == "keeper" else keys.secret)
    await sam.turn_to(ada)
    await sam.join()
    return ada, sam


async def add_folder(town, device, content):
    ((path := town.new_folder()) / "file").write_bytes(content)
    return await device.call("blob.add", path=str(path), collection=True)


@in_town
async def test_an_upload_ends_with_its_file_and_keeps_its_place_until_then(town, monkeypatch):
    monkeypatch.setattr(uploads, "ONE_BACKLOG_BYTES", 1 << 14)
    ada, sam = await member_and_caller(town, "member")
    ada.laptop.router.set_line(Line(up_kbit=200))
    for file, children, bound in (
        (await add(ada, bytes(150_000)), (), "MAX_UPLOADS"),
        (await add_folder(town, ada, bytes(150_001)), ((1, (0,)),), "MAX_UPLOADS_PER_PEER"),
    ):
        download = create_task(sam.blob(file, children))
        await sleep(0.7)
        with monkeypatch.context() as patch:
            patch.setattr(uploads, bound, 1)
            assert await sam.blob(file) == BUSY
        await ada.call("blob.remove", hash=file["hash"])
        assert await download == UNAVAILABLE


@in_town
async def test_no_false_copy_passes_between_a_member_and_a_keeper(town):
    ada, kim = await member_and_caller(town, "keeper")
    content = town.rng.randbytes(PIECE_BYTES)
    file, folder = await add(ada, content), await add_folder(town, ada, b"page")
    whole = await kim.sealed(name := sealed_name(ada, file))
    whole_folder = await kim.sealed(sealed_name(ada, folder, is_collection=True))
    head, rest = whole[: ANSWER.size], whole[ANSWER.size + wire.SEALED_PIECE_BYTES :]
    assert await kim.sealed(name, resume=Resume(3)) == head + SKIPPED.pack(0) + whole[ANSWER.size :]
    stored = ada.laptop.sidecar.node.blobs.transfers.store.data_file(BlobHash.from_hex(file["hash"]))
    stored.chmod(0o600)
    stored.write_bytes(content[::-1])
    assert await kim.sealed(name) == UNAVAILABLE
    await ada.call("blob.clear")

    async def get(wanted, answer, on_resume=None):
        async def serve(stream):
            question = wire.decode_question(await stream.receive_all(256))
            said = (
                on_resume
                if question.resume
                else answer
                if question.wants_data
                else ANSWER.pack(Status.HELD, 0)
            )
            stream.connection.send(stream.id, said, end=True)
            stream.close()

        kim.laptop.sidecar.node.room_files.rooms.answers.serve = serve
        place = {"collection": True, "path": str(town.new_folder() / "got")} if wanted is folder else {}
        return await ada.call("blob.get", hash=wanted["hash"], max_bytes=1 << 20, **place)

    def forged(blob_hash, size):
        """A member can have given the keeper anything, and sealed it well."""
        sealing = wire.Sealing(topic_of(ada).access)
        piece = sealing.seal_piece(root + b"\1", 0, BLOB_HEAD.pack(blob_hash, size), b"")
        return ANSWER.pack(Status.HELD, len(piece)) + piece

    root = bytes.fromhex(folder["hash"])
    for complaint, *row in (
        ("no longer has", file, NOT_HELD),
        ("raise `max_bytes`", file, ANSWER.pack(Status.HELD, 2 << 20)),
        ("keeper has sent false data", file, whole_folder),
        ("keeper has sent false data", folder, forged(root, 64)),
        ("nobody who has it", folder, forged(bytes(32), 0)),
        ("stopped sending", file, head),
        ("another part", file, whole[:-1], ANSWER.pack(Status.HELD, 1 << 19) + SKIPPED.pack(2)),
        ("another part", file, None, ANSWER.pack(Status.HELD, 100) + SKIPPED.pack(1)),
    ):
        with pytest.raises(SidecarError, match=complaint):
            await get(*row)
    assert b64decode((await get(file, None, head + SKIPPED.pack(1) + rest))["data_b64"]) == content
    assert (await get(folder, whole_folder))["files"] == 1


@in_town
async def test_a_keeper_takes_only_current_references_of_members_and_only_what_fits(town):
    ada, sam = await member_and_caller(town, "member")
    keys, kim, ben = topic_of(ada).keys, await start(town), await start(town)
    for device, role in ((kim, "keeper"), (ben, "member")):
        invitation = (await ada.call("topic.invite", role=role))["invitation"]
        device.topic_id = await device.laptop.join(
            invitation=invitation, presence=None, mirror={"max_bytes": 1_000}
        )
    await ben.laptop.call("config.set", patch={"limits": {"spare_bytes": 0}})
    await sleep(2)
    files = [await add(ada, bytes(size)) for size in (10, 20, 400_000)]
    messages = [await send(ada, one) for one in files]
    await sleep(3)
    kept, retracted, large = wire.decode_frame(await sam.references()).references
    await sam.turn_to(kim)
    assert [(await sam.sealed(*one.names))[0] for one in (kept, retracted, large)] == [
        Status.HELD,
        Status.HELD,
        Status.DROPPED,
    ]
    assert (await ben.call("blob.usage"))["mirrored_bytes"] == 30
    assert all(one.laptop.router.bytes.total() < 400_000 for one in (kim, ben))
    await ada.call("topic.retract", message_id=messages[1])
    await sleep(1)
    assert await sam.sealed(*retracted.names) == NOT_HELD

    def unseen(time=kept.position[:TIME_BYTES]):
        number = town.rng.randbytes(len(kept.anchor) - 1)
        return replace(kept, anchor=wire.MESSAGE + number, position=time + number)

    for what, secret, reference, status in (
        ("of a keeper", keys.keeper_secret, unseen(), Status.UNKNOWN),
        ("retracted", keys.secret, retracted, Status.UNKNOWN),
        ("expired", keys.secret, unseen(bytes(TIME_BYTES)), Status.UNKNOWN),
        ("misplaced", keys.secret, replace(unseen(), anchor=unseen().anchor), Status.UNKNOWN),
        ("without a state", keys.secret, replace(kept, anchor=wire.ENTRY + bytes(16)), Status.UNKNOWN),
        ("current", keys.secret, unseen(), Status.WANTED),
    ):
        sam.use(secret)
        await sam.join()
        name = town.rng.randbytes(wire.SEALED_NAME_BYTES)
        await sam.write(
            FILES_STREAM, wire.encode_frame(wire.Tell(keys.topic_id, 1, [replace(reference, names=[name])]))
        )
        assert (await sam.sealed(name))[0] == status, what
    await sam.write(FILES_STREAM, wire.encode_frame(wire.Tell(keys.topic_id, 1, [replace(kept, names=[])])))
    assert (await sam.sealed(*kept.names))[0] == Status.HELD, "only said to be retracted"
    assert await sam.references() == b""


@in_town
async def test_a_groups_keeper_is_told_why_it_gets_no_file(town):
    ada, kim = await founder(town), await start(town)
    invitation = (await ada.call("topic.invite", role="keeper"))["invitation"]
    kim.topic_id = await kim.laptop.join(invitation=invitation, presence=None)
    await kim.call("group.wait")
    ticket = (await ada.call("blob.add", data_b64="AAAA"))["ticket"]
    with pytest.raises(ModeMismatch, match="a keeper can neither"):
        await kim.call("blob.get", ticket=ticket)
