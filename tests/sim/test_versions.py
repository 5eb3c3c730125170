"""What a host is told of a neighbour that is too old, and of a log that only a later version can read."""

from asyncio import sleep

import msgspec
import pytest

from kits.account_kit import events
from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.node.topics.comparison import VERSION, Comparison
from kukuri_sidecar.node.topics.streams import TopicStreams
from kukuri_sidecar.proto.group.strangers import examine
from kukuri_sidecar.rooms.groups.log_file import SWEPT, LogFile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.group_log import Records, encode_frame, record_id
from kukuri_sidecar.wire.keys import SecretKey
from sim.town.keeper import serve
from sim.town.long_logs import CONFIG, Club
from sim.town.town import in_town

STRANGER = SecretKey(b"s" * 32)


async def diagnosis(club, laptop):
    return await laptop.call("topic.diagnose", topic_id=club.topic_id, timeout_ms=0)


async def codes(club, laptop):
    return [one["code"] for one in (await diagnosis(club, laptop))["findings"]]


@pytest.mark.parametrize(
    ("version", "role", "found"),
    [
        ((0, 9, 12), "member", ["version_too_old"]),
        ((0, 9, 0), "keeper", ["version_too_old"]),
        ((0, 10, 0), "member", ["version_too_old"]),
        ((0, 10, 9), "keeper", ["version_too_old"]),
        ((0, 11, 0), "member", [] if VERSION[:2] == (0, 11) else ["version_differs"]),
        ((0, 100, 0), "member", ["version_differs"]),
        ((7, 0, 0), "member", ["version_differs"]),
    ],
)
@in_town
async def test_only_a_version_before_0_11_is_asked_to_update(town, monkeypatch, version, role, found):
    club, ours = await Club(town).found(), Comparison._ours
    owner = club.membership(club.owner).topic
    monkeypatch.setattr(
        Comparison,
        "_ours",
        lambda self: ours(self) if self.topic is owner else ours(self)._replace(version=version),
    )
    other = await club.bring(role=role)
    await sleep(120)
    assert await codes(club, club.owner) == found
    assert club.owner.neighbors(club.topic_id)
    told = events(club.owner, "topic.mismatch")
    assert len(told) == found.count("version_too_old")
    for one in told:
        assert (one["code"], one["setting"], one["own"]) == ("version_too_old", "version", False)
        assert one["endpoint_id"] == other.id
        assert ".".join(map(str, version)) in one["message"]
        assert ("operator" in one["remedy"], "update" in one["remedy"]) == (role == "keeper", True)
        assert "0.11.0 or newer" in one["remedy"]


@pytest.mark.parametrize("is_sidecar", [True, False])
@in_town
async def test_a_sidecar_without_a_version_is_too_old_but_a_plain_peer_is_not(town, monkeypatch, is_sidecar):
    monkeypatch.setattr(TopicStreams, "show", lambda *_: None)
    hello = control_body(OURS & ~Capability.SYNC_2) if is_sidecar else b"\x01\x03\x00"
    for module in ("node.topics.streams", "rooms.replication.stream"):
        monkeypatch.setattr(f"kukuri_sidecar.{module}.control_body", lambda _: hello)
    club = await Club(town).found()
    await club.bring()
    await sleep(120)
    assert [one["code"] for one in events(club.owner, "topic.mismatch")] == ["version_too_old"] * is_sidecar
    told = await diagnosis(club, club.owner)
    assert [one["version"] for one in told["neighbors"]] == [None]
    assert ("version_too_old" in await codes(club, club.owner)) == is_sidecar


def later_record(group, *, secret=None, parents=None, kind=10):
    """Return a record as docs/wire/groups.md describes it, with a body that we do not know."""
    fields = [list(parents or group.log.heads), group.own.id, b"", [kind, "news", {"a": 1}]]
    text = b"kukuri-sidecar/group/1/record" + group.log.group_id + msgspec.msgpack.encode([*fields, b""])
    return msgspec.msgpack.encode([*fields, (secret or group.device).sign(text)])


async def send(club, sender, *contents):
    with sender._running():
        membership = club.membership(sender)
        for link in membership._links.values():
            link.write(membership.topic.topic_id, encode_frame(Records(contents, True)))
    await sleep(10)


async def asks_for_update(club, laptop):
    topics = (await laptop.call("health.get"))["components"]["topics"]
    is_asked = "update_needed" in await codes(club, laptop)
    assert ("update" in topics["detail"]) == is_asked
    assert not is_asked or topics["state"] in ("degraded", "failed")
    return is_asked


def faults(laptop, of):
    return laptop.sidecar.node.peers.reputation.of(bytes.fromhex(of.id)).faults


