"""The configuration of the real process: read, changed while it runs, kept, and fixed by the environment."""

import json
import os
import socket
from contextlib import closing
from pathlib import Path
from typing import Any

import anyio
import pytest

from e2e.hosts import are_neighbors, close_stdin, meet, new_topic, nodes, refused, topic_info, until
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, Json, RpcError, Sidecar, command, node, sidecar

pytestmark = pytest.mark.anyio

SWITCHES = ("enable_dns", "enable_dht", "enable_local", "enable_pkarr")  # as far as they are built
NOBODY = {  # what is switched on must not leave this machine
    "dns": {"origins": ["example."], "servers": ["127.0.0.1:9"]},
    "pkarr": {"relays": ["http://127.0.0.1:9"]},
    "local": {"interfaces": ["lo"]},
}


async def text(host: Sidecar) -> str:
    """The whole answer of `config.get`, to compare byte by byte."""
    return json.dumps(await host.call("config.get"))


async def is_asked(host: Sidecar, source: str) -> bool:
    """Whether the source takes part: a sink is told our record, another source fails in its own way."""
    if source != "dns":
        return source in [one["sink"] for one in (await host.call("discovery.publish"))["sinks"]]
    stranger = {"endpoint_id": "ab" * 32, "sources": [source], "timeout_ms": 300}
    errors = (await refused(host, "no_addresses", "discovery.resolve", **stranger))["source_errors"]
    return errors != {source: "offline"}


@pytest.mark.long
async def test_every_switch_of_discovery_is_turned_while_topics_live() -> None:
    topic_id = new_topic()
    async with nodes(2, config={"enable_dht": True}) as (one, other):
        await meet(topic_id, one, other)
        config = (await one.call("config.get"))["config"]
        await one.call("config.set", patch={name: here for name, here in NOBODY.items() if name in config})
        for name in SWITCHES:
            for value in (False, True) if name in config else ():
                answer = await one.call("config.set", patch={name: value})
                assert answer == {
                    "changed": [name] if config[name] is not value else [],
                    "persisted": False,
                    "warnings": [],
                }
                config = (await one.call("config.get"))["config"]
                assert config[name] is value
                assert await is_asked(one, name.removeprefix("enable_")) is value
        assert len((await topic_info(one, topic_id))["neighbors"]) == 1
        assert not [event for event in one.events if event["type"] == "topic.neighbor_down"]
        await one.publish(topic_id, b"still here")
        assert await other.wait_messages(topic_id, 1) == [b"still here"]


@pytest.mark.virtual
async def test_a_source_that_is_switched_off_says_so() -> None:
    """And our health with it."""
    async with node() as host:
        await host.call("config.set", patch={"enable_dht": False})
        event = await host.wait("discovery.source", source="dht", state="disabled")
        assert event["last_error"] is None
        await host.wait("health.changed", changed={"dht": "disabled"})
        assert (await host.call("health.get"))["components"]["dht"]["state"] == "disabled"


