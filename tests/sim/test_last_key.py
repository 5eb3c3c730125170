"""A device does not leave with the last copy of its person's key or private messages, while she stays."""

from asyncio import gather, sleep

import pytest

from kits.refusal_kit import refusal, refused, succeeds
from kukuri_sidecar.errors import LastCopy
from sim.family import count, founder, send, start
from sim.leavers import SITUATIONS
from sim.safe_files import away, back, member
from sim.town.town import in_town


async def ada_and_ben(town):
    ada = await founder(town)
    return ada, await member(town, ada)


async def writes(ada, ben):
    await send(ada, {"text": "for Ben"}, person=ben.who)
    await sleep(3)


async def enters(town, invitation):
    device = await start(town)
    device.topic_id = await device.laptop.join(invitation=invitation)
    await sleep(5)
    return device


async def linked(town, device, **terms):
    return await enters(town, (await device.call("topic.invite", role="device", **terms))["invitation"])


async def export(device):
    return (await device.call("group.export"))["recovery"]


async def loses_a_phone(town, ben):
    """From then on, his key opens no new message."""
    phone = await linked(town, ben)
    await away(phone)
    await ben.call("group.remove", endpoint_id=phone.laptop.id, device_only=True)
    await sleep(3)


@pytest.mark.parametrize("situation", SITUATIONS)
@pytest.mark.parametrize("is_exported", [False, True])
@in_town
async def test_a_plain_link_does_not_replace_the_first_device(town, is_exported, situation):
    ada, ben = await ada_and_ben(town)
    await writes(ada, ben)
    laptop = await linked(town, ben)
    recovery = await export(ben) if is_exported else None
    await SITUATIONS[situation](ben)
    if is_exported:
        await succeeds(ben)
        await laptop.laptop.call("topic.join", invitation=recovery)
    else:
        error = await refused(ben)
        assert error.details["reasons"] == ["last_key"]
        assert "export the key" in error.message
        assert "private messages" in error.message
        assert (await ben.call("topic.leave", discard=True))["reasons"] == ["last_key"]
    await sleep(5)
    assert await count(laptop, with_person=True) == is_exported
    assert (await laptop.call("group.members"))["has_person_key"] == is_exported


@in_town
async def test_removing_ones_device_is_refused_until_the_key_is_exported(town):
    _, ben = await ada_and_ben(town)
    await linked(town, ben, private_messages=True)
    device = {"endpoint_id": ben.laptop.id, "device_only": True}
    assert await refusal(ben, "group.remove", **device) == ["last_key"]
    await export(ben)
    await succeeds(ben, "group.remove", **device)


@pytest.mark.parametrize("how", ["removes his person", "the laptop leaves first", "withdraws the link"])
@in_town
async def test_a_person_who_goes_needs_no_key(town, how):
    ada, ben = await ada_and_ben(town)
    await writes(ada, ben)
    link = await ben.call("topic.invite", role="device")
    laptop = None if how == "withdraws the link" else await enters(town, link["invitation"])
    assert await refusal(ben) == ["last_key"]
    if how == "removes his person":
        return await succeeds(ben, "group.remove", endpoint_id=ben.who)
    await (succeeds(laptop) if laptop else ben.call("group.withdraw", invitation_id=link["invitation_id"]))
    await sleep(3)
    return await succeeds(ben)


@in_town
async def test_an_export_does_not_count_for_a_later_person(town):
    ada, ben = await ada_and_ben(town)
    await export(ben)
    await ada.call("group.remove", endpoint_id=ben.who)
    await sleep(3)
    await ben.laptop.call("topic.join", **await ada.laptop.invite(ada.topic_id))
    await ben.call("group.wait")
    await linked(town, ben)
    assert await refusal(ben) == ["last_key"]


