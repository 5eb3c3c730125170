"""What the operator of a keeper learns from its log, `/health` and `/metrics`."""

import json
import re
from asyncio import Event, sleep

import pytest

from e2e.groups import create, say
from e2e.hosts import until
from install.guides import blocks
from kits.operator_kit import MEASURE_S, hurry
from kukuri_sidecar.assembly.insight.survey import Survey
from kukuri_sidecar.assembly.servers import allowances
from kukuri_sidecar.assembly.servers.enrolled import Enrolled
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.keeper_reasons import REASONS
from kukuri_sidecar.assembly.servers.refusals import TOLD_S, Refusals
from kukuri_sidecar.assembly.servers.status import Status
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.net.http_server import HttpRequest
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.terminal.rooms import _delete_enrolled
from kukuri_sidecar.wire.enrolment import Request, Step, decode_request, encode_request
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.ticket import decode_ticket
from peers.sidecar import ROOT
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.town import in_town

CONFIG = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}


async def app(town, served, ip=None):
    host = Host(town.laptop(NO_SERVERS | {"keepers": [served.address]}, router="none"))
    if ip:
        router, routers = host.laptop.router, town.internet.routers
        routers[ip] = routers.pop(router.ip)
        router.ip = ip
    await host.laptop.start()
    return host


async def enrolled(host, served):
    topic = await create(host)

    async def is_in():
        return served.endpoint_id in host.laptop.neighbors(topic)

    await until(is_in, "the keeper", 30)
    await sleep(1)
    return topic


async def offer(host, served, topic=None):
    random = host.laptop.town.rng.randbytes
    request = Request(Step.OFFER, bytes.fromhex(topic) if topic else random(32), random(32), random(32))
    with host.laptop._running():
        messenger = host.laptop.sidecar.node.enrolment.messenger
        message = messenger.send(EndpointId.from_hex(served.endpoint_id), encode_request(request), 10)
    await message.done.wait()
    return message.error is None


async def look(served, *names):
    """Return the problems and the metrics, in which none of ``names`` may be, nor any id or address."""
    status = Status("keeper", "0")
    status.watch([served._keeper])
    health, metrics = [
        await status.answer(HttpRequest("GET", path, {}, b"", "127.0.0.1"))
        for path in ("/health", "/metrics")
    ]
    text = (health.body + metrics.body).decode()
    assert not [name for name in (served.endpoint_id, *names) if name[:8] in text]
    assert not re.search(r"\d+\.\d+\.\d+", text)
    assert set(re.findall(r'{reason="(.*?)"}', text)) == set(REASONS)
    problems = list(json.loads(health.body)["problems"])
    assert health.status == (503 if problems else 200)
    found = re.findall(r'^kukuri_keeper_(?:refusals_total{reason=")?([\w-]+)\S* (\S+)$', text, re.MULTILINE)
    return problems, {name: float(value) for name, value in found}


@pytest.fixture
def told(monkeypatch):
    lines = []
    monkeypatch.setattr(
        "kukuri_sidecar.assembly.servers.refusals._log.warning",
        lambda text, *parts: lines.append(text % parts),
    )
    return lines


@in_town
async def test_figures_follow_the_keeper_and_a_failing_disk_is_a_problem(town):
    served = await serve(town.laptop(CONFIG, router="none"), enrol=True, total=1 << 20)
    topic = await enrolled(ada := await app(town, served), served)
    assert await offer(ada, served)
    await sleep(31)
    problems, figures = await look(served, topic, ada.laptop.id)
    expected = {"groups": 1, "groups_waiting": 1, "topics": 2, "topics_limit": 3000, "devices": 1}
    expected |= {"devices_limit": 1024, "limit_bytes": 838_861, "healthy": 1, "groups_full": 0}
    assert (problems, {name: figures[name] for name in expected}) == ([], expected)
    assert figures["used_bytes"] > 0
    served.laptop.sidecar.node.profile.report(f"history-{topic}", Trouble.FULL)
    problems, figures = await look(served, topic)
    assert (problems, figures["healthy"]) == (["storage"], 0)


