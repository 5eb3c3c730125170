"""Groups in both Python clients."""

import math
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from kukuri_client import Kukuri, Member, Person, Retracted, RpcError, TestNetwork, aio

from kits.listeners import heard, when
from kits.python_nodes import CLIENTS, opened
from packages.test_python_lasting_rooms import restart
from packages.test_python_requests import kind_of
from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, command


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def enter(node, invitation):
    room = node.join(invitation)
    room.admitted()
    return room


def test_a_newcomer_is_let_in_everything_names_its_person_and_it_is_removed(options):
    with Kukuri.open("groups-test", **options) as one, Kukuri.open("groups-test", **options) as two:
        ada = one.create("family", me={"name": "Ada"})
        assert ada.people == [Person(ada.person, "owner", [one.id], excess=False)]
        assert (ada.standing, ada.role, ada.has_person_key, ada.keepers) == ("active", "owner", True, [])
        ada.send("before")
        ben = enter(two, ada.invite())
        assert (ben.role, len(ben.people), ben.state.mine) == ("member", 2, f"~{ben.person}/")
        first = ben.messages(past=True).get(DEADLINE_S)
        assert (first.data, first.person) == ("before", ada.person)
        assert when(ben, "members", lambda members: len(members) == 2) == [
            Member(two.id, {}, True, ben.person),
            Member(one.id, {"name": "Ada"}, False, ada.person, connected=True, path="direct"),
        ]
        written, retracted = heard(ada, "state"), heard(ben, "retracted")
        ben.state.set(ben.state.mine + "name", "Ben")
        assert written.get(timeout=DEADLINE_S)[0].person == ben.person
        ada.handle("who", lambda _data, _member, person: person)
        ada.handle("greet", lambda person, _member: f"hello {person}")
        assert (ben.request(one.id, "who"), ben.request(one.id, "greet", "Cem")) == (ben.person, "hello Cem")
        messages, rude = ada.messages(), ben.send("rude").id
        while messages.get(DEADLINE_S).id != rude:
            pass
        ada.retract(rude)
        assert retracted.get(timeout=DEADLINE_S) == Retracted(rude, two.id, ben.person)

        assert kind_of(ben.invite) == "not_permitted"
        ada.set_role(ben.person, "admin")
        when(ben, "people", lambda _: ben.role == "admin")
        assert (ada.remove(ben.person), len(ada.people)) == (None, 1)
        when(ben, "standing", lambda standing: standing == "removed")
        assert (kind_of(ben.send, "still here?"), kind_of(ben.admitted)) == ("removed", "removed")


@pytest.mark.long
def test_a_device_waits_through_a_restart_and_no_restart_uses_a_key_again(options, tmp_path):
    with (
        Kukuri.open("groups-test", **options) as one,
        Kukuri.open("groups-test", data_dir=tmp_path, **options) as two,
        ThreadPoolExecutor() as pool,
    ):
        phone = one.create("notes")
        withdrawn = phone.invite(uses=3, expires_s=60)
        (listed,) = phone.invitations()
        assert (listed.role, listed.uses, listed.used_by, listed.state) == ("member", 3, [], "open")
        assert listed.expires_at / 1000 == pytest.approx(time.time() + 60, abs=30)
        assert listed.made_at == listed.seen_at == pytest.approx(time.time() * 1000, abs=30_000)
        assert (listed.withdrawal_unheard, listed.used_late_by) == (False, [])
        changes = heard(phone, "invitations")
        phone.withdraw(listed.id)
        assert changes.get(timeout=DEADLINE_S) is None
        one.call("topic.leave", topic_id=phone.id, forget=False)
        laptop = two.join(withdrawn)
        assert (laptop.standing, laptop.person, laptop.people) == ("waiting", None, [])
        assert kind_of(laptop.admitted, timeout_s=0.05) == "not_admitted"
        refused = pool.submit(kind_of, laptop.admitted, timeout_s=math.inf)
        restart(two, laptop)
        phone.set_me({})
        assert (refused.result(DEADLINE_S), laptop.standing) == ("invitation_withdrawn", "withdrawn")

        assert enter(two, phone.link()) is laptop
        assert (laptop.person, laptop.has_person_key) == (phone.person, False)
        assert enter(two, phone.export_key()).has_person_key
        laptop.export_key(forget=True)
        assert not laptop.has_person_key
        restart(two, laptop)
        assert (laptop.standing, laptop.has_person_key) == ("active", False)
        phone.remove(two.id, device_only=True)
        assert [person.devices for person in phone.people] == [[one.id]]


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.long
async def test_async_rooms_manage_a_group_and_only_leave_ends_it(options, tmp_path):
    async with aio.Kukuri.open("groups-test", data_dir=tmp_path, **options) as one:
        with pytest.raises(TypeError, match="no option 'password'"):
            await one.create("club", password="secret")
        with pytest.raises(RpcError, match="presence"):
            await one.create("club", me={"name": "x" * 300})
        made = await one.create("club")
        await made.send("kept")
    async with (
        aio.Kukuri.open("groups-test", data_dir=tmp_path, **options) as one,
        aio.Kukuri.open("groups-test", **options) as two,
    ):
        (ada,) = await one.remembered()
        assert (ada.id, ada.person, ada.role) == (made.id, made.person, "owner")
        ben = await two.join(await ada.invite(uses=2))
        await ben.admitted()
        assert (await ben.messages(past=True).get(DEADLINE_S)).data == "kept"
        await ada.withdraw((await ada.invitations())[0].id)
        await ada.set_role(two.id, "admin")
        assert await ada.link() != await ada.export_key()
        await ada.remove(two.id, device_only=True)
        assert [person.role for person in ada.away] == ["admin"]
        await ada.remove(two.id)
        assert [person.person for person in ada.people] == [ada.person]
        await ada.leave(discard=True)
        assert await one.remembered() == []


