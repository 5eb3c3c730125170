"""A first join is refused if its password is left out, or its secret is easy to guess or hard to type."""

import unicodedata
from asyncio import sleep

import pytest

from kits.dates_kit import listed, started
from kits.named_rows import table
from kits.room_secrets import KEY_HEX, PASSWORD
from kukuri_sidecar.errors import AccessMismatch, InvalidParams
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.wire.hashes import derive_topic_id
from kukuri_sidecar.wire.private_topic import TopicKeys, key_of_password
from sim.town.keeper import serve
from sim.town.town import in_town

ZEROS = "00" * 32
WEAK = [
    ({"key_hex": ZEROS}, "not random"),
    ({"key_hex": (bytes(range(12)) * 3)[:32].hex()}, "not random"),
    ({"password": "1234"}, "under 15 bytes"),
    ({"password": "fourteen bytes"}, "under 15 bytes"),
    ({"password": "six random words of your own"}, "placeholder"),
    ({"password": "oboe\xa0gravel thorn"}, "U+00A0 NO-BREAK SPACE"),
    ({"password": f"{PASSWORD}\n"}, "U+000A LINE FEED"),
]


async def join(laptop, **params):
    return await laptop.call("topic.join", **{"topic": "staff", "mode": "signed"} | params)


async def refusal(error, laptop, **params):
    before = await laptop.call("topic.list")
    with pytest.raises(error) as caught:
        await join(laptop, **params)
    assert len((await laptop.call("topic.list"))["topics"]) == len(before["topics"])
    return caught.value


async def restart(laptop):
    await laptop.quit()
    await laptop.start()


@pytest.mark.parametrize("kind", ["password", "key", "group"])
@in_town
async def test_a_name_alone_does_not_lead_into_the_public_topic(town, kind):
    ada = await started(town)
    if kind == "group":
        private = await ada.call("group.create", name="staff")
    else:
        private = await join(ada, **({"key_hex": KEY_HEX} if kind == "key" else {"password": PASSWORD}))
    for _ in range(2):
        for way in ({}, {"topic": "Staff "}, {"topic": "\uff53taff", "derive": "folded"}):
            error = await refusal(AccessMismatch, ada, **way)
            assert (error.details, 'access: "public"' in error.message) == ({"access": "private"}, True)
        await restart(ada)
    assert (await join(ada, topic="guests"))["access"] == "public"
    await ada.call("topic.leave", topic_id=private["topic_id"], discard=True)
    assert (await join(ada))["access"] == "public"


@pytest.mark.parametrize("kept", [{"remember": True}, {"history": {}}], ids=["remembered", "history"])
@in_town
async def test_the_public_topic_is_entered_on_request_and_then_by_its_name(town, kept):
    ada = await started(town)
    await join(ada, key_hex=KEY_HEX)
    public = await join(ada, access="public", **kept)
    assert (public["access"], [one["code"] for one in public["notes"]]) == ("public", ["private_namesake"])
    await ada.call("topic.leave", topic_id=public["topic_id"], forget=False)
    assert (await join(ada))["topic_id"] == public["topic_id"]
    await restart(ada)
    assert (await join(ada))["topic_id"] == public["topic_id"]
    await ada.call("topic.leave", topic_id=public["topic_id"], discard=True)
    await refusal(AccessMismatch, ada)


@in_town
async def test_an_invitation_to_the_public_namesake_is_followed(town):
    ada, ben = await started(town), await started(town)
    await join(ada, key_hex=KEY_HEX)
    public = (await join(ben))["topic_id"]
    assert (await ada.call("topic.join", **await ben.invite(public)))["topic_id"] == public


@in_town
async def test_an_unsafe_secret_is_refused_unless_the_check_is_off(town):
    ada = await started(town)
    for secret, why in WEAK:
        ((path, value),) = secret.items()
        error = await refusal(InvalidParams, ada, **secret)
        assert (error.details["path"], why in error.details["reason"]) == (path, True)
        assert ("check_secret: false" in error.message, value.strip() in error.message) == (True, False)
        named = derive_topic_id("staff", "blake3")
        key = key_of_password(value, named) if path == "password" else bytes.fromhex(value)
        assert (await join(ada, **secret, check_secret=False))["topic_id"] == TopicKeys(key).topic_id.hex()


MISTYPED = PASSWORD + "s"


async def write(laptop, room, what):
    if what == "message":
        await laptop.say(room, b"kept", if_isolated="queue")
    elif what == "value":
        await laptop.call("state.set", topic_id=room, key="plan", value_b64="a2VwdA==")