# Key: a reason. Value: the limits and the configuration with which one group or peer uses it up.
LIMITS = {
    "closed": ({}, {}),
    "deleted": ({}, {}),
    "total": ({}, {}),
    "conflict": ({}, {}),
    "error": ({}, {}),
    "max-topics": ({}, {"limits": {"topics": 1}}),
    "device-groups": ({"DEVICE_GROUPS": 1}, {}),
    "waiting": ({"MAX_WAITING": 1}, {}),
    "network-waiting": ({"NETWORK_WAITING": 1}, {}),
    "network-groups": ({"LEAST_SHARE": 1}, {"limits": {"topics": 4}}),
    "network-rate": ({"NETWORK_GROUPS_PER_DAY": 1}, {}),
    "network-peers": ({"LEAST_SHARE": 1}, {"max_peers": 7}),
    "max-peers": ({}, {"max_peers": 4}),
}


@pytest.mark.parametrize("reason", LIMITS)
@in_town
async def test_a_refusal_is_counted_and_logged_once_with_advice(town, monkeypatch, told, reason):
    limits, config = LIMITS[reason]
    for name, value in limits.items():
        monkeypatch.setattr(allowances, name, value)
    laptop = town.laptop(CONFIG | config, router="none")
    served = await serve(laptop, enrol=True, total=1 if reason == "total" else None)
    caller = ada = await app(town, served, "13.0.0.1")
    topic = await enrolled(ada, served)
    if reason == "closed":
        await laptop.quit()
        served = await serve(laptop)
        await sleep(30)
    elif reason == "deleted":
        _delete_enrolled(laptop._profile, TopicId.from_hex(topic))
        await sleep(5)
    elif reason == "total":
        await sleep(31)
    elif reason == "error":

        def fail(*_):
            raise StorageError("the disk is full", operation="write")

        monkeypatch.setattr(EnrolledTable, "add", fail)
    elif reason.endswith("waiting"):
        assert await offer(ada, served)
    elif reason.endswith("peers"):
        for _ in range(3 * (reason == "max-peers")):
            await enrolled(await app(town, served), served)
        caller = await app(town, served, "13.0.0.2")
    for _ in range(2):
        assert not await offer(caller, served, topic if reason in ("deleted", "conflict") else None)
    problems, figures = await look(served, topic, ada.laptop.id, caller.laptop.id)
    assert problems == [reason] * (reason in ("total", "max-topics", "max-peers"))
    assert figures[reason] >= 2
    (line,) = [one for one in told if f"({reason}," in one]
    assert REASONS[reason] in line


@pytest.mark.parametrize("reason", ["address-peers", "proof-of-work"])
@in_town
async def test_a_stranger_whom_the_pool_turns_away_is_counted(town, told, reason):
    config = {"limits": {"connections_per_ip": 1}}
    if reason == "proof-of-work":
        config = {"max_peers": 4, "admission": {"pow_bits": 8}}
    served = await serve(town.laptop(CONFIG | config, router="none"), enrol=True)
    for number in range(1, 5):
        await offer(await app(town, served, f"13.0.0.{number}"), served)
    assert not await offer(await app(town, served, "13.0.0.5"), served)
    assert (await look(served))[1][reason] >= 1
    assert len([one for one in told if REASONS[reason] in one]) == 1


def start_slowly(monkeypatch):
    """Return the event that lets keepers open their saved groups."""
    resume, may_resume = Enrolled.resume, Event()

    async def resume_late(self):
        async def later():
            await may_resume.wait()
            await resume(self)

        self._node.enrolment.start_task(later)
        return []

    monkeypatch.setattr(Enrolled, "resume", resume_late)
    return may_resume


@in_town
async def test_members_offer_nothing_to_a_keeper_that_is_slow_to_start(town, monkeypatch):
    hurry(monkeypatch)
    served = await serve(box := town.laptop(CONFIG, router="none"), enrol=True)
    topic = await enrolled(ada := await app(town, served), served)
    await box.quit()
    may_resume, steps, answer = start_slowly(monkeypatch), set(), Enrolled.answer

    def noting(self, peer, payload, done):
        steps.add(decode_request(payload).step)
        return answer(self, peer, payload, done)

    monkeypatch.setattr(Enrolled, "answer", noting)
    await serve(box, enrol=True)
    await sleep(30)
    may_resume.set()
    await sleep(30)
    assert steps == {Step.CHECK}
    assert not (await ada.call("topic.diagnose", topic_id=topic))["findings"]


