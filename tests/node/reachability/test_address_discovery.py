"""The home relay is asked for our address only after changes that can have outdated its answer."""

from unittest.mock import AsyncMock, Mock

import anyio
import pytest

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.reachability import address_discovery
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.wire.addr import SocketAddr

pytestmark = pytest.mark.anyio


@pytest.mark.parametrize(
    ("change", "queries"),
    [
        (NetworkChange.MOVED | NetworkChange.ADDRESSES, 1),
        (NetworkChange.HOME_RELAY, 1),
        (NetworkChange.REBOUND, 1),
        (NetworkChange.UDP_RETURNED, 1),
        (NetworkChange.ADDRESSES, 0),  # the relay's own answer causes this change
        (NetworkChange.BRIDGES, 0),
    ],
)
async def test_which_changes_cost_a_query(monkeypatch, change, queries):
    look_up = AsyncMock(return_value=())  # Each query begins with a lookup of the relay's name.
    monkeypatch.setattr(address_discovery, "resolve_host", look_up)
    monkeypatch.setattr(address_discovery, "proxy_of", lambda *_: None)
    local = Mock(is_udp_blocked=False, seen_by_relay=(), addresses=lambda: (SocketAddr("10.0.0.1", 4000),))
    home = Mock(url="https://relay.example/")
    service = address_discovery.AddressDiscovery(Mock(config=Config()), Mock(), home, local)
    async with anyio.create_task_group() as tasks:
        await tasks.start(service.run)
        service.network_changed(change)
        await anyio.sleep(1)
        tasks.cancel_scope.cancel()
    assert look_up.await_count == queries
