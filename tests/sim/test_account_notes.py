"""What an app is told when its keepers cannot bring the account back."""

from asyncio import sleep
from base64 import b64encode
from functools import partial

from e2e.groups import create
from kits.account_kit import until
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.terminal.rooms import _delete_enrolled
from kukuri_sidecar.wire.ids import TopicId
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.servers import RELAY_URL
from sim.town.system import full_disk
from sim.town.town import in_town


async def begin(town, **options):
    laptop = town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none")
    served = await serve(laptop, enrol=True, **options)
    ada = Host(town.laptop(NO_SERVERS | {"keepers": [served.address]}, router="none"))
    await ada.laptop.start()
    await ada.call("account.create")
    await sleep(10)
    assert await note(ada) is None
    return served, ada


async def told(host):
    return host.laptop.sidecar.node.accounts.current._told["note"]


async def note(host):
    """Return the note, which `account.changed` must have announced."""
    announced = await told(host)
    assert (await host.call("account.get"))["note"] == announced
    return announced


@in_town
async def test_a_full_keeper_causes_a_note_until_it_has_caught_up(town):
    served, ada = await begin(town, quota=1 << 20)
    store = (await ada.call("account.get"))["store"]
    for number in range(15):
        await ada.call("state.set", topic_id=store, key=f"small{number % 3}", value_b64="AAAA")
        await sleep(1)
        assert await note(ada) is None
    for number in range(100):
        await ada.call(
            "state.set", topic_id=store, key=f"k{number}", value_b64=b64encode(bytes(3000)).decode()
        )
    await create(ada)
    await sleep(15)
    assert "has not saved" in await note(ada)
    await served.laptop.quit()
    await sleep(5)
    assert "has not saved" in await note(ada)
    await serve(served.laptop, enrol=True, quota=1 << 26)
    await until(lambda: told(ada), None)
    assert await note(ada) is None


@in_town
async def test_a_keeper_that_is_away_causes_no_note_but_another_identity_does(town):
    served, ada = await begin(town)
    await served.laptop.quit()
    await sleep(30)
    assert await note(ada) is None
    for path in list(served.laptop._profile.rglob("*")):
        if path.is_file():
            path.unlink()
    served.laptop._seed = town.rng.randbytes(32)
    await serve(served.laptop, enrol=True)
    await sleep(120)
    assert "another identity" in await note(ada)


@in_town
async def test_removing_the_last_keeper_and_useless_lists_are_warned_of(town):
    served, ada = await begin(town)
    await ada.call("config.set", patch={"relay": {"urls": [RELAY_URL]}})  # A device's removal would now warn.
    removal = await ada.call("account.remove", endpoint_id=served.endpoint_id)
    assert "last keeper" in removal["note"]
    assert [one["code"] for one in removal["notes"]] == ["last_keeper"]
    for patch, fields in (
        ({"keeper_copies": 1}, []),
        ({"keepers": [served.address, served.endpoint_id], "keeper_copies": 2}, ["keeper_copies"]),
        ({"keepers": [], "former_keepers": [served.address], "keeper_copies": 1}, ["former_keepers"]),
    ):
        warnings = (await ada.call("config.set", patch=patch)).get("warnings", [])
        assert [one.split(":")[0] for one in warnings] == fields


@in_town
async def test_a_deleted_account_and_group_name_the_refusal(town):
    served, ada = await begin(town)
    topic = await create(ada)
    await sleep(10)
    await served.laptop.quit()
    for row in EnrolledTable(served.laptop._profile).read("kept"):
        _delete_enrolled(served.laptop._profile, TopicId(row.group_id))
    await serve(served.laptop, enrol=True)
    await sleep(90)
    assert "has refused" in await note(ada)
    found = await ada.call("topic.diagnose", topic_id=topic, timeout_ms=2_000)
    assert found["findings"][0]["code"] == "keeper_refused"


@in_town
async def test_both_devices_have_a_note_while_the_disk_of_the_keeper_is_full(town):
    served, ada = await begin(town)
    second = Host(town.laptop(ada.laptop.config, router="none"))
    await second.laptop.start()
    await second.call("account.join", secret=(await ada.call("account.link"))["link"])
    await sleep(15)
    assert (await note(ada), await note(second)) == (None, None)
    with full_disk(served.laptop):
        await create(ada)
        await sleep(15)
        assert ["has not saved" in await note(one) for one in (ada, second)] == [True, True]
    for one in (ada, second):
        await until(partial(told, one), None)
    assert (await note(ada), await note(second)) == (None, None)
