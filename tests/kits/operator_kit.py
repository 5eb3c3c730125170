"""A keeper with `--enrol` in the town, its apps, and what its operator does to its folder."""

import json
import shutil
from argparse import Namespace
from asyncio import sleep
from contextlib import contextmanager, redirect_stdout
from io import StringIO

import pytest

from e2e.groups import create
from e2e.hosts import until
from kukuri_sidecar.assembly.servers import enrolled as desk
from kukuri_sidecar.assembly.servers.enrolled_marks import MARKS_FOLDER, Marks
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.kept_rooms import measure
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.enrolment import applicant, service
from kukuri_sidecar.terminal import rooms as command
from kukuri_sidecar.wire.enrolment import Request, Step, encode_request
from kukuri_sidecar.wire.ids import EndpointId
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve

FIXED_PORT = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}
HASTE = 5
MEASURE_S, WAIT_S, SETTLE_S = desk.MEASURE_S / HASTE, desk.WAIT_S / HASTE, service.SETTLE_S / HASTE


def hurry(patch):
    """Shorten the timers of enrolment on both sides to the values above, as idle seconds cost CPU time."""
    timers = {
        desk: ("MEASURE_S", "WAIT_S"),
        service: ("SETTLE_S",),
        applicant: ("ATTEMPT_S", "ANSWER_S", "FIRST_RETRY_S", "LAST_RETRY_S"),
    }
    for module, names in timers.items():
        for name in names:
            patch.setattr(module, name, getattr(module, name) / HASTE)


async def open_keeper(town, config=None, **options):
    return await serve(town.laptop(FIXED_PORT | (config or {}), router="none"), **{"enrol": True} | options)


async def app(town, *keepers, **machine):
    config = NO_SERVERS | {"keepers": [one.address for one in keepers]}
    host = Host(town.laptop(config, router="none", **machine))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


async def meets(host, topic, served, within_s=120):
    """Wait until the keeper serves the group to this member."""

    async def is_neighbor():
        await sleep(1)
        return served.endpoint_id in host.laptop.neighbors(topic)

    await until(is_neighbor, "the keeper", within_s)
    await sleep(2)
    return topic


async def enrolled(host, served):
    return await meets(host, await create(host), served)


async def findings(host, topic):
    found = await host.call("topic.diagnose", topic_id=topic, timeout_ms=2_000)
    return [one["code"] for one in found["findings"] if one["code"].startswith("keeper")]


async def send(host, served, request):
    """Return whether the keeper says yes."""
    with host.laptop._running():
        messenger = host.laptop.sidecar.node.enrolment.messenger
        message = messenger.send(EndpointId.from_hex(served.endpoint_id), encode_request(request), 10)
    await message.done.wait()
    return message.error is None


async def offer(host, served, topic, access_key=bytes(32)):
    return await send(host, served, Request(Step.OFFER, bytes.fromhex(topic), access_key, bytes(32)))


def keys_of(host, topic):
    return host.laptop.sidecar.node.groups.open[bytes.fromhex(topic)].group.keys


def rows(served, *states):
    found = EnrolledTable(served.laptop._profile).read(*states or ("waiting", "kept", "deleting", "deleted"))
    return {one.group_id.hex(): one for one in found}


def marks(served):
    """Return the kind of each group's newest mark."""
    return {one.hex(): some[-1].kind for one, some in Marks(served.laptop._profile).read().items()}


def stored(served):
    return {one.hex() for one in measure(served.laptop._profile)[0]}


def files_of(served, topic):
    """Return the content of a group's log, databases and sealed files."""
    folder = served.laptop._profile
    paths = [one for one in folder.rglob("*") if one.is_file() and topic[:32] in str(one)]
    return {one: one.read_bytes() for one in paths if one.parent.name != MARKS_FOLDER}


def rooms(folder, **options):
    """Return what `rooms --json` prints, or its exit code."""
    given = {"invitations": None, "delete": None, "allow": None, "banned": False, "storage_key": None}
    given["ban"] = None
    with redirect_stdout(StringIO()) as printed, pytest.MonkeyPatch.context() as patch:
        patch.setattr(command, "profile_path", str)  # The town's laptops have no identity.json.
        code = command.run(Namespace(data_dir=str(folder), json=True, **given | options))
    return code or json.loads(printed.getvalue())


def copy_of(served):
    """Return a function that lays the folder as it is now over what it is then, as `cp` does."""
    folder = served.laptop._profile
    copy = shutil.copytree(folder, served.laptop.town.new_folder() / "copy")
    return lambda: shutil.copytree(copy, folder, dirs_exist_ok=True)


def lose_table(served):
    (served.laptop._profile / "enrolled.sqlite").unlink()


@contextmanager
def unwritable(*parts, while_=lambda: True):
    """Have "table" or "marks" fail as on a full disk, which ``full_disk`` of the town leaves working."""
    targets = {"table": (EnrolledTable, "_transaction"), "marks": (Marks, "_make")}

    def failing(real):
        def fail(*arguments):
            if while_():
                raise StorageError("the disk is full", operation="write")
            return real(*arguments)

        return fail

    with pytest.MonkeyPatch.context() as patch:
        for owner, name in map(targets.get, parts):
            patch.setattr(owner, name, failing(getattr(owner, name)))
        yield


async def account_at(town, served):
    """Return an enrolled account with one group, whose only device is gone."""
    ada = await app(town, served)
    secret = (await ada.call("account.create"))["recovery"]
    topic = await enrolled(ada, served)
    await sleep(10)
    (home,) = stored(served) - {topic}
    access_key = keys_of(ada, home).secret[32:]
    await ada.laptop.kill()
    return Namespace(secret=secret, home=home, access_key=access_key, topic=topic)


async def recovers(host, account, within_s):
    async def has_list():
        await sleep(1)
        return account.topic in [one["topic_id"] for one in (await host.call("account.get"))["rooms"]]

    await until(has_list, "list of groups", within_s)
