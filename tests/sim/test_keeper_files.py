"""A keeper copies a group's files from the keepers that its operator names, and a removal warns."""

import json
import sqlite3
from asyncio import sleep
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from e2e.groups import bring, create, invite, say
from e2e.kept_files import PICTURE, absent, fetch, kept, naming, share, share_private
from kits.calls import calls_of
from kits.operator_kit import hurry
from kukuri_sidecar.assembly.servers import kept_rooms
from kukuri_sidecar.assembly.servers.status import Status
from kukuri_sidecar.net.http_server import HttpRequest
from kukuri_sidecar.proto.history.exchange import REFRESH_S
from kukuri_sidecar.rooms.groups.warnings import KEEPERS_FILES
from kukuri_sidecar.rooms.room_files import index
from kukuri_sidecar.rooms.room_files.answers import Answers
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from kukuri_sidecar.rooms.room_files.index import Index, wanted_files
from kukuri_sidecar.terminal import rooms
from sim.devices import b64
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.keeper_lives import held
from sim.town.loop import RUNNING
from sim.town.town import in_town

CONFIG = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}
PHOTO = PICTURE[:20_000]


@pytest.fixture(autouse=True)
def short_timers(monkeypatch):
    hurry(monkeypatch)


def ticket(laptop):
    return f"{laptop.id}@{laptop.ip}:4433"


def lists(keepers=(), former=()):
    return {"keepers": [*map(ticket, keepers)], "former_keepers": [*map(ticket, former)]}


async def keeper(town, **named):
    return (await serve(town.laptop(CONFIG | lists(**named), router="none"), enrol=True)).laptop


async def app(town, *keepers):
    host = Host(town.laptop(NO_SERVERS | lists(keepers), router="none"))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


async def family(town, old):
    ada, ben = await app(town, old), await app(town, old)
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    return ada, ben, topic


async def left_behind(town, old):
    """Ben has shared a photo, heard that it is kept, and gone. Ada has not opened it."""
    ada, ben, topic = await family(town, old)
    photo = await share(ben, topic, PHOTO)
    assert await kept(ben, topic, photo) == "kept"
    await ben.laptop.quit()
    return ada, topic, photo


async def move(ada, old, new):
    await ada.call("config.set", patch=lists([new], [old]))
    await sleep(12)


def wanted(laptop):
    """Return the figure of the metrics, which must be that of `rooms`."""
    with closing(sqlite3.connect(laptop._profile / INDEX_FILE)) as sql:
        listed = sum(wanted_files(sql).values())
    assert laptop.sidecar.node.room_files.wanted_count == listed
    return listed


async def is_warned(host, topic, laptop, *, dry_run=True):
    result = await host.call("group.remove", topic_id=topic, endpoint_id=laptop.id, dry_run=dry_run)
    return KEEPERS_FILES in (result["note"] or "")


@pytest.fixture
def questions(monkeypatch):
    """Who has asked whom about a file."""
    pairs, answer = set(), Answers.serve

    async def note(self, stream):
        pairs.add((stream.connection.peer.hex(), RUNNING.get().laptop.id))
        await answer(self, stream)

    monkeypatch.setattr(Answers, "serve", note)
    return pairs


@in_town
async def test_a_move_brings_the_file_of_an_author_who_is_away(town):
    ada, topic, photo = await left_behind(town, old := await keeper(town))
    await move(ada, old, new := await keeper(town, former=[old]))
    assert wanted(new) == 0
    await ada.call("group.remove", topic_id=topic, endpoint_id=old.id)
    await old.kill()
    assert await fetch(ada, topic, photo) == PHOTO


@in_town
async def test_messages_move_only_with_the_next_updated_member(town):
    ada, ben, topic = await family(town, old := await keeper(town))
    await move(ada, old, new := await keeper(town, former=[old]))
    for laptop in (ada.laptop, new):
        await laptop.quit()
    await say(ben, topic, b"only at the old keeper")
    await sleep(10)
    await ben.laptop.quit()
    await serve(new, enrol=True)
    await sleep(REFRESH_S + 30)
    assert held(old, topic) - held(new, topic)
    ada.laptop.config |= lists([new], [old])
    await ada.laptop.start()
    await sleep(40)
    assert held(old, topic) <= held(new, topic)


@in_town
async def test_a_second_copy_gets_the_file_from_the_first(town):
    first, second = (town.laptop(CONFIG, router="none") for _ in range(2))
    for one in (first, second):
        one.config |= lists([first, second])
        await serve(one, enrol=True)
    ada, topic, photo = await left_behind(town, first)
    await ada.call("config.set", patch=lists([first, second]) | {"keeper_copies": 2})
    await sleep(12)
    await first.kill()
    assert await fetch(ada, topic, photo) == PHOTO


