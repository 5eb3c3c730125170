"""Run `kukuri-sidecar serve pkarr-relay` with its DNS server beside a test."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from peers.serve import serving
from peers.sidecar import LOOPBACK, Json

ORIGIN = "records.test."


@dataclass(frozen=True, slots=True)
class RecordServer:
    """A pkarr relay (`url`) and the DNS server (`dns`, `ip:port`) that serves its records."""

    url: str
    dns: str
    origin: str
    relay_url: str | None = None

    def config(self, *, pkarr: bool = False, dns: bool = False) -> Json:
        """Return the configuration of a sidecar on loopback that uses only these servers."""
        return {
            **LOOPBACK,
            "enable_dht": False,
            "enable_pkarr": pkarr,
            "enable_dns": dns,
            "pkarr": {"relays": [self.url]},
            "dns": {"servers": [self.dns], "origins": [self.origin]},
        }


@asynccontextmanager
async def record_server(*arguments: str) -> AsyncIterator[RecordServer]:
    """Start our server."""
    arguments = ("--dns", "127.0.0.1:0", "--origin", ORIGIN, *arguments)
    async with serving("pkarr-relay", *arguments) as served:
        (http,), (dns,) = served.line["addresses"], served.line["dns_addresses"]
        yield RecordServer(f"http://{http}/pkarr", dns, ORIGIN)