@table(
    "options, what",
    {
        "a message": ({"history": {}}, "message"),
        "a value": ({"state": {}}, "value"),
        "remembered": ({"history": {}, "remember": True}, "message"),
    },
)
@in_town
async def test_a_mistyped_password_is_refused_while_the_room_has_data(town, options, what):
    ada = await started(town)
    room = (await join(ada, password=PASSWORD, **options))["topic_id"]
    await write(ada, room, what)

    async def is_refused():
        for way in ({"password": MISTYPED}, {"password": "1234"}, {"topic": "Staff", "password": PASSWORD}):
            error = await refusal(InvalidParams, ada, **way)
            assert (error.details["path"], error.details["topic_id"]) == ("password", room)
            assert room in error.message
            assert "`check_secret: false`" in error.message

    await is_refused()
    await ada.call("topic.leave", topic_id=room, forget=False)
    await is_refused()
    await restart(ada)
    await is_refused()
    assert (await join(ada, password=PASSWORD))["topic_id"] == room
    await ada.call("topic.leave", topic_id=room, discard=True)
    assert (await join(ada, password=MISTYPED))["topic_id"] != room


@table(
    "first, what",
    {
        "it has no data": ({"password": PASSWORD}, None),
        "it has another name": ({"password": PASSWORD, "topic": "guests"}, "message"),
        "it has a key": ({"key_hex": KEY_HEX}, "message"),
        "it is public": ({}, "message"),
        "it is a group": (None, "message"),
    },
)
@in_town
async def test_another_room_is_no_reason_to_refuse_a_password(town, first, what):
    ada = await started(town)
    joining = ada.call("group.create", name="staff") if first is None else join(ada, history={}, **first)
    await write(ada, (await joining)["topic_id"], what)
    for password in (MISTYPED, MISTYPED + "s"):
        assert (await join(ada, password=password))["created"]
        await restart(ada)


@in_town
async def test_a_second_room_of_a_name_needs_the_option_once(town):
    ada, ben = await started(town), await started(town)
    await write(ada, (await join(ada, password=PASSWORD, history={}))["topic_id"], "message")
    second = (await join(ada, password=MISTYPED, check_secret=False))["topic_id"]
    await restart(ada)
    assert (await join(ada, password=MISTYPED))["topic_id"] == second
    third = (await join(ben, password=MISTYPED + "s"))["topic_id"]
    assert (await ada.call("topic.join", **await ben.invite(third)))["topic_id"] == third


@in_town
async def test_the_least_that_is_asked_is_taken(town):
    ada = await started(town)
    for password in ("fifteen letters", "がっこうへ"):
        assert (await join(ada, password=password))["access"] == "private"
    assert (await join(ada, key_hex=(bytes(range(13)) * 3)[:32].hex()))["note"] is None
    await refusal(InvalidParams, ada, password=unicodedata.normalize("NFD", "がっこう"))


@pytest.mark.parametrize("secret", [{"key_hex": ZEROS}, {"password": "1234\n"}], ids=["key", "password"])
@in_town
async def test_a_saved_topic_and_an_invitation_are_never_refused(town, secret):
    ada, ben = await started(town), await started(town)
    room = (await join(ada, **secret, check_secret=False, history={}))["topic_id"]
    await ada.say(room, b"kept", if_isolated="queue")
    await restart(ada)
    assert (await join(ada, **secret, history={}))["topic_id"] == room
    await sleep(2)
    await ben.call("topic.join", **await ada.invite(room))
    await sleep(10)
    assert await listed(ben, room) == ["kept"]
    assert (await join(ben, **secret))["topic_id"] == room


@in_town
async def test_a_keeper_serves_a_weak_topic_and_a_public_namesake(town):
    ada = await started(town)
    private = (await join(ada, key_hex=ZEROS, check_secret=False, history={}))["topic_id"]
    public = (await join(ada, access="public", history={}))["topic_id"]
    line = (await ada.call("topic.invite", topic_id=private, role="keeper"))["invitation"]
    served = await serve(town.laptop(), line, topics=["staff"])
    assert set(served.topic_ids) == {private, public}


@in_town
async def test_a_backup_refuses_a_password_that_is_hard_to_type_and_a_restore_takes_it(town):
    ada, path = await started(town), town.new_folder() / "backup"
    await ada.call("group.create", name="family")
    await restart(ada)
    for password, name in (("roses\n", "U+000A"), ("ば\u3000ら", "U+3000"), ("ro\u200bses", "U+200B")):
        with pytest.raises(InvalidParams, match="check_secret: false") as caught:
            await ada.call("profile.backup", path=str(path), password=password)
        assert (caught.value.details["path"], name in caught.value.message) == ("password", True)
    assert list(path.parent.iterdir()) == []
    await ada.call("profile.backup", path=str(path), password="roses\n", check_secret=False)
    restore(path, path.with_name("new"), "roses\n", lambda *_: None)
    await ada.call("profile.backup", path=str(path.with_name("short")), password="roses")