@in_town
async def test_a_keeper_that_is_a_neighbour_is_asked_only_once_it_is_named(town, questions):
    ada, topic, photo = await left_behind(town, old := await keeper(town))
    await move(ada, old, new := await keeper(town))
    await new.call("peer.connect", peer=ticket(old))
    await sleep(70)
    assert old.id in new.neighbors(topic)
    assert ((new.id, ada.laptop.id) in questions, (new.id, old.id) in questions) == (True, False)
    assert wanted(new) == 1
    await ada.laptop.quit()
    await new.quit()
    new.config |= lists(former=[old])
    await serve(new, enrol=True)
    await sleep(5)  # The file's next try was a while away.
    assert wanted(new) == 0
    await old.kill()
    await ada.laptop.start()
    await sleep(5)
    assert await fetch(ada, topic, photo) == PHOTO


@pytest.mark.parametrize("case", ["never in", "removed"])
@in_town
async def test_a_named_keeper_that_the_log_does_not_have_is_not_dialled(town, monkeypatch, case):
    ada, topic, _ = await left_behind(town, old := await keeper(town))
    other = old if case == "removed" else await keeper(town)
    if case == "removed":
        await ada.call("group.remove", topic_id=topic, endpoint_id=old.id)
    new = await keeper(town, former=[other])
    sent_to, send = set(), new.router.send

    def note(socket, data, to):
        sent_to.add(to[0])
        send(socket, data, to)

    monkeypatch.setattr(new.router, "send", note)
    await ada.call("config.set", patch=lists([new], [old]))
    await ada.call("group.enrol", topic_id=topic)
    await sleep(25)
    assert (wanted(new), ada.laptop.ip in sent_to, other.ip in sent_to) == (1, True, False)


@in_town
async def test_a_keeper_that_missed_the_move_gives_the_file_without_any_member(town):
    """Its log lacks the new keeper, so it has to get that first."""
    ada, topic, photo = await left_behind(town, old := await keeper(town))
    await old.quit()
    await move(ada, old, new := await keeper(town, former=[old]))
    await ada.laptop.quit()
    await sleep(30)
    assert wanted(new) == 1
    await serve(old, enrol=True)
    await sleep(120)
    assert wanted(new) == 0
    await old.kill()
    await ada.laptop.start()
    await sleep(5)
    assert await fetch(ada, topic, photo) == PHOTO


@in_town
async def test_a_part_from_a_member_is_not_completed_by_a_keeper(town):
    ada, ben, topic = await family(town, old := await keeper(town))
    assert await kept(ben, topic, photo := await share(ben, topic, PICTURE)) == "kept"
    await ben.laptop.quit()
    await move(ada, old, new := await keeper(town))
    await new.quit()
    (whole,) = old._profile.glob("sealed-files/*/*")
    part = (new._profile / whole.relative_to(old._profile)).with_suffix(".part")
    part.parent.mkdir(parents=True)
    part.write_bytes(bytes(100_000))
    new.config |= lists(former=[old])
    await serve(new, enrol=True)
    await sleep(30)
    await old.kill()
    assert await fetch(ada, topic, photo, max_bytes=len(PICTURE)) == PICTURE


@in_town
async def test_the_count_follows_the_files_and_costs_nothing_while_they_rest(town, monkeypatch):
    ada = await app(town, box := await keeper(town))
    topics = [await create(ada, name) for name in "abc"]
    files = box.sidecar.node.room_files
    alone = calls_of(lambda: files.wanted_count)
    for number, topic in enumerate(topics):
        photo = await share(ada, topic, PHOTO)
        message = await say(ada, topic, naming(absent(photo, number)))
    await sleep(10)
    assert (wanted(box), calls_of(lambda: files.wanted_count)) == (3, alone)
    await ada.call("topic.retract", topic_id=topic, message_id=message["message_id"])
    await sleep(5)
    assert wanted(box) == 1
    await ada.laptop.quit()
    await box.quit()
    await serve(box, enrol=True)
    await sleep(10)
    counts, count = [], Index._count_wanted
    monkeypatch.setattr(Index, "_count_wanted", lambda index: counts.append(index) or count(index))
    await sleep(90)
    assert (wanted(box), counts) == (1, [])


@in_town
async def test_the_metrics_and_rooms_show_the_wanted_files(town, capsys):
    served = await serve(box := town.laptop(CONFIG, router="none"), enrol=True)
    topic = await create(ada := await app(town, box))
    await say(ada, topic, naming(absent(await share(ada, topic, PHOTO), 2)))
    await sleep(10)
    status = Status("keeper", "0")
    status.watch([served._keeper])
    reply = await status.answer(HttpRequest("GET", "/metrics", {}, b"", "127.0.0.1"))
    assert b"\nkukuri_keeper_files_wanted 2\n" in reply.body

    def listed(*, as_json):
        unused = dict.fromkeys(("invitations", "banned", "ban", "allow", "delete", "storage_key"))
        assert rooms.run(SimpleNamespace(data_dir=str(box._profile), json=as_json, **unused)) == 0
        return capsys.readouterr().out

    for is_running in (True, False):
        if not is_running:
            await box.quit()
        assert [one["files_wanted"] for one in json.loads(listed(as_json=True))["rooms"]] == [2]
        head, row = map(str.split, listed(as_json=False).splitlines())
        assert (head[-3], row[-2]) == ("wanted", "2")


