"""A file's ticket goes only to those for whom the file was added."""

from base64 import b64encode

import pytest

from kukuri_sidecar.errors import InvalidParams
from sim.family import count, founder, send
from sim.town.town import in_town


def b64(text):
    return b64encode(text.encode()).decode()


async def refusal(device, method, **params):
    with pytest.raises(InvalidParams) as caught:
        await device.call(method, **params)
    return caught.value


@in_town
async def test_the_key_of_a_private_file_is_refused_wherever_all_members_read(town):
    ada = await founder(town)
    post = await send(ada, {})
    ticket = (await ada.call("blob.add", data_b64="e30=", for_person=ada.who))["ticket"]
    cut = ticket[: ticket.index(".blob") + 5]
    entries = [{"key": "a", "value_b64": b64("harmless")}, {"key": "b", "value_b64": b64(ticket)}]
    for method, params, path in (
        ("topic.publish", {"payload_b64": b64(f"Look: {ticket}!"), "if_isolated": "queue"}, "payload_b64"),
        ("topic.publish", {"payload_b64": b64(cut), "keep": False}, "payload_b64"),
        ("topic.edit", {"message_id": post, "fields": {"file": {"ticket": ticket}}}, "fields"),
        ("state.set", {"key": "a", "value_b64": b64(ticket)}, "value_b64"),
        ("state.set", {"key": cut, "value_b64": ""}, "key"),
        ("state.set", {"entries": entries}, "entries[1].value_b64"),
        ("topic.join", {"presence": {"state": {"a": cut}}}, "presence.state"),
    ):
        error = await refusal(ada, method, **params)
        assert (error.details["path"], "sendPrivate" in error.message) == (path, True)
    assert (await count(ada), (await ada.call("state.list"))["entries"]) == (1, [])

    await send(ada, {"text": f"It is private. See private.{ada.who}.blob"})
    await ada.call("topic.edit", message_id=await send(ada, {}, person=ada.who), fields={"file": ticket})
    await ada.laptop.call("account.create")
    settings = (await ada.laptop.call("account.get"))["store"]
    await ada.laptop.call("state.set", topic_id=settings, key="saved", value_b64=b64(ticket))


@in_town
async def test_a_private_message_names_a_file_for_all_members_only_on_purpose(town):
    ada = await founder(town)
    letter = await send(ada, {}, person=ada.who)
    ticket = (await ada.call("blob.add", data_b64="e30="))["ticket"]
    naming = {"person": ada.who, "payload_b64": b64(ticket)}
    for method, params, path in (
        ("group.send_private", naming, "payload_b64"),
        ("topic.edit", {"message_id": letter, "fields": {"file": ticket}}, "fields"),
    ):
        error = await refusal(ada, method, **params)
        assert (error.details["path"], "sharePrivate" in error.message) == (path, True)
    assert await count(ada, with_person=True) == 1
    await ada.call("group.send_private", **naming, shared_files=True)
    assert await count(ada, with_person=True) == 2
