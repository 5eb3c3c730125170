"""Who is warned that a sandbox hides the machine's addresses."""

import pytest

from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.reachability import sandbox
from peers.sidecar import LOOPBACK


@pytest.mark.parametrize("is_forbidden", [False, True])
@pytest.mark.parametrize("is_on_loopback", [False, True])
def test_only_a_node_that_misses_its_addresses_is_warned(monkeypatch, is_forbidden, is_on_loopback):
    monkeypatch.setattr(sandbox, "is_listing_forbidden", lambda: is_forbidden)
    config = resolve({"host": LOOPBACK if is_on_loopback else {}}).config
    assert bool(sandbox.interface_warnings(config)) is (is_forbidden and not is_on_loopback)
