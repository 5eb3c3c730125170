"""Accounts in both Python clients."""

import os
from queue import Queue
from unittest.mock import ANY

import pytest
from kukuri_client import AccountDevice, Kukuri, RpcError, TestNetwork, aio
from kukuri_client.rooms.account import AccountState
from kukuri_client.rooms.joins import Joins
from kukuri_client.rooms.lasting_names import name_entry
from kukuri_client.rooms.state import NAME_KEY
from kukuri_client.rooms.steps import Call, Until

from kits.listeners import when
from peers.sidecar import DEADLINE_S, ROOT, command


@pytest.fixture(scope="module")
def options():
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    with TestNetwork(command(), env=env) as network:
        yield {"network": network, "command": command(), "env": env}


def is_named(room, name):
    return when(room, "people", lambda people: [one.name for one in people] == [name])


def test_a_group_the_settings_and_the_name_follow_to_a_laptop(options):
    with Kukuri.open("desktop", **options) as desktop, Kukuri.open("laptop", **options) as laptop:
        desktop.account.create()
        desktop.account.set_name("Ada")
        garden, arrived = desktop.create("garden", names=True), Queue()
        assert is_named(garden, "Ada")
        laptop.on("room", arrived.put, names=True)
        laptop.account.join(desktop.account.link(name="Laptop"))
        room = arrived.get(timeout=DEADLINE_S)
        assert is_named(room, "Ada")
        info = when(laptop, "account", lambda info: info.name == "Ada")
        assert AccountDevice(laptop.id, "active", own=True, name="Laptop", linked_ms=ANY) in info.devices

        settings = desktop.account.settings.watch()
        assert settings.get(DEADLINE_S) == []
        laptop.account.settings.set("theme", "dark")
        assert [one.value for one in settings.get(DEADLINE_S)] == ["dark"]
        assert desktop.account.remove(laptop.id).exposed == []
        when(room, "standing", lambda standing: standing == "removed")
        assert arrived.empty()


def test_a_name_that_changes_during_the_first_read_is_told(options, monkeypatch):
    read = AccountState._read

    def overtaken(self):
        monkeypatch.setattr(AccountState, "_read", read)
        steps = read(self)
        get_name = steps.send((yield next(steps)))
        outdated = yield get_name
        store = get_name.params["topic_id"]
        yield Call("state.set", {"topic_id": store, "entries": [name_entry(NAME_KEY, "Ada")]})
        yield Call("node.set_offline", {"offline": True})
        yield Until(lambda: self._node.switch.is_offline)  # The name's event came before.
        with pytest.raises(StopIteration) as end:
            steps.send(outdated)
        return end.value.value

    with Kukuri.open("desktop", **options) as node:
        node.call("account.create")
        node.call("node.set_offline", offline=True)
        when(node, "offline", bool)  # The account's first events have passed.
        node.set_offline(False)
        monkeypatch.setattr(AccountState, "_read", overtaken)
        assert when(node, "account", lambda info: info.name == "Ada")


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_an_async_account_locks_and_spares_a_different_name(options):
    async with aio.Kukuri.open("desktop", **options) as node:
        rooms = [await node.create(name, names=True) for name in ("club", "garden")]
        await rooms[0].set_name("Captain")
        secret = await node.account.create()
        for name in ("Ada", "Ada L."):
            await node.account.set_name(name)
            assert [await room.name_of(room.person) for room in rooms] == ["Captain", name]
        await node.account.lock()
        with pytest.raises(RpcError) as refusal:
            await node.account.link()
        assert refusal.value.kind == "not_permitted"
        await node.account.unlock(f" {secret.lower()}\n")
        assert await node.account.leave() is None
        with pytest.raises(RuntimeError, match="need an account"):
            await node.account.settings.get("theme")


def test_a_new_name_passes_over_a_group_in_which_the_person_is_read_only(options):
    with Kukuri.open("ada", **options) as node, Kukuri.open("ben", **options) as admin:
        shed, garden = admin.create("shed"), node.create("garden", names=True)
        muted = node.join(shed.invite(), names=True)
        muted.set_name("Ada")
        node.account.create()
        node.account.set_name("Ada")
        shed.set_read_only(muted.person)
        when(muted, "people", lambda people: any(one.read_only for one in people))
        node.account.set_name("Ada L.")
        assert [room.name_of(room.person) for room in (muted, garden)] == ["Ada", "Ada L."]


def test_a_second_device_asks_for_approval_only_with_ask_anyway(options):
    with (
        Kukuri.open("admin", **options) as admin,
        Kukuri.open("desktop", **options) as desktop,
        Kukuri.open("laptop", **options) as laptop,
    ):
        club = admin.create("club")
        link = club.invite(approval=True)
        recovery = desktop.account.create()
        desktop.join(link)
        desktop.account.unlock(recovery)  # This returns once the account has the request.
        desktop.account.set_name("Ada")
        laptop.account.join(desktop.account.link())
        assert when(laptop, "account", lambda info: info.name == "Ada")
        room = laptop.join(link)
        assert (room.notes[0].code, room.other_device_asks) == ("other_device_asks", True)
        requests = Queue()
        club.on("join_request", requests.put)
        laptop.join(link, ask_anyway=True)
        while requests.get(timeout=DEADLINE_S).id != laptop.id:
            pass
        assert not room.other_device_asks

        other = admin.create("other")
        desktop.join(link := other.invite(approval=True))
        desktop.account.unlock(recovery)
        desktop.account.set_name("Ada L.")
        assert when(laptop, "account", lambda info: info.name == "Ada L.")
        room = laptop.join(link)
        assert room.other_device_asks
        when(other, "people", lambda _: other.join_requests)
        other.decline(desktop.id)
        when(room, "people", lambda _: room.request_state == "held")
        (unsaved,) = room.notes  # These nodes have no profile.
        assert (room.other_device_asks, room.note) == (False, unsaved.message)
        assert "not remembered" in unsaved.message


def test_ask_anyway_is_not_repeated_after_a_crash():
    joins = Joins()
    joins.add({"invitation": "link", "ask_anyway": True}, {"access": "private", "presence": None})
    assert ["ask_anyway" in one for one in joins.repeats({})] == [False]


def test_finishing_a_move_ends_the_rooms_that_have_moved_and_no_other(options):
    with Kukuri.open("old", **options) as old, Kukuri.open("new", **options) as new:
        diary, square = old.create("diary"), old.join("square", access="public", history=True)
        old.account.create()
        new.account.join(old.account.link())
        new.account.fetch(old.id)
        with pytest.raises(RpcError) as refusal:
            old.account.finish_move(new.id)
        assert refusal.value.kind == "move_incomplete"
        diary.send("last words")
        assert old.account.finish_move(new.id, without=[square.id]).moved == [diary.id]
        with pytest.raises(RuntimeError, match="this room was left"):
            diary.send("too late")
        assert (square.count(), new.remembered()[0].count()) == (0, 1)
