"""Apps with `keepers` in their configuration, and `serve keeper --enrol`."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create, invite, put, reads, say
from e2e.hosts import holds, until
from e2e.kept_files import fetch, kept, share
from kits.enrolment_kit import app, findings, gets, keepers_of, open_keeper, saved
from kits.operator_kit import WAIT_S, hurry
from kukuri_sidecar.assembly.servers import allowances
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.kept_rooms import measure
from kukuri_sidecar.errors import InvalidConfig, NotPermitted
from kukuri_sidecar.terminal.rooms import _delete_enrolled
from kukuri_sidecar.wire.enrolment import Request, Step, encode_request, rank
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.town import in_town


async def restart(served, *lines, **options):
    await served.laptop.kill()
    return await serve(served.laptop, *lines, **options)


async def wipe(served):
    await served.laptop.quit()
    for path in list(served.laptop._profile.rglob("*")):
        if path.is_file() and path.name != "identity.json":
            path.unlink()
    return await serve(served.laptop, enrol=True)


def stored(served):
    return {one.hex() for one in measure(served.laptop._profile)[0]}


async def invitations(host, topic):
    return [one["state"] for one in (await host.call("group.invitations", topic_id=topic))["invitations"]]


async def send(host, served, payload):
    """Return whether the keeper says yes."""
    with host.laptop._running():
        messenger = host.laptop.sidecar.node.enrolment.messenger
        message = messenger.send(EndpointId.from_hex(served.endpoint_id), payload, 10)
    await message.done.wait()
    return message.error is None


async def offer(host, served, topic=None):
    """Offer a group with keys that no member has."""
    random = host.laptop.town.rng.randbytes
    group_id = bytes.fromhex(topic) if topic else random(32)
    return await send(host, served, encode_request(Request(Step.OFFER, group_id, random(32), random(32))))


@in_town
async def test_friends_who_are_never_online_together_get_messages_and_files(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    apart = (await ada.call("group.create", name="apart", keeper=False))["topic_id"]
    await bring(ada, topic := await gets(ada, await create(ada), served), ben)
    await ben.laptop.quit()
    await say(ada, topic, b"the salaries")
    assert await kept(ada, topic, photo := await share(ada, topic, b"a rose" * 99)) == "kept"
    assert (await findings(ada, topic), await invitations(ada, apart), stored(served)) == ([], [], {topic})
    assert served.endpoint_id in str(await ada.call("privacy.describe"))
    await ada.laptop.quit()
    served = await restart(served)  # Without `--enrol`.
    await ben.laptop.start()
    assert b"the salaries" in await ben.wait_messages(topic, 2)
    assert await fetch(ben, topic, photo) == b"a rose" * 99
    late = await create(ben)
    await sleep(2)
    assert (await findings(ben, late), await invitations(ben, late)) == (["keeper_refused"], [])
    assert holds(served.laptop._profile, b"the salaries", b"a rose") == []
    with pytest.raises(NotPermitted):
        await ben.laptop.call("group.enrol", topic_id=topic)


@pytest.mark.repeated
@pytest.mark.parametrize("trouble", ["no place", "away", None])
@in_town
async def test_keepers_are_asked_in_the_groups_order(town, trouble):
    both = [await open_keeper(town, NO_SERVERS | {"limits": {"topics": 1}}) for _ in range(2)]
    ada = await app(town)
    topic = await create(ada)
    with pytest.raises(InvalidConfig):
        await ada.laptop.call("group.enrol", topic_id=topic)
    with pytest.raises(InvalidConfig, match="use only the `ticket`"):
        await ada.laptop.call("config.set", patch={"keepers": [await invite(ada, await create(ada))]})
    await ada.call("config.set", patch={"keepers": [one.address for one in both]})
    first, second = sorted(both, key=lambda one: rank(bytes.fromhex(topic), bytes.fromhex(one.endpoint_id)))
    if trouble == "no place":
        await gets(ben := await app(town, first), await create(ben), first)
    elif trouble:
        await first.laptop.kill()
    for _ in range(2):
        await ada.call("group.enrol", topic_id=topic)
        await gets(ada, topic, second if trouble else first, 40)
    assert (await invitations(ada, topic), await findings(ada, topic)) == (["used"], [])


@in_town
async def test_a_group_that_is_created_offline_is_enrolled_after_a_restart(town):
    ada = await app(town, served := await open_keeper(town))
    await ada.call("config.set", patch={"offline": True}, persist=False)
    topic = await create(ada)
    await sleep(40)
    await ada.laptop.kill()
    assert stored(served) == set()
    await ada.laptop.start()
    assert await invitations(ada, await gets(ada, topic, served)) == ["used"]


@pytest.mark.long
@in_town
async def test_a_keeper_that_is_away_for_a_day_and_has_moved_is_found(town):
    ada = await app(town, served := await open_keeper(town, {}), config={}, router="cone")
    old = await gets(ada, await create(ada), served)
    await served.laptop.quit()
    topic = await create(ada)
    await sleep(1_800)
    town.skip_days(1)
    await sleep(1_800)
    assert (await findings(ada, topic), await invitations(ada, topic)) == (["keeper_unreachable"], [])
    served.laptop.move()
    served = await serve(served.laptop, enrol=True)
    assert await invitations(ada, await gets(ada, topic, served, 960)) == ["used"]
    await gets(ada, old, served)


STEPS = {
    "the keeper is in": lambda ours, its: its and its.group.is_in,
    "created": lambda ours, its: True,
    "invited": lambda ours, its: len(ours.group.log.entries) > 2,
    "offered": lambda ours, its: its,
    "admitted": lambda ours, its: len(ours.group.roster.active) > 1,
    "confirmed": lambda ours, its: ours.topic.settings.enrolling is None,
}


@pytest.mark.repeated
@pytest.mark.parametrize(
    ("step", "victim", "away_s"),
    [(step, *how) for step in STEPS for how in (("keeper", 1), ("app", 1), ("app", 70))],
)
@in_town
async def test_a_kill_at_any_step_leaves_one_keeper_and_no_open_invitation(town, step, victim, away_s):
    ada = await app(town, served := await open_keeper(town))
    topic = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    groups = [one.laptop.sidecar.node.groups.open for one in (ada, served)]
    while not STEPS[step](*(one.get(bytes.fromhex(topic)) for one in groups)):  # noqa: ASYNC110
        await sleep(0.001)
    await (ada if victim == "app" else served).laptop.kill()
    await sleep(away_s)
    await (ada.laptop.start() if victim == "app" else serve(served.laptop, enrol=True))
    await sleep(61)
    assert "open" not in await invitations(ada, await gets(ada, topic, served, 90))


@in_town
async def test_removing_a_keeper_ends_the_asking_until_an_admin_enrols_again(town, monkeypatch):
    hurry(monkeypatch)
    served, by_hand = await open_keeper(town, enrol=False), await app(town)
    ada = await app(town, served)
    await bring(ada, topic := await create(ada), by_hand, "keeper")
    await ada.call("group.remove", topic_id=topic, endpoint_id=by_hand.endpoint_id)
    served = await restart(served, enrol=True)
    for _ in range(2):
        await sleep(15)
        assert await keepers_of(ada, topic) == []
        await ada.call("group.enrol", topic_id=topic)
        await gets(ada, topic, served)
        await ada.call("group.remove", topic_id=topic, endpoint_id=served.endpoint_id)


@in_town
async def test_an_account_is_enrolled_while_unlocked_and_its_secret_brings_back_the_list(town):
    both = [await open_keeper(town) for _ in range(2)]
    ada = await app(town)
    secret, topic = (await ada.call("account.create"))["recovery"], await create(ada)
    await ada.call("account.lock")
    await ada.call("config.set", patch={"keepers": [one.address for one in both]})
    await sleep(10)
    assert "no keeper yet" in (await ada.call("account.get"))["note"]
    await ada.call("account.unlock", recovery=secret)
    await ada.call("account.lock")
    await sleep(5)
    account = await ada.call("account.get")
    assert (len(account["keepers"]), account["note"]) == (1, None)
    await ada.laptop.kill()
    new = await app(town, *both)
    await new.call("account.join", secret=secret)
    await sleep(20)
    again = await new.call("account.get")
    assert ([one["topic_id"] for one in again["rooms"]], again["keepers"]) == ([topic], account["keepers"])
    await new.call("account.remove", endpoint_id=account["keepers"][0])
    await new.call("account.lock")
    await new.call("account.unlock", recovery=secret)
    await sleep(10)
    assert (await new.call("account.get"))["keepers"] == []


@in_town
async def test_no_request_changes_a_stored_room_and_an_offer_without_admission_expires(town):
    served = await open_keeper(town)
    ada, ben, eve = await app(town, served), await app(town), await app(town, served)
    enrolled, listed, former = (
        await gets(ada, await create(ada), served),
        await create(ben),
        await create(ben),
    )
    lines = [await invite(ben, one, role="keeper") for one in (listed, former)]
    await served.give(*lines)
    await sleep(3)
    await served.give(lines[0])
    before = EnrolledTable(served.laptop._profile).read("kept")
    assert [await offer(eve, served, one) for one in (enrolled, listed, former)] == [False] * 3
    for payload in (b"", b"\4" + bytes(32), bytes(32), b"\1" + bytes(95), b"\2" + bytes.fromhex(enrolled)):
        assert not await send(eve, served, payload)
    assert not await send(await app(town, ben), ben, bytes(33))
    for is_killed in (False, True):
        assert await offer(eve, served)
        served = await restart(served, lines[0]) if is_killed else served
        await sleep(60)
        assert stored(served) == {enrolled, listed, former}
        assert EnrolledTable(served.laptop._profile).read("kept", "waiting") == before


@in_town
async def test_a_group_at_its_quota_displaces_nothing_and_the_total_refuses_new_ones(town):
    served = await open_keeper(town, quota=1 << 18, total=300_000, files_bytes=20_000)
    ada, ben, random = await app(town, served), await app(town), town.rng.randbytes
    quiet, busy = [await gets(ada, await create(ada), served) for _ in range(2)]
    await served.give(await invite(ben, listed := await create(ben), role="keeper"))
    files = []
    for host, topic, size in ((ada, quiet, 80_000), *[(ada, busy, 100_000)] * 2, (ben, listed, 15_000)):
        files.append((host, topic, await share(host, topic, random(size))))
        assert await kept(*files[-1]) == "kept"
    assert [await kept(*one, 0) for one in files] == ["kept", "dropped", "kept", "kept"]
    await sleep(31)
    assert (await findings(ada, busy), await send(ada, served, bytes(33))) == ([], True)
    for _ in range(20):
        await say(ada, busy, random(4_000))
    await sleep(31)
    assert (await findings(ada, busy), await findings(ada, quiet)) == (["keeper_full"], [])
    for _ in range(20):  # These reach the last tenth, for which it does not vouch.
        await say(ada, busy, random(4_000))
    await sleep(70)
    assert [one["code"] for one in (await ada.call("topic.diagnose", topic_id=busy))["findings"]] == [
        "keeper_full",
        "files_unsent",
    ]
    assert not await send(ada, served, bytes(33))


@in_town
async def test_a_group_whose_log_is_full_is_not_served_until_it_has_room(town):
    ada = await app(town, served := await open_keeper(town, quota=1 << 18))
    topic = await gets(ada, await create(ada), served)
    for _ in range(8):
        await invite(ada, topic)
    await sleep(2)
    assert (ada.laptop.neighbors(topic), await findings(ada, topic)) == (set(), ["keeper_full"])
    served = await restart(served)
    await sleep(60)
    assert ada.laptop.neighbors(topic) == set()
    await gets(ada, topic, await restart(served, quota=1 << 20), 300)


@in_town
async def test_a_group_that_gets_a_line_in_the_file_keeps_its_data(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    await bring(ada, topic := await gets(ada, await create(ada), served), ben)
    await ben.laptop.quit()
    await say(ada, topic, b"hello")
    line = await invite(ada, topic, role="keeper")
    await ada.laptop.quit()
    await served.give(line)
    assert (saved(served), served.topic_ids) == (set(), [topic])
    await ben.laptop.start()
    await reads(ben, topic, b"hello")


@pytest.mark.parametrize("is_running", [True, False])
@in_town
async def test_a_deleted_group_is_gone_and_refused(town, monkeypatch, is_running):
    hurry(monkeypatch)
    ada = await app(town, served := await open_keeper(town))
    topic, other = [await gets(ada, await create(ada), served) for _ in range(2)]
    assert await kept(ada, topic, await share(ada, topic, b"a rose")) == "kept"
    if not is_running:
        await served.laptop.quit()
    _delete_enrolled(served.laptop._profile, TopicId.from_hex(topic))
    served = served if is_running else await serve(served.laptop, enrol=True)
    town.skip_days(2)
    await sleep(20)
    assert (await offer(ada, served, topic), stored(served), saved(served)) == (False, {other}, {other})
    (row,) = EnrolledTable(served.laptop._profile).read("kept")
    assert town.unix_s - row.used_ms / 1000 < 100


@pytest.mark.parametrize(
    "limit", ["DEVICE_GROUPS", "NETWORK_GROUPS_PER_DAY", "NETWORK_WAITING", "LEAST_SHARE", "MAX_WAITING"]
)
@in_town
async def test_a_caller_at_a_limit_leaves_the_others_served(town, monkeypatch, limit):
    hurry(monkeypatch)
    monkeypatch.setattr(allowances, limit, 2)
    served = await open_keeper(town, NO_SERVERS | {"limits": {"topics": 8}})
    eve, ada = await app(town, served), await app(town, served)
    assert [await offer(eve, served) for _ in range(3)] == [True, True, False]
    await gets(ada, await create(ada), served, 150 if limit == "MAX_WAITING" else 3)
    await sleep(WAIT_S + 5)
    assert await offer(eve, served) == (limit != "NETWORK_GROUPS_PER_DAY")


async def app_in_the_office(town, served, number):
    """Start an app whose address is in the same /24 as that of the others from this function."""
    host = Host(town.laptop(NO_SERVERS | {"keepers": [served.address]}, router="none"))
    router, routers = host.laptop.router, town.internet.routers
    routers[ip := f"13.0.0.{number}"] = routers.pop(router.ip)
    router.ip = ip
    await host.laptop.start()
    return host


@pytest.mark.parametrize("fills_total", [False, True])
@in_town
async def test_a_network_at_every_limit_at_once_leaves_the_others_served(town, monkeypatch, fills_total):
    limits = {"DEVICE_GROUPS": 2, "NETWORK_WAITING": 1, "NETWORK_GROUPS_PER_DAY": 3, "LEAST_SHARE": 3}
    for limit, value in limits.items():
        monkeypatch.setattr(allowances, limit, value)
    config, quota = NO_SERVERS | {"limits": {"topics": 12}, "max_peers": 12}, 1 << 18
    served = await open_keeper(town, config, quota=quota, total=quota * (1 if fills_total else 4))
    ada, ben = await app(town, served), await app(town, served)
    await bring(ada, old := await gets(ada, await create(ada), served), ben)
    await ben.laptop.quit()

    eve, second, third, fourth = [await app_in_the_office(town, served, number) for number in range(1, 5)]
    full = [await gets(eve, await create(eve), served) for _ in range(2)]
    assert not await offer(eve, served)
    for topic in full:
        assert await kept(eve, topic, await share(eve, topic, town.rng.randbytes(125_000))) == "kept"
    assert await offer(second, served)
    await sleep(31)
    assert [await findings(eve, one) for one in full] == [[], []]
    assert [await offer(one, served) for one in (second, third)] == [False, False]
    ask = encode_request(Request(Step.ASK, bytes.fromhex(full[0])))  # Any connected caller gets a yes.
    assert [await send(one, served, ask) for one in (third, fourth)] == [True, False]

    new = await create(cem := await app(town, served))
    await say(ada, old, b"hello")
    assert await kept(ada, old, photo := await share(ada, old, b"a rose")) == "kept"
    await ada.laptop.quit()
    await ben.laptop.start()
    assert b"hello" in await ben.wait_messages(old, 2)
    assert await fetch(ben, old, photo) == b"a rose"
    if fills_total:
        assert await findings(cem, new) == ["keeper_refused"]
    else:
        await gets(cem, new, served, 1)
    assert len(EnrolledTable(served.laptop._profile).read("waiting")) == 1


@in_town
async def test_relayed_callers_share_one_allowance_of_groups_and_connections(town, monkeypatch):
    for limit, value in {"LEAST_SHARE": 1, "NETWORK_GROUPS_PER_DAY": 2, "DEVICE_GROUPS": 1}.items():
        monkeypatch.setattr(allowances, limit, value)
    served = await open_keeper(town, {"max_peers": 7, "enable_dht": False})
    await sleep(10)
    *inside, last = [await app(town, served, config={"enable_dht": False}, router="no UDP") for _ in range(3)]
    topics = [await gets(one, await create(one), served) for one in inside]
    ask = encode_request(Request(Step.ASK, bytes.fromhex(topics[0])))
    assert not await send(last, served, ask)
    await gets(ada := await app(town, served), await create(ada), served)
    await inside[1].laptop.quit()
    await until(lambda: send(last, served, ask), "a place", 60)
    assert not await offer(last, served)


@pytest.mark.long
@in_town
async def test_a_node_in_keepers_that_is_no_keeper_gets_no_invitation_and_is_served_as_a_member(town):
    ben = Host(town.laptop(NO_SERVERS, router="none"))
    await ben.laptop.start()
    ben.info = await ben.call("node.info")
    topic = await create(ada := await app(town, ben))
    await sleep(30)
    assert (await invitations(ada, topic), await findings(ada, topic)) == ([], ["keeper_refused"])
    await ada.call("config.set", patch={"keepers": [(served := await open_keeper(town)).address]})
    await bring(ada, await gets(ada, topic, served), ben)
    await sleep(5)
    await ben.laptop.quit()
    await say(ada, topic, b"hello")
    await ada.laptop.quit()
    await ben.laptop.start()
    await reads(ben, topic, b"hello")


@pytest.mark.parametrize("change", ["pause", "leave", "block", "unset"])
@in_town
async def test_a_change_of_mind_during_the_question_gives_the_keeper_nothing(town, change):
    ada = await app(town, served := await open_keeper(town))
    topic = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    await sleep(0.001)
    if change == "unset":
        await ada.call("config.set", patch={"keepers": []})
    elif change == "block":
        await ada.call("peer.set", endpoint_id=served.endpoint_id, blocked=True)
    else:
        await ada.call("topic.leave", topic_id=topic, forget=change == "leave")
    await sleep(20)
    assert stored(served) == set()
    if change == "pause":
        await ada.call("topic.join", topic_id=topic)
        await gets(ada, topic, served, 60)


@in_town
async def test_an_admitted_keeper_that_is_away_gets_no_second(town):
    served, other = await open_keeper(town), await open_keeper(town)
    topic = await gets(ada := await app(town, served), await create(ada), served)
    await ada.call("config.set", patch={"keepers": [served.address, other.address]})
    await served.laptop.quit()
    await ada.call("group.enrol", topic_id=topic)
    await sleep(60)
    assert stored(other) == set()


@pytest.mark.parametrize("part", ["state", "files"])
@in_town
async def test_a_full_part_of_the_quota_is_reported_unless_it_is_that_of_files(town, part):
    ada = await app(town, served := await open_keeper(town, quota=1 << 18))
    topic = await gets(ada, await create(ada), served)
    for key in "abcdef":
        data = town.rng.randbytes(21_000)
        await (share(ada, topic, data) if part == "files" else put(ada, topic, **{key: data}))
    await sleep(31)
    assert await findings(ada, topic) == (["keeper_full"] if part == "state" else [])
    told = (await ada.call("topic.diagnose", topic_id=topic))["findings"]
    assert [one for one in told if "operator" not in one["remedy"]] == []


@in_town
async def test_a_keeper_that_has_only_its_identity_left_is_filled_again(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    await bring(ada, topic := await gets(ada, await create(ada), served), ben)
    await ben.laptop.quit()
    await say(ada, topic, b"hello")
    assert await kept(ada, topic, photo := await share(ada, topic, b"a rose")) == "kept"
    served = await wipe(served)
    await gets(ada, topic, served, 60)
    await sleep(10)
    assert (await kept(ada, topic, photo), await findings(ada, topic)) == ("kept", [])
    await ada.laptop.quit()
    await ben.laptop.start()
    assert b"hello" in await ben.wait_messages(topic, 2)
    assert await fetch(ben, topic, photo) == b"a rose"


@in_town
async def test_an_unlock_brings_the_account_back_to_a_keeper_that_has_lost_it(town):
    ada = await app(town, served := await open_keeper(town))
    secret, topic = (await ada.call("account.create"))["recovery"], await create(ada)
    await sleep(10)
    served = await wipe(served)
    await ada.call("account.unlock", recovery=secret)
    await ada.call("account.lock")
    await sleep(30)
    await ada.laptop.kill()
    new = await app(town, served)
    await new.call("account.join", secret=secret)
    await sleep(20)
    assert [one["topic_id"] for one in (await new.call("account.get"))["rooms"]] == [topic]
