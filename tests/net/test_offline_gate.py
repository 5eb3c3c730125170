"""The gate that stops look-ups while a node is switched offline."""

import pytest

from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.offline import GATE
from kukuri_sidecar.wire.addr import HostPort


@pytest.mark.anyio
async def test_the_systems_resolver_is_not_asked():
    await GATE.close()
    assert await resolve_host(HostPort("localhost", 1)) == ()
    GATE.open()
    assert await resolve_host(HostPort("localhost", 1))