@in_town
async def test_a_members_unknown_record_asks_for_an_update_until_the_member_is_removed(town):
    club = await Club(town).found()
    ada, ben = club.owner, await club.bring()
    assert not await asks_for_update(club, ada)
    first = later_record(club.membership(ben).group)
    await send(club, ben, first, later_record(club.membership(ben).group, parents=[record_id(first)]))
    assert events(ada, "health.changed")[-1]["overall"] == "degraded"
    assert await asks_for_update(club, ada)
    assert (faults(ada, ben), "log_incomplete" in await codes(club, ada)) == ({}, False)
    assert ada.neighbors(club.topic_id)
    await ada.call("group.remove", topic_id=club.topic_id, endpoint_id=ben.id)
    assert not await asks_for_update(club, ada)


@pytest.mark.parametrize("flaw", ["signature", "known kind", "keeper", "past"])
@in_town
async def test_a_record_that_no_member_can_have_written_is_a_fault(town, flaw):
    club = await Club(town).found()
    ada, other = club.owner, await club.bring(role="keeper" if flaw == "keeper" else "member")
    group = club.membership(other).group
    changes = {
        "signature": {"secret": STRANGER},
        "known kind": {"kind": 9},
        "past": {"parents": [bytes(group.log.group_id)]},
    }
    await send(club, other, later_record(group, **changes.get(flaw, {})))
    assert faults(ada, other)
    assert not await asks_for_update(club, ada)


@in_town
async def test_a_stored_unknown_record_is_reported_at_each_start_and_stays_in_the_file(town):
    club = await Club(town).found()
    ada, ben = club.owner, await club.bring()

    def log_file():
        return LogFile(ada.sidecar.node.profile, log_name(bytes.fromhex(club.topic_id)))

    content = later_record(club.membership(ben).group)
    log_file().append([content])
    for _ in range(2):
        await ada.quit()
        await ada.start()
        await ada.call("topic.join", topic_id=club.topic_id)
        await sleep(10)
        assert await asks_for_update(club, ada)
        await ada.call("topic.invite", topic_id=club.topic_id)
        with ada._running():
            club.membership(ada).saver.save_sweep(len(club.log(ada)))
        await sleep(1)
    stored = list(log_file().read())
    later = stored[stored.index(content) + 1 :]
    assert (len(later) >= 2, SWEPT in later) == (True, False)


@in_town
async def test_a_members_unknown_record_counts_even_if_a_stranger_brings_it(town):
    club = await Club(town).found()
    ours, theirs = (club.membership(one).group for one in (club.owner, await club.bring()))
    assert not examine(ours, STRANGER.endpoint_id, [later_record(theirs)])
    await sleep(10)
    assert await asks_for_update(club, club.owner)


@pytest.mark.parametrize("role", ["admin", "member"])
@in_town
async def test_only_an_admins_unknown_record_stops_writing_until_that_admin_is_removed(town, role):
    club = await Club(town).found()
    ada, ben, eve = club.owner, await club.bring(), await club.bring()
    await ada.call("group.set_role", topic_id=club.topic_id, endpoint_id=ben.id, role=role)
    await sleep(2)
    await send(club, ben, later_record(club.membership(ben).group))
    for one in (ben, eve, ada):
        await one.quit()
    await ada.start()
    await sleep(5)
    await ada.call("group.remove", topic_id=club.topic_id, endpoint_id=eve.id)
    writes = {
        "topic.publish": {"payload_b64": "AAAA", "if_isolated": "queue"},
        "state.set": {"key": "key", "value_b64": "AAAA"},
        "topic.signal": {"payload_b64": "AAAA"},
    }
    for method, params in writes.items() if role == "admin" else ():
        with pytest.raises(NotPermitted, match="update the app") as caught:
            await ada.call(method, topic_id=club.topic_id, **params)
        assert caught.value.details == {"needs": "update"}
    if role == "admin":
        await ada.call("group.remove", topic_id=club.topic_id, endpoint_id=ben.id)
    for method, params in writes.items():
        await ada.call(method, topic_id=club.topic_id, **params)


@pytest.mark.parametrize("is_enrolled", [False, True])
@in_town
async def test_a_keeper_tells_its_operator_of_an_admins_unknown_record(town, is_enrolled, caplog):
    club = await Club(town).found()
    ada, laptop = club.owner, town.laptop(CONFIG, router="none")
    if is_enrolled:
        served = await serve(laptop, enrol=True)
        await ada.call("config.set", patch={"keepers": [(await laptop.call("node.ticket"))["ticket"]]})
        await ada.call("group.enrol", topic_id=club.topic_id)
    else:
        made = await ada.call("topic.invite", topic_id=club.topic_id, role="keeper")
        served = await serve(laptop, made["invitation"])
    await sleep(60)
    assert laptop.id in ada.neighbors(club.topic_id)
    assert "update" not in served._keeper.problems()
    await send(club, ada, later_record(club.membership(ada).group))
    assert ("update" in served._keeper.problems()) != is_enrolled
    assert served._keeper.figures().get("groups_outdated", 0) == is_enrolled
    assert "a change of a later version" in caplog.text
