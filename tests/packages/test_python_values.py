"""The offline switch, settings, names, checks and odd values in both Python clients."""

import math
import time

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork, aio

from kits.listeners import heard, when
from kits.send_alone import send_alone
from packages.test_python_lasting_rooms import restart
from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, command

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def network():
    with TestNetwork(command(), env=ENV) as network:
        yield network


@pytest.fixture(scope="module")
def one(network):
    with Kukuri.open("values-test", network=network, command=command(), env=ENV) as node:
        yield node


@pytest.fixture(scope="module")
def two(network, tmp_path_factory):
    folder = tmp_path_factory.mktemp("ben")
    with Kukuri.open("values-test", network=network, data_dir=folder, command=command(), env=ENV) as node:
        yield node


def values(entries):
    return [entry.value for entry in entries]


def is_text(value):
    return isinstance(value, str)


def test_names_and_the_switch_outlast_a_restart(network, one, two):
    began_ms = int(1000 * time.time())
    ada = one.create("family", names=True)
    assert began_ms <= ada.joined_at <= 1000 * time.time()
    assert (ada.settings.history["forever"], ada.settings.remember, ada.settings.mirror) == (
        True,
        True,
        False,
    )
    for bad in ("a" * 257, " ", 7, "\ud800"):
        with pytest.raises(ValueError, match="a name is text"):
            ada.set_name(bad)
    for name in ("a" * 255, "a" * 256, None, " Ada\n"):
        ada.set_name(name)
        assert ada.people[0].name == (name and name.strip())
    ben = two.join(ada.invite(), names=True)
    ben.set_name("Ben")
    for room in (ada, ben):
        when(room, "people", lambda people: {person.name for person in people} == {"Ada", "Ben"})
    told = heard(two, "offline")
    network.offline(two)
    ben.rename("Lovelaces")
    restart(two, ben)
    assert two.call("node.info")["working_offline"]
    assert (ada.name, ben.name, ben.name_of(ada.person), ben.state.list()) == (
        "family",
        "Lovelaces",
        "Ada",
        [],
    )
    network.online(two)
    when(ada, "name", lambda name: name == "Lovelaces")
    assert [told.get(timeout=DEADLINE_S) for _ in range(3)] == [False, True, False]


def test_a_check_leaves_out_and_reports_the_values_of_others_and_refuses_ours(one, two):
    state = {"card/": lambda card: is_text(card["title"]), "card/note": is_text, "~/": is_text}
    ada = one.create("checked", schema={"messages": is_text, "state": state})
    ben = two.join(ada.invite())
    ben.admitted()
    invalid, loop, watch = heard(ada, "invalid"), ada.messages(), ada.state.watch(prefix="card/")
    assert watch.get(DEADLINE_S) == []
    for data in ("first", 1, "last"):
        ben.send(data)
    assert [loop.get(DEADLINE_S).data for _ in range(2)] == ["first", "last"]
    assert [message.data for message in ada.history(limit=2).messages] == ["last", "first"]
    ben.state.set_many({"card/1": {"title": "a"}, "card/note": "n"})
    assert values(watch.get(DEADLINE_S)) == [{"title": "a"}, "n"]
    ben.state.set_many({"card/1": {}, ben.state.mine + "x": 2})
    assert (values(watch.get(DEADLINE_S)), values(ada.state.list())) == (["n"], ["n"])
    with pytest.raises(RpcError, match="does not fit"):
        ada.state.entry("card/1")
    reports = [invalid.get(timeout=DEADLINE_S) for _ in range(3)]
    assert (values(reports), reports[1].reason, reports[1].person) == (
        [1, {}, 2],
        "KeyError: 'title'",
        ben.person,
    )
    for write in (lambda: ada.send(1), lambda: ada.send(1, to=two.id), lambda: ada.state.set("card/2", [])):
        with pytest.raises(ValueError, match="does not fit"):
            write()
    for schema in (is_text, {"message": is_text}, {"state": {"a": 1}}):
        with pytest.raises(TypeError, match="schema is"):
            one.join("x", schema=schema)


def test_fault_what_json_cannot_hold_is_named_with_its_place(one):
    room = one.join("losses", state=True)
    for value, error in (
        (set(), TypeError),
        (b"", TypeError),
        (math.nan, ValueError),
        (math.inf, ValueError),
    ):
        with pytest.raises(error, match=r"the value of 'k' at \['a'\]\[1\]"):
            room.state.set("k", {"a": [1, value]})
    with pytest.raises(ValueError, match=r"me at \['x'\]"):
        room.set_me({"x": math.nan})
    with pytest.raises(TypeError, match=r"keys that are not text.* at \['votes'\]"):
        room.state.set_many({"a": 1, "b": {"votes": {1: "yes"}}})
    with pytest.raises(ValueError, match=r"fields at \['x'\]"):
        room.share(b"file", fields={"x": math.nan})
    with pytest.raises(TypeError, match="remembered has no option 'password'"):
        one.remembered(password="x")
    assert room.state.list() == []


def test_fault_a_value_that_is_edited_in_place_reaches_no_other_reader_and_is_undone(one):
    room = one.join("edits", state=True)
    editor, other = room.state.watch(), room.state.watch()
    assert editor.get(DEADLINE_S) == other.get(DEADLINE_S) == []
    room.state.set_many({"a": {"tags": []}, "b": {}})
    a, b = editor.get(DEADLINE_S)
    a.value["tags"].append("x" * 300_000)
    with pytest.raises(RpcError):
        room.state.set("a", a.value)
    assert len(other.get(DEADLINE_S)[0].value["tags"]) == 0
    undone = editor.get(DEADLINE_S)
    assert (undone[0].value, undone[1] is b) == ({"tags": []}, True)
    loops = room.messages(), room.messages()
    send_alone(room, [])
    loops[0].get(DEADLINE_S).data.append(1)
    assert loops[1].get(DEADLINE_S).data == []


def test_fault_every_time_out_may_be_endless(one):
    room = one.join("time-outs", state=True, history=True)
    room.handle("ask", lambda _data, _member: "done")
    one.call("ping", timeout_s=math.inf)
    assert room.request(one.id, "ask", timeout_s=math.inf) == "done"
    loop, watch = room.messages(), room.state.watch()
    assert watch.get(math.inf) == []
    room.on("name", lambda _: (time.sleep(0.05), room.send(1), room.state.set("a", 2)))
    assert (loop.get(math.inf).data, values(watch.get(math.inf))) == (1, [2])


def test_asyncio_has_the_same_and_can_start_offline(network):
    async def is_valid(_value):
        return False

    async def main():
        options = {"network": network, "config": {"offline": True}, "command": command(), "env": ENV}
        async with aio.Kukuri.open("values-test", **options) as node:
            assert node.offline
            room = await node.create("family", names=True, schema={"messages": is_valid})
            await room.set_name("Ada")
            await room.rename("Lovelaces")
            assert (room.name, room.people[0].name, await room.name_of(room.person)) == (
                "Lovelaces",
                "Ada",
                "Ada",
            )
            with pytest.raises(ValueError, match="must not be async"):
                await room.send(1)
            file = await room.add(b"x")
            with anyio.move_on_after(0.2) as waiting:
                await room.kept(file, timeout_s=math.inf)
            assert waiting.cancelled_caught
            await network.online(node)
            assert not (await node.call("node.info", timeout_s=math.inf))["working_offline"]
            switched = anyio.Event()
            node.on("offline", lambda offline: offline and switched.set())
            await node.call("config.set", patch={"offline": True})
            with anyio.fail_after(DEADLINE_S):
                await switched.wait()

    anyio.run(main)
