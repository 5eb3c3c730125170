"""What a node tells others about its own addresses."""

from unittest.mock import Mock

import pytest

from kukuri_sidecar.node.config.fields import Config, NetConfig, RelayConfig
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.keys import SecretKey

RELAY = "https://relay.example./"
ADVERTISED, MAPPED, SEEN = (SocketAddr(f"192.0.2.{n}", 4000) for n in (1, 2, 3))


@pytest.mark.parametrize(("mode", "told"), [("fallback", (ADVERTISED, MAPPED, SEEN)), ("only", ())])
def test_with_relays_only_no_address_is_told_even_if_one_is_known(mode, told):
    config = Config(relay=RelayConfig(mode=mode), net=NetConfig(advertise=(str(ADVERTISED),)))
    context = Mock(config=config, secret=SecretKey(bytes([1]) * 32))
    local = LocalEndpoint(context, Mock(bound=()), Mock(public_addresses=()), Mock(url=RELAY))
    local.mapped, local.seen_by_relay = MAPPED, (SEEN,)
    assert set(local.addresses()) == set(told)
    assert local.data("all") == EndpointData(local.addresses(), (RELAY,))
    ticket, _ = local.ticket("iroh", "direct")
    assert bool(ticket) is bool(told)
