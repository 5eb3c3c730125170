"""The first finding names the mistake, on real processes. `pytest -s` prints the table."""

import json
import os
import signal
import sys

import anyio
import pytest

from e2e import groups
from e2e.faults import running
from e2e.hosts import are_neighbors, black_hole, meet, new_topic, nodes, until
from e2e.mistakes import MISTAKES, ROOM, diagnosis, differ, first, join, warnings
from kits.room_secrets import OTHER_PASSWORD, PASSWORD
from lab.net import lab, needs_lab
from peers.serve import serving
from peers.sidecar import LOOPBACK, ROOT, command, node

pytestmark = pytest.mark.anyio


@pytest.fixture(scope="module")
async def pair():
    async with (
        serving("dht") as dht,
        nodes(2, config={"dht": {"bootstrap_nodes": dht.line["addresses"]}}) as both,
    ):
        yield both


async def finds(host, topic, code):
    async def is_first():
        return await first(host, topic) == code

    await until(is_first, f"finding {code}", 90)


async def test_a_setting_is_warned_of_once_and_its_finding_ends_with_it(pair):
    ada, ben = pair
    await differ(ada, ben, "author_per_s", {"author_per_s": 1}, topic := new_topic(), {"mode": "signed"})
    for per_s, code in ((0, None), (2, "rate_differs")):
        await ben.join(topic, author_per_s=per_s)
        await finds(ada, topic, code)
    assert len(warnings(ada, topic)) == len(warnings(ben, topic)) == 1


@pytest.mark.long
async def test_the_table(pair):
    said = {}

    async def make(name):
        try:
            said[name] = await MISTAKES[name][0](*pair)
        except Exception as error:  # One row must not hide the others.
            said[name] = repr(error)

    async with anyio.create_task_group() as tasks:
        for name in MISTAKES:
            tasks.start_soon(make, name)
    print("", *(f"{name:40}{said[name]}" for name in MISTAKES), sep="\n")
    assert said == {name: wanted for name, (_, wanted) in MISTAKES.items()}


@pytest.mark.long
async def test_working_offline(pair):
    async with node() as ben:
        await meet(topic := new_topic(), ben, pair[0], **ROOM)
        running_call = await ben.send("topic.diagnose", topic_id=await join(ben, topic="lonely"))
        await ben.call("node.set_offline", offline=True)
        assert (await ben.answer(running_call))["findings"][0]["code"] == "working_offline"
        assert await first(ben, topic) == "working_offline"
        await ben.call("node.set_offline", offline=False)
        await finds(ben, topic, None)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGSTOP")
async def test_a_slow_line_and_then_a_dead_one(pair):
    ben, room = pair[1], ROOM | {"max_message_bytes": 262_144}
    async with node(config={"bandwidth": {"up_bytes_per_s": 8_192}}) as ada:
        topic = await join(ada, topic_id=new_topic(), **room)
        for key in "abcdefgh":
            await groups.put(ada, topic, **{key: bytes(150_000)})
        await ben.join(topic, ada.address, **room)
        await are_neighbors(topic, ada, ben)
        assert (await ben.call("topic.sync", topic_id=topic, timeout_ms=8_000))["state"] == "syncing"
        assert (await ben.call("topic.diagnose", topic_id=topic))["findings"][0]["code"] == "syncing"
        ada.process.send_signal(signal.SIGSTOP)
        await anyio.sleep(1)
        told = await ben.call("topic.diagnose", topic_id=topic)
        ada.process.send_signal(signal.SIGCONT)
        assert told["findings"][0]["code"] in ("neighbors_silent", "members_unreachable")


@pytest.mark.slow
async def test_meeting_at_a_pkarr_relay_alone():
    async with serving("pkarr-relay") as relay:
        config = {
            "enable_dht": False,
            "pkarr": {"relays": [f"http://{relay.line['addresses'][0]}"]},
            "rendezvous": {"pkarr": True},
        }
        async with node(config=config) as ada:
            told = await diagnosis(ada, topic := await join(ada, topic="groceries"))
            assert [(one["way"], one["found"]) for one in told["searches"]] == [("pkarr", 0)]
            assert told["findings"][0]["code"] == "alone"
            relay.process.terminate()
            await finds(ada, topic, "pkarr_dead")


@pytest.mark.long
@pytest.mark.net
@needs_lab
async def test_a_hotel_that_rejects_all_but_its_login_page():
    with lab() as net:
        guest, hotel = net.host(), net.host()
        config = {
            "net": {"bind_v6": None},
            "dht": {"bootstrap_nodes": [f"{hotel.address}:{port}" for port in (6881, 6882)]},
            "pkarr": {"relays": [f"https://{hotel.address}/pkarr"]},
        }
        with running(hotel, "login_page.py", hotel.address, "80"):
            async with node(prefix=guest.prefix, config=config) as ada:
                results = (await ada.call("diagnostics.run"))["results"]
                assert results[0]["advice_id"] == "captive_portal"
                assert {one["id"]: one["status"] for one in results}["udp.egress"] != "ok"
                told = await ada.call("topic.diagnose", topic_id=await join(ada, topic="a"), timeout_ms=4_000)
                assert told["findings"][0]["code"] == "captive_portal"


@pytest.mark.long
@pytest.mark.timeout(300)
async def test_doctor_visits_with_secrets_beside_a_running_app(pair, tmp_path):
    said, profile = {}, tmp_path / "profile"

    async def doctor(name, secret, *arguments):
        (tmp_path / name).write_text(secret)
        line = [*command(), "doctor", "--data-dir", str(profile), *arguments, str(tmp_path / name)]
        done = await anyio.run_process(
            line, env=os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}, check=False
        )
        assert done.returncode < 2, done.stderr
        said[name] = " ".join(done.stdout.decode().split())
        assert secret not in said[name]

    async with serving("dht") as dht:
        config = LOOPBACK | {"dht": {"bootstrap_nodes": dht.line["addresses"]}}
        async with node(data_dir=str(profile), config=config) as app:
            room = await app.call("topic.join", topic="groceries", password=PASSWORD, **ROOM)
            invitation = await groups.invite(app, group := await groups.create(app))
            with black_hole() as dead:
                config["dns"] = {"origins": ["iroh.test."], "servers": [dead], "timeout_ms": 500}
                (profile / "config.json").write_text(json.dumps(config))
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(
                        doctor, "right", PASSWORD, "--json", "--topic=groceries", "--password-file"
                    )
                    tasks.start_soon(doctor, "typo", OTHER_PASSWORD, "--topic=groceries", "--password-file")
                    tasks.start_soon(doctor, "group", invitation, "--json", "--invitation-file")
            print(said["typo"])
            (right,), (invited,) = (json.loads(said[name])["topics"] for name in ("right", "group"))
            assert (right["fingerprint"], right["findings"]) == (room["fingerprint"], [])
            assert said["typo"].startswith("Most likely:")
            assert said["typo"].index("the password differs") < said["typo"].index("DNS")
            assert (invited["kind"], invited["proven"], invited["findings"]) == ("group", 1, [])
            assert not warnings(app, room["topic_id"])
            assert len(await groups.roles(app, group)) == 1
            await groups.enter(pair[1], invitation)