@in_town
async def test_an_offer_before_the_saved_groups_are_open_is_refused(town, monkeypatch, told):
    may_resume = start_slowly(monkeypatch)
    served = await serve(town.laptop(CONFIG, router="none"), enrol=True)
    assert not await offer(ada := await app(town, served), served)
    problems, figures = await look(served)
    assert (problems, figures["starting"], len(told)) == (["starting"], 1, 1)
    may_resume.set()
    await sleep(1)
    assert await offer(ada, served)


@in_town
async def test_a_full_group_is_counted_and_named_once(town, monkeypatch, told):
    hurry(monkeypatch)
    served = await serve(town.laptop(CONFIG, router="none"), enrol=True, quota=1 << 18)
    topic = await enrolled(ada := await app(town, served), served)
    for _ in range(25):
        await say(ada, topic, town.rng.randbytes(3000))
        await sleep(0.2)
    await sleep(2 * MEASURE_S + 2)
    problems, figures = await look(served, topic)
    assert (problems, figures["groups_full"]) == ([], 1)
    assert figures["quota"] >= 2
    assert told == [f"refused (quota, 1 so far): {REASONS['quota']}: {topic[:10]}"]


@pytest.mark.parametrize("remedy", ["old key", "deletion"])
@in_town
async def test_a_lost_identity_is_a_problem_until_it_is_mended(town, remedy):
    served = await serve(laptop := town.laptop(CONFIG, router="none"), enrol=True)
    topic = await enrolled(await app(town, served), served)
    await laptop.quit()
    key, laptop._seed = laptop._seed, town.rng.randbytes(32)  # The town's laptops have no identity.json.
    for is_again in (False, True):
        if is_again:
            await laptop.quit()
        served = await serve(laptop, enrol=True)
        assert "identity.json" in served.said
        assert topic[:10] in served.said
        assert (await look(served, topic))[0] == ["identity"]
    if remedy == "deletion":
        _delete_enrolled(laptop._profile, TopicId.from_hex(topic))
        await sleep(35)
    else:
        await laptop.quit()
        laptop._seed = key
        served = await serve(laptop, enrol=True)
        assert not served.said
    assert (await look(served, topic))[0] == []


@in_town
async def test_each_reason_is_logged_again_after_an_hour(town, told):
    refusals = Refusals(REASONS)
    for pause_s, reason, lines in [
        (0, "total", 1),
        (0, "closed", 2),
        (TOLD_S - 1, "total", 2),
        (1, "total", 3),
        (1, "total", 3),
    ]:
        await sleep(pause_s)
        refusals.add(reason)
        assert len(told) == lines
    assert told[-1].startswith("refused (total, 3 so far): ")


@in_town
async def test_the_guides_configuration_puts_the_public_address_into_the_ticket(town):
    guide = ROOT / "docs/guides/keeper-operations.md"
    (advice,) = [json.loads(one) for one in blocks(guide, "json") if "advertise" in one]
    for net, is_named in (({}, False), (advice["net"], True)):
        served = await serve(town.laptop(CONFIG | {"net": CONFIG["net"] | net}), enrol=True)
        with served.laptop._running():
            ticket = served.laptop.sidecar.node.local.ticket("iroh", "all")[0]
        assert (advice["net"]["advertise"][0] in map(str, decode_ticket(ticket).direct)) == is_named


@in_town
async def test_an_idle_keeper_surveys_no_topics_and_still_tries_a_failing_source_again(town, monkeypatch):
    laptop, surveys = town.laptop({"net": CONFIG["net"]}, router="none"), []
    town.pkarr.fails_for.add(laptop)
    await serve(laptop, topics=["news"])
    node = laptop.sidecar.node
    monkeypatch.setattr(Survey, "update", lambda *_, **how: surveys.append(how))
    await sleep(120)
    assert node.rechecks._names == ("pkarr",)
    assert not surveys