async def test_while_the_dht_is_off_no_packet_is_sent_there() -> None:
    with closing(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as bootstrap:
        bootstrap.bind(("127.0.0.1", 0))
        bootstrap.setblocking(False)
        hosts = [f"127.0.0.1:{bootstrap.getsockname()[1]}"]
        async with node(config={"dht": {"bootstrap_nodes": hosts}}) as host:
            with anyio.fail_after(DEADLINE_S):
                await anyio.wait_readable(bootstrap)
            await host.call("config.set", patch={"enable_dht": False})
            while True:
                try:
                    bootstrap.recv(2048)
                except BlockingIOError:
                    break
            await host.call("discovery.publish")
            await host.join(new_topic())
            with pytest.raises(BlockingIOError):
                bootstrap.recv(2048)
            await host.call("config.set", patch={"enable_dht": True})
            with anyio.fail_after(DEADLINE_S):
                await anyio.wait_readable(bootstrap)


@pytest.mark.parametrize(
    ("patch", "details"),
    [
        ({"bootstrap_peers": ["not-a-peer"]}, {"field": "bootstrap_peers", "index": 0}),
        ({"no_such_field": 1}, {"field": "no_such_field", "index": None}),
        ({"dht": {"mode": "loud"}}, {"field": "dht.mode", "index": None}),
        ({"net": {"bind_v4": "192.0.2.1:0"}}, {"field": "net.bind_v4", "index": None}),
    ],
)
@pytest.mark.repeated
@pytest.mark.virtual
async def test_one_bad_entry_changes_nothing(tmp_path: Path, patch: Json, details: Json) -> None:
    """Byte-equal."""
    async with node(data_dir=str(tmp_path)) as host:
        before = await text(host)
        wanted = {"max_peers": 7, "enable_dht": False, **patch}
        assert await refused(host, "invalid_config", "config.set", patch=wanted, persist=True) == details
        assert await text(host) == before
        assert not (tmp_path / "config.json").exists()


async def test_what_the_environment_fixes_is_shown_and_stays() -> None:
    async with sidecar(env={"KUKURI_SIDECAR_ENABLE_DHT": "false"}) as host:
        assert (await host.initialize(config={"max_peers": 9}))["locked"] == ["enable_dht"]
        before = await text(host)
        origins = json.loads(before)["origins"]
        assert origins.items() >= {"net.bind_v6": "host", "max_peers": "host", "enable_dht": "env"}.items()
        assert "log.level" not in origins
        patch = {"max_peers": 7, "enable_dht": True}
        assert await refused(host, "env_locked", "config.set", patch=patch) == {"field": "enable_dht"}
        assert await text(host) == before


async def test_layers_from_the_bundle_to_the_host(tmp_path: Path) -> None:
    """What `persist` wrote is the next run's user layer; comments survive."""
    bundle = tmp_path / "bundle.json"
    bundle.write_text(json.dumps({"max_peers": 10, "log": {"level": "warning"}, "$schema": "x"}))
    profile = tmp_path / "profile"
    profile.mkdir()
    (profile / "config.json").write_text('{"_note": {"by": "me"}, "limits": {"topics": 5}}')
    options = {"api_version": 1, "data_dir": str(profile), "config": LOOPBACK}
    async with sidecar("--config", str(bundle)) as host:
        assert (await host.call("initialize", **options))["warnings"] == []
        dry = await host.call("config.set", patch={"max_peers": 20}, dry_run=True, persist=True)
        assert dry == {"changed": ["max_peers"], "persisted": False, "warnings": []}
        assert (await host.call("config.get"))["config"]["max_peers"] == 10
        answer = await host.call("config.set", patch={"max_peers": 20}, persist=True)
        assert answer == {"changed": ["max_peers"], "persisted": True, "warnings": []}
        assert await close_stdin(host) == 0
    async with sidecar("--config", str(bundle)) as host:
        await host.call("initialize", **options)
        found: Any = await host.call("config.get")
        assert (found["config"]["max_peers"], found["config"]["limits"]["topics"]) == (20, 5)
        origins = {name: found["origins"][name] for name in ("max_peers", "limits.topics", "log.level")}
        assert origins == {"max_peers": "user", "limits.topics": "user", "log.level": "bundle"}
        await host.call("config.set", patch={"max_peers": None}, persist=True)
        assert (await host.call("config.get"))["config"]["max_peers"] == 10
        kept = json.loads((profile / "config.json").read_text())
        assert kept == {"_note": {"by": "me"}, "limits": {"topics": 5}}


async def test_a_bundle_that_cannot_be_read_is_a_bad_argument(tmp_path: Path) -> None:
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    arguments = [*command(), "--config", str(tmp_path / "none.json")]
    process = await anyio.run_process(arguments, check=False, env=environment)
    assert process.returncode == 2
    assert b"No such file" in process.stderr
    assert b"only the last --config" not in process.stderr


@pytest.mark.parametrize("between", [[], ["serve", "keeper", "--data-dir", "keeper"]])
async def test_a_second_bundle_gets_a_warning(tmp_path: Path, between: list[str]) -> None:
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    arguments = [*command(), "--config", "first.json", *between, "--config=second.json"]
    process = await anyio.run_process(arguments, check=False, env=environment, cwd=tmp_path)
    assert b"only the last --config is read" in process.stderr


@pytest.mark.long
async def test_a_new_bootstrap_peer_is_dialled_at_once_and_extends_live_topics() -> None:
    topic_id = new_topic()
    async with nodes(3, config={"enable_dht": False}) as (one, other, third):
        await meet(topic_id, one, other)
        lonely = new_topic()
        await one.join(lonely)
        await third.join(topic_id)
        await third.join(lonely)
        answer = await one.call("config.set", patch={"bootstrap_peers": [third.address]})
        assert answer["changed"] == ["bootstrap_peers"]
        await are_neighbors(topic_id, one, third, timeout_s=DEADLINE_S)
        await are_neighbors(lonely, one, third, timeout_s=DEADLINE_S)
        assert not [event for event in one.events if event["type"] == "topic.neighbor_down"]


@pytest.mark.long
async def test_who_moves_keeps_its_topics() -> None:
    """Another port: whom we dialled follows, who dialled us is met anew."""
    topic_id = new_topic()
    async with nodes(3, config={"enable_dht": False}) as (dialled, mover, dialler):
        await meet(topic_id, mover, dialled)
        await meet(topic_id, dialler, mover)
        with closing(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as free:
            free.bind(("127.0.0.1", 0))
            wanted = f"127.0.0.1:{free.getsockname()[1]}"
        await mover.call("config.set", patch={"net": {"bind_v4": wanted}})
        assert (await mover.call("node.info"))["bound"] == [wanted]
        await mover.wait("node.changed", bound=[wanted])

        async def all_there() -> bool:
            return len((await topic_info(mover, topic_id))["neighbors"]) == 2

        await until(all_there, "two neighbours")
        await mover.publish(topic_id, b"moved")
        for host in (dialled, dialler):
            assert await host.wait_messages(topic_id, 1) == [b"moved"]
        lost = [event["endpoint_id"] for event in mover.events if event["type"] == "topic.neighbor_down"]
        assert dialled.endpoint_id not in lost


async def test_a_cancelled_change_is_made_or_not_but_never_half() -> None:
    async with node() as host:
        for most in range(10, 30):
            before = (await host.call("config.get"))["config"]
            request = await host.send("config.set", patch={"max_peers": most, "enable_dht": most % 2 == 0})
            cancel = {"jsonrpc": "2.0", "method": "$/cancelRequest", "params": {"id": request}}
            await host.send_raw(json.dumps(cancel).encode() + b"\n")
            try:
                await host.answer(request)
                wanted = {**before, "max_peers": most, "enable_dht": most % 2 == 0}
            except RpcError as exc:
                assert exc.kind == "cancelled"  # noqa: PT017 - either outcome is right
                wanted = before
            assert (await host.call("config.get"))["config"] == wanted


async def test_the_log_follows() -> None:
    async with node(config={"log": {"level": "error"}}) as host:
        await host.call("config.set", patch={"log": {"level": "debug", "format": "text"}})
        await host.join(new_topic())
        await host.call("shutdown")
        with anyio.fail_after(DEADLINE_S):
            await host.process.wait()
    assert any(line.startswith("info rpc.server: ") for line in host.log), host.log