@pytest.mark.parametrize("situation", ["joined", "unjoined"])
@pytest.mark.parametrize("is_handed_over", [False, True])
@in_town
async def test_messages_that_the_key_does_not_open_need_a_handover(town, is_handed_over, situation):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    laptop = await enters(town, await export(ben))
    await SITUATIONS["joined" if is_handed_over else situation](ben)
    assert await refusal(ben) == ["last_key"]
    await sleep(10)
    assert await count(laptop, with_person=True) == 0
    if is_handed_over:
        tablet = await linked(town, ben, private_messages=True)
        await SITUATIONS[situation](ben)
        await succeeds(ben)
        assert await count(tablet, with_person=True) == 1


@pytest.mark.parametrize("situation", ["joined", "unjoined"])
@in_town
async def test_a_device_that_was_handed_the_messages_can_be_their_last_reader(town, situation):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    laptop, _ = await linked(town, ben, private_messages=True), await linked(town, ben)
    assert (await laptop.call("topic.leave", dry_run=True))["reasons"] == []
    await export(ben)
    await succeeds(ben)
    await sleep(5)
    await SITUATIONS[situation](laptop)
    assert await refusal(laptop) == ["last_key"]


@in_town
async def test_messages_that_were_encrypted_for_a_device_that_stays_are_no_reason(town):
    ada, ben = await ada_and_ben(town)
    await writes(ada, ben)
    laptop = await linked(town, ben)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    recovery = await export(ben)
    await succeeds(ben)
    await laptop.laptop.call("topic.join", invitation=recovery)
    await sleep(5)
    assert await count(laptop, with_person=True) == 2


@in_town
async def test_a_later_device_leaves_its_messages_to_an_earlier_one(town):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    laptop = await enters(town, await export(ben))
    await writes(ada, ben)
    tablet = await linked(town, laptop, private_messages=True)
    await writes(ada, ben)
    await ben.call("topic.leave", discard=True)
    await sleep(5)
    assert await count(tablet, with_person=True) == 2
    await succeeds(tablet)
    assert await count(laptop, with_person=True) == 2


@in_town
async def test_a_handover_that_is_only_promised_does_not_count(town):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    await export(ben)
    link = (await ben.call("topic.invite", role="device", private_messages=True))["invitation"]
    await sleep(3)
    await away(ben)
    laptop = await enters(town, link)
    await away(ada, laptop)
    await back(ben)
    assert await refusal(ben) == ["last_key"]
    await back(ada, laptop)
    await succeeds(ben)
    await sleep(5)
    assert await count(laptop, with_person=True) == 1


@in_town
async def test_two_readers_who_leave_together_do_not_count_on_each_other(town):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    laptop, _ = await linked(town, ben, private_messages=True), await linked(town, ben)
    await export(ben)
    results = await gather(*(one.call("topic.leave") for one in (ben, laptop)), return_exceptions=True)
    assert ["last_key"] in [one.details["reasons"] for one in results if isinstance(one, LastCopy)]


@in_town
async def test_an_account_has_the_key_and_is_not_left_with_its_last_copy(town):
    ada, ben = await ada_and_ben(town)
    await writes(ada, ben)
    await linked(town, ben)
    assert await refusal(ben) == ["last_key"]
    await ben.laptop.call("account.create")
    await sleep(5)
    await succeeds(ben)
    assert await refusal(ben.laptop, "account.leave") == ["last_admin"]


@in_town
async def test_a_move_ends_once_the_new_device_has_the_messages(town):
    ada, ben = await ada_and_ben(town)
    await loses_a_phone(town, ben)
    await writes(ada, ben)
    await ben.laptop.call("account.create")
    new = await start(town)
    new.topic_id = ben.topic_id
    await new.laptop.call("account.join", secret=(await ben.laptop.call("account.link"))["link"])
    await sleep(15)
    await new.laptop.call("account.fetch", endpoint_id=ben.laptop.id)
    assert (await ben.laptop.call("account.finish_move", endpoint_id=new.laptop.id))["moved"] == [
        ben.topic_id
    ]
    assert await count(new, with_person=True) == 1
