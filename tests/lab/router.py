"""A home network behind a real router: Debian's miniupnpd and nftables.

    with home(pcp=True) as net:
        async with node(prefix=net.inside.prefix) as one: ...
        net.ports()

The private and the public network are separate network namespaces, so the public addresses belong to no real
host. Needs root, Linux, and the Debian packages that `make` unpacks.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from kits.needs import DEBIAN
from lab.place import Place

NFT, DAEMON = (DEBIAN / "usr" / "sbin" / name for name in ("nft", "miniupnpd"))
LAN, HOME = "192.168.77.1", "192.168.77.2"
WAN, WORLD = "45.9.9.1", "45.9.9.2"  # miniupnpd maps no ports when its own address is private

needs_router = pytest.mark.needs("lab", "debian")

START_S = 30.0

RULES = """
table inet filter {
  chain forward { type filter hook forward priority 0; policy drop;
    ct state established,related accept
    iifname "lan" accept
    jump miniupnpd
  }
  chain miniupnpd { }
  chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
  chain postrouting { type nat hook postrouting priority 100; jump postrouting_miniupnpd
    oifname "wan" masquerade fully-random
  }
  chain prerouting_miniupnpd { }
  chain postrouting_miniupnpd { }
}
"""
SETTINGS = """
ext_ifname=wan
listening_ip=lan
ipv6_disable=yes
http_port=5000
secure_mode=yes
system_uptime=no
uuid=2c5a3c1e-0000-4000-8000-000000000001
allow 1024-65535 192.168.77.0/24 1024-65535
deny 0-65535 0.0.0.0/0 0-65535
"""


@dataclass
class Home:
    """One host ``inside``, the ``router``, and one host ``outside``."""

    inside: Place
    router: Place
    outside: Place
    log: Path
    _daemon: subprocess.Popen[bytes] | None = field(default=None, init=False)

    def start(self, **settings: object) -> None:
        """Start the router's port mapping with additional configuration lines; return when it is ready."""
        lines = "".join(f"{name}={value}\n" for name, value in settings.items())
        config = self.log.with_suffix(".conf")
        config.write_text(lines + SETTINGS)
        command = [str(DAEMON), "-d", "-f", str(config), "-P", str(self.log.with_suffix(".pid"))]
        with self.log.open("ab") as log:
            self._daemon = subprocess.Popen(
                [*self.router.prefix, *command], stdout=log, stderr=log, env=_environment()
            )
        ready = "NAT-PMP/PCP traffic" if settings.get("enable_natpmp") == "yes" else "HTTP listening"
        deadline = time.monotonic() + START_S
        while ready not in self.log.read_text():
            if self._daemon.poll() is not None:
                raise ChildProcessError(self.log.read_text())
            assert time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.01)

    def stop(self) -> None:
        """Stop answering, as after a power failure; existing mappings stay."""
        if self._daemon:
            self._daemon.kill()
            self._daemon.wait()
            self._daemon = None

    def restart(self, **settings: object) -> None:
        """Lose all mappings and start again."""
        self.stop()
        for chain in ("miniupnpd", "prerouting_miniupnpd", "postrouting_miniupnpd"):
            self._nft("flush", "chain", "inet", "filter", chain)
        assert not self.ports()
        self.log.write_text("")
        self.start(**settings)

    def ports(self) -> dict[int, str]:
        """Return the open UDP ports of the router, and the destination of each."""
        listed = self._nft("-j", "list", "chain", "inet", "filter", "prerouting_miniupnpd")
        found = {}
        for entry in json.loads(listed)["nftables"]:
            parts = entry.get("rule", {}).get("expr", [])
            matches = [part["match"] for part in parts if "match" in part]
            ports = [m["right"] for m in matches if m["left"].get("payload", {}).get("field") == "dport"]
            targets = [part["dnat"] for part in parts if "dnat" in part]
            if ports and targets:
                found[ports[0]] = f"{targets[0]['addr']}:{targets[0]['port']}"
        return found

    def _nft(self, *arguments: str, text: str = "") -> str:
        return nft(self.router, *arguments, text=text)


def nft(host, *arguments, text=""):
    """Run the firewall's program on a host."""
    command = [*host.prefix, str(NFT), *arguments]
    done = subprocess.run(
        command, input=text, text=True, check=True, stdout=subprocess.PIPE, env=_environment()
    )
    return done.stdout


@contextmanager
def home(**settings: object) -> Iterator[Home]:
    """Create the networks and start the router."""
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        names = [f"home{os.getpid()}-{part}" for part in ("in", "router", "out")]
        for name in names:
            _ip("netns", "add", name)
            stack.callback(_ip, "netns", "del", name)
        inside, router, outside = (
            Place(name, address) for name, address in zip(names, (HOME, WAN, WORLD), strict=True)
        )
        _ip(
            "-n",
            router.name,
            "link",
            "add",
            "lan",
            "type",
            "veth",
            "peer",
            "name",
            "eth0",
            "netns",
            inside.name,
        )
        _ip(
            "-n",
            router.name,
            "link",
            "add",
            "wan",
            "type",
            "veth",
            "peer",
            "name",
            "eth0",
            "netns",
            outside.name,
        )
        for name, device, address in (
            (inside.name, "eth0", HOME),
            (router.name, "lan", LAN),
            (router.name, "wan", WAN),
            (outside.name, "eth0", WORLD),
        ):
            _ip("-n", name, "addr", "add", f"{address}/24", "dev", device)
            _ip("-n", name, "link", "set", device, "up")
            _ip("-n", name, "link", "set", "lo", "up")
        _ip("-n", inside.name, "route", "add", "default", "via", LAN)
        subprocess.run([*router.prefix, "sysctl", "-qw", "net.ipv4.ip_forward=1"], check=True)
        net = Home(inside, router, outside, Path(folder) / "miniupnpd.log")
        net._nft("-f", "-", text=RULES)
        stack.callback(net.stop)
        net.start(**settings)
        yield net


def _environment() -> dict[str, str]:
    libraries = ":".join(map(str, (DEBIAN / "usr" / "lib").glob("*-linux-gnu*")))
    return {"LD_LIBRARY_PATH": libraries, "PATH": os.environ["PATH"]}


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)