@pytest.mark.long
def test_a_doubt_is_confirmed_and_a_late_write_is_undone(options):
    with ExitStack() as stack:
        one, two, three = (stack.enter_context(Kukuri.open("groups-test", **options)) for _ in range(3))
        ada = one.create("family")
        ada.state.set("plan", "ours")
        invitation, late = ada.invite(uses=5), heard(ada, "late")
        receipts = heard(ada, "heard")
        eve = enter(two, invitation)
        assert [(receipts.get(timeout=DEADLINE_S), True)] == [(it.id, it.heard) for it in ada.invitations()]
        eve.synced()
        one.call("topic.leave", topic_id=ada.id, forget=False)
        ada.remove(two.id)
        eve.state.set("plan", "hers")
        cem = enter(three, invitation)
        cem.synced()
        one.call("topic.join", topic_id=ada.id, bootstrap=[three.call("node.ticket")["ticket"]])
        when(cem, "standing", lambda standing: standing == "in_doubt")
        when(ada, "people", lambda _: ada.in_doubt)
        assert [(doubt.id, doubt.reason) for doubt in ada.in_doubt] == [(three.id, cem.doubt)]
        ada.confirm(three.id)
        told = late.get(timeout=DEADLINE_S)
        assert (told.id, told.brought_by, ada.state.get("plan")) == (two.id, three.id, "hers")
        assert (ada.revert(told.id), ada.state.get("plan"), ada.is_last_admin) == ((1, 0), "ours", True)


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_backup_brings_a_group_back(options, tmp_path):
    options = options | {
        "ephemeral": False,
        "env": ENV | {"XDG_DATA_HOME": str(tmp_path), "HOME": str(tmp_path)},
    }
    launch = {"command": command(), "env": options["env"]}
    with Kukuri.open("lost", **options) as node:
        garden = node.create("garden")
        garden.state.set("rose", "red")
        file = garden.share(b"a photo")
        assert node.backup(tmp_path / "first", password="thorn")["warnings"] == []
    await aio.Kukuri.restore(tmp_path / "first", "found", password="thorn", **launch)
    async with aio.Kukuri.open("found", **options) as node:
        (room,) = await node.remembered()
        assert await room.state.get("rose") == "red"
        assert (await room.fetch(file)).bytes == b"a photo"
        await node.backup(tmp_path / "second", unencrypted=True)
    assert b".data\0" in (tmp_path / "second").read_bytes()
    with pytest.raises(RpcError, match="not empty"):
        Kukuri.restore(tmp_path / "second", "found", **launch)


@pytest.mark.long
def test_a_group_that_has_opted_out_asks_a_keeper_only_after_enrol(options):
    def asks(room):
        found = one.call("topic.diagnose", topic_id=room.id, timeout_ms=1_000)["findings"]
        return any(finding["code"].startswith("keeper_") for finding in found)

    with (
        Kukuri.open("groups-test", **options) as other,
        Kukuri.open("groups-test", config={"keepers": [other.id]}, **options) as one,
    ):
        diary, family = one.create("diary", keeper=False), one.create("family")
        assert any(asks(family) for _ in range(60))
        assert [note.code for note in diary.diagnose(timeout_s=1).notes] == ["no_keeper"]
        assert (asks(diary), diary.enrol()) == (False, None)
        assert any(asks(diary) for _ in range(60))


@pytest.mark.parametrize("client", CLIENTS)
def test_a_key_and_a_name_cost_no_further_read_of_the_group(client, tmp_path):
    def calls_of(*call):
        before = host.call("metrics.get")["rpc"]["requests"]
        host.do(*call)
        return host.call("metrics.get")["rpc"]["requests"] - before - 1

    with opened(client, ephemeral=False, data_dir=tmp_path) as host:
        room = host.do(host.node.create, "club", names=True)
        # The least of several, as the client's calls after a join may still be running.
        assert min(calls_of(room.export_key) for _ in range(10)) == 1
        assert min(calls_of(room.set_name, f"Ada {number}") for number in range(10)) == 2
        assert room.people[0].name == "Ada 9"
