from __future__ import annotations

import pytest

from kukuri_sidecar.proto.dht.flows import COUNTED_FLOWS, Flows
from kukuri_sidecar.wire.addr import SocketAddr

HOST = SocketAddr("192.0.2.1", 1)


@pytest.mark.parametrize(
    ("has_reply", "again_s", "gone_s"), [(False, 5, 35), (True, 2, 32), (True, 3, 123), (True, 30, 60)]
)
def test_only_an_answered_flow_that_goes_on_stays_long(has_reply: bool, again_s: int, gone_s: int) -> None:
    flows = Flows()
    flows.sent(HOST, 0)
    flows.received(HOST if has_reply else SocketAddr(HOST.host, 2))
    flows.sent(HOST, again_s)
    assert (flows.count(gone_s - 0.1), flows.count(gone_s)) == (1, 0)


@pytest.mark.parametrize("count", [COUNTED_FLOWS - 1, COUNTED_FLOWS, COUNTED_FLOWS + 1])
def test_the_count_is_bounded(count: int) -> None:
    flows = Flows()
    for port in range(count):
        flows.sent(SocketAddr(HOST.host, port), 0)
    assert flows.count(0) == min(count, COUNTED_FLOWS)
