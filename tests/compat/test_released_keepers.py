"""Enrolment between our members and keepers and those of 0.7.0 and later, and one folder under both."""

from asyncio import sleep
from types import SimpleNamespace

import pytest

from e2e.groups import bring, invite, say
from e2e.kept_files import fetch, kept, share
from kits.operator_kit import (
    FIXED_PORT,
    account_at,
    app,
    enrolled,
    files_of,
    findings,
    lose_table,
    marks,
    meets,
    open_keeper,
    recovers,
    rooms,
    rows,
    send,
    stored,
)
from kukuri_sidecar.wire.enrolment import Request, Step
from kukuri_sidecar.wire.ids import TopicId
from peers import released
from sim.town.keeper import serve
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long
with_enrolment = pytest.mark.parametrize(
    "commit", released.ALL[released.ALL.index(released.NINTH) :], ids=lambda commit: commit[:7]
)
without_marks = pytest.mark.parametrize("commit", [released.NINTH, released.TENTH], ids=["0.7.0", "0.8.0"])


def install(laptop, program):
    laptop.town.laptop(program=program)  # Only a new laptop makes the town replace a program's sockets.
    laptop.program, laptop.options = program, {}


async def serve_release(laptop, program, *lines, warnings=0):
    """Start a release's keeper with `--enrol`, as ``serve`` starts ours."""
    install(laptop, program)
    laptop.options = {"defaults": program.module("terminal.keeper_options").DEFAULTS, "is_server": True}
    node, module = (await laptop.start()).sidecar.node, program.module("node.servers.keeper")
    with laptop._running():
        topics = [module.invited("line", one) for one in lines]
        assert len(await module.Keeper(node, {}).start(topics, module.Terms(is_open=True))) == warnings
    return SimpleNamespace(
        laptop=laptop, endpoint_id=laptop.id, address=f"{laptop.id}@{node.local.addresses()[0]}"
    )


async def released_keeper(town, program):
    return await serve_release(town.laptop(FIXED_PORT, router="none", program=program), program)


async def serve_ours(served, *lines):
    install(served.laptop, OURS)
    return await serve(served.laptop, *lines, enrol=True)


async def leave_news(town, served, **machine):
    """Return a group whose author has gone, the member who has missed its news, and the author's photo."""
    ada, ben = await app(town, served, **machine), await app(town, served, **machine)
    await bring(ada, topic := await enrolled(ada, served), ben)
    await sleep(5)
    await ben.laptop.quit()
    await say(ada, topic, b"hello")
    photo = await share(ada, topic, b"a rose")
    assert await kept(ada, topic, photo) == "kept"
    assert await findings(ada, topic) == []
    await ada.laptop.quit()
    return topic, ben, photo


async def gets_news(served, topic, ben, photo):
    await ben.laptop.start()
    await meets(ben, topic, served)
    assert b"hello" in await ben.wait_messages(topic, 2)
    assert await kept(ben, topic, photo) == "kept"
    assert (await fetch(ben, topic, photo), await findings(ben, topic)) == (b"a rose", [])


@with_enrolment
@in_town
async def test_released_members_enrol_with_our_keeper(town, commit):
    served = await open_keeper(town)
    await gets_news(served, *await leave_news(town, served, program=released_program(commit)))


@with_enrolment
@in_town
async def test_our_members_enrol_with_a_released_keeper(town, commit):
    served = await released_keeper(town, released_program(commit))
    await gets_news(served, *await leave_news(town, served))


@without_marks
@in_town
async def test_we_mark_a_released_keepers_groups_and_a_released_member_claims_one(town, commit):
    served = await released_keeper(town, program := released_program(commit))
    topic, *news = await leave_news(town, served, program=released_program(released.TENTH))
    await served.laptop.quit()
    assert marks(served) == {}
    await (served := await serve_ours(served)).laptop.quit()
    assert marks(served) == {topic: "enrolled"}
    lose_table(served)
    await gets_news(served := await serve_ours(served), topic, *news)
    await served.laptop.quit()
    await meets(news[0], topic, await serve_release(served.laptop, program))


@in_town
async def test_0_8_0_serves_a_marked_folder_and_what_it_changes_outranks_the_marks(town):
    program, served = released_program(released.TENTH), await open_keeper(town)
    ada, folder = await app(town, served), served.laptop._profile
    banned, allowed, own = [await enrolled(ada, served) for _ in range(3)]
    line = await invite(ada, own, role="keeper")
    news = await leave_news(town, served)
    await served.laptop.quit()
    rooms(folder, delete=allowed)
    program.module("node.servers.enrolled_table").EnrolledTable(folder).move(TopicId.from_hex(allowed), None)
    program.module("terminal.rooms")._delete_enrolled(folder, TopicId.from_hex(banned))
    before = marks(served)
    await gets_news(served := await serve_release(served.laptop, program, line), *news)
    await meets(ada, allowed, served, 300)
    await served.laptop.quit()
    assert marks(served) == before
    files, served = files_of(served, own), await serve_ours(served)
    await meets(ada, allowed, served)
    assert marks(served) == {news[0]: "enrolled", allowed: "enrolled", banned: "deleted", own: "own"}
    assert (set(rows(served, "kept")), banned in stored(served)) == ({news[0], allowed}, False)
    assert files_of(served, own) == files


@in_town
async def test_0_9_0_takes_no_harm_from_claims_and_its_mark_can_be_claimed(town):
    program = released_program(released.ELEVENTH)
    account = await account_at(town, served := await released_keeper(town, program))
    await served.laptop.quit()
    lose_table(served)
    node = (await serve_release(served.laptop, program, warnings=1)).laptop.sidecar.node
    before, faults = (files_of(served, account.home), marks(served)), []
    node.peers.reputation.report = lambda *fault, **_: faults.append(fault)
    new = await app(town, served)
    await new.call("account.join", secret=account.secret)
    await sleep(120)
    assert not await send(new, served, Request(Step.CLAIM, bytes.fromhex(account.home), box=bytes(48)))
    assert ((files_of(served, account.home), marks(served)), rows(served), faults) == (before, {}, [])
    await enrolled(new, served)
    await served.laptop.quit()
    await serve_ours(served)
    await recovers(new, account, 80)