@in_town
async def test_a_keeper_that_cannot_use_its_index_does_not_say_that_it_wants_nothing(town, capsys):
    await serve(box := town.laptop(CONFIG, router="none"), enrol=True)
    topic = await create(ada := await app(town, box))
    await say(ada, topic, naming(absent(await share(ada, topic, PHOTO), 2)))
    await sleep(10)
    await ada.laptop.quit()
    await box.quit()
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode, error.sqlite_errorname = sqlite3.SQLITE_IOERR, "SQLITE_IOERR"
    with (
        patch.object(index, "SqliteFile") as file,
        patch.object(kept_rooms, "connect_read_only", side_effect=error),
    ):
        file.return_value.create.side_effect = error
        served = (await serve(box, enrol=True))._keeper
        await sleep(10)
        assert ("files_wanted" in served.figures(), "storage" in served.problems()) == (False, True)
        unused = dict.fromkeys(("invitations", "banned", "ban", "allow", "delete", "storage_key"))
        rooms.run(SimpleNamespace(data_dir=str(box._profile), json=True, **unused))
        assert [one["files_wanted"] for one in json.loads(capsys.readouterr().out)["rooms"]] == [None]


@pytest.mark.parametrize("case", ["message", "value", "private", "unseen", "restart"])
@in_town
async def test_a_removal_and_its_preview_warn_of_files(town, case):
    ada, ben, topic = await family(town, box := await keeper(town))
    await say(ben, topic, b"no file")
    await sleep(1)
    assert not await is_warned(ada, topic, box)
    if case == "private":
        await bring(ada, topic, cem := await app(town))
        person = (await cem.call("group.members", topic_id=topic))["person"]
        await sleep(1)
        await share_private(ben, topic, person, PHOTO)
    elif case == "value":
        file = await ben.call("blob.add", topic_id=topic, data_b64=b64(PHOTO))
        await ben.call("state.set", topic_id=topic, key="cover", value_b64=b64(naming(file)))
    elif case == "unseen":
        await ada.laptop.quit()
        assert await kept(ben, topic, await share(ben, topic, PHOTO)) == "kept"
        for one in (ben.laptop, box):
            await one.quit()
        await ada.laptop.start()
    else:
        await share(ben, topic, PHOTO)
    await sleep(5)
    if case == "restart":  # It no longer says that it keeps files, but they are on its disk.
        for one in (ada.laptop, box):
            await one.quit()
        await serve(box, enrol=True)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("kukuri_sidecar.rooms.room_files.room.Room._send", lambda *_: None)
            await ada.laptop.start()
            await sleep(10)
        assert box.id in ada.laptop.neighbors(topic)
    assert not await is_warned(ada, topic, ben.laptop)
    assert [await is_warned(ada, topic, box, dry_run=one) for one in (True, False, False)] == [
        True,
        True,
        False,
    ]


@in_town
async def test_a_keeper_that_stores_no_files_goes_without_a_warning(town):
    ada, ben = await app(town), await app(town)
    await bring(ada, topic := await create(ada), ben)
    served = await serve(town.laptop(CONFIG, router="none"), await invite(ada, topic, role="keeper"))
    await share(ben, topic, PHOTO)
    await sleep(10)
    assert [await is_warned(ada, topic, served.laptop, dry_run=one) for one in (True, False)] == [False] * 2


@in_town
async def test_a_lone_device_knows_without_its_keeper_whether_there_are_files(town, monkeypatch):
    ada = await app(town, box := await keeper(town))
    await say(ada, topic := await create(ada), b"no file")
    await sleep(5)
    await box.quit()
    await sleep(5)
    assert not await is_warned(ada, topic, box)
    with monkeypatch.context() as patch:  # A history that is too long to read may name files.
        patch.setattr("kukuri_sidecar.rooms.room_files.at_risk.LOOK_S", 0)
        assert await is_warned(ada, topic, box)
    await share(ada, topic, PHOTO)
    assert await is_warned(ada, topic, box)


@in_town
async def test_only_an_app_is_warned_that_nothing_moves(town):
    old = town.laptop(CONFIG, router="none")
    new, phone = await keeper(town, former=[old]), await town.laptop(NO_SERVERS | lists(former=[old])).start()
    for laptop, count in ((new, 0), (phone, 1)):
        changed = await laptop.call("config.set", patch=lists(former=[old]))
        for warnings in (laptop.sidecar.node.opened.warnings, changed.get("warnings", [])):
            assert sum("nothing moves" in one for one in warnings) == count
