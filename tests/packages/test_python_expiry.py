"""A group's period in both Python clients."""

import pytest
from kukuri_client import RpcError

from kits.python_nodes import CLIENTS, opened
from peers.sidecar import LOOPBACK


@pytest.mark.parametrize("client", CLIENTS)
def test_an_admin_sets_shortens_and_lifts_the_period(client):
    with opened(client, config={**LOOPBACK, "relay": {"mode": "disabled"}}) as host:
        with pytest.raises(TypeError, match="set_expiry"):
            host.do(host.node.create, "brief", history={"hours": 24})
        assert host.do(host.node.remembered) == []
        room = host.do(host.node.create, "family")
        assert (room.expiry_hours, host.do(room.set_expiry, 48), room.expiry_hours) == (None, None, 48)
        host.do(room.send, "hello")
        with pytest.raises(RpcError) as refused:
            host.do(room.set_expiry, 24)
        assert (refused.value.kind, refused.value.details) == ("last_copy", {"reasons": ["messages"]})
        for hours in (24, None):
            host.do(room.set_expiry, hours, discard=True)
            assert room.expiry_hours == hours
