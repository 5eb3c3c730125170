"""Everyday programs through a group, between two homes behind routers."""

import hashlib
import os
import shlex
from contextlib import asynccontextmanager
from functools import partial

import anyio
import pytest

from e2e.groups import bring, create
from e2e.hosts import until
from kits.stream_kit import both_ways, local
from lab.internet import internet
from lab.machines import ssh_server, web_server
from peers.sidecar import DEADLINE_S, node

pytestmark = [pytest.mark.anyio, pytest.mark.long, pytest.mark.net, pytest.mark.needs("lab")]
DATA = os.urandom(2_000_000)


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def relay_of(host):
    return (await host.call("node.info"))["relay_url"]


@asynccontextmanager
async def two_members(config, homes):
    """Yield the second, and a function that gives it a port to a service of the first."""
    async with (
        node(prefix=homes[0].prefix, config=config) as ada,
        node(prefix=homes[1].prefix, config=config) as ben,
    ):
        for host in (ada, ben):
            await until(partial(relay_of, host), "relay")
        topic = await create(ada)
        await bring(ada, topic, ben)

        async def reach(port):
            await ada.call("stream.listen", topic_id=topic, alpn=str(port), port=port)
            return await ben.call("stream.forward", topic_id=topic, alpn=str(port), peer=ada.endpoint_id)

        yield ben, reach


async def run(host, *line, stdin=None):
    environment = {"PATH": os.environ["PATH"]}  # without the proxies and settings of this machine's user
    with anyio.fail_after(DEADLINE_S):
        done = await anyio.run_process(
            [*host.prefix, *map(str, line)], input=stdin, env=environment, check=False
        )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.needs("debian", "curl", "git", "ssh", "ssh-keygen")
@pytest.mark.parametrize("path", ["direct", "relay"])
async def test_curl_git_and_ssh(tmp_path, path):
    (source := tmp_path / "source").mkdir()
    (source / "photo").write_bytes(DATA)
    async with internet(rtt_s=0.02, nodes=12) as (net, config):
        relay = net.hosts[-1]
        there, here = homes = net.host(nat="home"), net.host(nat="home")
        if path == "relay":
            net.block(*homes)
        for words in ("init", "add photo", "-c user.name=a -c user.email=a@a.test commit -m photo"):
            await run(there, "git", "-C", source, *words.split())
        with web_server(there, source), ssh_server(there, tmp_path) as ssh:
            async with two_members(config, homes) as (ben, reach):
                await ben.wait("peer.state", 60, state="connected", path=path)
                if path == "direct":
                    net.block(relay)
                url = f"http://127.0.0.1:{(await reach(80))['port']}/photo"
                assert await run(here, "curl", "-qfsS", url) == DATA
                ssh += ["-p", str((await reach(22))["port"])]
                digest = await run(here, *ssh, "127.0.0.1", "sha256sum", stdin=DATA)
                assert digest.split()[0].decode() == hashlib.sha256(DATA).hexdigest()
                by_ssh = f"core.sshCommand={shlex.join(ssh)}"
                await run(here, "git", "-c", by_ssh, "clone", f"127.0.0.1:{source}", tmp_path / "clone")
                assert (tmp_path / "clone/photo").read_bytes() == DATA


async def test_a_stream_leaves_the_relay_when_a_direct_path_opens_later():
    async with internet(rtt_s=0.02, nodes=12) as (net, config):
        relay = net.hosts[-1]
        there, here = homes = net.host(nat="home"), net.host(nat="home")
        net.block(*homes)
        async with (
            two_members(config, homes) as (ben, reach),
            local(host=there) as web,
            local(host=here) as app,
        ):
            client, server = app.connect(await reach(web.place["port"])), await web.accept()
            await anyio.sleep(3)  # The first attempt at punching holes gives up meanwhile.
            net.unblock(*homes)
            await ben.wait("peer.state", 60, state="connected", path="direct")
            net.block(relay)
            await both_ways(client, server, DATA)


@pytest.mark.needs("debian", "ssh", "ssh-keygen")
async def test_ssh_goes_on_after_a_minute_without_a_line_that_ends_on_another_network(tmp_path):
    async with internet(rtt_s=0.02, nodes=12) as (net, config):
        there, here = homes = net.host(nat="metered"), net.host(nat="metered")
        with ssh_server(there, tmp_path) as ssh:
            async with two_members(config, homes) as (ben, reach):
                await ben.wait("peer.state", 60, state="connected", path="direct")
                line = [*here.prefix, *ssh, "-p", str((await reach(22))["port"]), "127.0.0.1", "cat"]
                with anyio.fail_after(60 + 2 * DEADLINE_S):
                    async with await anyio.open_process(line, env={"PATH": os.environ["PATH"]}) as session:
                        await session.stdin.send(b"before")
                        assert await session.stdout.receive() == b"before"
                        here.ip("link set eth0 down")
                        await session.stdin.send(b"meanwhile")
                        await anyio.sleep(60)
                        net.restart_router(here)
                        here.ip("link set eth0 up")
                        here.ip("route replace default dev eth0")
                        assert await session.stdout.receive() == b"meanwhile"
                        await session.stdin.aclose()
                        assert await session.wait() == 0
