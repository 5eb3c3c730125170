"""A process that is stopped for longer than its connections live. Run with ``-s`` to see the times."""

import signal
import sys
from contextlib import asynccontextmanager, contextmanager, suppress

import anyio
import pytest

from e2e.hosts import are_neighbors, exchange, health_of, meet, new_topic, nodes, ticket_of
from kits.http_kit import forward, head, scripted
from kukuri_sidecar.net.network_watch import SLEPT_S, TICK_S
from peers.serve import serving
from peers.sidecar import LOOPBACK, node

pytestmark = [pytest.mark.anyio, pytest.mark.skipif(sys.platform == "win32", reason="needs SIGSTOP")]

IDLE_S = 4
HASTY = {"keepalive_interval_ms": 500, "dead_after_ms": 3_000, "idle_timeout_ms": 1000 * IDLE_S}


@contextmanager
def asleep(host):
    host.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        host.process.send_signal(signal.SIGCONT)


@asynccontextmanager
async def forgetful_router(port):
    """Run a proxy to ``port``. Yields its own port, and a function that silences its connections."""
    scopes = []

    async def talk(stream):
        with anyio.CancelScope() as scope, suppress(anyio.EndOfStream, anyio.BrokenResourceError):
            scopes.append(scope)
            await head(stream)
            await stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
            await forward(stream, port)
        await anyio.sleep_forever()

    async with scripted(talk) as own_port:
        yield own_port, lambda: [scope.cancel() for scope in scopes]


@pytest.mark.long
async def test_a_peer_that_died_during_our_sleep_is_dropped():
    async with nodes(2, config={"connect": HASTY}) as (sleeper, friend):
        await meet(new_topic(), sleeper, friend)
        with asleep(friend):
            await anyio.sleep(0.3)  # The sleeper must find no unread packet when it wakes.
            with asleep(sleeper):
                await anyio.sleep(IDLE_S + 0.5)
            await sleeper.wait("topic.neighbor_down", endpoint_id=friend.endpoint_id)
            assert (await sleeper.call("peer.list", state="connected"))["peers"] == []


@pytest.mark.parametrize(
    ("mode", "connect", "sleep_s"),
    [
        pytest.param("only", HASTY, SLEPT_S + TICK_S + 0.5, marks=pytest.mark.long, id="short"),
        pytest.param("only", {}, 35, marks=pytest.mark.slow, id="relayed"),
        pytest.param("fallback", {}, 35, marks=pytest.mark.slow, id="direct"),
    ],
)
async def test_friends_meet_again_although_the_router_forgot_the_relay_link(mode, connect, sleep_s):
    async with (
        serving("relay") as relay,
        forgetful_router(int(relay.line["addresses"][0].rpartition(":")[2])) as (port, forget),
    ):
        config = {
            "relay": {"mode": mode, "urls": [f"http://{relay.line['addresses'][0]}/"]},
            "connect": connect,
        }
        config["log"] = {"level": "info"}
        routed = config | {"net": LOOPBACK["net"] | {"proxy_url": f"http://127.0.0.1:{port}"}}
        async with node(config=routed) as sleeper, node(config=config) as friend:
            for host in (sleeper, friend):
                await health_of(host, "relay", "ok")
            topic = new_topic()
            await friend.join(topic)
            await sleeper.join(topic, await ticket_of(friend))
            await are_neighbors(topic, sleeper, friend)
            with asleep(sleeper):
                assert forget()
                await anyio.sleep(sleep_s)
            woke_at = anyio.current_time()
            await are_neighbors(topic, sleeper, friend)
            print(f"met again after {anyio.current_time() - woke_at:.2f} s")
            await exchange(topic, sleeper, friend, 3)
            assert "/: silent" not in "".join(sleeper.log), "it waited for a pong on the dead link"
