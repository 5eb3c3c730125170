"""Each component of `health.get` notices a fault and its end in the times of docs/reference/health.md."""

import re
from contextlib import asynccontextmanager, suppress
from functools import partial

import anyio
import pytest

from e2e.hosts import health_of, meet, new_topic
from kukuri_sidecar.figures import Components
from lab.internet import internet
from lab.router import needs_router, nft
from peers.serve import serving
from peers.sidecar import ROOT, RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, pytest.mark.long, needs_router]

PAGE = (ROOT / "docs/reference/health.md").read_text()
ROWS = re.findall(r"^\| `(\w+)` \|.*\| (\d+) s.*\| (\d+) s \|$", PAGE, re.MULTILINE)
STATED_S = {name: (int(noticed), int(recovered)) for name, noticed, recovered in ROWS}
BUSY_S = 15  # for a machine that runs other tests
DEAF = "table inet wall { chain in { type filter hook input priority 0; policy drop; }; }"
BAD = ("degraded", "failed")


def test_every_component_has_stated_times():
    assert tuple(STATED_S) == Components.__struct_fields__


@asynccontextmanager
async def noticed(one, *names):
    """Expect the components to be well before the block, and to recover in time after it."""
    for name in names:
        await health_of(one, name, "ok", timeout_s=60)

    async def expect(states, column):
        async with anyio.create_task_group() as tasks:
            for name in names:
                timeout_s = STATED_S[name][column] + BUSY_S
                tasks.start_soon(partial(health_of, one, name, *states, timeout_s=timeout_s))

    yield partial(expect, BAD, 0)
    await expect(("ok",), 1)


async def cut_off(one, host, names, rule, meanwhile=None):
    async with noticed(one, *names) as is_noticed:
        host.ip(f"rule add pref 10 {rule}")
        if meanwhile:
            await meanwhile()
        await is_noticed()
        host.ip("rule del pref 10")


async def look_up(one):
    with suppress(RpcError):
        await one.call("discovery.resolve", endpoint_id=one.endpoint_id, until="all")


async def test_the_components_of_the_network():
    async def servers():
        host = net.host()
        records = {
            "pkarr": {"relays": [f"http://{server.address}"]},
            "dns": {"servers": [f"{server.address}:53"], "origins": ["iroh.test."]},
        }
        async with node(prefix=host.prefix, config=config | records) as one:
            await look_up(one)
            await cut_off(
                one, host, ["dns", "pkarr"], f"to {server.address} blackhole", partial(look_up, one)
            )
            await cut_off(one, host, ["udp", "dht"], "ipproto udp prohibit", partial(look_up, one))

    async def relay_and_neighbourhood():
        host = net.host(nat="home")
        async with (
            node(prefix=host.prefix, config=config | {"enable_local": True}) as one,
            noticed(one, "relay", "local") as is_noticed,
        ):
            nft(host, "-f", "-", text=DEAF)
            await is_noticed()
            nft(host, "flush", "ruleset")

    async def members():
        host, alone = net.host(), {"net": {"bind_v6": None}, "enable_dht": False}
        async with (
            node(prefix=host.prefix, config=alone) as one,
            node(prefix=server.prefix, config=alone) as two,
        ):
            await meet(new_topic(), one, two)
            await cut_off(one, host, ["peers", "topics"], f"to {server.address} blackhole")

    async with internet(rtt_s=0.02, nodes=16) as (net, config):
        server = net.host()
        bind = ("--bind", f"{server.address}:80", "--dns", f"{server.address}:53")
        async with serving("pkarr-relay", *bind, prefix=server.prefix), anyio.create_task_group() as tasks:
            for story in (servers, relay_and_neighbourhood, members):
                tasks.start_soon(story)


async def test_the_components_of_the_host(tmp_path):
    async def messages():
        async with node(config={"limits": {"publish_per_s": 1}}) as one, node() as two:
            await meet(topic, one, two)
            async with noticed(one, "messages") as is_noticed:
                with pytest.raises(RpcError, match="rate_limited"):
                    await one.publish_batch(topic, [b"%d" % number for number in range(9)])
                await is_noticed()

    async def storage():
        async with node(data_dir=str(tmp_path)) as one:
            await one.join(topic, mode="signed", history={})
            await one.publish(topic, b"fits", if_isolated="queue")
            async with noticed(one, "storage") as is_noticed:
                with suppress(OSError):
                    (tmp_path / "photos").write_bytes(bytes(17 << 20))
                with suppress(RpcError):
                    for _ in range(20):
                        await one.publish(topic, bytes(3_000), if_isolated="queue")
                await is_noticed()
                (tmp_path / "photos").unlink()

    async def rpc():
        async with node() as one:
            one.stop_reading()
            for _ in range(40):  # Their answers fill the pipe.
                await one.send("rpc.discover")
            await anyio.sleep(STATED_S["rpc"][0] + BUSY_S)
            one.read_on()
            await one.wait("health.changed", changed={"rpc": "failed"})
            await health_of(one, "rpc", "ok", timeout_s=STATED_S["rpc"][1] + BUSY_S)

    topic = new_topic()
    await anyio.run_process(["mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs", tmp_path])
    try:
        async with anyio.create_task_group() as tasks:
            for story in (messages, storage, rpc):
                tasks.start_soon(story)
    finally:
        await anyio.run_process(["umount", "-l", tmp_path])
