"""An account's secret alone brings it back from a keeper that has lost its table."""

from asyncio import sleep

import pytest

from kits.operator_kit import (
    account_at,
    app,
    files_of,
    lose_table,
    marks,
    open_keeper,
    recovers,
    rooms,
    rows,
    send,
    stored,
)
from kukuri_sidecar.assembly.servers.enrolled import Enrolled
from kukuri_sidecar.assembly.servers.status import Status
from kukuri_sidecar.net.http_server import HttpRequest
from kukuri_sidecar.rooms.account import claiming
from kukuri_sidecar.wire.enrolment import Request, Step, decode_request, hash_key, make_claim
from sim.town.keeper import serve
from sim.town.town import in_town


async def lost(town):
    """Return a stopped keeper without its table, and an account of which it has the only copy."""
    account = await account_at(town, served := await open_keeper(town))
    await served.laptop.quit()
    lose_table(served)
    return served, account


async def monitored(served):
    """Return the status of `/health`, and the number of unclaimed groups in `/metrics`."""
    (status := Status("keeper", "0")).watch([served._keeper])
    health, metrics = [
        await status.answer(HttpRequest("GET", path, {}, b"", "127.0.0.1"))
        for path in ("/health", "/metrics")
    ]
    samples = dict(one.rsplit(" ", 1) for one in metrics.body.decode().splitlines())
    return health.status, int(samples["kukuri_keeper_groups_unclaimed"])


def claim_of(host, account, key=None):
    group_id, key = bytes.fromhex(account.home), key or account.access_key
    return make_claim(group_id, key, hash_key(group_id, account.access_key), bytes.fromhex(host.endpoint_id))


@pytest.mark.parametrize("named_in", ["keepers", "former_keepers", "bootstrap"])
@in_town
async def test_the_secret_recovers_an_account_that_the_table_has_lost(town, named_in):
    served, account = await lost(town)
    served, new = await serve(served.laptop), await app(town)  # Without `--enrol`.
    named = {named_in: [served.address]}
    if named_in != "bootstrap":
        await new.call("config.set", patch=named)
    await new.call("account.join", secret=account.secret, **named if named_in == "bootstrap" else {})
    await recovers(new, account, 15)
    assert rows(served, "kept")[account.home].access_key == account.access_key


@in_town
async def test_the_metric_counts_the_unclaimed_groups_and_health_stays_good(town):
    served, account = await lost(town)
    new = await app(town, served := await serve(served.laptop, enrol=True))
    assert await monitored(served) == (200, 2)
    await new.call("account.join", secret=account.secret)
    await recovers(new, account, 15)
    assert await monitored(served) == (200, 1)  # The account's group waits for a member.


@in_town
async def test_a_keeper_that_is_away_at_first_is_asked_again_also_after_a_restart(town):
    served, account = await lost(town)
    new = await app(town, await serve(served.laptop))
    await served.laptop.quit()
    await new.call("account.join", secret=account.secret)
    await new.laptop.quit()
    await new.laptop.start()
    await sleep(200)
    await serve(served.laptop)
    await new.call("account.unlock", recovery=account.secret)
    await recovers(new, account, 80)


@in_town
async def test_a_keeper_that_never_had_the_account_learns_no_key_and_stores_nothing(town, monkeypatch):
    for name in ("LAST_UNLOCKED_S", "LAST_LOCKED_S"):
        monkeypatch.setattr(claiming, name, 10)
    served, account = await lost(town)
    stranger, payloads, answer = await open_keeper(town), [], Enrolled.answer

    def record(desk, peer, payload, done):
        if desk is stranger._keeper._enrolled:
            payloads.append(payload)
        return answer(desk, peer, payload, done)

    monkeypatch.setattr(Enrolled, "answer", record)
    new = await app(town, stranger)
    await new.call("account.join", secret=account.secret)
    await sleep(30)
    assert {decode_request(one).step for one in payloads} == {Step.CLAIM}
    key_hash = bytes.fromhex(hash_key(bytes.fromhex(account.home), account.access_key))
    assert not [one for one in payloads if account.access_key in one or key_hash in one]
    assert (stored(stranger), rows(stranger), marks(stranger)) == (set(), {}, {})
    assert not any(stranger._keeper.figures()["refusals_total"].values())
    await new.call("config.set", patch={"former_keepers": [(await serve(served.laptop)).address]})
    await recovers(new, account, 60)
    await sleep(10)
    payloads.clear()
    await sleep(30)
    assert Step.CLAIM not in {decode_request(one).step for one in payloads}


@pytest.mark.parametrize("when", ["before the start", "long before", "just before"])
@in_town
async def test_a_ban_holds_against_a_claim(town, when):
    served, account = await lost(town)
    folder = served.laptop._profile
    if when == "before the start":
        rooms(folder, delete=account.home)
    new = await app(town, served := await serve(served.laptop, enrol=True))
    if when != "before the start":
        rooms(folder, delete=account.home)
    await sleep(5 * (when == "long before"))
    assert not await send(new, served, claim_of(new, account))
    await new.call("account.join", secret=account.secret)
    await sleep(30)
    assert ((await new.call("account.get"))["rooms"], files_of(served, account.home)) == ([], {})
    assert rooms(folder, banned=True) == {"banned": [{"topic_id": account.home}]}


@in_town
async def test_a_wrong_or_garbled_claim_changes_nothing(town):
    served, account = await lost(town)
    served = await serve(served.laptop, enrol=True)
    ada, ben = await app(town, served), await app(town, served)
    right, (other,) = claim_of(ada, account), stored(served) - {account.home}
    wrong = [
        claim_of(ada, account, bytes(32)),  # Whoever has read the mark still lacks the key.
        claim_of(ben, account),
        right._replace(box=right.box[:-1] + bytes([right.box[-1] ^ 1])),
        right._replace(box=right.box[:-1]),
        right._replace(group_id=bytes.fromhex(other)),
        Request(Step.CLAIM, right.group_id, box=account.access_key + bytes(16)),
    ]

    def saved():
        return files_of(served, account.home), files_of(served, other), rows(served), marks(served)

    before = saved()
    assert [await send(ada, served, one) for one in wrong] == [False] * 6
    await sleep(60)
    assert (saved(), served._keeper.figures()["refusals_total"]["wrong-key"]) == (before, 5)
    assert await send(ada, served, right)
    before = rows(served)
    assert [await send(ada, served, one) for one in (*wrong, right)] == [False] * 6 + [True]
    assert rows(served) == before
