"""A sidecar and a plain iroh node on two hosts of the lab, which know only each other's id and relay."""

from __future__ import annotations

import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass

from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket
from lab.net import Host, Lab
from lab.router import DEBIAN, NFT
from peers.iroh_relay import LabRelay
from peers.peer import RustPeer, rust_peer
from peers.sidecar import Sidecar, node

TOPIC = "1a0b" * 16
PORT = 4433
PATIENCE_S = 60.0


def iroh_node(host: Host, relay: LabRelay) -> AbstractAsyncContextManager[RustPeer]:
    return rust_peer(
        bind="0.0.0.0:0", relay=relay.url, relay_certificate=relay.certificate, prefix=host.prefix
    )


def relayed_ticket(one: Sidecar | RustPeer, relay: LabRelay) -> str:
    return encode_ticket(EndpointAddr(EndpointId.from_hex(one.endpoint_id), (), (relay.url,)))


def nft(host: Host, commands: str) -> str:
    libraries = ":".join(map(str, (DEBIAN / "usr" / "lib").glob("*-linux-gnu*")))
    environment = {**os.environ, "LD_LIBRARY_PATH": libraries}
    return subprocess.check_output([*host.prefix, str(NFT), commands], text=True, env=environment)


def drop(host: Host, sender: Host, match: str = "") -> None:
    """Replace the host's firewall by one that drops and counts the sender's matching UDP datagrams."""
    nft(
        host,
        "flush ruleset; add table lab; add chain lab input { type filter hook input priority 0; }; "
        f"add rule lab input ip saddr {sender.public} ip protocol udp {match} counter drop",
    )


def dropped(host: Host) -> int:
    return int(nft(host, "list ruleset").partition("counter packets")[2].split()[0])


@dataclass
class IrohPair:
    ours: Sidecar
    rust: RustPeer
    our_host: Host
    rust_host: Host
    relay: LabRelay

    async def join(self, *, we_dial: bool = True) -> None:
        caller, called = (self.ours, self.rust) if we_dial else (self.rust, self.ours)
        ticket = relayed_ticket(called, self.relay)
        if we_dial:
            await called.join(TOPIC)
            await caller.join(TOPIC, ticket, mode="auto")
        else:
            await called.join(TOPIC, mode="auto")
            await caller.join(TOPIC, [ticket])
        await self.rust.wait("neighbor_up")
        await self.ours.wait("topic.state", PATIENCE_S, state="joined")

    async def path(self, path: str) -> None:
        """Wait for the next change to this kind of path; earlier changes are skipped."""
        while (await self.ours.wait("peer.state", PATIENCE_S, state="connected"))["path"] != path:
            pass


@asynccontextmanager
async def iroh_pair(
    net: Lab, relay: LabRelay, *, mode: str = "fallback", nat: str = "home"
) -> AsyncIterator[IrohPair]:
    """Run both behind routers. The sidecar is told its public address, which spares the lab a DHT."""
    here, there, url = net.host(nat=nat), net.host(nat=nat), relay.url
    config = {
        "net": {"bind_v4": f"0.0.0.0:{PORT}", "advertise": [f"{here.public}:{PORT}"]},
        "relay": {"mode": mode, "urls": [url]},
        "enable_dht": False,
    }
    async with iroh_node(there, relay) as rust, node(prefix=relay.trusting(here), config=config) as ours:
        if ours.info["relay_url"] is None:
            await ours.wait("node.changed", PATIENCE_S, relay_url=url)
        yield IrohPair(ours, rust, here, there, relay)
