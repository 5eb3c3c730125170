"""A connected keeper is not removed with the last copy of a file whose adder has gone."""

from asyncio import gather, sleep

import pytest

from kits.refusal_kit import refusal, refused, succeeds
from kukuri_sidecar.errors import LastCopy, NotPermitted, SidecarError
from kukuri_sidecar.rooms.room_files import only_kept
from kukuri_sidecar.rooms.room_files.answers import Answers
from sim.family import founder
from sim.safe_files import add, announce, away, back, keeper_of, member, opens, put, share
from sim.town.town import in_town


async def left_with_keepers(town, shares=share, count=1):
    """Ben shares while Ada is away, and leaves on the keepers' word."""
    ada = await founder(town)
    keepers = [await keeper_of(town, ada) for _ in range(count)]
    ben = await member(town, ada)
    await away(ada)
    await sleep(10)
    shared = await shares(ben)
    await sleep(10)
    await succeeds(ben)
    await back(ada)
    return ada, shared, *keepers


def removing(keeper):
    return {"method": "group.remove", "endpoint_id": keeper.laptop.id}


async def in_a_value(device):
    await put(device, "photo", file := await add(device))
    return file


async def in_a_private_message(device):
    (ada,) = (
        one["person"] for one in (await device.call("group.members"))["people"] if one["role"] == "owner"
    )
    return await announce(device, await add(device, for_person=ada), person=ada)


@pytest.mark.parametrize("shares", [share, in_a_value, in_a_private_message])
@in_town
async def test_the_removal_is_refused_until_the_file_is_fetched(town, shares):
    ada, file, keeper = await left_with_keepers(town, shares)
    error = await refused(ada, **removing(keeper))
    assert error.details == {"reasons": ["keeper_files"], "tickets": [file["ticket"]]}
    assert "blob.get" in error.message
    assert (await ada.call("group.members"))["keepers"] == [keeper.laptop.id]
    assert await opens(ada, file)
    await succeeds(ada, **removing(keeper))
    assert await opens(ada, file)


@in_town
async def test_the_device_that_has_fetched_the_file_hands_it_over_at_its_own_leave(town):
    ada, file, keeper = await left_with_keepers(town)
    assert await opens(ada, file)
    await succeeds(ada, **removing(keeper))
    cem = await member(town, ada)
    await ada.call("group.export")
    await succeeds(ada)
    await away(ada)
    assert await opens(cem, file)


@in_town
async def test_discard_insists_and_loses_the_file(town):
    ada, file, keeper = await left_with_keepers(town)
    assert (await ada.call(**removing(keeper), discard=True))["reasons"] == ["keeper_files"]
    assert (await ada.call("group.members"))["keepers"] == []
    with pytest.raises(SidecarError):
        await opens(ada, file)
    await succeeds(ada, **removing(keeper))


@pytest.mark.parametrize("why", ["it is away", "retracted", "hidden", "it has dropped the file"])
@in_town
async def test_a_file_that_nobody_can_get_or_needs_is_no_reason(town, why):
    ada, file, keeper = await left_with_keepers(town)
    if why == "it is away":
        await away(keeper)
    elif why == "retracted":
        await ada.call("topic.retract", message_id=file["id"])
    elif why == "hidden":
        (message,) = (await ada.call("topic.history"))["messages"]
        await ada.call("group.remove", endpoint_id=message["person"], hide_messages=True)
    else:
        await keeper.call("topic.join", mirror={"max_bytes": 1_000})
        await sleep(10)
    await succeeds(ada, **removing(keeper))


@in_town
async def test_a_file_counts_only_once_its_adder_has_gone_and_her_removal_is_never_refused(town):
    ada = await founder(town)
    keeper, ben = await keeper_of(town, ada), await member(town, ada)
    await away(ada)
    await share(ben)
    await sleep(10)
    await away(ben)
    await back(ada)
    assert (await ada.call(**removing(keeper), dry_run=True))["reasons"] == []
    await succeeds(ada, "group.remove", endpoint_id=ben.who)
    assert await refusal(ada, **removing(keeper)) == ["keeper_files"]


@in_town
async def test_a_member_counts_while_it_is_connected_and_has_the_file(town):
    ada, file, keeper = await left_with_keepers(town)
    cem = await member(town, ada)
    await sleep(10)
    assert await refusal(ada, **removing(keeper)) == ["keeper_files"]
    with pytest.raises(NotPermitted):
        await cem.call(**removing(keeper))
    assert await opens(cem, file)
    await away(cem)
    assert await refusal(ada, **removing(keeper)) == ["keeper_files"]
    await back(cem)
    await succeeds(ada, **removing(keeper))
    assert await opens(ada, file)


@pytest.mark.parametrize("together", [False, True])
@in_town
async def test_only_one_of_two_keepers_can_go(town, together):
    ada, file, *keepers = await left_with_keepers(town, count=2)
    if together:
        results = await gather(*(ada.call(**removing(one)) for one in keepers), return_exceptions=True)
        assert sorted(isinstance(one, LastCopy) for one in results) == [False, True]
    else:
        await succeeds(ada, **removing(keepers[0]))
        assert await refusal(ada, **removing(keepers[1])) == ["keeper_files"]
    assert await opens(ada, file)


@in_town
async def test_no_keeper_and_no_third_member_is_asked_about_a_received_private_file(town, monkeypatch):
    ada, _, keeper = await left_with_keepers(town, in_a_private_message)
    await member(town, ada)
    await sleep(10)
    askers, serve = [], Answers.serve

    async def note(self, stream):
        askers.append(stream.connection.peer.hex())
        await serve(self, stream)

    monkeypatch.setattr(Answers, "serve", note)
    assert await refusal(ada, **removing(keeper)) == ["keeper_files"]
    assert ada.laptop.id not in askers


@in_town
async def test_a_refusal_names_a_bounded_number_of_files_and_the_next_one_the_rest(town, monkeypatch):
    async def three(device):
        return [await share(device, 1_000) for _ in range(3)]

    monkeypatch.setattr(only_kept, "MAX_TICKETS", 2)
    ada, files, keeper = await left_with_keepers(town, three)
    for count in (2, 1):
        tickets = (await refused(ada, **removing(keeper))).details["tickets"]
        assert len(tickets) == count
        assert all([await opens(ada, one) for one in files if one["ticket"] in tickets])
    await succeeds(ada, **removing(keeper))


@in_town
async def test_no_other_call_takes_a_keeper_out_of_a_group(town):
    ada, file, keeper = await left_with_keepers(town)
    await ada.laptop.call("account.create")
    link = (await ada.laptop.call("account.link", role="keeper"))["link"]
    await keeper.laptop.call("topic.join", invitation=link)
    await sleep(10)
    await ada.laptop.call("account.remove", endpoint_id=keeper.laptop.id)
    for one in (await ada.call("group.invitations"))["invitations"]:
        await ada.call("group.withdraw", invitation_id=one["invitation_id"])
    await sleep(10)
    assert (await ada.laptop.call("account.get"))["keepers"] == []
    assert await opens(ada, file)
