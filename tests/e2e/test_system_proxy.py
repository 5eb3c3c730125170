"""An office whose proxy stands only in the system's settings.

Under Wine these are the real values of the registry. Elsewhere the sources take the way of macOS, and a
script stands in for its `scutil`.
"""

import os
import subprocess
import sys
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from e2e.hosts import health_of
from kukuri_sidecar.net.system_proxy import REGISTRY_KEY
from lab.internet import NETWORK
from lab.machines import MICROSOCKS, _listening, needs_proxies, office
from lab.net import lab
from peers.serve import serving
from peers.sidecar import ROOT, command, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_proxies]

IS_WINE = command()[0] == str(ROOT / "tests/windows/kukuri-sidecar")
AS_MACOS = """import sys
from kukuri_sidecar import cli
from kukuri_sidecar.net import system_proxy
from kukuri_sidecar.assembly import node
from kukuri_sidecar.node import system_proxy_watch
node.HAS_SYSTEM_PROXY, system_proxy.SCUTIL, system_proxy_watch.INTERVAL_S = True, sys.argv.pop(), 0.2
sys.exit(cli.main())
"""


@pytest.fixture
async def firm(tmp_path):
    with lab(delay_s=0.005, network=NETWORK) as net:
        server, proxy = net.host(), net.host()
        firm = SimpleNamespace(
            desk=office(net, proxy), server=server, proxy=proxy, scutil=tmp_path / "scutil"
        )
        async with (
            serving("relay", "--bind", f"{server.address}:80", prefix=server.prefix),
            serving("pkarr-relay", "--bind", f"{server.address}:81", prefix=server.prefix),
        ):
            with _listening(proxy, 1080, [MICROSOCKS]):
                try:
                    yield firm
                finally:
                    set_system(firm)  # A later namespace may get the same number, and so the same registry.


def set_system(firm, socks="", pac=""):
    if IS_WINE:
        subprocess.run([*firm.desk.prefix, *command(), "--version"], check=True)  # This creates the registry.
        space = subprocess.check_output([*firm.desk.prefix, "stat", "-Lc%i", "/proc/self/ns/net"], text=True)
        env = {**os.environ, "WINEPREFIX": str(ROOT / ".cache/wine" / space.strip()), "WINEDEBUG": "-all"}
        for name, kind, value in (
            ("ProxyEnable", "REG_DWORD", str(int(bool(socks)))),
            ("ProxyServer", "REG_SZ", f"socks={socks}:1080"),
            ("AutoConfigURL", "REG_SZ", pac),
        ):
            add = ["reg", "add", rf"HKCU\{REGISTRY_KEY}", "/f", "/v", name, "/t", kind, "/d", value]
            subprocess.run([*firm.desk.prefix, "/usr/lib/wine/wine64", *add], env=env, check=True)
        return
    values = {"ProxyAutoConfigEnable": int(bool(pac)), "SOCKSEnable": int(bool(socks))}
    values |= {"SOCKSPort": 1080, "SOCKSProxy": socks}
    lines = "".join(f"  {name} : {value}\n" for name, value in values.items())
    new = firm.scutil.with_suffix(".new")
    new.write_text(f"#!/bin/sh\necho '<dictionary> {{\n{lines}}}'\n")
    new.chmod(0o755)
    new.replace(firm.scutil)


@asynccontextmanager
async def desk(firm):
    config = {
        "relay": {"mode": "only", "urls": [f"http://{firm.server.address}/"]},
        "pkarr": {"relays": [f"http://{firm.server.address}:81/pkarr"]},
    }
    line = None if IS_WINE else [sys.executable, "-c", AS_MACOS, str(firm.scutil)]
    async with sidecar(prefix=firm.desk.prefix, line=line) as one:
        await one.initialize(config=config)
        yield one


async def test_the_proxy_of_the_system_is_used(firm):
    set_system(firm, socks=firm.proxy.address)
    async with desk(firm) as one:
        await health_of(one, "relay", "ok")
        await health_of(one, "pkarr", "ok")


@pytest.mark.long
async def test_a_pac_file_is_named_and_a_later_proxy_is_noticed(firm):
    set_system(firm, pac=f"http://{firm.proxy.address}/proxy.pac")
    async with desk(firm) as one:
        (said,) = (await one.call("diagnostics.run", checks=["relay.each"]))["results"]
        assert (said["status"], said["advice_id"]) == ("fail", "proxy_unusable")
        assert "PAC file" in said["evidence"]
        assert sum("PAC file cannot be used" in line for line in one.log) == 1
        set_system(firm, socks=firm.proxy.address)
        await health_of(one, "relay", "ok")
        await health_of(one, "pkarr", "ok")
