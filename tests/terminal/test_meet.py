"""`doctor --meet` on loopback, also as the Windows program. tests/lab breaks the servers."""

import json
import signal
import socket
from pathlib import Path

import pytest

from kits.meet_kit import NO_SOURCE, PATIENT, meet, servers
from kits.terminal_kit import NOBODY, run, terminal
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.terminal.meet.coverage import coverage_rows
from kukuri_sidecar.terminal.meet.output import as_report, has_passed
from kukuri_sidecar.terminal.meet.plan import PAIRS, Plan
from kukuri_sidecar.terminal.meet.rows import TITLES, TRIALS, Row, passed
from peers.sidecar import node

OF_PKARR = {"dns.id", "pkarr.id", "pkarr.name"}
BY_NAME = {"dht.name", "pkarr.name", "local.name"}
ON_LOOPBACK = {**NO_SOURCE, "net": {"bind_v4": "127.0.0.1:0", "bind_v6": "off", "port_mapping": False}}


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
    assert (met.code, met.worked) == (0, [id_ for id_ in TRIALS if not id_.startswith("local.")]), met
    assert met.rows["sources"]["status"] == "ok"
    assert met.rows["udp.egress"]["advice_id"] == "udp_not_tested", "a DHT on loopback proves nothing"
    assert met.rows["local.id"]["evidence"] == "`enable_local` is false"
    assert all(met.rows[id_]["message_ms"] is not None for id_ in ("dial.direct", "dial.relay"))
    assert "hole punching" in json.loads(met.stdout)["note"]
    assert "dialling by relay: " in met.stderr
    assert [(file.name, file.read_text()) for file in profile.iterdir()] == [("config.json", saved)]


@pytest.mark.long
@pytest.mark.anyio
async def test_without_a_source_it_fails(tmp_path):
    met = await meet(tmp_path, ON_LOOPBACK, *PATIENT)
    said = " ".join(met.stdout.split())
    assert met.code == 1, met
    for words in ("Failed: ", "no way of finding was tried", "`enable_local`", "could not be tested"):
        assert words in said


@pytest.mark.long
@pytest.mark.anyio
async def test_a_bootstrap_peer_is_dialled_and_a_dead_one_alone_fails(tmp_path):
    async with node() as peer:
        config = {**ON_LOOPBACK, "bootstrap_peers": [peer.address]}
        met = await meet(tmp_path, config, "--json", *PATIENT)
    assert (met.code, met.rows["bootstrap.each"]["status"]) == (0, "ok"), met
    assert met.rows["sources"]["advice_id"] == "finding_not_tried"
    met = await meet(tmp_path, config, "--json", *PATIENT)
    assert (met.code, met.rows["bootstrap.each"]["advice_id"]) == (1, "peer_offline"), met
    assert not any(text in met.stdout for text in peer.address.split("@"))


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


PEER = {"bootstrap_peers": [f"{NOBODY}@192.0.2.1:4433"]}
ALONE = {**NO_SOURCE, **PEER}
DEAD = {"bootstrap.each": ("fail", "peer_offline")}
UNTESTED = {"udp.egress": ("skipped", None)}


@pytest.mark.parametrize(
    ("config", "checks", "has_worked", "advised", "verdict"),
    [
        ({}, {}, True, {}, "All that was tried works."),
        ({"relay": {"mode": "only"}}, UNTESTED, True, {}, "All that was tried works."),
        ({}, UNTESTED, True, {"udp.egress": "warn"}, "but UDP to the outside could not be tested."),
        (ON_LOOPBACK | {"enable_local": True}, {}, True, {"udp.egress": "warn"}, "could not be tested."),
        ({}, {"udp.egress": ("fail", "offline")}, False, {"udp.egress": "fail"}, "Failed: 1 of"),
        (NO_SOURCE, {}, False, {"sources": "fail"}, "; no way of finding was tried."),
        (NO_SOURCE | {"enable_dns": True}, {}, True, {"sources": "warn"}, "but no way of finding was tried."),
        (ALONE, {}, True, {"sources": "warn"}, "but no way of finding was tried."),
        (ALONE, DEAD, False, {"sources": "fail", "bootstrap.each": "fail"}, "Failed: 2 of"),
        (ALONE, {"bootstrap.each": ("skipped", None)}, False, {"sources": "fail"}, "Failed: 1 of"),
        (PEER, DEAD, True, {"bootstrap.each": "warn"}, "but not every bootstrap peer was reached."),
        ({"offline": True}, {}, False, {"sources": "skipped"}, "allows no trial."),
        ({"relay": {"mode": "only", "urls": []}}, {}, False, {"sources": "warn"}, "allows no trial."),
    ],
)
def test_the_verdict_says_what_the_trials_leave_open(config, checks, has_worked, advised, verdict):
    """Every trial that the configuration allows has passed here."""
    plan = Plan(resolve({"user": config}))
    trials = [Row(id_, "skipped", "") if id_ in plan.skipped else passed(id_, 1, "") for id_ in TRIALS]
    checks = {"udp.egress": ("ok", None), "bootstrap.each": ("ok", None)} | checks
    results = [
        {"id": id_, "status": status, "evidence": "", "advice_id": cause, "advice": cause}
        for id_, (status, cause) in checks.items()
    ]
    rows = trials + coverage_rows(plan, trials, results)
    assert [row.id for row in rows] == list(TITLES)
    assert {row.id: row.status for row in rows if row.advice} == advised
    assert has_passed(rows) is has_worked
    assert verdict in as_report(rows, []).splitlines()[1]
