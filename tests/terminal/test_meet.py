"""`doctor --meet` on loopback, also as the Windows program. tests/lab breaks the servers."""

import json
import signal
import socket
from pathlib import Path

import pytest

from kits.meet_kit import PATIENT, meet, servers
from kits.terminal_kit import run, terminal
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.terminal.meet.output import has_passed
from kukuri_sidecar.terminal.meet.plan import PAIRS, Plan
from kukuri_sidecar.terminal.meet.rows import TITLES, passed

OF_PKARR = {"dns.id", "pkarr.id", "pkarr.name"}
BY_NAME = {"dht.name", "pkarr.name", "local.name"}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.long
@pytest.mark.anyio
async def test_two_nodes_meet_beside_a_running_app(tmp_path):
    profile = tmp_path / "profile"
    profile.mkdir()
    with socket.socket(type=socket.SOCK_DGRAM) as app:
        app.bind(("127.0.0.1", 0))
        fixed = {"KUKURI_SIDECAR_NET__BIND_V4": f"127.0.0.1:{app.getsockname()[1]}"}
        async with servers() as config:
            saved = json.dumps({"relay": config.pop("relay"), "enable_local": False})
            (profile / "config.json").write_text(saved)
            config["net"]["bind_v6"] = "off"
            met = await meet(tmp_path, config, "--json", "--data-dir", str(profile), *PATIENT, **fixed)
    assert (met.code, met.worked) == (0, [id_ for id_ in TITLES if not id_.startswith("local.")]), met
    assert met.rows["local.id"]["evidence"] == "`enable_local` is false"
    assert all(met.rows[id_]["message_ms"] is not None for id_ in ("dial.direct", "dial.relay"))
    assert "hole punching" in json.loads(met.stdout)["note"]
    assert "dialling by relay: " in met.stderr
    assert [(file.name, file.read_text()) for file in profile.iterdir()] == [("config.json", saved)]


@pytest.mark.long
@pytest.mark.needs("proc")
def test_a_terminal_shows_progress_and_ctrl_c_leaves_no_process():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        relay = {"KUKURI_SIDECAR_RELAY__URLS": f"http://127.0.0.1:{silent.getsockname()[1]}/"}
        with terminal("doctor", "--meet", "--wait", "600", **relay) as screen:
            screen.until("a message and its receipt")
            pid = screen.process.pid
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            screen.process.send_signal(signal.SIGINT)
            assert screen.end() == 130
    assert len(children) == 4
    assert not [child for child in children if Path("/proc", child).exists()]
    assert "Traceback" not in screen.seen


@pytest.mark.long
def test_a_failure_is_printed_with_its_remedy():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}/"
        done = run("doctor", "--meet", "--wait", "3", KUKURI_SIDECAR_RELAY__URLS=url)
    said = " ".join(done.stdout.split())
    assert done.returncode == 1
    for words in (
        "Failed: ",
        "Check its URL",
        "skipped: `enable_dht` is false",
        "10 s to find",
        "hole punching",
    ):
        assert words in said


@pytest.mark.long
@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        (("--meet", "--topic", "a"), 2, "leave out --topic"),
        (("--wait", "5"), 2, "needs --meet"),
        (("--meet", "--wait", "0"), 2, "1 to 600"),
        (("--meet", "--wait", "1"), 1, "allows no trial"),
        (("--meet", "--wait", "601"), 2, "1 to 600"),
    ],
)
def test_arguments(arguments, code, words):
    done = run("doctor", *arguments, KUKURI_SIDECAR_OFFLINE="true")
    assert (done.returncode, words in done.stdout + done.stderr) == (code, True)


@pytest.mark.parametrize(
    ("config", "skipped"),
    [
        ({}, set()),
        ({"enable_dht": False}, {"dht.id", "dht.name", "pkarr.name"}),
        ({"enable_dht": False, "rendezvous": {"pkarr": True}}, {"dht.id", "dht.name"}),
        ({"enable_dns": False}, {"dns.id"}),
        ({"dns": {"origins": []}}, {"dns.id"}),
        ({"enable_pkarr": False}, OF_PKARR),
        ({"pkarr": {"relays": []}}, OF_PKARR),
        ({"publish": {"dns_pkarr": "none"}}, OF_PKARR),
        ({"publish": {"local": "auto"}}, {"local.id", "local.name"}),
        ({"publish": {"dht": "relay"}, "relay": {"urls": []}}, {"dht.id", "dial.relay"}),
        ({"relay": {"mode": "disabled"}}, {"dial.relay"}),
        ({"relay": {"mode": "only"}}, {"dht.id", "local.id", "dial.direct", *BY_NAME}),
        ({"rendezvous": {"schemes": []}}, BY_NAME),
        ({"rendezvous": {"schemes": ["provider"]}}, {"dht.name", "pkarr.name"}),
    ],
)
def test_what_the_user_has_off_is_skipped_and_stays_off(config, skipped):
    effective = resolve({"user": config})
    plan, own = Plan(effective), effective.config
    assert set(plan.skipped) == skipped
    for pair in filter(plan.rows_of, PAIRS):
        for layer in plan.layers_of(pair):
            used = resolve({"host": layer}).config
            sources = {one for one in ("dht", "pkarr", "local") if getattr(used, f"enable_{one}")}
            assert sources <= {one for one in (pair,) if getattr(own, f"enable_{one}", False)}
            assert own.relay.mode not in ("only", "disabled") or used.relay.mode == own.relay.mode
            assert used.rendezvous.pkarr == (pair == "pkarr" and "pkarr.name" not in skipped)


@pytest.mark.parametrize(("id_", "goal_ms"), [("dht.name", 10_000), ("dial.relay", 3_000)])
def test_a_missed_goal_is_a_warning(id_, goal_ms):
    rows = [passed(id_, goal_ms + more, "") for more in (-1, 0, 1)]
    assert [row.status for row in rows] == ["ok", "ok", "warn"]
    assert has_passed(rows)


def test_the_two_strangers_have_none_of_the_users_keepers():
    keeper = "5866666666666666666666666666666666666666666666666666666666666666@127.0.0.1:4433"
    plan = Plan(resolve({"user": {"keepers": [keeper], "former_keepers": [keeper]}}))
    for layer in plan.layers_of("direct"):
        assert (layer["keepers"], layer["former_keepers"]) == ([], [])
