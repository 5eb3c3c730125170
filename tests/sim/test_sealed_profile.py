"""What the copy of a sealed profile is worth, while a member is online."""

import json
import re
import shutil
from asyncio import sleep
from base64 import b64decode, b64encode

import pytest

from kits.account_kit import group, members, start, start_with_own_key
from kits.sealing_kit import KEY, OTHER_KEY, files_of, revealing
from kukuri_sidecar.errors import ProfileLocked
from kukuri_sidecar.node.storage.sealing import MAGIC, unseal
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve
from sim.town.town import in_town

PASSWORD, TEXT = "six words are a good password", b"the treasure is under the oak"


def secrets_of(laptop):
    """Return the keys that the node has saved, and those that it holds of each group's log."""
    text = b"".join(unseal(KEY, *one) for one in files_of(laptop._profile).items() if ".json" in one[0])
    saved = re.findall(rb'"(?:secret|secret_key|ticket|person)_hex":"\w*(\w{64})"', text)
    found = [bytes.fromhex(one.decode()) for one in saved]
    found += map(b64decode, re.findall(rb'"(?:account|sealed_keys_b64)":\[?"([^"]{44,})"', text))
    for one in laptop.sidecar.node.groups.open.values():
        found += [*one.group.keyring.secrets.values(), *one.group.keyring.tickets.values()]
    return found


async def heard(laptop, topic):
    page = await laptop.call("topic.history", topic_id=topic, with_person=True)
    return [b64decode(one["payload_b64"]) for one in page["messages"]]


@pytest.mark.parametrize("at_first", [None, KEY], ids=["sealed later", "sealed at once"])
@in_town
async def test_a_copy_has_no_key_and_gets_in_nowhere(town, at_first):
    server = town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none")
    server.options = {"storage_key": at_first}
    ada = town.laptop(NO_SERVERS | {"keepers": [(await serve(server, enrol=True)).address]}, router="none")
    ada.options = {"storage_key": at_first}
    await start_with_own_key(ada)
    ben = await start(town, NO_SERVERS, router="none")
    club = await group(ada, "club", ben)
    await ada.call("topic.join", topic_id=club, free_files=True, index=["text"])
    recovery = (await ada.call("account.create"))["recovery"]
    link, invitation = (await ada.call("account.link"))["link"], (await ada.invite(club))["invitation"]
    room = await ada.join(topic="staff", password=PASSWORD, history={})
    await ada.say(room, TEXT, if_isolated="queue")
    await sleep(10)
    to_ben = await members(ben, club, "person")
    file = await ada.call("blob.add", topic_id=club, for_person=to_ben, data_b64=b64encode(TEXT).decode())
    letter = json.dumps({"text": TEXT.decode(), "privateFile": file}).encode()
    await ada.call("group.send_private", topic_id=club, person=to_ben, payload_b64=b64encode(letter).decode())
    await ada.call("state.set", topic_id=club, key="map", value_b64=b64encode(TEXT).decode())
    await sleep(10)
    secrets = [*secrets_of(ada), KEY, TEXT, bytes.fromhex(file["ticket"].split(".")[1][:64])]
    secrets += [one.encode() for one in (PASSWORD, recovery, link, invitation)]
    if not at_first:
        assert revealing(ada._profile, *secrets) == ["groups.json", "identity.json", "private-topics.json"]
        assert revealing(server._profile, *secrets) == ["enrolled.sqlite"]
    for one in ada, server:
        await one.kill()
        one.options["storage_key"] = KEY
    await ada.start()
    await serve(server, enrol=True)
    await sleep(30)
    assert revealing(ada._profile, *secrets) == revealing(server._profile, *secrets) == []
    assert all(one.read_bytes().startswith(MAGIC) for one in ada._profile.glob("*.json"))
    assert await heard(ada, club) == await heard(ben, club) == [letter]
    assert ada.neighbors(club) == {ben.id, server.id}

    await ada.quit()
    thief, people = town.laptop(NO_SERVERS, router="none"), await members(ben, club, "people")
    shutil.copytree(ada._profile, thief._profile, dirs_exist_ok=True)
    for key in None, OTHER_KEY:
        thief.options = {"storage_key": key}
        with pytest.raises(ProfileLocked):
            await thief.start()
    for name in revealing(thief._profile, MAGIC):
        (thief._profile / name).unlink()
    await thief.start()
    assert (await thief.call("topic.list"))["topics"] == []
    await thief.call("peer.connect", peer=(await ben.call("node.ticket"))["ticket"])
    await sleep(30)
    assert thief.id not in ben.neighbors(club)
    assert await members(ben, club, "people") == people
