"""The default relays and resolvers, and the guard against them, in a namespace that nothing can leave."""

import anyio
import pytest

from kukuri_sidecar.node.config.fields import PUBLIC_RELAYS
from kukuri_sidecar.node.config.public_servers import PUBLIC_RESOLVERS, TEST_GUARD
from lab.net import needs_lab
from peers.capture import HERE, captured
from peers.serve import serving
from peers.sidecar import DEADLINE_S, RpcError, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

QUIET = {"enable_dht": False, "enable_pkarr": False, "enable_local": False, "net": {"port_mapping": False}}
UNGUARDED = {TEST_GUARD: "", "no_proxy": "*"}
RESOLVER = PUBLIC_RESOLVERS[0]
ABSENT = "d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737"


async def test_the_guard_refuses_before_anything_is_sent() -> None:
    with captured() as space:
        async with sidecar(prefix=space.prefix) as host:
            with pytest.raises(RpcError, match=TEST_GUARD):
                await host.call("initialize", api_version=1, ephemeral=True)
            await host.initialize(config=QUIET)
            for patch in (
                {"relay": None},
                {"dns": None},
                {"dns": {"origins": None, "public_fallback": False}},
                {"enable_dht": True, "dht": None},
                {"enable_pkarr": True, "pkarr": None},
            ):
                with pytest.raises(RpcError, match=TEST_GUARD):
                    await host.call("config.set", patch=patch)
        assert space.datagrams() == []


@pytest.mark.long
async def test_without_internet_the_default_relays_are_tried_and_reported() -> None:
    with captured() as space:
        async with sidecar(prefix=space.prefix, env=UNGUARDED) as host:
            await host.call("initialize", api_version=1, ephemeral=True, config=QUIET)
            assert (await host.call("config.get"))["config"]["relay"]["urls"] == list(PUBLIC_RELAYS)
            seen = " ".join((await host.call("privacy.describe"))["observable"])
            assert all(name in seen for name in (*PUBLIC_RELAYS, *(one.host for one in PUBLIC_RESOLVERS)))
            await space.until(lambda sent: sent.host == RESOLVER.host and b"euc1-1" in sent.payload)
            results = {one["id"]: one for one in (await host.call("diagnostics.run"))["results"]}
            assert results["dns.resolver"]["status"] == "fail"
            assert results["relay.each"]["evidence"] == "0 of 4 relays ready"
            with anyio.fail_after(DEADLINE_S):
                while (await host.call("health.get"))["components"]["relay"]["state"] != "failed":  # noqa: ASYNC110
                    await anyio.sleep(0.2)
            info = await host.call("node.info")
            assert (info["relay_url"], info["online"]) == (None, "local_only")


async def test_with_only_its_own_servers_a_node_asks_no_public_resolver() -> None:
    own = {"relay": {"urls": []}, "dns": {"origins": ["iroh.test."], "timeout_ms": 100}}
    with captured() as space:
        async with sidecar(prefix=space.prefix) as host:
            await host.call("initialize", api_version=1, ephemeral=True, config=QUIET | own)
            with pytest.raises(RpcError) as caught:
                await host.call("discovery.resolve", endpoint_id=ABSENT)
            assert "dns_failure" in str(caught.value.details)
            assert RESOLVER.host not in " ".join((await host.call("privacy.describe"))["observable"])
        assert not {one.host for one in space.datagrams()} & {one.host for one in PUBLIC_RESOLVERS}


@pytest.mark.long
async def test_the_fallback_finds_a_peer_until_it_is_switched_off() -> None:
    """Our own server has the resolver's address in the namespace; the system's servers are out of reach."""
    with captured() as space:
        await anyio.run_process([*space.prefix, "ip", "addr", "add", RESOLVER.host, "dev", "lo"])
        async with serving("pkarr-relay", "--dns", str(RESOLVER), prefix=space.prefix) as records:
            published = {"pkarr": {"relays": [f"http://{records.line['addresses'][0]}"]}, "net": QUIET["net"]}
            async with (
                node(prefix=space.prefix, config=published) as target,
                sidecar(prefix=space.prefix, env=UNGUARDED) as host,
            ):
                await target.call("discovery.publish", sinks=["pkarr"])
                await host.initialize(
                    config=QUIET | {"dns": {"origins": ["iroh.test."], "public_fallback": True}}
                )
                found = await host.call("discovery.resolve", endpoint_id=target.endpoint_id)
                assert HERE in [one["address"].partition(":")[0] for one in found["addresses"]]
                await host.call("config.set", patch={"dns": {"public_fallback": False, "timeout_ms": 100}})
                with pytest.raises(RpcError) as caught:
                    await host.call("discovery.resolve", endpoint_id=target.endpoint_id)
                assert "dns_failure" in str(caught.value.details)
