"""A group's secret changes while a member seals a file for a keeper."""

from asyncio import get_running_loop, sleep
from contextlib import nullcontext

import pytest

from e2e.groups import bring, create
from e2e.kept_files import PICTURE, fetch, kept, share
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups.log_saver import LogSaver
from kukuri_sidecar.rooms.room_files.answers import PATIENCE_S
from kukuri_sidecar.rooms.room_files.constants import SEALED_FOLDER
from kukuri_sidecar.wire.group_log import Epoch
from kukuri_sidecar.wire.room_files import SEALED_PIECE_BYTES
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.system import full_disk
from sim.town.town import in_town

SLOW = {"bandwidth": {"up_bytes_per_s": 20_000}}
EPOCH_BYTES = 8  # at the start of each sealed piece


async def upload(town, monkeypatch):
    """Ada's picture is on its way to the keeper."""
    # The next piece is to make the new epoch, as it does whenever it comes before this chore.
    monkeypatch.setattr(Group, "mark_departures", lambda _: None)
    box = town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none")
    await serve(box, enrol=True)
    config = NO_SERVERS | {"keepers": [f"{box.id}@{box.ip}:4433"]}
    ada, ben = Host(town.laptop(config | SLOW, router="none")), Host(town.laptop(config, router="none"))
    for host in (ada, ben):
        await host.laptop.start()
        host.info = await host.call("node.info")
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    photo = await share(ada, topic, PICTURE)
    await sleep(2)
    return box, ada, ben, topic, photo


@in_town
async def test_a_member_leaves_while_a_file_goes_to_the_keeper(town, monkeypatch):
    box, ada, ben, topic, photo = await upload(town, monkeypatch)
    await ben.call("topic.leave", topic_id=topic, discard=True)
    await sleep(10)
    assert await kept(ada, topic, photo) == "kept"

    [sealed] = [one.read_bytes() for one in (box._profile / SEALED_FOLDER).glob("*/*")]
    epochs = [sealed[at : at + EPOCH_BYTES] for at in range(0, len(sealed), SEALED_PIECE_BYTES)]
    assert epochs[0] not in epochs[1:], "Ben has the secret of a piece that was sealed after he left"
    await ada.call("blob.clear", topic_id=topic)
    assert await fetch(ada, topic, photo) == PICTURE


@in_town
async def test_no_piece_leaves_under_a_secret_that_a_kill_would_lose(town, monkeypatch):
    _, ada, ben, topic, photo = await upload(town, monkeypatch)
    log, save = ada.laptop.sidecar.node.groups.open[bytes.fromhex(topic)].group.log, LogSaver.save
    epochs = {one.id for one in log.entries if isinstance(one.record.body, Epoch)}

    def save_no_new_epoch(saver, *args):
        if saver._log is not log or all(
            one.id in epochs for one in log.entries if isinstance(one.record.body, Epoch)
        ):
            save(saver, *args)

    monkeypatch.setattr(LogSaver, "save", save_no_new_epoch)
    await ben.call("topic.leave", topic_id=topic, discard=True)
    await sleep(10)
    await ada.laptop.kill()
    await ada.laptop.start()
    await sleep(20)
    assert await kept(ada, topic, photo) == "kept"
    await ada.call("blob.clear", topic_id=topic)
    assert await fetch(ada, topic, photo) == PICTURE


@pytest.mark.parametrize("is_full", [True, False], ids=["a full disk", "a slow save"])
@in_town
async def test_an_upload_goes_on_when_its_secret_is_saved_at_last(town, monkeypatch, is_full):
    _, ada, ben, topic, photo = await upload(town, monkeypatch)
    log, appended = ada.laptop.sidecar.node.groups.open[bytes.fromhex(topic)].group.log, LogSaver._appended
    slow_until = get_running_loop().time() + (0 if is_full else PATIENCE_S + 15)

    def append_slowly(saver, *args):
        wait_s = slow_until - get_running_loop().time() if saver._log is log else 0
        get_running_loop().call_later(wait_s, appended, saver, *args)

    monkeypatch.setattr(LogSaver, "_appended", append_slowly)
    with full_disk(ada.laptop) if is_full else nullcontext():
        await ben.call("topic.leave", topic_id=topic, discard=True)
        await sleep(PATIENCE_S + 5)
        assert await kept(ada, topic, photo, timeout_ms=0) != "kept"
    await sleep(90)
    assert await kept(ada, topic, photo) == "kept"
    await ada.call("blob.clear", topic_id=topic)
    assert await fetch(ada, topic, photo) == PICTURE
